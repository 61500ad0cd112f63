"""A fixture with one executive in a mock ring of three, fed with peer messages and client requests.

A loopback replaces Totem and delivers the executive's own messages in order, so inputs can reach all service
code without building frames.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Sequence
from typing import Any, Final, cast

from aisexec.config.types.cluster import NOTHING, Cluster
from aisexec.config.types.options import ConfigResult, Reconfiguration
from aisexec.config.types.quorum import QuorumOptions
from aisexec.limits import CLIENT_EVENT_LIST_MAX, PENDING_LEAVES_MAX, PROCESSES_MAX
from aisexec.node.effects import (
    CloseClient,
    Event,
    Events,
    ExecutiveEffect,
    LoggingKeysChanged,
    ReadConfiguration,
    Reconfigured,
    Respond,
    Shutdown,
    TotemKeysChanged,
)
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.services.base.messages import (
    AISEXEC_MARK,
    CPG_PARTIAL_MCAST,
    CPG_PROC,
    EXEC_HEADER,
    GROUP_SERVICES,
    GROUP_SYNC,
    CpgPartialMcast,
    CpgProc,
    ExecHeader,
    GroupName,
    Source,
    exec_id,
)
from aisexec.services.corosync.cpg.engine import Cpg
from aisexec.services.corosync.cpg.joinlist import PARTIAL_MCAST, PROCJOIN
from aisexec.services.corosync.votequorum.engine import VoteQuorum
from aisexec.totem.assembly import split
from aisexec.totem.limits import PROCESSOR_COUNT_MAX
from aisexec.totem.packing import Packer
from aisexec.totem.settings import Settings
from aisexec.totem.stack import EXECUTIVE_MESSAGE_MAX, Totem
from aisexec.totem.types import Configuration, Effect, Log, RingId, Upper
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc.layouts import cpg
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, RequestHeader
from aisexec_ipc.limits import MESSAGE_SIZE
from tests.harness.requests import Memory, join_request, mcast_request
from tests.harness.simulated import FAST

MEMBERS: Final = (1, 2, 3)
GROUP: Final = b"fuzzed"
AISEXEC_MARK_BYTES: Final = struct.pack(f"<{len(AISEXEC_MARK)}i", *AISEXEC_MARK)
"""Marks a service list's sender as aisexec. Mock peers omit it, or services would wait for their state."""
QUEUE_MAX: Final = 512
"""The most messages that may wait to be ordered."""


def with_correct_size(request):
    """Return the request with the size in its header corrected."""
    if len(request) < REQUEST_HEADER.size:
        return request
    number = REQUEST_HEADER.unpack(request).id
    return REQUEST_HEADER.pack(RequestHeader(number, len(request))) + request[REQUEST_HEADER.size :]


