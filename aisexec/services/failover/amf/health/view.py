"""The input of the health model."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from aisexec.config.types.cluster import Group
from aisexec.services.base.exit import Reason
from aisexec.services.corosync.quorum import MemberVotes
from aisexec.services.failover.amf.messages import Leftover, StrayReport, Wait
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.fencing.messages import Departure
from aisexec.services.history.engine import History
from aisexec.services.ledger.device_tests import FailedTests
from aisexec.totem.types import Stall
from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.status.advice import NO_ADVICE, WAIT, Act, Advice, Obstacle, act, bring_back
from aisexec_ipc.status.health import Health, Release, abbreviate
from aisexec_ipc.structure import NamedTuple


class Absence(NamedTuple):
    """What this node knows about a node that is not a member."""

    since: float | None
    """The Unix time when the node was last in a ring with this one."""
    is_off: bool = False
    """True if the node has left cleanly, or if there is proof that it is off."""
    awaited: str = ""
    """What a takeover from the node waits for, as a phrase that follows "waiting for".

    The string is empty once the node has been released.
    """
    release: Release = Release.TIME
    departure: Departure | None = None
    """Why the node is off, if a member knows that."""
    has_joined: bool = True
    """True if this daemon has seen the node as a member, or the ledger's term records that it was one."""
    disks: tuple[str, ...] = ()
    """The services whose exclusive disks the node may still have mounted."""
    advice: Advice = WAIT
    """How to end the wait that `awaited` describes."""
    is_removed: bool = False
    """True if no member's nodelist has the node, so that it cannot return."""
    later_release: Release = Release.TIME
    """What services wait for again if the members lose their majority or restart."""
    endpoints: str = ""
    """The node's UDP ports and addresses, as a phrase. It is empty if they are unknown."""
    has_other_key: bool = False
    """True if packets arrive from the node's address that this node cannot authenticate."""
    boot: str = ""
    """A phrase that follows "waiting for", if the node is given time to boot."""
    is_being_fenced: bool = False
    """True if this node is fencing the node, even if no takeover waits for that."""


class Here(NamedTuple):
    """The state of a service on this node."""

    runs: bool
    words: str
    """The state as a phrase that completes the sentence "The service ..."."""


