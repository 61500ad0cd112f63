"""The rules that decide which nodes may resume durable state after a ring change or a power cut.

Nodes that resume form a *view*, and write it to their disks before any of its changes is committed. A node
remembers the newest view that it was in, even if it has not received all of that view's state. The newest
view known in a ring is therefore the newest of all, provided that no newer one can have been formed without
these nodes: see `decide`. A change is committed when it is on so many disks that no partition can resume
without it: see `is_change_committed`.

This follows B. Liskov and J. Cowling, Viewstamped Replication Revisited, 2012. It adds a quorum device, which
votes but stores nothing, and two-node clusters in which each node has quorum alone.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from collections.abc import Set as AbstractSet
from functools import lru_cache
from typing import Final

from aisexec.services.durable.voters import VoterSet as VoterSet
from aisexec_ipc.structure import NamedTuple

Nodes = AbstractSet[int]
NO_NODES: Final = frozenset[int]()

CACHE_SIZE: Final = 64
"""Number of results that `is_change_committed` caches."""

EPOCH_RINGS: Final = 1 << 40
"""Ring sequence numbers per epoch: see `number_in_epoch`."""
EPOCH_SECONDS: Final = 256
EPOCH_MAX: Final = (1 << 24) - 1


class ViewNumber(NamedTuple):
    """The number of a view. A newer view has a higher number."""

    ring_seq: int
    time: int
    """Seconds since 1970. This breaks ties, as ring numbers are not synced and can repeat after a power cut.
    """


class View(NamedTuple):
    """A set of nodes that change durable state together."""

    number: ViewNumber
    members: frozenset[int]
    """The nodes that have the complete state on disk."""
    previous: frozenset[int]
    """Members of earlier views, which could resume with one of those unless they learn of this view."""
    voter_sets: tuple[VoterSet, ...]
    """Every quorum condition on this view must hold under each of these configurations."""
    is_first: bool = False
    """True for a cluster's first view, which commits nothing. Once all nodes have recorded it, a node that
    has no view must have lost its disk.
    """

    def others_may_have_quorum(self, nodes: Nodes) -> bool:
        """Return True if the nodes outside `nodes` could form a quorum under any of the voter sets."""
        return not all(voter_set.covers(nodes) for voter_set in self.voter_sets)


class ReplicaStatus(NamedTuple):
    """A node's newest view and log position, exchanged in a view change."""

    view: View | None = None
    """The newest view that the node has recorded."""
    complete: bool = False
    """True if the node has all the state of that view."""
    position: int = 0
    """Position of the node's last change. If it is not complete: the position of the state it is fetching."""
    kept_quorum: bool = False
    """True if the node has neither restarted nor lost quorum since a view with it as a member was committed.
    """
    off: frozenset[int] = NO_NODES
    """Nodes that have left cleanly or been fenced, and so have done nothing since that view."""
    is_damaged: bool = False
    """True if the node has no view in a cluster that is not new: its journal is damaged or was lost."""


class Decision(NamedTuple):
    """The outcome of comparing the replica statuses in a ring."""

    sources: frozenset[int]
    """The nodes with the authoritative state. The other nodes fetch it from them."""
    awaited: frozenset[int]
    """The nodes to wait for. Empty if `may_resume` is True, or if their ids are unknown."""
    may_resume: bool


