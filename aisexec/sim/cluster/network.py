"""The virtual network, its faults, and the clock of a run."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from greenlet import getcurrent, greenlet

from aisexec.node.executive import ExecutiveOptions
from aisexec.sim.cluster._agenda import Agenda
from aisexec.sim.cluster._process import Process
from aisexec.sim.cluster.arbiter import Arbiter
from aisexec.sim.cluster.history import History, Life, Mark, Sizes
from aisexec.sim.cluster.node import Node
from aisexec.sim.cluster.outlets import Outlets
from aisexec.sim.cluster.programs import SimulatedPrograms
from aisexec.sim.plans.plan import NetworkProfile
from aisexec.sim.programs.program import Program
from aisexec.totem.limits import RING_SEQ_BEGIN_MAX
from aisexec.totem.settings import Settings

FLIGHT_MAX = 200_000
"""Frames on their way; what is sent beyond it is lost, as in a switch without buffers left."""

RECORDING_MAX = 256
"""Old frames kept for the fault `replay`."""

MESSAGE_MAX = 1_000_000
"""Bytes of a message of the workload."""


@dataclass(eq=False)
class Fault:
    """Something wrong with the network for a while; each judges a frame on its way."""

    loss: float = 0.0
    duplicate: float = 0.0
    corrupt: float = 0.0
    jitter: float = 0.0
    delay: float = 0.0
    source: int = 0
    """0: from anybody"""
    target: int = 0
    """0: to anybody"""
    sides: dict[int, int] | None = None
    """A partition: nodes of different sides do not hear each other."""

    def concerns(self, source: int, target: int) -> bool:
        """Is the link meant?"""
        if self.sides is not None:
            return self.sides.get(source, 0) != self.sides.get(target, 0)
        return self.source in (0, source) and self.target in (0, target)


class Network(Agenda):
    """Nodes, the frames between them, and the clock."""

    node_type = Node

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
        """Besides cpg, which programs use."""
        self.history = History()
        self.faults: list[Fault] = []
        self.arbiter = Arbiter()
        self.record = self.history.records.append
        self.carried: Counter[str] = Counter()
        """What became of frames: sent, lost, cut, duplicated, corrupted, delayed."""
        self._numbers: dict[bytes, int] = {}
        self._made = self._short = 0
        """Messages of the workload, and those of a few bytes among them."""
        self._parked: dict[Process, greenlet] = {}
        """Executives that wait in the middle of a turn."""
        self._starter: greenlet | None = None
        self._main: greenlet = getcurrent()
        self._runs = False
        self._arrived: dict[tuple[int, int], float] = {}
        self._recorded: list[tuple[int, bytes]] = []
        self.recording = False
        """Keep some frames for later replay."""
        self.nodes = {n: self.node_type(self, n, settings, options, self._clock()) for n in nodeids}
        self.outlets = Outlets(self.nodes, options.amf.nodes)
        self.names = {n: f"node{n}" for n in nodeids}

    def _clock(self) -> tuple[float, float]:
        drift = self.profile.drift
        return self.random.uniform(0, 1_000_000), 1 + self.random.uniform(-drift, drift)

    # What nodes ask of the world.

    def mark(self, life: Life | None, kind: str, text: str) -> None:
        """For readers of the trace."""
        if self.traced:
            self.history.marks.append((len(self.history.records), Mark(self.now, life, kind, text)))

    def intern(self, message: bytes) -> int:
        """The number of a message."""
        number = self._numbers.get(message)
        if number is None:
            number = self._numbers[message] = len(self._numbers)
            self.history.messages.append(message)
        return number

    def new_message(self, size: int) -> bytes:
        """Unlike any other of the run, of `size` bytes or the few more that this takes."""
        self._made += 1
        text = b"message %d " % self._made
        if size < len(text):
            self._short += 1
            text = self._short.to_bytes((self._short.bit_length() + 7) // 8, "little")
        return text + b"." * (min(size, MESSAGE_MAX) - len(text))

    def begin_ring_seq(self) -> int:
        """What a node with an empty disk counts its rings from, as aisexec.host.state draws it."""
        return 1 + self._begin.randrange(RING_SEQ_BEGIN_MAX)

    def wall_time(self, nodeid: int) -> int:
        """What a node's clock on the wall shows, in nanoseconds."""
        node = self.nodes[nodeid]
        return node.machine.wall_time(node.local(self.now))

    def connect(self, nodeid: int, pid: int, service: str, begin: Callable[[Program], None]) -> None:
        """A program that no plan names does."""
        clients = self.nodes[nodeid].clients
        clients.use(pid, service)
        clients.have_do(pid, service, begin)

    def programs(self, nodeid: int) -> SimulatedPrograms:
        """Those that a node's guard holds."""
        return self.nodes[nodeid].programs_held

    def unicast(self, source: int, target: int, frame: bytes) -> None:
        """Put a frame on its way; one to the node itself does not see the network."""
        if target == source:
            at = self.now + self.profile.latency
            self.push(at, self.nodes[target].arrive, (frame, self.names[source]))
        elif target in self.nodes:
            self._transmit(source, target, frame)

    def broadcast(self, source: int, frame: bytes) -> None:
        """To all others."""
        if self.recording and self.random.random() < 0.05:
            self._remember(source, frame)
        for target in self.nodes:
            if target != source:
                self._transmit(source, target, frame)

    # Frames.

    def _transmit(self, source: int, target: int, frame: bytes) -> None:
        profile, draw = self.profile, self.random.random
        self.carried["sent"] += 1
        delay = profile.latency + profile.spread * draw()
        if profile.tail and draw() < profile.tail:
            delay += 50 * profile.spread * draw()
        overtaking = False
        if profile.loss and draw() < profile.loss:
            self.carried["lost"] += 1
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
            if fault.loss and (fault.loss >= 1 or draw() < fault.loss):
                self.carried["lost"] += 1
                return
            if fault.duplicate and draw() < fault.duplicate:
                self.carried["duplicated"] += 1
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
            self.carried["overflow"] += 1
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
        """One bit changed, or the end cut off; empty when the receiver's checksum finds it out."""
        self.carried["corrupted"] += 1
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
        """Old frames arrive once more."""
        for _ in range(min(count, len(self._recorded))):
            source, frame = self.random.choice(self._recorded)
            if source != target:
                self.push(self.now + 0.001, self.nodes[target].arrive, (frame, self.names[source]))

    # Time.

    def run(self, until: float, events_max: int, condition: Callable[[], bool] | None = None) -> bool:
        """Let time go on; True when the condition (looked at after each event) came to hold.

        Raises TooManyEventsError.
        """
        self.until, self.events_max, self.condition = until, events_max, condition
        self._main = getcurrent()
        self._runs = True
        try:
            held: bool = greenlet(self._go_on).switch()
        finally:
            self._runs = False
        return held

    def _go_on(self) -> bool:
        """Run in a greenlet: where an executive waits in the middle of its turn, another one takes over."""
        held = self.happen()
        if self.woken and not held:
            getcurrent().parent = self._parked.pop(self.woken.pop(0))
        return held

    def park(self, process: Process) -> None:
        """Let everything else go on until it is among the woken ones."""
        self._parked[process] = getcurrent()
        if self._runs:
            self._starter = self._starter or greenlet(self._start)
            self._starter.switch()
            return
        # Somebody has done something to the node between two runs: that takes its time.
        self.until, self.condition = float("inf"), None
        greenlet(self._go_on).switch()

    def _start(self) -> None:
        """A greenlet counts its calls from where it was started: from here they never get too many."""
        while True:
            greenlet(self._go_on, self._main).switch()

    def end(self) -> None:
        """Nobody waits for anything any more: what a greenlet that waits refers to is never collected."""
        self.clear()
        self.until, self.condition = self.now, None
        for node in self.nodes.values():
            if node.up:
                node.process.end()
        while self.woken:
            self.run(self.now, self.events + 1)
        self._starter = None

    def sample(self) -> None:
        """Record how full all nodes are."""
        for node in self.nodes.values():
            if node.up:
                sizes: Sizes = node.sizes()
                self.record(sizes)
