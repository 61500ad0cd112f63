"""The inputs of the ledger's rules (`Facts`), and the messages that carry them between nodes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass, field
from functools import reduce
from math import inf
from operator import or_
from typing import Final

from aisexec.services.ledger.charter import Charter, Charters, Use
from aisexec.services.ledger.stages import RingStage
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 13

UNLISTED: Final = 0
"""Without a nodelist, a placeholder id for the nodes that `expected_votes` counts but that never joined."""


class TermId(NamedTuple):
    """Identifies a term. `time` keeps the id unique if ring sequence numbers repeat after a power cut."""

    ring_seq: int
    time: int


NO_TERM: Final = TermId(0, 0)


class StopTimes(NamedTuple):
    """How long a node's services may keep running after its lease has expired (see rule RELEASE)."""

    stop_ms: int = 0
    """The time that the node's slowest service needs to stop."""
    digest: int = 0
    """A digest of the stop times of the node's individual services. If it is 0, only `stop_ms` is known."""
    reset_ms: int = 0
    """The time after which the watchdog resets the node if a service still runs, or 0 without a watchdog."""


class Wait(NamedTuple):
    """What a term knows of an absent node. A node that has no `Wait` holds nothing."""

    nodeid: int
    until: float
    """The time by which the node's lease has expired and its clients have stopped.

    In a message, the value is relative to the time of sending.
    """
    needs_proof: Use
    times: StopTimes
    was_member: bool = False
    """True if the node was lost from a term. Otherwise it may just be slow to boot."""
    released: Use = Use.NONE
    """The uses of which the node is known to hold nothing.

    Invariant: this only grows until the node is in a term again, so a clear term stays clear.
    """
    proven: Use = Use.NONE
    """The part of `released` that is proven by a fence, by an operator or by the node's leave message."""
    is_cut_off: bool = False
    """True if a fence has cut the node off from storage, but has left it running."""

    def unfenced(self, charters: Iterable[Charter]) -> Use:
        """Return the uses for which these charters still require a fence.

        A paused machine can resume after its lease has expired, so a timeout is not enough. A watchdog
        replaces the fence for services.
        """
        uses = reduce(or_, (charter.fenced_for(self.nodeid) for charter in charters), Use.NONE)
        if self.is_cut_off:
            return Use.NONE
        return uses & (~Use.SERVICES if self.times.reset_ms else Use.ALL)

    def with_proof(self, uses: Use) -> Wait:
        return self._replace(released=self.released | uses, proven=self.proven | uses)


class Memory(NamedTuple):
    """A node's charters and its knowledge of its last term.

    Only the charters are stored on disk. After a crash, the node is therefore no longer a witness of the
    term.
    """

    charters: Charters
    has_had_state: bool
    """True if the node may have been in a term since its state directory was created."""
    term: TermId = NO_TERM
    waits: tuple[Wait, ...] = ()
    settled: Use = Use.NONE
    """The uses for which all absent nodes have been released, in this term or in a term that it continues."""
    escorts: tuple[int, ...] = ()
    """The members without a ledger, such as corosync nodes, that have stayed with this node since `term`."""
    kept_device_vote: bool = False
    """True if the quorum device has voted for this node continuously since `term`."""

    def shifted(self, seconds: float) -> Memory:
        """Return a copy with `seconds` added to the deadline of every wait."""
        return self._replace(waits=tuple(wait._replace(until=wait.until + seconds) for wait in self.waits))


class Handover(NamedTuple):
    """The state that the next daemon gets in an orderly restart. Its times are valid until a reboot."""

    memory: Memory
    confirmed_off: tuple[int, ...]
    restarting: tuple[int, ...]
    """The other nodes that have announced a restart of their daemons."""
    lost_at: tuple[tuple[int, float], ...]


