"""Compare the event loop's handling of frames from a real socket with the same frames passed in lists."""

from __future__ import annotations

import select
import socket
import struct
import time
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Any, Final, cast

from aisexec.loop.driver import Driver
from aisexec.net._datagrams import Datagrams, Source
from aisexec.net.addresses import from_raw, raw
from aisexec.net.base import LinkChange, NetStats, Received, Transport
from aisexec.net.limits import RECEIVE_SIZE_MAX
from aisexec.net.sockets import set_receive_buffer
from aisexec.node.executive import Executive
from aisexec.totem import wire
from aisexec.totem.packing import PACKET_HEAD
from aisexec.totem.types import RingId
from aisexec.totem.wire import FrameType
from aisexec_ipc._event_batch import EventBatch
from tests.fuzz.captured import frames
from tests.fuzz.frames import any_frame, fields
from tests.fuzz.hub import ManualLoop
from tests.fuzz.records import Mutation, Step, join, mutation_of, steps
from tests.fuzz.ring import FORGER, MEMBERS, SETTINGS, How, adapt
from tests.harness.requests import mcast_request
from tests.harness.simulated import formed

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 10.0

ME: Final = 2
"""The node under test. It is not the one that holds the token of an idle ring."""
PEERS: Final = tuple(n for n in MEMBERS if n != ME)
CLIENT: Final = 1
ARRIVE: Final = 1
"""A flag in Step.what: receive all frames that have been fed so far."""
WAITING_MAX: Final = 8
"""The most frames left in the socket, so that neither they nor the responses overflow a buffer."""
FRAME_MAX: Final = 9000
RING: Final = RingId(1, 8)
"""A placeholder ring id for seeds. It is replaced by the receiver's."""
TIMEOUT: Final = 10.0
SO_MEMINFO: Final = 55
"""A socket option whose first word is the number of bytes in the receive queue."""


class Sockets:
    """Loopback sockets for the node under test, for feeding it frames, and for each peer."""

    def __init__(self) -> None:
        self.own = self._bound()
        self.feeder = self._bound()
        self.peers = {nodeid: self._bound() for nodeid in PEERS}

    @staticmethod
    def _bound() -> socket.socket:
        made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        # Non-blocking, so that a turn never waits on an empty socket.
        made.setblocking(False)
        made.bind(("127.0.0.1", 0))
        set_receive_buffer(made, 1 << 22, "own", lambda priority, text: None)
        return made

    def empty(self) -> None:
        for each in (self.own, *self.peers.values()):
            with suppress(BlockingIOError):
                while True:
                    each.recv(1)

    def feed(self, frame: bytes) -> None:
        """Send a frame to the node and wait until the kernel has queued it."""
        before = self._waiting()
        self.feeder.sendto(frame, self.own.getsockname())
        deadline = time.monotonic() + TIMEOUT
        while self._waiting() == before:
            assert time.monotonic() < deadline, "a frame is lost"

    def _waiting(self) -> int:
        words = self.own.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 64)
        waiting: int = struct.unpack_from("=I", words)[0]
        return waiting

    def has_frames(self) -> bool:
        return bool(select.select([self.own], [], [], 0)[0])


@cache
def sockets() -> Sockets:
    """Return the sockets, which all inputs share."""
    return Sockets()


class Wire(Transport):
    """The common base of the two test transports."""

    def __init__(self) -> None:
        self.stats = NetStats()
        self.sent: dict[int, list[bytes]] = {nodeid: [] for nodeid in PEERS}
        self.unknown = 0

    def start(self, on_ready: object) -> None: ...
    def close(self) -> None: ...
    def reconfigure(self, members: object, *, block_unlisted_ips: bool) -> None: ...
    def check(self) -> LinkChange:
        return LinkChange.NONE

    def unicast_elsewhere(self, nodeid: int, frames: Sequence[bytes]) -> None:
        if nodeid == ME:
            self.own_frames += [(frame, "ourselves") for frame in frames]
        else:
            self.unknown += 1

    def feed(self, frame: bytes) -> None:
        raise NotImplementedError

    def has_frames(self) -> bool:
        raise NotImplementedError

    def collect(self) -> None:
        """Wait until all sent frames have been recorded in `sent`."""


class Listed(Wire):
    """A transport that passes frames in lists."""

    def __init__(self) -> None:
        super().__init__()
        self.waiting: deque[bytes] = deque()

    def feed(self, frame: bytes) -> None:
        self.waiting.append(frame)

    def has_frames(self) -> bool:
        return bool(self.waiting)

    def receive(self, until_token: bool = False, wait: bool = False) -> list[Received]:
        """Return the waiting frames, up to the first token if `until_token` is set."""
        found: list[Received] = []
        while self.waiting:
            frame = self.waiting.popleft()
            found.append((frame, FORGER))
            if until_token and is_token(frame):
                break
        self.stats.received_frames += len(found)
        self.stats.received_bytes += sum(len(frame) for frame, _ in found)
        return found if wait and not found else found + self.take_own()

    def unicast(self, nodeid: int, frames: Sequence[bytes]) -> None:
        if nodeid not in PEERS:
            self.unicast_elsewhere(nodeid, frames)
            return
        self.sent[nodeid] += frames
        self.stats.sent_frames += len(frames)
        self.stats.sent_bytes += sum(map(len, frames))

    def broadcast(self, frames: Sequence[bytes]) -> None:
        for nodeid in PEERS:
            self.unicast(nodeid, frames)