class LoopedTotem(Totem):
    """A mock Totem that queues sent messages for in-order delivery, without frames or loss."""

    def __init__(self, upper: Upper) -> None:
        super().__init__(FAST, 1, 0, upper)
        self._packer = self.core.staging = Packer(FAST.net_mtu, self._enqueue)
        # The admission code reads the length of this queue.
        self.waiting = cast("deque[tuple[bytes, bytes]]", self.core.q_new)
        self.current_ring = RingId(1, 0)
        self.room = True
        self.token_wanted = False
        self._partial = b""
        """The start of a fragmented message whose last fragment is still in the packer."""

    @property
    def room(self) -> bool:
        """True if the send queue accepts messages."""
        return self.core.queue_slots > 0

    @room.setter
    def room(self, room: bool) -> None:
        self.core.queue_slots = QUEUE_MAX + 2 if room else 0

    @property
    def ring_id(self) -> RingId:
        return self.current_ring

    def submit(
        self, group: bytes, parts: Sequence[bytes], *, safe: bool = False, tentative: bool = False
    ) -> bool:
        size = sum(map(len, parts))
        if size > EXECUTIVE_MESSAGE_MAX:
            raise ValueError(f"message of {size} bytes, limit {EXECUTIVE_MESSAGE_MAX}")
        if not self.room_for(size):
            return False
        self._packer.flush()
        self.waiting.append((group, b"".join(parts)))
        return True

    def _enqueue(self, packet: bytes, guarantee: int) -> None:
        """Queue the messages that aisexec.services._admission gave directly to the packer."""
        fragmented, _, pieces = split(memoryview(packet))
        messages = [bytes(piece) for piece in pieces]
        messages[0] = self._partial + messages[0]
        self._partial = messages.pop() if fragmented else b""
        for message in messages:
            assert message.startswith(b"\x01\0\x01\0" + GROUP_SERVICES)
            self.waiting.append((GROUP_SERVICES, message[5:]))

    def room_for(self, size: int) -> bool:
        return self.room and len(self.waiting) < QUEUE_MAX

    def slots_free(self) -> int:
        return QUEUE_MAX - len(self.waiting) if self.room else 0

    def queue_fill(self) -> int:
        return 100 if not self.room else len(self.waiting) * 100 // QUEUE_MAX

    def frames_waiting(self) -> int:
        return len(self.waiting)

    def call_when_token_passed(self) -> None:
        self.token_wanted = True

    def synchronised(self) -> None:
        pass

    def force_gather(self, now: float) -> None:
        pass

    def take_effects(self) -> list[Effect]:
        return []


class LibraryModel:
    """Asserts that the events of one connection would not make libcpg overflow a buffer.

    lib/cpg.c of corosync 3.1 copies lists into arrays of 128 entries, and fragments into a buffer of the size
    that the first fragment announced. It checks neither.
    """

    def __init__(self) -> None:
        self._open: dict[tuple[int, int], list[int]] = {}
        self._bodies: dict[tuple[int, int], bytes] = {}
        self.received: deque[bytes] = deque(maxlen=4)

    def event(self, message: bytes) -> None:
        head = RESPONSE_HEADER.unpack(message)
        assert head.size == len(message) <= MESSAGE_SIZE
        match head.id:
            case cpg.CpgEvent.CONFCHG:
                change = cpg.unpack_confchg(message)
                assert max(map(len, change[1:])) <= CLIENT_EVENT_LIST_MAX
                for left in change.left:
                    self._open.pop((left.nodeid, left.pid), None)
            case cpg.CpgEvent.DELIVER:
                body = cpg.DELIVER_EVENT.unpack(message)
                assert body.msglen == len(message) - cpg.DELIVER_EVENT.size
                assert body.group_length <= cpg.GROUP_NAME_MAX
                self.received.append(message[cpg.DELIVER_EVENT.size :])
            case cpg.CpgEvent.PARTIAL_DELIVER:
                self._fragment(message)
            case cpg.CpgEvent.TOTEM_CONFCHG:
                assert len(cpg.unpack_totem_confchg(message).members) <= CLIENT_EVENT_LIST_MAX
            case _:
                raise AssertionError(f"event {head.id}")

    def _fragment(self, message: bytes) -> None:
        part = cpg.PARTIAL_DELIVER_EVENT.unpack(message)
        assert part.fraglen == len(message) - cpg.PARTIAL_DELIVER_EVENT.size
        assert part.group_length <= cpg.GROUP_NAME_MAX
        sender = part.nodeid, part.pid
        if part.type == cpg.PartialType.FIRST:
            self._open[sender] = [part.msglen, 0]
            self._bodies.pop(sender, None)
        opened = self._open.get(sender)
        if opened is None:
            return
        opened[1] += part.fraglen
        assert opened[1] <= opened[0], "fragments beyond the end of the receiver's buffer"
        self._bodies[sender] = self._bodies.get(sender, b"") + message[cpg.PARTIAL_DELIVER_EVENT.size :]
        if part.type == cpg.PartialType.LAST:
            assert opened[1] == opened[0] == part.msglen, "the receiver would hand up memory not written"
            del self._open[sender]
            self.received.append(self._bodies.pop(sender))


