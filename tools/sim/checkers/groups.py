"""The events of each CPG client, split at its node's configuration changes, for the group checkers."""

from __future__ import annotations

from collections import defaultdict, deque
from copy import copy
from dataclasses import dataclass, field

from aisexec_tools.sim.checkers.index import Tenure, index
from aisexec_tools.sim.cluster.history import (
    CaughtUp,
    History,
    Incarnation,
    Process,
    ProgramDelivered,
    ProgramEnded,
    ProgramJoined,
    ProgramSent,
    ProgramView,
    Reached,
)

Seen = ProgramDelivered | ProgramView

Key = tuple[Incarnation, int]
"""A client's identity: its node's incarnation and its pid."""


@dataclass(slots=True)
class Segment:
    """The events that a group member received in one ring of its node."""

    tenure: Tenure
    base: tuple[object, ...]
    """The preceding rings, starting with the last one in which the services were synchronised."""
    seen: list[Seen] = field(default_factory=list)
    synchronised_at: int = -1
    """The index in `seen` at which the services were synchronised, or -1 if they never were in this ring."""
    begins: bool = False
    """True if the client joined its group in this ring."""
    ends: bool = False
    """True if the client left its group, or its node went down, in this ring."""
    newcomer: bool = False
    """True if the client joined in this ring or in the first ring of `base`."""
    gained: frozenset[int] = frozenset()
    """Nodes that joined the ring since the services were last synchronised."""
    lost: frozenset[int] = frozenset()
    """Nodes that left the ring since the services were last synchronised."""


@dataclass(slots=True)
class Membership:
    """A client's membership of a group, from cpg_join until cpg_leave or its exit."""

    key: Key
    group: bytes
    joined_at: float
    segments: list[Segment] = field(default_factory=list)
    sent: list[ProgramSent] = field(default_factory=list)
    ended: ProgramEnded | None = None
    after: list[Seen] = field(default_factory=list)
    """Events that the client received after its membership ended."""
    disconnected: bool = False
    """True if the client's connection was closed."""

    def __str__(self) -> str:
        (nodeid, incarnation), pid = self.key
        return f"program {pid} of node {nodeid}" + (
            f" (incarnation {incarnation + 1})" if incarnation else ""
        )

    @property
    def process(self) -> Process:
        """The client's (nodeid, pid), as CPG reports it."""
        return self.key[0][0], self.key[1]

    @property
    def seen(self) -> list[Seen]:
        """All events that the client received as a member."""
        return [entry for segment in self.segments for entry in segment.seen]

    @property
    def views(self) -> list[ProgramView]:
        """The configuration changes of the group that the client received."""
        return [entry for entry in self.seen if isinstance(entry, ProgramView)]


class _Place:
    """An incarnation's position in its sequence of configurations, as its clients see it."""

    def __init__(self, tenures: list[Tenure]) -> None:
        self._passages = iter(tenures)
        self.tenure = next(self._passages)
        self.base: tuple[object, ...] = (self.tenure.incarnation,)
        self.synchronised = False
        self.gained: frozenset[int] = frozenset()
        self.lost: frozenset[int] = frozenset()

    def reached(self, record: Reached) -> None:
        if record.synchronised:
            self.synchronised = True
            return
        before, self.tenure = self.tenure, next(self._passages, self.tenure)
        if self.synchronised:
            self.base, self.gained, self.lost = (), frozenset(), frozenset()
        if before.ring is not None:
            self.base = (*self.base, before.ring)
        survivors = () if before.transitional is None else before.transitional.members
        self.gained |= set(self.tenure.members).difference(survivors)
        self.lost |= set(before.members).difference(survivors)
        self.synchronised = False

    def segment(self, *, begins: bool, newcomer: bool) -> Segment:
        """Return an empty segment for a client at this position."""
        return Segment(
            self.tenure, self.base, begins=begins, newcomer=newcomer, gained=self.gained, lost=self.lost
        )