def is_token(frame: bytes) -> bool:
    """Return True if the header marks a token, by the same test as in the transports."""
    return len(frame) >= wire.ORF_TOKEN.size and frame[2:4] == bytes([wire.VERSION, FrameType.ORF_TOKEN])


class Socketed(Datagrams, Wire):
    """A transport that passes frames through UDP sockets."""

    def __init__(self) -> None:
        Wire.__init__(self)
        self.sockets = sockets()
        self.sockets.empty()
        self.sender = self.sockets.own.fileno()
        self.tokens = Source(self.sender, lambda address, size: FORGER)
        peers = self.sockets.peers.items()
        self.addresses = {nodeid: raw(peer.getsockname()) for nodeid, peer in peers}

    def feed(self, frame: bytes) -> None:
        self.sockets.feed(frame)

    def has_frames(self) -> bool:
        return self.sockets.has_frames()

    def send_slow_path(self, datagrams: Sequence[bytes], address: bytes) -> None:
        """Send datagrams one by one, as on a kernel without UDP segmentation offload."""
        for datagram in datagrams:
            self.send_to_one(datagram, address)

    def send_to_one(self, datagram: bytes, address: bytes) -> None:
        self.sockets.own.sendto(datagram, from_raw(address))
        self.stats.sent_frames += 1
        self.stats.sent_bytes += len(datagram)

    def collect(self) -> None:
        peers = self.sockets.peers
        while sum(map(len, self.sent.values())) < self.stats.sent_frames:
            ready = select.select(list(peers.values()), [], [], TIMEOUT)[0]
            assert ready, "a frame that was sent is lost"
            for nodeid, peer in peers.items():
                if peer in ready:
                    self.sent[nodeid].append(peer.recv(RECEIVE_SIZE_MAX))


class RecordingClient:
    """A mock client connection that records all events. Its ring appears full, which disables the fast path.
    """

    close_reason = None
    service = "cpg"
    event_queue = (b"the first",)

    def __init__(self) -> None:
        self.received: list[object] = []

    def events(self, batch: EventBatch, first: int, last: int) -> None:
        self.received += [batch.event(index) for index in range(first, last)]

    def event(self, *parts: Any) -> None:
        self.received.append(b"".join(parts))

    def respond(self, message: bytes) -> None:
        self.received.append(("answer", message))

    def close(self, reason: str) -> None:
        self.received.append(("closed", reason))

    def set_flow_level(self, level: int) -> None:
        self.received.append(("level", level))


class Disk:
    """A mock ring id store that never fails."""

    def store(self, seq: int) -> str | None:
        return None


def prepared() -> tuple[Executive, float]:
    """Return an executive with one client in a ring of three, and the current virtual time."""
    net = formed(MEMBERS, settings=SETTINGS)
    program = net.connect(ME, 1000)
    assert program.client == CLIENT
    program.join(b"fuzzed")
    net.pass_time(0.2)
    return net.nodes[ME].executive, net.now


class Side:
    """One side of the comparison: a driver with a manual clock and a recording client."""

    def __init__(self, transport: Wire) -> None:
        self.executive, self.now = prepared()
        self.transport = transport
        self.log: list[tuple[str, int, str]] = []
        self.client = RecordingClient()
        self.driver = Driver(
            lambda buffers: self.executive,
            transport,
            Disk(),
            lambda *line: self.log.append(line),
            clock=self.clock,
        )
        self.timing = self.driver._timing
        server = self.driver._server
        server.connections[CLIENT] = cast(Any, self.client)
        # The server is not started, but the driver may still pause its watcher.
        server._clients_watcher = ManualLoop().io(-1, 0)
        server._clients_watcher.start(lambda: None)

    def clock(self) -> float:
        return self.now

    def arrive(self) -> None:
        """Let the driver receive all frames that have been fed."""
        while self.transport.has_frames() or self.transport.own_frames:
            self.driver.runner.network_ready()
            self.transport.collect()

    def feed(self, frame: bytes) -> None:
        self.transport.feed(frame)

    def say(self, size: int) -> None:
        self.executive.now = self.executive.core.now = self.now
        self.executive.intake.take(CLIENT, [mcast_request(bytes(size))] * 3, 0)
        self.driver.runner.carry_out()
        self.driver.runner.run_timers()

    def pass_time(self, seconds: float) -> None:
        self.now += seconds
        self.driver.runner.timer_due()

    def close(self) -> None:
        self.driver.runner.stop()

    def result(self) -> dict[str, object]:
        self.transport.collect()
        core = self.executive.totem.core
        return {
            "sent": self.transport.sent,
            "net": self.transport.stats,
            "unknown": self.transport.unknown,
            "ring": (core.state, core.ring_id, core.memb),
            "numbers": (core.my_aru, core.my_high_seq, core.my_high_delivered, core.my_token_seq),
            "held": core.token_held,
            "queue": [list(core.q_new), list(core.q_trans)],
            "stats": core.stats,
            "timer": self.executive.next_timer(),
            "heard": self.client.received,
            "log": self.log,
            "holds": self.timing.token.token_hold_us.counts,
            "frames": self.timing.loop.frames_per_receive.counts,
            "polled": self.driver._server.waits_for_poll,
            "level": self.driver.runner.turn.flow_level,
            "left over": [self.executive.effects, core.effects, self.transport.own_frames],
        }


