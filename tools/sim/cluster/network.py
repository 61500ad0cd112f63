"""The virtual network, its injected faults, and the clock of a run.

A daemon can block in the middle of a turn, for example to wait for a client's next request. Its stack is then
kept in a greenlet while another greenlet runs the rest of the cluster (`Network.park`).
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from math import ceil

from greenlet import getcurrent, greenlet

from aisexec.node.executive import ExecutiveOptions
from aisexec.totem.limits import RING_SEQ_BEGIN_MAX
from aisexec.totem.settings import Settings
from aisexec_tools.sim.cluster._agenda import Agenda
from aisexec_tools.sim.cluster._process import Process
from aisexec_tools.sim.cluster.arbiter import Arbiter
from aisexec_tools.sim.cluster.fence_devices import FenceDevices
from aisexec_tools.sim.cluster.history import History, Incarnation, Mark, Sizes
from aisexec_tools.sim.cluster.node import Node
from aisexec_tools.sim.cluster.programs import SimulatedPrograms
from aisexec_tools.sim.cluster.sizes import sizes
from aisexec_tools.sim.durable.sampler import Sampler
from aisexec_tools.sim.plans.plan import NetworkProfile
from aisexec_tools.sim.programs.program import Program

FLIGHT_MAX = 200_000
"""The limit of frames in flight. Further frames are dropped, as by a switch with full buffers."""

RECORDING_MAX = 256
"""The number of old frames kept for the `replay` fault."""

DATAGRAM_SIZE = 1500
"""The bytes of a frame that count as one datagram."""

MESSAGE_MAX = 1_000_000
"""The largest workload message, in bytes."""


@dataclass(eq=False)
class Fault:
    """A temporary network fault that is applied to each frame on the affected links."""

    loss: float = 0.0
    duplicate: float = 0.0
    corrupt: float = 0.0
    jitter: float = 0.0
    delay: float = 0.0
    datagram_loss: float = 0.0
    """The probability of losing each datagram of a frame, and with it the frame."""
    size_max: int = 0
    """If set, no longer frame passes."""
    source: int = 0
    """The affected sender, or 0 for all."""
    target: int = 0
    """The affected receiver, or 0 for all."""
    sides: dict[int, int] | None = None
    """For a partition, the side of each node. The fault affects links between different sides."""

    def loss_of(self, size: int) -> float:
        """Return the probability that a frame of this size is lost."""
        if 0 < self.size_max < size:
            return 1.0
        if self.datagram_loss:
            return 1 - (1 - self.datagram_loss) ** ceil(size / DATAGRAM_SIZE)
        return self.loss

    def concerns(self, source: int, target: int) -> bool:
        """Return True if the fault affects frames from `source` to `target`."""
        if self.sides is not None:
            return self.sides.get(source, 0) != self.sides.get(target, 0)
        return self.source in (0, source) and self.target in (0, target)


class Network(Agenda):
    """The simulated nodes, the frames in flight between them, and the clock."""

    node_type: type[Node] = Node

    def __init__(
        self,
        nodeids: Sequence[int],
        seed: int,
        settings: Settings,
        profile: NetworkProfile,
        options: ExecutiveOptions,
        *,
        traced: bool = False,
    ) -> None:
        self.seed = seed
        self.random = random.Random(seed)
        self._begin = random.Random(~seed)
        self.profile = profile
        self.traced = traced
        self.services: tuple[str, ...] = ()
        """The services other than CPG that the plan's clients use."""
        self.history = History()
        self._sampler = Sampler()
        self.faults: list[Fault] = []
        self.arbiter = Arbiter()
        self.record = self.history.records.append
        self.frame_counts: Counter[str] = Counter()
        """Frame counters: sent, lost, duplicated, corrupted and overflow."""
        self._numbers: dict[bytes, int] = {}
        self._made = self._short = 0
        """Counters of all workload messages, and of those too short for a text label."""
        self._parked: dict[Process, greenlet] = {}
        """The greenlets of processes that are blocked in the middle of a turn."""
        self._starter: greenlet | None = None
        self._main: greenlet = getcurrent()
        self._runs = False
        self._arrived: dict[tuple[int, int], float] = {}
        self._recorded: list[tuple[int, bytes]] = []
        self.recording = False
        """True if some frames are kept for the `replay` fault."""
        self.nodes = {n: self.node_type(self, n, settings, options, self._clock()) for n in nodeids}
        for node in self.nodes.values():
            node.peers = self.nodes
        names = {node.nodeid: node.name for node in options.amf.nodes} | dict(options.names)
        self.fence_devices = FenceDevices(self.nodes, names)
        self.names = {n: f"node{n}" for n in nodeids}

    def _clock(self) -> tuple[float, float]:
        drift = self.profile.drift
        return self.random.uniform(0, 1_000_000), 1 + self.random.uniform(-drift, drift)

    # The World interface.

    def mark(self, incarnation: Incarnation | None, kind: str, text: str) -> None:
        """Add an annotation to the trace."""
        if self.traced:
            self.history.marks.append((len(self.history.records), Mark(self.now, incarnation, kind, text)))

    def sample_disks(self, forced_with: Collection[int] = ()) -> None:
        """Record what the disks hold. `forced_with` has the members of a ring that has just got `go-on`."""
        disks = {nodeid: node.disk for nodeid, node in self.nodes.items()}
        self.history.disks.append(self._sampler.sample(self.now, disks, forced_with))

    def intern(self, message: bytes) -> int:
        """Return the number of a message, assigning one if its bytes are new."""
        number = self._numbers.get(message)
        if number is None:
            number = self._numbers[message] = len(self._numbers)
            self.history.messages.append(message)
        return number

    def new_message(self, size: int) -> bytes:
        """Return a unique workload message of `size` bytes, or slightly more if uniqueness requires it."""
        self._made += 1
        text = b"message %d " % self._made
        if size < len(text):
            self._short += 1
            text = self._short.to_bytes((self._short.bit_length() + 7) // 8, "little")
        return text + b"." * (min(size, MESSAGE_MAX) - len(text))

    def begin_ring_seq(self) -> int:
        """Return a random initial ring sequence number for an empty disk, as aisexec.host.state does."""
        return 1 + self._begin.randrange(RING_SEQ_BEGIN_MAX)

    def wall_time(self, nodeid: int) -> int:
        """Return a node's wall clock time in nanoseconds."""
        node = self.nodes[nodeid]
        return node.machine.wall_time(node.local(self.now))

    def local_time(self, nodeid: int, at: float) -> float:
        """Convert simulator time to a node's monotonic clock."""
        return self.nodes[nodeid].local(at)

    def connect(self, nodeid: int, pid: int, service: str, begin: Callable[[Program], None]) -> None:
        """Connect a client that is not in the plan, and then call `begin` with it."""
        clients = self.nodes[nodeid].clients
        clients.use(pid, service)
        clients.run_on_program(pid, service, begin)

    def programs(self, nodeid: int) -> SimulatedPrograms:
        """Return a node's simulated guard."""
        return self.nodes[nodeid].guard

    def is_cut(self, one: int, other: int) -> bool:
        """Return True if a fault drops all frames between two nodes, in at least one direction."""
        cuts = (fault for fault in self.faults if fault.loss >= 1)
        return any(fault.concerns(one, other) or fault.concerns(other, one) for fault in cuts)

    def unicast(self, source: int, target: int, frame: bytes) -> None:
        """Send a frame to one node. Faults do not affect a node's frames to itself."""
        if target == source:
            at = self.now + self.profile.latency
            self.push(at, self.nodes[target].arrive, (frame, self.names[source]))
        elif target in self.nodes and self.nodes[source].has_address_of(target):
            self._transmit(source, target, frame)

    def broadcast(self, source: int, frame: bytes) -> None:
        """Send a frame to all other nodes."""
        if self.recording and self.random.random() < 0.05:
            self._remember(source, frame)
        for target in self.nodes:
            if target != source:
                self._transmit(source, target, frame)

    # Frames.

    def _transmit(self, source: int, target: int, frame: bytes) -> None:
        profile, draw = self.profile, self.random.random
        self.frame_counts["sent"] += 1
        delay = profile.latency + profile.spread * draw()
        if profile.tail and draw() < profile.tail:
            delay += 50 * profile.spread * draw()
        overtaking = False
        if profile.loss and draw() < profile.loss:
            self.frame_counts["lost"] += 1
            return
        if profile.duplicate and draw() < profile.duplicate:
            self.push(self.now + delay, self.nodes[target].arrive, (frame, self.names[source]))
        if profile.corrupt and draw() < profile.corrupt:
            frame = self._corrupted(frame)
            if not frame:
                return
        for fault in self.faults:
            if not fault.concerns(source, target):
                continue
            loss = fault.loss_of(len(frame))
            if loss and (loss >= 1 or draw() < loss):
                self.frame_counts["lost"] += 1
                return
            if fault.duplicate and draw() < fault.duplicate:
                self.frame_counts["duplicated"] += 1
                self.push(self.now + 2 * delay, self.nodes[target].arrive, (frame, self.names[source]))
            if fault.corrupt and draw() < fault.corrupt:
                frame = self._corrupted(frame)
                if not frame:
                    return
            if fault.jitter:
                delay += fault.jitter * draw()
                overtaking = True
            delay += fault.delay
        if self.pending > FLIGHT_MAX:
            self.frame_counts["overflow"] += 1
            return
        arrival = self.now + delay
        if not overtaking:
            link = (source, target)
            before = self._arrived.get(link, 0.0)
            if before > arrival:
                arrival = before
            self._arrived[link] = arrival
        self.push(arrival, self.nodes[target].arrive, (frame, self.names[source]))

    def _corrupted(self, frame: bytes) -> bytes:
        """Flip a bit or truncate the frame. Return b"" if the receiver's checksum would reject it."""
        self.frame_counts["corrupted"] += 1
        if self.profile.checksum:
            return b""
        self.history.corrupted = not self.profile.sealed
        draw = self.random
        if draw.random() < 0.2:
            return frame[: draw.randrange(len(frame))]
        at = draw.randrange(len(frame))
        return frame[:at] + bytes([frame[at] ^ (1 << draw.randrange(8))]) + frame[at + 1 :]

    def _remember(self, source: int, frame: bytes) -> None:
        if len(self._recorded) < RECORDING_MAX:
            self._recorded.append((source, frame))
        else:
            self._recorded[self.random.randrange(RECORDING_MAX)] = (source, frame)

    def replay(self, count: int, target: int) -> None:
        """Deliver randomly chosen old frames to a node again."""
        for _ in range(min(count, len(self._recorded))):
            source, frame = self.random.choice(self._recorded)
            if source != target:
                self.push(self.now + 0.001, self.nodes[target].arrive, (frame, self.names[source]))

    # Time.

    def run(self, until: float, events_max: int, condition: Callable[[], bool] | None = None) -> bool:
        """Run until the given time. Return True early if `condition` holds after an event.

        Raises TooManyEventsError.
        """
        self.until, self.events_max, self.condition = until, events_max, condition
        self._main = getcurrent()
        self._runs = True
        try:
            held: bool = greenlet(self._advance).switch()
        finally:
            self._runs = False
        return held

    def _advance(self) -> bool:
        """Process events in a greenlet. If a daemon blocks in a turn, a new greenlet takes over."""
        held = self.process_events()
        if self.woken and not held:
            getcurrent().parent = self._parked.pop(self.woken.pop(0))
        return held

    @property
    def has_blocked_process(self) -> bool:
        """True if a daemon is waiting in the middle of a turn."""
        return bool(self._parked)

    def park(self, process: Process) -> None:
        """Block the calling process, and run the rest of the simulation until it is woken."""
        self._parked[process] = getcurrent()
        if self._runs:
            self._starter = self._starter or greenlet(self._start)
            self._starter.switch()
            return
        # The node was called from outside run(), so advance time just until it is woken.
        self.until, self.condition = float("inf"), None
        greenlet(self._advance).switch()

    def _start(self) -> None:
        """Spawn the event greenlets. Each inherits its creator's recursion depth, which stays small here."""
        while True:
            greenlet(self._advance, self._main).switch()

    def end(self) -> None:
        """Unwind all blocked processes, because objects referenced by a blocked greenlet are never collected.
        """
        self.clear()
        self.until, self.condition = self.now, None
        for node in self.nodes.values():
            if node.up:
                node.process.end()
        while self.woken:
            self.run(self.now, self.events + 1)
        self._starter = None

    def sample(self) -> None:
        """Record the queue and table sizes of all running nodes, and what the disks hold."""
        self.sample_disks()
        for node in self.nodes.values():
            if node.up:
                self.record(Sizes(self.now, node.incarnation, sizes(node.executive)))