class Stage:
    """An executive with its mock ring and clients."""

    def __init__(self, *, votequorum: bool = True, amf: Cluster = NOTHING) -> None:
        self.memory = Memory()
        options = ExecutiveOptions(
            votequorum=votequorum,
            quorum=QuorumOptions(expected_votes=3, wait_for_all=True),
            config_version=3,
            amf=amf,
        )
        self.executive = Executive(FAST, 1, 0, options, self.memory)
        self.totem = LoopedTotem(self.executive)
        self.executive.totem = self.executive.intake._totem = self.executive.outgoing._totem = self.totem
        self.libraries: dict[int, LibraryModel] = {}
        self.answers: dict[int, int] = {}
        self.closed: dict[int, str] = {}
        self.shut_down = False
        self.readings = 0
        self.now = 0.0
        self._next_client = 1
        for service in self.executive.services.values():
            service.start()
        self.ring(MEMBERS)

    # The ring.

    def ring(self, members: Sequence[int]) -> None:
        """Deliver a transitional and a regular configuration with these members."""
        old = self.executive.sync._members
        came = tuple(n for n in members if n in old or n == 1)
        left = tuple(n for n in old if n not in members)
        joined = tuple(n for n in members if n not in came)
        ring_id = RingId(min(members), self.totem.ring_id.seq + 4)
        self.executive.configuration(Configuration(True, came, left, (), ring_id))
        self.totem.current_ring = ring_id
        self.executive.configuration(Configuration(False, tuple(members), (), joined, ring_id))
        self.apply_effects()

    def deliver(self, group: bytes, nodeid: int, message: bytes) -> None:
        self.now += 0.001
        self.executive.now = self.now
        self.executive.deliver(group, nodeid, message)
        self.apply_effects()

    def token(self) -> None:
        """Simulate a token rotation: deliver the queued messages, and echo sync messages from corosync peers.
        """
        for _ in range(len(self.totem.waiting)):
            group, message = self.totem.waiting.popleft()
            self.deliver(group, 1, message)
            if group == GROUP_SYNC:
                echo = message.replace(AISEXEC_MARK_BYTES, bytes(len(AISEXEC_MARK_BYTES)))
                for other in self.executive.sync._members:
                    if other != 1:
                        self.deliver(group, other, echo)
        if self.totem.token_wanted:
            self.totem.token_wanted = False
            self.executive.token_passed()
            self.apply_effects()

    def settle(self) -> None:
        """Rotate the token until the services are synchronised and the queue is empty."""
        for _ in range(60):
            if not self.executive.sync.running and not self.totem.waiting:
                return
            self.token()
        raise AssertionError(f"not synchronised: {self.executive.sync._state}")

    # Clients.

    def connect(self, service: str = "cpg") -> int:
        number, self._next_client = self._next_client, self._next_client + 1
        self.executive.connections.open(number, service, 1000 + number, 0, 0)
        self.libraries[number] = LibraryModel()
        self.answers[number] = 0
        self.apply_effects()
        return number

    def disconnect(self, number: int) -> None:
        if self.libraries.pop(number, None) is not None:
            self.executive.client_closed(number, self.now)
            self.apply_effects()

    def request(self, number: int, message: bytes) -> bool:
        """Submit one request. Return False if it has to wait for queue space."""
        return self.requests(number, [message]) == 1

    def requests(self, number: int, messages: list[bytes]) -> int:
        """Submit requests as the driver does, until the queue is full. Return how many were accepted."""
        taken = 0
        self.now += 0.001
        self.executive.now = self.executive.core.now = self.now
        while taken < len(messages):
            some = self.executive.intake.take(number, messages, taken)
            if not some:
                break
            taken += some
        self.totem.packer.flush()
        self.apply_effects()
        return taken

    # Effects.

    def apply_effects(self) -> None:
        while effects := self.executive.take_effects():
            for effect in effects:
                self._effect(effect)

    def _effect(self, effect: ExecutiveEffect) -> None:
        match effect:
            case Respond(client, message):
                whole = b"".join(message) if isinstance(message, tuple) else message
                assert RESPONSE_HEADER.unpack(whole).size == len(whole)
                if client in self.answers:
                    self.answers[client] += 1
            case Event(client, parts):
                if client in self.libraries:
                    self.libraries[client].event(b"".join(parts))
            case Events(clients, parts):
                for client in clients:
                    if client in self.libraries:
                        self.libraries[client].event(b"".join(parts))
            case EventBatch():
                for clients, first, last in effect.runs():
                    for index in range(first, last):
                        self._effect(Events(clients, (effect.event(index),)))
            case CloseClient(client, reason):
                assert reason
                self.closed[client] = reason
                self.disconnect(client)
            case Shutdown():
                self.shut_down = True
            case TotemKeysChanged() | LoggingKeysChanged():
                pass
            case ReadConfiguration(serial):
                self.readings += 1
                good = ConfigResult((), Reconfiguration(Settings(), self.executive.options))
                broken = ConfigResult(("corosync.conf:1: broken",), None)
                findings = good if self.readings % 3 else broken
                self.executive.configuration_read(serial, findings, self.now)
            case Reconfigured():
                pass
            case Log(_, priority, text):
                assert 0 <= priority <= 8
                assert len(text) < 4096
            case _:
                raise AssertionError(f"unexpected {effect}")

    # Invariants.

    def check(self) -> None:
        """Assert that all tables are within their limits and that the executive still delivers messages."""
        service = self.executive.services[Cpg.id]
        assert isinstance(service, Cpg)
        assert len(service.processes) <= 2 * PROCESSES_MAX
        assert len(service._fragments) <= len(service.processes)
        assert len(service._joinlists) <= PROCESSES_MAX
        assert len(service._pending_leaves) <= PENDING_LEAVES_MAX
        votes = self.executive.services.get(VoteQuorum.id)
        if isinstance(votes, VoteQuorum):
            assert len(votes.ballot.voters) <= PROCESSOR_COUNT_MAX
        if self.shut_down:
            return
        self.totem.room = True
        self.ring(MEMBERS)
        self.settle()
        witness = self.connect()
        library = self.libraries[witness]
        self.request(witness, join_request(b"witness", 1 << 20))
        self.settle()
        self.request(witness, mcast_request(b"still here"))
        self.settle()
        assert b"still here" in library.received, "nothing is delivered any more"