class Status(NamedTuple):
    """A member's own state, which it sends in its hello and again after each change."""

    wish: Charter
    """The charter that the member proposes, from its configuration and maintenance mode."""
    expected_nodes: int = 0
    """The member's `expected_votes` if it has no nodelist, and otherwise 0."""
    can_fence: bool = False
    times: StopTimes = StopTimes()
    has_failed_stop: bool = False
    stored: int = 0
    """Acknowledges that the member has synced its charters to disk, by giving their `Ring.changes` number.

    Only a commit needs this, so it is 0 unless `Charters.is_changing`. It is also 0 during the write.
    """
    obeys: tuple[int, ...] = ()
    """The charters that the member already complies with, as indexes in `Charters.each`.

    A charter is committed only once no member can still hold anything that it forbids.
    """
    is_intact: bool = False
    """See `Facts.is_intact`."""
    maintenance_ended: tuple[int, ...] = ()
    """The absent nodes among `Services.maintenance_ended`."""
    knows_maintenance: bool = False
    """See `Services.knows_maintenance`."""


class Hello(NamedTuple):
    """A member's first message in a ring."""

    status: Status
    memory: Memory
    stopping_ms: int
    """How long clients on any node may still use locks that they have lost."""


class BeginTerm(NamedTuple):
    """The coordinator begins a term. All members adopt `memory`."""

    memory: Memory
    previous: TermId
    """The term that this one continues, or NO_TERM if it continues none (a fresh term)."""


class AskRenewal(NamedTuple):
    """Precedes the hello of a member that holds something under a lease that has not expired."""


class BeginEarlyTerm(NamedTuple):
    """The coordinator begins a term before the services have synchronised. It only renews leases.

    `memory` also has waits for members, because the term gives them nothing until it is opened.
    """

    memory: Memory
    previous: TermId


class OpenTerm(NamedTuple):
    """The coordinator announces that the services have synchronised, so the early term permits everything."""


class EndTerm(NamedTuple):
    """The coordinator announces that the ring has no term."""


class Change(NamedTuple):
    """The coordinator adds a charter, or commits one. All members adopt `charters`."""

    charters: Charters


class ConfirmOff(NamedTuple):
    """Announces that a node is off, or with `is_running` that a fence has only cut off its storage."""

    term: TermId
    """The term in which the proof was obtained.

    NO_TERM means that the proof applies to the ring's current term, or to its next term if it has none.
    """
    nodeid: int
    is_running: bool = False


class AskTerm(NamedTuple):
    """A member announces that it has quorum in a ring without a term, or withdraws that announcement."""

    has_quorum: bool


CoordinatorMessage = BeginTerm | BeginEarlyTerm | OpenTerm | EndTerm | Change
LedgerMessage = Hello | Status | AskRenewal | AskTerm | ConfirmOff | CoordinatorMessage


class Services(NamedTuple):
    """The information that AMF passes to the ledger."""

    names: Mapping[int, str] = {}
    hosts: frozenset[int] = frozenset()
    """The nodes that may run services according to this node. It proposes them for the charter."""
    in_maintenance: frozenset[int] = frozenset()
    """The nodes in maintenance, which are not fenced automatically. The id 0 stands for all nodes."""
    workload: Mapping[int, int] = {}
    """The number of services that may be active on each node, which decides a fence race."""
    stop_times: Mapping[int, float] = {}
    """Each node's stop time in seconds, according to this node's amf.conf."""
    times: StopTimes = StopTimes()
    wants_unleased: bool = False
    may_run_unleased: bool = True
    """False once this node's guard process is known to enforce a lease, or to run no service."""
    has_failed_stop: bool = False
    may_have_disks: frozenset[int] = frozenset()
    """The absent nodes that may have an exclusive disk. They are fenced even after their release by time."""
    maintenance_ended: frozenset[int] = frozenset()
    """The nodes whose maintenance an operator has ended, but which may not know that yet."""
    knows_maintenance: bool = False
    """True if this node takes part in AMF, and so receives and stores the operators' commands."""


