"""Test contexts that record what a service does, and a sample view of the durable service."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from unittest.mock import Mock

from aisexec.config.types.options import ConfigResult, ExecutiveOptions, Reconfiguration
from aisexec.icmap import Icmap
from aisexec.services.base.exit import ExitStatus
from aisexec.services.base.links import Links
from aisexec.services.base.machine import Machine, NoMachine
from aisexec.services.base.messages import PROTOCOL_LEVEL
from aisexec.services.base.newest_quorum import NewestQuorum
from aisexec.services.base.slices import Slices
from aisexec.services.base.timers import Alarm, Alarms
from aisexec.services.durable.view_change import NO_NODES, View, ViewNumber
from aisexec_ipc._event_batch import Batches, EventBatch
from aisexec_ipc.kv_codec import Assembler
from aisexec_ipc.layout import Buffer


class OpenedBatches(Batches):
    """Records event batches in order."""

    def __init__(self) -> None:
        self.opened: list[EventBatch] = []

    def open_batch(self) -> EventBatch:
        self.opened.append(EventBatch())
        return self.opened[-1]


class StageContext:
    """A recording `Context`. `room` is the number of messages that may still be sent."""

    def __init__(self, nodeid: int = 1) -> None:
        self.nodeid = nodeid
        self.map = Icmap()
        self.machine: Machine = NoMachine()
        self.now = 0.0
        self.newest_quorum = NewestQuorum(lambda: self.now, lambda: False)
        self.boot_time = 0
        self.host_name = ""
        self.room = 1000
        self.sent: list[bytes] = []
        self.answers: list[tuple[int, bytes]] = []
        self.events: list[tuple[int, bytes]] = []
        self.batches = OpenedBatches()
        self.closed: list[tuple[int, str]] = []
        self.lines: list[str] = []
        self.shutdowns: list[tuple[str, int, bool]] = []
        self.alarms = Alarms()
        self.slices = Slices(lambda: self.now, self.call_later)
        self.options = ExecutiveOptions()
        self.members: tuple[int, ...] = (nodeid,)
        self.aisexec_members = frozenset({nodeid})
        self.protocol_level = PROTOCOL_LEVEL
        self.reached: set[int] = {nodeid}
        self.quorate = False
        self.ring_ended_at = self.last_rotation_at = 0.0
        self.away_since: float | None = None
        """The time since which this node has been cut off from the others, or None."""
        self.standstill_at = 0.0
        self.is_up_to_date = True
        self.early_token = 0.0
        self.exit_status = ExitStatus()
        self.others_are_stopping_processes = False
        self.mtu = 1410
        self.link_up = True
        self.links: Links | None = None
        self.readings: list[Callable[[ConfigResult], None]] = []
        self.reconfigurations: list[Reconfiguration] = []
        self.reopened: list[tuple[int, bytes, bytes]] = []
        self.stored_votes: list[int] = []
        self.token_wanted = False
        self.condemned: list[tuple[int, str]] = []
        self.known_off: list[int] = []
        self.awaited_nodes = frozenset[int]()

    def check_stall(self, *, at_once: bool = False) -> None:
        return None

    @property
    def rotation_began_at(self) -> float:
        return self.now if self.away_since is None else self.away_since

    @property
    def wall_time(self) -> int:
        return int(self.now * 1e9)

    def multicast(self, parts: Sequence[bytes], *, safe: bool = False) -> bool:
        if self.room <= 0:
            return False
        self.room -= 1
        self.sent.append(b"".join(parts))
        return True

    def multicast_tentatively(self, parts: Sequence[bytes]) -> bool:
        return self.multicast(parts)

    def cancel_multicast(self, parts: Sequence[bytes]) -> bool:
        if self.sent[-1:] != [b"".join(parts)]:
            return False
        self.sent.pop()
        return True

    delivery_mark = 0

    def have_all_received(self, mark: int) -> bool:
        return True

    def members_with(self, service: int) -> frozenset[int]:
        return self.aisexec_members

    def reaches(self, nodeid: int) -> bool:
        return nodeid in self.reached

    def read_configuration(self, done: Callable[[ConfigResult], None]) -> None:
        self.readings.append(done)

    def reconfigure(self, reconfiguration: Reconfiguration) -> None:
        self.reconfigurations.append(reconfiguration)

    def reopen_logs(self, client: int, done: bytes, failed: bytes) -> None:
        self.reopened.append((client, done, failed))

    def respond(self, client: int, message: bytes) -> None:
        self.answers.append((client, message))

    def respond_with(self, client: int, head: bytes, payload: Buffer) -> None:
        self.respond(client, head + payload)

    def event(self, client: int, *parts: Buffer) -> None:
        self.events.append((client, b"".join(parts)))

    def pace_sync(self) -> None: ...

    def event_at_once(self, client: int, *parts: Buffer) -> None:
        self.event(client, *parts)

    def event_to_all(self, clients: Sequence[int], *parts: Buffer) -> None:
        for client in clients:
            self.event(client, *parts)


    def close(self, client: int, reason: str) -> None:
        self.closed.append((client, reason))

    def log(self, priority: int, text: str) -> None:
        self.lines.append(text)

    def call_later(self, delay: float, callback: Callable[[], None]) -> Alarm:
        return self.alarms.start(self.now + delay, callback)

    def pass_time(self, seconds: float) -> None:
        end = self.now + seconds
        while (due := self.alarms.next()) <= end:
            self.now = due
            self.alarms.run(due)
        self.now = end

    def report_device_vote(self, votes: bool) -> None:
        """Not used by these tests."""

    def decide_quorum(self, quorate: bool) -> None:
        self.quorate = quorate

    def want_token(self) -> None:
        self.token_wanted = True

    def expect_request(self) -> None: ...

    def pace_clients(self) -> None: ...

    def store_expected_votes(self, votes: int) -> None:
        self.stored_votes.append(votes)

    def form_new_ring(self) -> None:
        raise NotImplementedError

    def stop_awaiting(self, off) -> None:
        if self.awaited_nodes <= off:
            self.awaited_nodes = frozenset()

    def expect_exit(self, nodeid: int, by: str) -> None:
        self.condemned.append((nodeid, by))

    def report_nodes_off(self, nodes) -> None:
        self.known_off.extend(nodes)

    def report_quorate_peers(self, exist: bool) -> None: ...

    def shut_down(self, reason: str, exit_code: int, *, leave: bool) -> None:
        self.shutdowns.append((reason, exit_code, leave))

    def queued_bytes(self, client: int) -> int:
        return 0

    def open_buffer(self, client: int, path: str, size: int) -> None:
        raise FileNotFoundError(path)

    def read_buffer(self, client: int, cookie: int, offset: int, size: int) -> bytes:
        raise KeyError(cookie)

    def release_buffer(self, client: int, cookie: int) -> None:
        raise KeyError(cookie)


def mock_context():
    """Return a mock with real slices. A test runs the next one by calling what `call_later` got last."""
    context = Mock(nodeid=1, now=0.0)
    context.queued_bytes.return_value = 0
    context.machine.clock_offset = 0.0
    context.call_later.return_value.pending = False
    context.slices = Slices(lambda: context.now, context.call_later)
    return context


def connected():
    """Return a context for the key-value service, and the list of its clients' complete answers."""
    context, received, assemblers = mock_context(), [], {}

    def event(client, *parts):
        if answer := assemblers.setdefault(client, Assembler()).feed(b"".join(parts)):
            received.append((client, answer))

    context.event = event
    return context, received


def view(ring_seq):
    """Return the first view of three nodes in this ring."""
    return View(ViewNumber(ring_seq, 0), frozenset({1, 2, 3}), NO_NODES, ())