def _arrive(membership: Membership, place: _Place) -> None:
    """Record that the client's following events belong to the given position."""
    if place.synchronised:
        membership.segments[-1].synchronised_at = len(membership.segments[-1].seen)
        return
    if not membership.segments[0].seen:  # its join is still in flight
        membership.segments.clear()
    begins = not membership.segments
    newcomer = begins or membership.segments[0].tenure.ring == place.base[0]
    membership.segments.append(place.segment(begins=begins, newcomer=newcomer))


def memberships(history: History) -> list[Membership]:
    """Return all group memberships in order of joining. The result is cached."""
    indexed = index(history)
    if indexed.memberships is None:
        indexed.memberships = _Reader(history).read()
    return indexed.memberships


class _Reader:
    def __init__(self, history: History) -> None:
        self._index = index(history)
        self._every: list[Membership] = []
        self._latest: dict[Key, Membership] = {}
        self._present: dict[Incarnation, list[Membership]] = defaultdict(list)
        self._places: dict[Incarnation, _Place] = {}
        self._early: dict[Key, list[Seen]] = {}
        self._ahead: dict[Key, deque[tuple[Membership | None, _Place]]] = defaultdict(deque)
        """For each lagging client, the positions that its node has reached and the client has not."""

    def read(self) -> list[Membership]:
        for record in self._index.for_groups:
            if isinstance(record, ProgramDelivered | ProgramView):
                self._saw(record)
            elif isinstance(record, Reached):
                self._reached(record)
            elif isinstance(record, CaughtUp):
                self._caught_up(record)
            elif isinstance(record, ProgramSent):
                self._latest[record.incarnation, record.pid].sent.append(record)
            elif isinstance(record, ProgramJoined):
                self._joined(record)
            elif isinstance(record, ProgramEnded):
                self._ended(record.incarnation, record.pid, record)
        return self._every

    def _place(self, incarnation: Incarnation) -> _Place:
        if incarnation not in self._places:
            self._places[incarnation] = _Place(self._index.tenures[incarnation])
        return self._places[incarnation]

    def _saw(self, record: Seen) -> None:
        membership = self._latest.get((record.incarnation, record.pid))
        if membership is None:
            self._early.setdefault((record.incarnation, record.pid), []).append(record)
        elif membership.ended is None:
            membership.segments[-1].seen.append(record)
        else:
            membership.after.append(record)

    def _reached(self, record: Reached) -> None:
        place = self._place(record.incarnation)
        place.reached(record)
        for pid in record.behind:
            self._ahead[record.incarnation, pid].append(
                (self._latest.get((record.incarnation, pid)), copy(place))
            )
        for membership in self._present[record.incarnation]:
            if membership.key[1] not in record.behind:
                _arrive(membership, place)

    def _caught_up(self, record: CaughtUp) -> None:
        membership, place = self._ahead[record.incarnation, record.pid].popleft()
        if membership is not None and membership.ended is None:
            _arrive(membership, place)

    def _joined(self, record: ProgramJoined) -> None:
        key = record.incarnation, record.pid
        made = Membership(key, record.group, record.at)
        place = self._place(record.incarnation)
        segment = place.segment(begins=True, newcomer=True)
        segment.synchronised_at = 0 if place.synchronised else -1
        segment.seen.extend(self._early.pop(key, []))
        made.segments.append(segment)
        self._every.append(made)
        self._latest[key] = made
        self._present[record.incarnation].append(made)

    def _ended(self, incarnation: Incarnation, pid: int, record: ProgramEnded) -> None:
        membership = self._latest.get((incarnation, pid))
        if membership is None:
            return
        membership.disconnected |= record.how != "leave"
        if membership.ended is None:
            membership.ended = record
            membership.segments[-1].ends = True
            self._present[incarnation].remove(membership)


def content(seen: Seen) -> tuple[object, ...]:
    """Return the fields of an event on which all members must agree."""
    if isinstance(seen, ProgramView):
        return "view", seen.members, seen.left, seen.joined
    return "message", seen.sender, seen.message


def show(seen: Seen | None) -> str:
    """Describe an event for a violation message."""
    if seen is None:
        return "nothing more"
    if isinstance(seen, ProgramView):
        return f"a view of {seen.members}, left {seen.left}, joined {seen.joined} at {seen.at:.6f}"
    return f"message #{seen.message} of {seen.sender} at {seen.at:.6f}"
