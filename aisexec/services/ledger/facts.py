"""What one node knows, and the messages that carry it. The rules are functions of `Facts` and the time."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Final, NamedTuple

from aisexec.services.ledger.charter import Charter, Charters, Use

SERVICE: Final = 13

UNLISTED: Final = 0
"""The node id that stands for the expected nodes which a cluster without a nodelist has not met."""


class TermId(NamedTuple):
    """Identifies a term. The time keeps it unique when a power cut has taken ring ids back."""

    ring_seq: int
    time: int


NO_TERM: Final = TermId(0, 0)


class StopTimes(NamedTuple):
    """How long a node's services may outlast its lease. They only adjust the wait of rule RELEASE."""

    stop_ms: int = 0
    """The time in which its slowest service stops."""
    digest: int = 0
    """Identifies the stop times of its single services. With 0, only `stop_ms` is certain."""
    reset_ms: int = 0
    """The time by which its watchdog has reset it unless they have stopped, or 0 without a watchdog."""


class Wait(NamedTuple):
    """What a term knows of an absent node. A node that has no `Wait` holds nothing."""

    nodeid: int
    until: float
    """When its lease is over and its clients have stopped. In a message, this counts from the sending."""
    needs_proof: Use
    times: StopTimes
    was_member: bool = False
    """False if it has been absent since a fresh term, and may merely be slow to boot."""
    released: Use = Use.NONE
    """Invariant: this only grows until the node is in a term again, so a clear term stays clear."""
    proven: Use = Use.NONE
    """The part of `released` that rests on a fence, an operator or the node's own leave."""
    is_cut_off: bool = False
    """True if a fence has taken its storage, and has left it running."""

    def with_proof(self, uses: Use) -> Wait:
        return self._replace(released=self.released | uses, proven=self.proven | uses)


class Memory(NamedTuple):
    """A node's charters and its last term. Only the charters are stored, so a crash ends a witness."""

    charters: Charters
    has_had_state: bool
    """False only for a node whose state directory has never been in a term."""
    term: TermId = NO_TERM
    waits: tuple[Wait, ...] = ()
    settled: Use = Use.NONE
    """The uses for which the term has been clear, or continues one that has."""
    escorts: tuple[int, ...] = ()
    """The members without a ledger that have been in every ring with this node since the term."""
    kept_device_vote: bool = False
    """True if the quorum device has voted for this node without a break since the term."""

    def shifted(self, seconds: float) -> Memory:
        """Return the memory for a clock that reads `seconds` more."""
        return self._replace(waits=tuple(one._replace(until=one.until + seconds) for one in self.waits))


class Handover(NamedTuple):
    """What the next daemon gets in an orderly restart. The times are monotonic, which holds for one boot."""

    memory: Memory
    confirmed_off: tuple[int, ...]
    restarting: tuple[int, ...]
    """The nodes that have announced a restart of their own."""
    lost_at: tuple[tuple[int, float], ...]


class Status(NamedTuple):
    """What a member says about itself, in its hello and whenever it changes."""

    wish: Charter | None
    """The charter that its configuration and maintenance call for. A member of release 1.4.0 has none."""
    expected_nodes: int = 0
    """Its `expected_votes` if it has no nodelist, or else 0."""
    can_fence: bool = False
    times: StopTimes = StopTimes()
    has_failed_stop: bool = False
    stored: int = 0
    """The number of the ring's latest change if the member has synced that set and awaits a commit, or 0."""
    obeys: tuple[int, ...] = ()
    """The positions in that set of the charters that allow everything which the member may hold."""


class Hello(NamedTuple):
    """A member's first message in a ring."""

    status: Status
    memory: Memory
    stopping_ms: int
    """How long clients on any node may still use locks that no table shows."""


class BeginTerm(NamedTuple):
    """The coordinator begins a term. All members adopt `memory`."""

    memory: Memory
    previous: TermId
    """The term that this one continues, or NO_TERM if it is fresh."""


