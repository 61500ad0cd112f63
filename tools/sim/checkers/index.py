"""An index of a run's records by incarnation and configuration, built once for all checkers."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from aisexec.totem.types import RingId
from aisexec_tools.sim.cluster.history import (
    Answered,
    Called,
    Cancelled,
    Connected,
    Delivered,
    Ended,
    History,
    Incarnation,
    Notified,
    ProgramEnded,
    QuorumState,
    Record,
    Regular,
    Sizes,
    Snapshot,
    Started,
    Stored,
    Submitted,
    Synchronised,
    Transitional,
)

if TYPE_CHECKING:
    from aisexec_tools.sim.checkers.calls import ClientHistory
    from aisexec_tools.sim.checkers.groups import Membership

Message = tuple[int, int]
"""The sender's nodeid and the message number."""


class Ring(NamedTuple):
    """The identity of a regular configuration.

    A representative that has lost its state directory, or the last writes to it, may reuse a ring id. `disk`
    distinguishes such rings: it counts the representative's losses.
    """

    id: RingId
    disk: int

    def __str__(self) -> str:
        return str(self.id) + (f" (after {self.disk} lost directories)" if self.disk else "")


@dataclass(slots=True)
class Tenure:
    """One incarnation's time in a regular configuration and in the following transitional configuration.

    An incarnation's first tenure has no ring: it begins when the node starts.
    """

    incarnation: Incarnation
    ring: Ring | None
    members: tuple[int, ...]
    at: float
    """The virtual time at which the regular configuration was installed."""
    installed: Regular | None = None
    regular: list[Message] = field(default_factory=list)
    """Messages delivered in the regular configuration."""
    transitional: Transitional | None = None
    after: list[Message] = field(default_factory=list)
    """Messages delivered in the transitional configuration."""
    next_ring: Ring | None = None
    """The next regular configuration, or None if the incarnation or the run ended first."""
    left_at: float = float("inf")
    """The time at which the next regular configuration was installed."""
    submitted: list[Submitted] = field(default_factory=list)
    records: list[Delivered] = field(default_factory=list)
    """The delivery records of `regular` and `after`."""
    synchronised_at: float | None = None
    synchronised_place: int = 0
    """The number of messages delivered when synchronisation finished."""
    verdict: QuorumState | None = None
    """The quorum state when synchronisation finished."""
    quorate_at: float | None = None
    """The time of the first verdict with quorum. A device or an operator can grant it within a ring."""

    @property
    def delivered(self) -> list[Message]:
        """All messages delivered in the regular and the transitional configuration."""
        return self.regular + self.after


@dataclass(slots=True)
class Index:
    """The records of a run, grouped by incarnation, ring and kind."""

    tenures: dict[Incarnation, list[Tenure]] = field(default_factory=dict)
    rings: dict[Ring, list[Tenure]] = field(default_factory=lambda: defaultdict(list))
    ended: dict[Incarnation, Ended] = field(default_factory=dict)
    unique: dict[int, Submitted] = field(default_factory=dict)
    """Messages whose bytes were submitted only once in the run, by message number."""
    sent: dict[Message, list[Submitted]] = field(default_factory=lambda: defaultdict(list))
    unsent: list[Delivered] = field(default_factory=list)
    """Deliveries that no matching submission preceded."""
    misplaced: list[Synchronised] = field(default_factory=list)
    """Synchronisation records that name the wrong ring, or repeat an earlier one."""
    verdicts: list[QuorumState] = field(default_factory=list)
    """The quorum states that votequorum reported; empty without votequorum."""
    transitionals: list[Transitional] = field(default_factory=list)
    sizes: list[Sizes] = field(default_factory=list)
    numbers: list[Started | Stored | Ended | Regular] = field(default_factory=list)
    """The records that the ring id checker needs, in order."""
    for_groups: list[Record] = field(default_factory=list)
    """The records that the CPG checkers need, in order."""
    for_services: list[Record] = field(default_factory=list)
    """The records that the checkers of the other services need, in order."""
    programs: dict[tuple[Incarnation, int], ClientHistory] | None = None
    """The cache of aisexec_tools.sim.checkers.calls."""
    memberships: list[Membership] | None = None
    """The cache of aisexec_tools.sim.checkers.groups."""

    def until(self, incarnation: Incarnation) -> float:
        """Return the time at which an incarnation ended, or infinity if it outlasted the run."""
        ended = self.ended.get(incarnation)
        return float("inf") if ended is None else ended.at


def index(history: History) -> Index:
    """Return the index of a history. The result is cached."""
    if not isinstance(history.index, Index):
        history.index = _make(history)
    return history.index