def decide(
    replicas: Mapping[int, ReplicaStatus], present: Nodes, configured: Collection[VoterSet]
) -> Decision:
    """Decide whether these nodes have the newest state and so may resume, provided that they have quorum.

    `replicas` covers the nodes that can hold durable state. `present` is the whole ring.
    """
    views = [replica.view for replica in replicas.values() if replica.view is not None]
    newest = max((view.number for view in views), default=None)
    newest_views = [view for view in views if view.number == newest]
    recorded = {voter_set for view in newest_views for voter_set in view.voter_sets}
    voter_sets = recorded | set(configured)
    if newest is None:
        return _first_view(replicas, present, voter_sets)
    members = NO_NODES.union(*(view.members for view in newest_views))
    previous = NO_NODES.union(*(view.previous for view in newest_views))

    # The sources have the complete state of the newest view, and the most changes.
    current = {
        nodeid: replica
        for nodeid, replica in replicas.items()
        if replica.view is not None and replica.view.number == newest
    }
    positions = {nodeid: replica.position for nodeid, replica in current.items() if replica.complete}
    best = max(positions.values(), default=-1)
    sources = frozenset(nodeid for nodeid, position in positions.items() if position == best)
    with_view = frozenset(nodeid for nodeid, replica in replicas.items() if replica.view is not None)
    missing = (members | previous) - with_view

    # A committed change may exist only on absent members, or on members that had begun to fetch newer state.
    ahead = {nodeid for nodeid, replica in current.items() if replica.position > best}
    behind = members - (with_view - ahead)
    may_lack_changes = bool(behind) and all(voter_set.covers(behind) for voter_set in recorded)

    # Rule ABANDON: absent nodes go by the voters on their own disks, which may be any of the recorded ones.
    others_may_resume = any(voter_set.covers(missing | (voter_set.nodes - present)) for voter_set in recorded)
    is_newest = any(_rules_out_newer_view(replica, missing, voter_sets) for replica in current.values())
    meets_every_quorum = all(voter_set.covers(with_view) for voter_set in voter_sets)
    knows_newest_view = not missing or meets_every_quorum or (is_newest and not others_may_resume)

    may_resume = bool(sources) and not may_lack_changes and knows_newest_view
    if not may_resume and all(view.is_first for view in views):
        # A first view commits nothing, so the nodes that have only recorded one have no state to lose.
        return _first_view(replicas, present, voter_sets)
    return Decision(sources, NO_NODES if may_resume else missing, may_resume)


def _first_view(
    replicas: Mapping[int, ReplicaStatus], present: Nodes, configured: Collection[VoterSet]
) -> Decision:
    """Decide for a ring that knows of no committed state. It waits for all nodes, since any could have some.

    A damaged or lost journal may have had some, too, and only an operator can give that up.
    """
    all_present = all(voter_set.total - voter_set.device <= voter_set.of(present) for voter_set in configured)
    missing = NO_NODES.union(*(voter_set.nodes for voter_set in configured)) - present
    damaged = frozenset(nodeid for nodeid, replica in replicas.items() if replica.is_damaged)
    awaited = damaged if all_present else missing | damaged
    return Decision(frozenset(replicas), awaited, may_resume=all_present and not damaged)


def _rules_out_newer_view(replica: ReplicaStatus, missing: Nodes, voter_sets: Iterable[VoterSet]) -> bool:
    """Return True if this replica proves that no other partition has used a quorum since its view."""
    # With `two_node`, the peer may have had quorum at the same time, unless it is known to be off.
    is_two_node = any(voters.two_node for voters in voter_sets)
    return replica.kept_quorum and replica.complete and (not is_two_node or missing <= replica.off)


def is_view_committed(view: View, recorded_by: Nodes, present: Nodes) -> bool:
    """Return True if no partition can resume without knowing this view.

    `recorded_by` has the view on disk. `present` is the ring's nodes that can hold durable state.
    """
    return not view.others_may_have_quorum(recorded_by) or (present | view.previous) <= recorded_by


def is_first_view_safe(view: View, recorded_by: Nodes) -> bool:
    """Return True if a first view may get a successor, which takes a member without a view for a lost disk.

    After a power cut, the members that have not recorded the first view must be too few to block the others.
    """
    unrecorded = view.members - recorded_by
    return not (unrecorded and all(voters.covers(unrecorded) for voters in view.voter_sets))