class EndTerm(NamedTuple):
    """The coordinator says that the ring has no term."""


class Change(NamedTuple):
    """The coordinator adds a charter, or commits one. All members adopt `charters`."""

    charters: Charters


class ConfirmOff(NamedTuple):
    """A fence device or an operator has confirmed that a node is off, or has only lost its storage."""

    term: TermId
    """The term that has got the proof, or NO_TERM if an operator has given it for the ring's next term."""
    nodeid: int
    is_running: bool = False


LedgerMessage = Hello | Status | BeginTerm | EndTerm | Change | ConfirmOff


class Services(NamedTuple):
    """Everything that AMF tells the ledger."""

    names: Mapping[int, str] = {}
    hosts: frozenset[int] = frozenset()
    """The nodes that may run services. Any other only votes."""
    in_maintenance: frozenset[int] = frozenset()
    """The nodes that are never fenced. Node 0 stands for all."""
    workload: Mapping[int, int] = {}
    """The number of services that may be active on each node, which decides a fence race."""
    stop_times: Mapping[int, float] = {}
    """Each node's stop time in seconds, by this node's amf.conf."""
    times: StopTimes = StopTimes()
    wants_unleased: bool = False
    may_run_unleased: bool = True
    """False once this node's guard is known to enforce a lease, or to run nothing."""
    has_failed_stop: bool = False

    def is_in_maintenance(self, nodeid: int) -> bool:
        return not self.in_maintenance.isdisjoint((0, nodeid))


@dataclass(slots=True)
class Ring:
    """The facts that last for one ring. Apart from `is_synchronised`, only delivered messages change them."""

    seq: int = 0
    members: frozenset[int] = frozenset()
    statuses: dict[int, Status] = field(default_factory=dict)
    """The members that have a ledger. The others vote, and remember nothing."""
    memories: dict[int, Memory] = field(default_factory=dict)
    """What the members have brought, until the ring's first term replaces it."""
    left: dict[int, Use] = field(default_factory=dict)
    """What each member has given up with its leave message."""
    off: set[int] = field(default_factory=set)
    """The absent nodes that an operator has confirmed off for the ring's next term."""
    is_synchronised: bool = False
    is_decided: bool = False
    """True from the coordinator's first `BeginTerm` or `EndTerm` until the ring breaks."""
    has_term: bool = False
    changes: int = 0
    """The number of times that the members have adopted a set of charters."""

    @property
    def peers(self) -> dict[int, Charter]:
        """The wishes of the members that follow these rules, which leaves out those of release 1.4.0."""
        return {nodeid: one.wish for nodeid, one in self.statuses.items() if one.wish is not None}


@dataclass(slots=True)
class Facts:
    """All inputs of the rules on one node."""

    nodeid: int
    memory: Memory
    ring: Ring = field(default_factory=Ring)
    services: Services = field(default_factory=Services)
    wish: Charter | None = None
    """The charter that this node's configuration and maintenance call for now."""
    times: dict[int, StopTimes] = field(default_factory=dict)
    """What each node has announced. The ledger file keeps the longest time of each."""
    fenceable: frozenset[int] = frozenset()
    """The absent nodes that have a fence device. A node that configures no fencing has to assume all."""
    lineage: int = 0
    """Changes with each term, unless this node is a witness of the term that it continues."""
    is_quorate: bool = False
    is_forced: bool = False
    """True if an operator has set expected votes in this ring that leave out the absent nodes."""
    voted_since: float = inf
    """Since when the quorum device has voted for this node without a break. Infinity if it does not vote."""
    proposed_at: float = -inf
    """When this node last sent a message as the coordinator, or else when the members sent their hellos."""
    restricted_at: float = 0.0
    """When this node started, or its charters last changed."""

    @property
    def has_had_term(self) -> bool:
        """True if this node has been in a term of the current ring."""
        return self.ring.is_synchronised and not self.ring.memories and self.memory.term != NO_TERM
