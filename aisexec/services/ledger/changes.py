"""Rule CHANGE: when a term adds a new charter, and when it commits that charter by dropping the old ones.

Each member announces its *wish*: the charter that its own files and its maintenance call for. The wishes
combine into the *wanted* charter. As in Raft's joint consensus, the term reaches that charter in two steps,
which `next_change` chooses:

    {old}  --add-->  {old, wanted}  --commit-->  {wanted}

Adding is safe at once, because the strictest charter of a set counts. The commit drops the restrictions of
the old charters, so it waits for three conditions:

* `is_clear`: no absent node still holds anything under an old charter.
* `is_stored`: every later majority will find the wanted charter on one of its disks.
* `is_obeyed`: no member still holds anything that the wanted charter forbids.

docs/internals/ledger.md has worked examples under "Changing the charter". The functions follow `may_change`
and `change` in tests/model/ledger.pml.

A shorter lease or `fence_required: no` applies only when the old lease has run out once. If a node that
missed a change rejoins while another node is absent, the cautious value applies again. Nodes stay in
maintenance mode then, unless their daemons restart.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Set
from dataclasses import replace
from functools import reduce
from math import inf
from operator import and_
from typing import Final

from aisexec.services.ledger.charter import EVERY_NODE, Charter, Charters, FenceScope, Use, Voters
from aisexec.services.ledger.decision import Decision
from aisexec.services.ledger.facts import Facts
from aisexec.services.ledger.terms import removed

CHARTERS_MAX: Final = 32
"""The limit on a term's charters. At the limit, the term adds no charter until a commit shrinks the set."""

REMOVED_MAX: Final = 64
"""How many removed nodes a charter records. Beyond that it forgets the lowest ids, which are the oldest."""


def wanted_charter(facts: Facts, decision: Decision) -> Charter | None:
    """Return the charter that combines the members' wishes.

    Return None if the members are a majority of no candidate voter set.
    """
    has_device_vote = facts.voted_since < inf
    for voters in _candidate_voters(facts):
        if voters.is_majority(facts.ring.members, with_device=has_device_vote):
            charter = combined(facts.ring.wishes, voters)
            return replace(
                charter,
                unleased=_nodes_in_maintenance(facts, decision, charter),
                removed=_removed_nodes(facts, decision, voters),
            )
    return None


def _candidate_voters(facts: Facts) -> Iterator[Voters]:
    """Yield the candidate voter sets for the next charter, the preferred one first.

    The first is the configured set, if all members agree on it. The second is the current set, if all
    charters of the term agree on it.
    """
    ring = facts.ring
    charters = facts.memory.charters
    configured = {wish.voters for wish in ring.wishes}
    if expected := max(status.expected_nodes for status in ring.statuses.values()):
        # Without a nodelist, the voters are the nodes seen so far. The absent ones are dropped once the ring
        # alone has the expected number of nodes.
        nodes = ring.members if len(ring.members) >= expected else ring.members | charters.nodes
        yield Voters(tuple((nodeid, 1) for nodeid in sorted(nodes)), is_proof_only=True)
    elif len(configured) == 1:
        yield configured.pop()
    current = {charter.voters for charter in charters.each}
    if len(current) == 1:
        yield current.pop()


def _nodes_in_maintenance(facts: Facts, decision: Decision, wanted: Charter) -> tuple[int, ...]:
    """Return the voters that `wanted` must list, so that their services may run without a lease."""
    requested = {nodeid for wish in facts.ring.wishes for nodeid in wish.unleased}
    # An absent node that a charter lists as in maintenance keeps that entry until the node is released.
    # Otherwise each restart of its daemon would change the charter.
    listed = {nodeid for charter in facts.memory.charters.each for nodeid in charter.unleased}
    not_released = listed.intersection(decision.awaited(Use.SERVICES))
    in_maintenance = (requested | not_released) & wanted.voters.nodes
    # A node that keeps its services anyway, such as the only node, needs no entry.
    return tuple(nodeid for nodeid in sorted(in_maintenance) if Use.SERVICES not in wanted.kept_by(nodeid))


def _removed_nodes(facts: Facts, decision: Decision, voters: Voters) -> tuple[int, ...]:
    """Return the nodes that a charter with these voters records as proven off and removed.

    A disk that has missed the removal of a node can bring that node back into the set of a fresh term. The
    charter therefore records the proof, which would otherwise be lost with the term.
    """
    recorded = facts.memory.charters.removed
    newly_removed = removed(facts, _proven_off(decision))
    still_removed = (recorded | newly_removed) - voters.nodes
    return tuple(sorted(still_removed)[-REMOVED_MAX:])


def combined(wishes: Sequence[Charter], voters: Voters) -> Charter:
    """Return a charter for these voters that has the strictest timeouts and fence policy of the wishes."""
    requires_fence = any(wish.requires_fence for wish in wishes)
    return Charter(
        voters,
        lease_ms=max(wish.lease_ms for wish in wishes),
        device_ms=max(wish.device_ms for wish in wishes),
        requires_fence=requires_fence,
        takeover=reduce(and_, (wish.takeover for wish in wishes)) if voters.stands_alone else Use.NONE,
        scope=_scope(wishes, voters) if requires_fence and not voters.is_proof_only else EVERY_NODE,
    )