def fuzz(data: bytes) -> None:
    """Assert that both sides send the same frames, deliver the same events and reach the same state."""
    datagrams, lists = Side(Socketed()), Side(Listed())
    try:
        fed = 0
        for step in steps(data):
            fed = _take((datagrams, lists), step, fed)
        for side in (datagrams, lists):
            side.arrive()
        _compare(datagrams, lists)
    finally:
        datagrams.close()
        lists.close()


def _take(sides: tuple[Side, Side], step: Step, fed: int) -> int:
    """Apply a step to both sides, and return the number of frames that are still waiting."""
    frame: bytes | None = None
    arrives = bool(step.what & How.PASS_TIME)
    if not step.what & (How.PASS_TIME | How.SUBMIT):
        frame = adapt(step.data[:FRAME_MAX], step, sides[0].executive.totem.core)
        arrives = bool(step.what & ARRIVE) or fed + 1 >= WAITING_MAX
    for side in sides:
        if frame is not None:
            side.feed(frame)
        if arrives:
            side.arrive()
        if step.what & How.PASS_TIME:
            side.pass_time(step.where / 100)
        elif step.what & How.SUBMIT:
            side.say(step.where * 20)
    _compare(*sides)
    return 0 if arrives else fed + (frame is not None)


def _compare(datagrams: Side, lists: Side) -> None:
    one, other = datagrams.result(), lists.result()
    for key in one:
        assert one[key] == other[key], key


def token(seq: int, token_seq: int, aru: int) -> bytes:
    """Return a token from the previous node. Its numbers are offsets from the receiver's."""
    header = wire.header(FrameType.ORF_TOKEN, 1)
    numbers = seq & 0xFF, token_seq & 0xFF, aru & 0xFF
    return wire.OrfToken(header, *numbers, 0, RING, 0, 0, 0, ()).pack()


def message(seq: int, size: int) -> bytes:
    """Return a multicast frame from a member. Its sequence number is an offset from the receiver's."""
    head = wire.pack_mcast_header(wire.Encapsulated.PLAIN, 1, seq & 0xFF, 0, RING, 0)
    return head + bytes(PACKET_HEAD.size) + bytes(size)


def seeds() -> Sequence[bytes]:
    """Return token rotations mixed with received messages and with messages to send."""
    ours, now = How.RING | How.NUMBERS | How.MEMBER, ARRIVE
    again = Step(ours | now, 0, token(0, 1, 0))
    later = Step(How.PASS_TIME, 1, b"")
    say, much = Step(How.SUBMIT, 5, b""), Step(How.SUBMIT, 200, b"")
    run = [Step(ours, 0, message(n, 700)) for n in range(1, 5)]
    behind = Step(ours | now, 0, token(4, 1, 4))
    found = [
        [again] * 6,
        [again, say, again, again, later, again],
        [*run, behind, again, again],
        [again, much, again, much, again, much, again, again, again],
        [say, *run, behind, again, *run[:2], again, later, later],
        [Step(ours, 0, token(0, 1, 0)), *run, behind, again],
        [run[0], run[2], again, again, run[1], again, again],
        [again, Step(How.PASS_TIME, 80, b""), again, again],
        [Step(now, 0, b""), Step(now, 0, b"junk"), again, Step(0, 0, bytes(5000)), again],
        [again, *[Step(ours, 0, message(n, 60)) for n in range(1, 8)], again, again],
    ]
    for frame in frames()[::5]:
        found.append([again, Step(ours | now, 0, frame), again, later, Step(now, 1, frame), again])
    return [join(each) for each in found]


_SEEDS: Final = seeds()
mutate: Mutation = mutation_of(lambda step: fields(step.data), _SEEDS)


def inputs() -> SearchStrategy[bytes]:
    from hypothesis import strategies as st

    from tests.fuzz.strategies import damaged, mixed, step, step_lists

    return mixed(step_lists(step(st.integers(0, 127), any_frame())), damaged(_SEEDS, mutate))