@dataclass(frozen=True, slots=True)
class View:
    """What one node knows at one moment. Callers must not keep a view, because its table keeps changing."""

    table: Table
    nodeid: int
    names: Mapping[int, str]
    """The names of all configured nodes, all members and all nodes that the ledger waits for."""
    absences: Mapping[int, Absence]
    is_single_node: bool
    """True if the nodelist has only this node, and no other is known. Such a cluster never fails over."""
    quorate: bool
    is_synchronised: bool
    """False while a ring is being formed. The table might be stale during that time."""
    sync_wait: str
    """A phrase that follows "waiting for" while the members synchronise, and otherwise an empty string."""
    keeps_services: Callable[[int], bool]
    """Returns True if a member's services keep running during the synchronisation, however long it lasts."""
    stall: Stall | None
    smaller_packets: Advice
    """How to get past a path that drops long packets. It is empty unless delivery is stalled."""
    participates: bool
    may_run_twice: bool
    """True if a partitioned node might run the services at the same time as this partition (split brain)."""
    survives: Callable[[int], bool]
    """Returns True if the other members would keep quorum without the given node."""
    here: Callable[[int], Here]
    """Returns what the guard has reported about a group on this node, whatever the table says."""
    votes: MemberVotes
    fence_tests: Callable[[int], FailedTests | None]
    """Returns the failed tests of a node's fence devices."""
    is_unfenceable: Callable[[int], bool]
    """Returns True if a test or an attempt has shown that fencing a node does not work."""
    release_of: Callable[[int], Release]
    """Returns what a takeover from a member would wait for."""
    requires_fence: bool
    disk_suspects: Callable[[Group], list[int]]
    """Returns the absent nodes that may have a group's exclusive disk."""
    mounted_twice: Callable[[Group], str]
    """Describes a disk of a group that several members have mounted, or returns an empty string."""
    disk_release_of: Callable[[Group, int], Release]
    """Returns what a takeover of a group's exclusive disk from a node waits for, or TIME without one."""
    strays: Mapping[int, StrayReport]
    """What each member's probes have found."""
    leftovers: Mapping[int, Iterable[Leftover]]
    """What each node may still run under an earlier amf.conf."""
    waits: Mapping[int, Mapping[int, Wait]]
    """What each member's units wait for, by group."""
    way_out: Callable[[int], Advice]
    """Returns the ways to end the wait for an absent node that only proof releases."""
    unadmitted: Mapping[int, Advice]
    """The members that the cluster has not yet agreed to add, and which therefore run nothing."""
    history: History
    wall_time: float
    """The current Unix time."""
    down_since: Mapping[str, float]
    """The Unix time at which each service that should work has ceased to, by the DN of its instance."""
    bad_disks: frozenset[int]
    """The nodes that cannot write to their state directories."""
    disagreeing: frozenset[int]
    """The members whose checksum of assignments differs from this node's."""
    stuck: Mapping[int, Obstacle]
    """The members that cannot stop a service."""
    is_leader_key_blocked: bool
    """True if the key-value store has no room for the election that a `leader_check` follows."""
    stopping: frozenset[int]
    """The members that are known to be shutting down."""
    exit_waits: Mapping[Reason, str]
    """What this node's daemon delays its exit for, each with its subject."""

    @property
    def accepts_commands(self) -> bool:
        """True if this node would accept an administrative command."""
        return self.quorate and self.participates

    def is_off_as_planned(self, nodeid: int) -> bool:
        """Return True if a node has left cleanly, and is in standby or can run none of the services."""
        absence = self.absences.get(nodeid)
        has_left = absence is not None and absence.is_off and absence.departure is Departure.LEFT
        table = self.table
        only_votes = bool(table.cluster.units) and nodeid not in table.nodes and not table.cluster.any_node
        return has_left and (only_votes or (Entity.NODE, nodeid) in table.admin)

    def bring_back(self, nodes: Iterable[int]) -> Advice:
        """Return the advice to bring back those of these nodes that are absent and have not been removed."""
        absent = (
            nodeid
            for nodeid in sorted(nodes)
            if nodeid in self.absences and not self.absences[nodeid].is_removed
        )
        return bring_back(*(self.names[nodeid] for nodeid in absent))

    def start(self, nodes: Iterable[int]) -> Advice:
        """Return the advice to start nodes that have shut down."""
        names = [self.names[nodeid] for nodeid in sorted(nodes)]
        return Advice.of(act(Act.START, *names)) if names else NO_ADVICE

    @property
    def shut_down(self) -> list[int]:
        """The absent nodes that have left cleanly and can return."""
        left = (nodeid for nodeid, absence in self.absences.items() if absence.departure is Departure.LEFT)
        return [nodeid for nodeid in left if not self.absences[nodeid].is_removed]

    def repair_vote(self, nodes: Iterable[int]) -> Advice:
        """Return the advice for members that lack the quorum device's vote."""
        return Advice.of(act(Act.REPAIR_VOTE, *(self.names[nodeid] for nodeid in sorted(nodes))))

    def runs_here(self, group: int) -> bool:
        """Return True if this node is known to be doing the active work of a group."""
        return self.here(group).runs

    def named(self, nodes: Iterable[int]) -> str:
        """Return the names of some nodes as a short list for use in a sentence."""
        return abbreviate([self.names.get(nodeid) or str(nodeid) for nodeid in sorted(set(nodes))])


class Verdict(NamedTuple):
    """The outcome of one of the rules that service.py tries. `ServiceHealth` documents the fields."""

    state: Health
    reason: str = ""
    advice: Advice = NO_ADVICE
    since: float | None = None
    in_transition: bool = False
    is_coming_up: bool = False
    """True if the service is down, but only has to finish a start. That says nothing about the cause."""
