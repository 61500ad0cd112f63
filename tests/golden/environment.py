"""The nodes, clock and network of a golden script. Nothing happens unless the script asks for it.

Each node is a real `aisexec.totem.stack.Totem` under a small application that records its deliveries. Events
are written as output lines in the order in which they occur.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from enum import IntEnum

from aisexec.totem.core import Core
from aisexec.totem.settings import Settings
from aisexec.totem.stack import Totem
from aisexec.totem.timers import Timer
from aisexec.totem.types import (
    LOG_DEBUG,
    LOG_NOTICE,
    Broadcast,
    Broadcasts,
    Configuration,
    Effect,
    InterfaceCheck,
    Log,
    PathCheck,
    StoreRingId,
    Unicast,
)
from tests.golden import frames
from tests.golden.coverage import Coverage

DEFAULTS = Settings(token=1.0, token_retransmit=0.238, hold=0.18, consensus=1.2)
"""corosync's default settings for `token: 1000` in a two-node cluster."""

DELIVERIES_MAX = 20_000
"""The maximum number of frames that one command delivers, so that a ring that never idles cannot hang a test.
"""


class ScriptError(Exception):
    """A script command is invalid, or an `expect` has failed."""


class Detail(IntEnum):
    """How much output a script produces."""

    nothing = 0
    notices = 1
    """Only the log lines that an operator sees without debug."""
    events = 2
    """All log lines, deliveries and configurations."""
    frames = 3
    """Also every frame that is sent, delivered or lost, and every timer that expires."""


@dataclass
class Flight:
    """A frame in flight."""

    source: int
    target: int
    frame: bytes
    held: bool = False

    @property
    def label(self) -> str:
        """The full description of the frame, for lists and error messages."""
        return f"{self.source}->{self.target} {frames.describe(self.frame)}"

    @property
    def short(self) -> str:
        """A short description, for a frame that was already shown in full when it was sent."""
        number = frames.seq(self.frame)
        seq = "" if number is None else f" seq={frames.number(number)}"
        return f"{self.source}->{self.target} {frames.kind(self.frame)}{seq}"


@dataclass
class Selection:
    """Selects the frames in flight to which a command applies."""

    source: int | None = None
    target: int | None = None
    kind: str | None = None
    seq: int | None = None
    count: int | None = None
    """How many frames to select; None means the command's default."""

    def fits(self, source: int, target: int, frame: bytes) -> bool:
        """Return whether the selection matches this frame."""
        return (
            (self.source is None or self.source == source)
            and (self.target is None or self.target == target)
            and (self.kind is None or self.kind == frames.kind(frame))
            and (self.seq is None or self.seq == frames.seq(frame))
        )