class _Disks:
    """Tracks which of a representative's state directories each ring id came from.

    A representative persists a sequence number before its members do, and a member never joins a second ring
    with a number that it has persisted. So a member's write shows which of two rings with equal ids it
    joined.
    """

    def __init__(self) -> None:
        self._lost: dict[int, int] = {}
        self._numbers: dict[int, dict[int, int]] = {}
        self._meant: dict[tuple[int, int], dict[int, int]] = {}

    def lost(self, nodeid: int) -> None:
        self._lost[nodeid] = self._lost.get(nodeid, 0) + 1

    def stored(self, nodeid: int, seq: int) -> None:
        self._numbers.setdefault(seq, {})[nodeid] = self._lost.get(nodeid, 0)
        self._meant[nodeid, seq] = dict(self._numbers[seq])

    def ring(self, nodeid: int, ring: RingId) -> Ring:
        if ring.rep == nodeid:
            return Ring(ring, self._lost.get(nodeid, 0))
        return Ring(ring, self._meant.get((nodeid, ring.seq), {}).get(ring.rep, 0))


def _make(history: History) -> Index:
    made = Index()
    tenures, sent, for_groups, numbers = made.tenures, made.sent, made.for_groups, made.numbers
    current: dict[Incarnation, Tenure] = {}
    disks = _Disks()
    for record in history.records:
        if isinstance(record, Delivered):
            tenure = current[record.incarnation]
            tenure.records.append(record)
            if (record.sender, record.message) not in sent:
                made.unsent.append(record)
            delivered = tenure.regular if tenure.transitional is None else tenure.after
            delivered.append((record.sender, record.message))
        elif isinstance(record, Submitted):
            current[record.incarnation].submitted.append(record)
            sent[record.incarnation[0], record.message].append(record)
        elif isinstance(record, Cancelled):
            current[record.incarnation].submitted.remove(sent[record.incarnation[0], record.message].pop())
            if not sent[record.incarnation[0], record.message]:
                del sent[record.incarnation[0], record.message]
        elif isinstance(record, Stored):
            numbers.append(record)
            if record.is_rewound:
                disks.lost(record.incarnation[0])
            else:
                disks.stored(record.incarnation[0], record.ring_seq)
        elif isinstance(record, Sizes):
            made.sizes.append(record)
        elif isinstance(record, Transitional):
            made.transitionals.append(record)
            current[record.incarnation].transitional = record
        elif isinstance(record, Regular):
            numbers.append(record)
            ring = disks.ring(record.incarnation[0], record.ring)
            tenure = Tenure(record.incarnation, ring, record.members, record.at, record)
            before, current[record.incarnation] = current[record.incarnation], tenure
            before.next_ring, before.left_at = ring, record.at
            tenures[record.incarnation].append(tenure)
            made.rings[ring].append(tenure)
        elif isinstance(record, Synchronised):
            tenure = current[record.incarnation]
            if tenure.synchronised_at is not None or tenure.ring is None or tenure.ring.id != record.ring:
                made.misplaced.append(record)
            tenure.synchronised_at = record.at
            tenure.synchronised_place = len(tenure.records)
        elif isinstance(record, QuorumState):
            made.verdicts.append(record)
            tenure = current[record.incarnation]
            tenure.verdict = tenure.verdict or record
            if record.quorate and tenure.quorate_at is None:
                tenure.quorate_at = record.at
        elif isinstance(record, Started):
            numbers.append(record)
            current[record.incarnation] = Tenure(record.incarnation, None, (), record.at)
            tenures[record.incarnation] = [current[record.incarnation]]
        elif isinstance(record, Ended):
            numbers.append(record)
            for_groups.append(record)
            made.ended[record.incarnation] = record
            if record.how == "lost":
                disks.lost(record.incarnation[0])
        elif isinstance(record, Connected | Called | Answered | Notified | Snapshot):
            made.for_services.append(record)
        else:
            for_groups.append(record)
            if isinstance(record, ProgramEnded):
                made.for_services.append(record)
    several = {message for (_, message), times in sent.items() if len(times) > 1}
    senders: set[int] = set()
    for _, message in sent:
        (several if message in senders else senders).add(message)
    made.unique = {m: times[0] for (_, m), times in sent.items() if m not in several}
    return made


def sequences(tenures: list[Tenure]) -> list[list[Submitted]]:
    """Split an incarnation's submissions into FIFO streams: ordinary messages, and one per synchronisation.

    Synchronisation messages overtake queued ordinary messages and leftovers of the previous synchronisation.
    """
    found: list[list[Submitted]] = [[], []]
    for tenure in tenures:
        for sent in tenure.submitted:
            found[-1 if sent.synchronising else 0].append(sent)
        if tenure.synchronised_at is not None:
            found.append([])
    return found


def name(incarnation: Incarnation) -> str:
    """Name a node for a violation message, with its incarnation unless that is the first."""
    return f"node {incarnation[0]}" + (f" (incarnation {incarnation[1] + 1})" if incarnation[1] else "")


def show(history: History, message: Message) -> str:
    """Describe a message for a violation message."""
    sender, number = message
    body = history.messages[number] if 0 <= number < len(history.messages) else b""
    at = body.find(b"message ")
    text = body[at : at + 16].split(b"....")[0] if at >= 0 else body[:12]
    return f"#{number} of node {sender} ({len(body)} bytes, {text!r})"


def when(tenure: Tenure, place: int) -> tuple[str, tuple[Record, ...]]:
    """Return the time as text, and the record, of the delivery at index `place`; both empty if there is none.
    """
    if place >= len(tenure.records):
        return "", ()
    record = tenure.records[place]
    return f" at {record.at:.6f}", (record,)