def needs_second_disk(view: View, ring: Nodes, behind: Nodes, configured: Iterable[VoterSet]) -> bool:
    """Rule SECOND_DISK: return True if a view's only member has quorum only with the nodes `behind`.

    Those nodes are catching up. The view commits no change, so clients wait until one of them is a member.
    """
    if len(view.members) > 1 or not behind:
        return False
    return any(voters.of(ring - behind) + voters.device < voters.needed for voters in configured)


@lru_cache(maxsize=CACHE_SIZE)
def is_change_committed(view: View, having: frozenset[int]) -> bool:
    """Return True if a change of a committed view is safe once it is on the disks of `having`.

    In a view with several members one disk is never enough, even if its node is needed for quorum, because
    the disk may be replaced. The result is cached: this runs for each commit of each disk.
    """
    enough = len(having) > 1 and not view.others_may_have_quorum(having)
    return not view.is_first and (view.members <= having or enough)


def number_in_epoch(known: ViewNumber, ring_seq: int, *, begins: bool) -> ViewNumber:
    """Return the number for a new view in this ring. `known` is above all view numbers that the ring knows.

    A new epoch `begins` when an operator gives up absent nodes. Their ring numbers may be arbitrarily high,
    yet their view must be the older one if they return. Epochs follow the wall clock, because replacement
    machines know no earlier epoch.
    """
    epoch = known.ring_seq // EPOCH_RINGS
    if begins:
        epoch = min(max(epoch + 1, known.time // EPOCH_SECONDS), EPOCH_MAX)
    return known._replace(ring_seq=max(known.ring_seq, epoch * EPOCH_RINGS + ring_seq % EPOCH_RINGS))


def next_view(
    number: ViewNumber, replicas: Mapping[int, ReplicaStatus], decision: Decision, by: Iterable[VoterSet]
) -> View:
    """Return the view with which a ring resumes. `number` must be above all view numbers that it knows."""
    views = [replica.view for replica in replicas.values() if replica.view is not None]
    newest = max((view.number for view in views), default=None)
    newest_views = [view for view in views if view.number == newest]
    previous = NO_NODES
    if not any(replicas[nodeid].kept_quorum for nodeid in decision.sources):
        previous = previous.union(*(view.members | view.previous for view in newest_views))
    voter_sets = {*by, *(voter_set for view in newest_views for voter_set in view.voter_sets)}
    is_first = all(view.is_first for view in views)
    return View(number, decision.sources, previous, tuple(sorted(voter_sets)), is_first)


def renewed(view: View, members: frozenset[int], by: Iterable[VoterSet]) -> View:
    """Return the successor of a committed view in the same ring. It drops all references to earlier views.

    Rule JOINT: it drops the old voters only if `view` has all the new ones, and so both have committed those.
    """
    number = view.number._replace(time=view.number.time + 1)
    configured = set(by)
    recorded = set(view.voter_sets)
    voter_sets = configured if configured <= recorded else configured | recorded
    return View(number, members, NO_NODES, tuple(sorted(voter_sets)))


def with_members(view: View, members: frozenset[int]) -> View:
    """Return a successor in the same ring that keeps all references, because `view` may not be committed.

    Rule REMEMBER: a member that it removes may never learn of that, and so becomes a previous one.
    """
    number = view.number._replace(time=view.number.time + 1)
    removed = view.members - members
    return view._replace(number=number, members=members, previous=view.previous | removed)


def suffices_in_pair(nodeid: int, ring: Nodes, voter_sets: Iterable[VoterSet]) -> bool:
    """Return True if the ring is a whole cluster of two nodes, and this one can have quorum alone."""
    return len(ring) == 2 and all(
        voters.nodes == ring and voters.of({nodeid}) + voters.device >= voters.needed for voters in voter_sets
    )


def needs_renewal(view: View, by: Iterable[VoterSet]) -> bool:
    """Return True if the view is a first view, or still refers to earlier members or configurations."""
    return view.is_first or not view.previous <= view.members or set(view.voter_sets) != set(by)