def _scope(wishes: Sequence[Charter], voters: Voters) -> FenceScope:
    """Return the scope that exempts a node only if every wish does."""
    scopes = {wish.scope for wish in wishes}
    nodes = tuple(sorted(voters.nodes))

    def fenced_for(use: Use) -> tuple[int, ...]:
        return tuple(nodeid for nodeid in nodes if any(use in scope.uses_of(nodeid) for scope in scopes))

    hosts = fenced_for(Use.SERVICES)
    fenceable = fenced_for(Use.LOCKS)
    return EVERY_NODE if hosts == fenceable == nodes else FenceScope(True, hosts, fenceable)


def _proven_off(decision: Decision) -> set[int]:
    return {nodeid for nodeid, absence in decision.absences.items() if absence.wait.proven == Use.ALL}


def next_change(facts: Facts, decision: Decision) -> Charters | None:
    """Return the set of charters that the members should adopt next, or None if no change is due."""
    charters = facts.memory.charters
    wanted = wanted_charter(facts, decision)
    if wanted is None:
        return None
    if wanted not in charters.each:
        return charters.with_charters([wanted]) if len(charters.each) < CHARTERS_MAX else None
    committed = Charters((wanted,))
    if committed == charters or not may_commit(facts, decision, wanted):
        return None
    return committed if is_stored(facts, decision, wanted) and is_obeyed(facts, wanted) else None


def may_commit(facts: Facts, decision: Decision, wanted: Charter) -> bool:
    """Return True if `wanted` can be committed as soon as the members have stored it and comply with it."""
    return is_clear(decision) and _are_enough(facts, decision, wanted, facts.ring.statuses.keys())


def _are_enough(facts: Facts, decision: Decision, wanted: Charter, disks: Set[int]) -> bool:
    """Return True if the nodes in `disks` cover by the current charters and by `wanted`."""
    # A node that is proven off, and that `wanted` removes, is treated as if it had stored `wanted`. This
    # assumes that the node never forms a ring of its own (assumption 1 in docs/internals/ledger.md).
    proven_off = _proven_off(decision) | removed(facts, wanted.removed)
    overridden = proven_off - wanted.voters.nodes
    return covers(facts.memory.charters.with_charters([wanted]), disks | overridden)


def is_clear(decision: Decision) -> bool:
    """Return True if all absent nodes are released, so that none holds anything under an old charter."""
    return decision.clear == Use.ALL


def covers(charters: Charters, disks: Set[int]) -> bool:
    """Return True if every later majority includes a node in `disks`, and so learns of the new charter."""
    return charters.covers(disks)


def is_stored(facts: Facts, decision: Decision, wanted: Charter) -> bool:
    """Return True if the members that have synced the current set of charters cover."""
    ring = facts.ring
    disks = {nodeid for nodeid, status in ring.statuses.items() if status.stored == ring.changes}
    return _are_enough(facts, decision, wanted, disks)


def is_obeyed(facts: Facts, wanted: Charter) -> bool:
    """Return True if every member has reported that it holds only what `wanted` allows."""
    position = facts.memory.charters.each.index(wanted)
    return all(position in status.obeys for status in facts.ring.statuses.values())


def obeyed_at(facts: Facts, charter: Charter) -> float:
    """Return the time from which this node holds only what `charter` allows, or infinity if unknown.

    The node's set of charters last changed at `facts.restricted_at`. Since then the node has obeyed all of
    them at once, but it may still hold resources that it acquired earlier under a more lenient one.
    """
    here = facts.nodeid
    charters = facts.memory.charters
    # This node may have held these uses without a lease, but `charter` lets time release them.
    newly_leased = charters.ever_unleased_for(here) & ~charter.proof_for(here)
    # A node that `charter` removes never reports that it obeys `charter`, because after the commit the other
    # nodes would take over its resources without waiting for it.
    is_dropped = here in charters.nodes - charter.voters.nodes
    if is_dropped or (Use.SERVICES in newly_leased and facts.services.may_run_unleased):
        return inf
    # The longest lease of the set must run out first if `charter` puts this node's locks under a lease or
    # shortens the lease, because lock clients learn of a new lease only with their next request. The same
    # holds if `charter` stops requiring this node's fence, because a paused guard process may still assume
    # that this node is fenced before any takeover.
    counts_on_fence = any(
        Use.SERVICES in old.fenced_for(here) & ~charter.fenced_for(here) for old in charters.each
    )
    shortens_lease = charter.lease_ms / 1000 < charters.awaited_lease
    if Use.LOCKS in newly_leased or shortens_lease or counts_on_fence:
        return facts.restricted_at + charters.awaited_lease
    return -inf