def member_of_group(stage: Stage) -> int:
    """Connect a client and join it to GROUP, along with one member on each other node."""
    client = stage.connect()
    stage.request(client, join_request(GROUP, 1000 + client))
    stage.settle()
    for nodeid in MEMBERS[1:]:
        stage.deliver(GROUP_SERVICES, nodeid, process_message(PROCJOIN, remote_pid(nodeid)))
    return client


def remote_pid(nodeid: int) -> int:
    """Return the process id of GROUP's member on another node."""
    return nodeid * 1000


def process_message(function: int, pid: int) -> bytes:
    """Return a procjoin or procleave message for GROUP."""
    header = ExecHeader(exec_id(Cpg.id, function), CPG_PROC.size)
    return CPG_PROC.pack(CpgProc(header, GroupName(len(GROUP), GROUP), pid, cpg.Reason.JOIN))


def fragment_message(nodeid: int, total: int, body: bytes, place: int) -> bytes:
    """Return a message fragment sent by GROUP's member on another node."""
    size = CPG_PARTIAL_MCAST.size + len(body)
    name, source = GroupName(len(GROUP), GROUP), Source(nodeid, 1)
    header = ExecHeader(exec_id(Cpg.id, PARTIAL_MCAST), size)
    head = CpgPartialMcast(header, name, total, len(body), remote_pid(nodeid), place, source)
    return CPG_PARTIAL_MCAST.pack(head) + body


def header_of(message: bytes) -> Any:
    """Return the header of an executive message, padding a short message with zeros."""
    return EXEC_HEADER.unpack(message.ljust(EXEC_HEADER.size, b"\0"))