@dataclass
class Node:
    """One node: its protocol stack and the messages that its application has received."""

    world: World
    nodeid: int
    totem: Totem = field(init=False)
    alive: bool = True
    paused: bool = False
    interface_up: bool = True
    inbox: list[tuple[bytes, str]] = field(default_factory=list)
    delivered: list[tuple[int, bytes]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.boot()

    @property
    def core(self) -> Core:
        return self.totem.core

    @property
    def running(self) -> bool:
        """True if the node handles frames and timers."""
        return self.alive and not self.paused

    def boot(self) -> None:
        """Start a new process for the node, keeping its stored ring id."""
        self.totem = Totem(self.world.settings, self.nodeid, self.world.disk.get(self.nodeid, 0), self)
        self.inbox.clear()
        self.delivered.clear()

    def emit(self, text: str, detail: Detail = Detail.events) -> None:
        """Add an output line about this node."""
        self.world.emit(f"  {self.nodeid} {text}", detail)

    # The methods of Upper. Each carries out pending effects first, so that output lines stay in order.

    def deliver(self, group: bytes, nodeid: int, message: bytes) -> None:
        self.flush()
        self.delivered.append((nodeid, message))
        self.emit(f"delivers {frames.message(message)} of {nodeid}")

    def configuration(self, change: Configuration) -> None:
        self.flush()
        if change.transitional:
            what, others = "transitional", f"left {frames.ids(change.left)}"
        else:
            what, others = "regular", f"joined {frames.ids(change.joined)}"
        self.emit(f"{what} configuration {change.ring_id}: members {frames.ids(change.members)} {others}")
        if not change.transitional and not self.world.manual_sync:
            self.totem.synchronised()

    def token_passed(self) -> None:
        self.flush()
        self.emit("may send after the token has passed")

    def flush(self) -> None:
        """Carry out the stack's pending effects."""
        while effects := self.totem.take_effects():
            for effect in effects:
                self._effect(effect)

    def _effect(self, effect: Effect) -> None:
        world = self.world
        match effect:
            case Unicast(nodeid, frame):
                self._emit_sent(str(nodeid), frame)
                world.send(self.nodeid, (nodeid,), frame)
            case Broadcast(frame):
                self._emit_sent("all", frame)
                world.send(self.nodeid, (n for n in world.nodes if n != self.nodeid), frame)
            case Broadcasts(several):
                for frame in several:
                    self._effect(Broadcast(frame))
            case StoreRingId(seq):
                world.disk[self.nodeid] = seq
                self.emit(f"stores ring seq {seq:x}", Detail.frames)
            case Log(_, priority, text):
                world.coverage.log(self.nodeid, text)
                if priority <= LOG_DEBUG:
                    self.emit(text.rstrip(), Detail.notices if priority <= LOG_NOTICE else Detail.events)
            case InterfaceCheck():
                self.emit("checks the network interface", Detail.frames)
            case PathCheck(nodeid):
                self.emit(f"checks the path to {nodeid}", Detail.frames)


    def _emit_sent(self, to: str, frame: bytes) -> None:
        if self.world.detail >= Detail.frames:
            self.emit(f"sends to {to}: {frames.describe(frame)}", Detail.frames)


class World:
    """The nodes, network and clock on which a script acts."""

    def __init__(self, coverage: Coverage) -> None:
        self.coverage = coverage
        self.settings = DEFAULTS
        self.manual_sync = False
        self.now = 0.0
        self.nodes: dict[int, Node] = {}
        self.disk: dict[int, int] = {}
        self.flights: list[Flight] = []
        self.cuts: list[Callable[[int, int, bytes], bool]] = []
        self.detail = Detail.frames
        self.lines: list[str] = []

    # Output.

    def emit(self, text: str, detail: Detail = Detail.events) -> None:
        """Add an output line if the script's detail level includes it."""
        if detail <= self.detail:
            self.lines.append(re.sub(r"\s+$", "", text))

    def answer(self, text: str) -> None:
        """Add an output line that a command explicitly requested, whatever the detail level."""
        self.lines.append(text)

    def node(self, nodeid: int) -> Node:
        """Return the node with this id, or raise ScriptError."""
        if nodeid not in self.nodes:
            raise ScriptError(f"there is no node {nodeid}")
        return self.nodes[nodeid]

    # The network.

    def send(self, source: int, targets: Iterable[int], frame: bytes) -> None:
        """Put a frame in flight to each target whose link is not cut."""
        for target in targets:
            if target not in self.nodes:
                self.emit(f"  {source}->{target} lost: no such node", Detail.frames)
            elif source != target and not self._connected(source, target, frame):
                self.emit(f"  {source}->{target} {frames.kind(frame)} lost", Detail.frames)
            else:
                self.flights.append(Flight(source, target, frame))

    def _connected(self, source: int, target: int, frame: bytes) -> bool:
        if not (self.nodes[source].interface_up and self.nodes[target].interface_up):
            return False
        return not any(cut(source, target, frame) for cut in self.cuts)

    def matching(self, selection: Selection, default: int | None, *, held: bool = False) -> list[Flight]:
        """Return the selected frames in flight, oldest first. Raise ScriptError if there are too few."""
        flights = [
            flight
            for flight in self.flights
            if flight.held == held and selection.fits(flight.source, flight.target, flight.frame)
        ]
        count = default if selection.count is None else selection.count
        if not flights or (selection.count is not None and len(flights) < selection.count):
            waiting = "".join(f"\n    {flight.label}" for flight in self.flights) or " nothing"
            raise ScriptError(f"no such frame in flight; there is:{waiting}")
        return flights if count is None else flights[:count]

    def arrive(self, flight: Flight) -> None:
        """Deliver a frame to its target."""
        self.flights.remove(flight)
        in_flight, accepted = len(self.flights), self.nodes[flight.target].core.my_token_seq
        node = self.nodes[flight.target]
        if not node.alive:
            self.emit(f"{flight.short} lost: node is down", Detail.frames)
            return
        if node.paused:
            self.emit(f"{flight.short} waits", Detail.frames)
            node.inbox.append((flight.frame, f"node{flight.source}"))
            return
        self.emit(flight.short, Detail.frames)
        self.hand_in(node, flight.source, flight.frame)
        if len(self.flights) == in_flight and node.core.token_held and node.core.my_token_seq != accepted:
            self.emit(f"  {node.nodeid} keeps the token", Detail.frames)

    def hand_in(self, node: Node, source: int, frame: bytes) -> None:
        """Pass a frame to a node and carry out its effects."""
        node.totem.receive([(frame, f"node{source}")], self.now)
        node.flush()

    def stabilize(self) -> None:
        """Deliver frames in the order sent until none is in flight, without advancing the clock."""
        visits = 0
        for _ in range(DELIVERIES_MAX):
            flight = next((f for f in self.flights if not f.held), None)
            if flight is None:
                self._emit_idle(visits, len(self.lines))
                return
            before = len(self.lines)
            self.arrive(flight)
            if self._is_idle(flight, self.lines[before:]):
                del self.lines[before:]
                visits += 1
            else:
                self._emit_idle(visits, before)
                visits = 0
        raise ScriptError(f"still not idle after {DELIVERIES_MAX} deliveries")

    def _is_idle(self, flight: Flight, output: list[str]) -> bool:
        """Return whether the delivery only forwarded an unchanged token, which is counted and not shown."""
        if self.detail < Detail.frames or frames.kind(flight.frame) != "token" or len(output) != 2:
            return False
        came, went = (re.sub(r"#\S+ ", "", text) for text in (frames.describe(flight.frame), output[1]))
        return went.endswith(f": {came}")

    def _emit_idle(self, visits: int, at: int) -> None:
        if visits:
            self.lines.insert(at, f"(the token circulates unchanged: {visits} visits)")

    # Time.

    def advance(self, seconds: float, after_each: Callable[[], None]) -> None:
        """Advance the clock and run the timers that expire, calling `after_each` after each one."""
        end = self.now + seconds
        while (due := self._next_timer()) is not None and due[0] <= end + 1e-9:
            self.step()
            after_each()
        self.now = end

    def step(self) -> None:
        """Advance the clock to the next timer and run it."""
        due = self._next_timer()
        if due is None:
            raise ScriptError("no timer is armed")
        at, nodeid = due
        self.now = max(self.now, at)
        self.run_timers(self.nodes[nodeid])

    def _next_timer(self) -> tuple[float, int] | None:
        deadlines = [
            (deadline, node.nodeid)
            for node in self.nodes.values()
            if node.running and (deadline := node.totem.next_timer()) is not None
        ]
        return min(deadlines, default=None)

    def run_timers(self, node: Node) -> None:
        """Run a node's expired timers."""
        due = [
            timer
            for timer, deadline in sorted(node.core.timers.armed.items(), key=lambda item: item[1])
            if deadline <= self.now and timer is not Timer.PAUSE
        ]
        for timer in due:
            self.emit(f"{node.nodeid} timer: {timer.value} at {self.now * 1000:.0f} ms", Detail.frames)
        node.totem.handle_timer(self.now)
        node.flush()