@dataclass(slots=True)
class Ring:
    """The facts that last for one ring. Apart from `stage`, only delivered messages change them."""

    seq: int = 0
    members: frozenset[int] = frozenset()
    statuses: dict[int, Status] = field(default_factory=dict)
    """The status of each member that has a ledger. Other members, such as corosync nodes, only vote."""
    memories: dict[int, Memory] = field(default_factory=dict)
    """The `Memory` from each member's hello. The ring's first term clears this mapping."""
    left: dict[int, Use] = field(default_factory=dict)
    """The uses that each member has given up with its leave message."""
    off: set[int] = field(default_factory=set)
    """The absent nodes that an operator has confirmed off for the ring's next term."""
    renewing: set[int] = field(default_factory=set)
    """The members that have asked for an early term, which renews their leases and no others."""
    quorate: set[int] = field(default_factory=set)
    """The members whose last `AskTerm` has announced quorum."""
    stage: RingStage = field(default_factory=RingStage)
    changes: int = 0
    """The number of times that the members have adopted a set of charters."""

    @property
    def wishes(self) -> list[Charter]:
        """The charters that the members propose."""
        return [status.wish for status in self.statuses.values()]

    def fencer(self, without: Set[int]) -> int | None:
        """Return the lowest id among the members that can fence and are not in `without`, or None."""
        able = {member for member, status in self.statuses.items() if status.can_fence}
        return min(able - without, default=None)


@dataclass(slots=True)
class Facts:
    """All inputs of the rules on one node."""

    nodeid: int
    memory: Memory
    ring: Ring = field(default_factory=Ring)
    services: Services = field(default_factory=Services)
    wish: Charter | None = None
    """The charter that this node proposes, from its current configuration and maintenance mode."""
    times: dict[int, StopTimes] = field(default_factory=dict)
    """The stop times that each node has announced. The ledger file keeps the longest time for each node."""
    is_intact: bool = False
    """True unless this node may have lost a charter with its disk (rule EMPTY).

    A node with a new disk becomes intact when it adopts a set of charters that is not doubted.
    """
    are_charters_current: bool = False
    """False while the charters come from the disk alone, which may have missed a commit (rule CHANGE)."""
    unleased: Use = Use.NONE
    """The uses that maintenance exempted from the lease at this node's last decision."""
    lineage: int = 0
    """A counter that increases with each new term, unless that term continues this node's own last term."""
    is_quorate: bool = False
    """True if the ring has quorum, even if this daemon serves no clients until it has synchronised."""
    is_forced: bool = False
    """True if an operator has set the expected votes in this ring so that absent nodes do not count."""
    voted_since: float = inf
    """The time since which the quorum device has voted for this node, or infinity while it does not."""
    proposed_at: float = -inf
    """The time of this node's last `BeginTerm` or `Change` in this ring, or else of its hello."""
    restricted_at: float = 0.0
    """The time when this node's charters last changed, or else when its daemon started."""

    def is_in_maintenance(self, nodeid: int) -> bool:
        """Return True if a node must be spared by automatic fencing.

        If all members take part in AMF, its table is at least as new as their charters. Any other member
        knows of maintenance only from a charter, which then counts unless a member has seen the maintenance
        end.
        """
        statuses = self.ring.statuses
        if not self.services.in_maintenance.isdisjoint((0, nodeid)):
            return True
        if nodeid in statuses:
            return nodeid in statuses[nodeid].wish.unleased
        all_know = all(status.knows_maintenance for status in statuses.values())
        if self.services.knows_maintenance and all_know:
            return False
        has_ended_elsewhere = any(nodeid in status.maintenance_ended for status in statuses.values())
        if nodeid in self.services.maintenance_ended or has_ended_elsewhere:
            return False
        return any(nodeid in charter.unleased for charter in self.memory.charters.each)

    @property
    def has_had_term(self) -> bool:
        """True if this node has been in a term of the current ring, even an early one."""
        return self.ring.stage.has_agreed and not self.ring.memories and self.memory.term != NO_TERM
