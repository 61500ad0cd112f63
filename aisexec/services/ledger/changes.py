"""Rule CHANGE: when a term adds a new charter, and when it commits that charter by dropping the old ones.

This resembles Raft's joint consensus. The functions follow `may_change` and `change` in
tests/model/ledger.pml.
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
    """Return the charter that combines the members' configurations.

    Return None if `_voters` yields no voter set of which the members are a majority.
    """
    members, has_vote = facts.ring.members, facts.voted_since < inf
    voters = next((one for one in _voters(facts) if one.is_majority(members, with_device=has_vote)), None)
    if voters is None:
        return None
    wishes, charters = facts.ring.wishes, facts.memory.charters
    charter = combined(wishes, voters)
    # An absent node that a charter lists as in maintenance keeps that entry until the node is released.
    # Otherwise each restart of its daemon would change the charter.
    absent = {nodeid for one in charters.each for nodeid in one.unleased} & {*decision.awaited(Use.SERVICES)}
    unleased = absent.union(*(wish.unleased for wish in wishes)) & voters.nodes
    needs_entry = (nodeid for nodeid in sorted(unleased) if Use.SERVICES not in charter.kept_by(nodeid))
    # A disk that has missed the removal of a node can bring that node back into the set of a fresh term. The
    # charter therefore records the proof, which would otherwise be lost with the term.
    gone = sorted((charters.removed | removed(facts, _proven_off(decision))) - voters.nodes)
    return replace(charter, unleased=tuple(needs_entry), removed=tuple(gone[-REMOVED_MAX:]))


def combined(wishes: Sequence[Charter], voters: Voters) -> Charter:
    """Return a charter for these voters that has the strictest timeouts and fence policy of the wishes."""
    requires_fence = any(wish.requires_fence for wish in wishes)
    return Charter(
        voters,
        max(wish.lease_ms for wish in wishes),
        max(wish.device_ms for wish in wishes),
        requires_fence,
        reduce(and_, (wish.takeover for wish in wishes)) if voters.stands_alone else Use.NONE,
        scope=_scope(wishes, voters) if requires_fence and not voters.is_proof_only else EVERY_NODE,
    )


def _scope(wishes: Sequence[Charter], voters: Voters) -> FenceScope:
    """Return the scope that exempts a node only if every wish does."""
    scopes, nodes = {wish.scope for wish in wishes}, tuple(sorted(voters.nodes))
    hosts, fenceable = (
        tuple(nodeid for nodeid in nodes if any(use in one.uses_of(nodeid) for one in scopes))
        for use in (Use.SERVICES, Use.LOCKS)
    )
    return EVERY_NODE if hosts == fenceable == nodes else FenceScope(True, hosts, fenceable)


def _proven_off(decision: Decision) -> set[int]:
    return {nodeid for nodeid, one in decision.absences.items() if one.wait.proven == Use.ALL}


def _voters(facts: Facts) -> Iterator[Voters]:
    """Yield the candidate voter sets for the next charter, the preferred one first.

    The first is the configured set, if all members agree on it. The second is the current set, if all
    charters of the term agree on it.
    """
    ring, charters = facts.ring, facts.memory.charters
    wished = {wish.voters for wish in ring.wishes}
    if expected := max(one.expected_nodes for one in ring.statuses.values()):
        # Without a nodelist, the voters are the nodes seen so far. The absent ones are dropped once the ring
        # alone has the expected number of nodes.
        nodes = ring.members if len(ring.members) >= expected else ring.members | charters.nodes
        wished = {Voters(tuple((nodeid, 1) for nodeid in sorted(nodes)), is_proof_only=True)}
    for candidates in (wished, {one.voters for one in charters.each}):
        yield from candidates if len(candidates) == 1 else ()


def next_change(facts: Facts, decision: Decision) -> Charters | None:
    """Return the set of charters that the members should adopt next, or None if no change is due."""
    charters, wanted = facts.memory.charters, wanted_charter(facts, decision)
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
    # A node that is proven off, and that `wanted` removes, is treated as if it had stored `wanted`. This
    # assumes that the node never forms a ring of its own (assumption 1 in docs/internals/ledger.md).
    overridden = (_proven_off(decision) | removed(facts, wanted.removed)) - wanted.voters.nodes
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
    disks = {nodeid for nodeid, one in ring.statuses.items() if one.stored == ring.changes}
    return _are_enough(facts, decision, wanted, disks)


def is_obeyed(facts: Facts, wanted: Charter) -> bool:
    """Return True if every member has reported that it holds only what `wanted` allows."""
    position = facts.memory.charters.each.index(wanted)
    return all(position in one.obeys for one in facts.ring.statuses.values())


def obeyed_at(facts: Facts, charter: Charter) -> float:
    """Return the time from which this node holds only what `charter` allows, or infinity if unknown.

    The node's set of charters last changed at `facts.restricted_at`. Since then the node has obeyed all of
    them at once, but it may still hold resources that it acquired earlier under a more lenient one.
    """
    here, charters = facts.nodeid, facts.memory.charters
    lost = Use(sum(use for use in Use.ALL if _loses(charters, charter, here, use)))
    # A node that `charter` removes never reports that it obeys `charter`, because after the commit the other
    # nodes would take over its resources without waiting for it.
    is_dropped = here in charters.nodes - charter.voters.nodes
    if is_dropped or (Use.SERVICES in lost and facts.services.may_run_unleased):
        return inf
    # The longest lease of the set must run out first if `charter` puts this node's locks under a lease or
    # shortens the lease, because lock clients learn of a new lease only with their next request. The same
    # holds if `charter` stops requiring this node's fence, because a paused guard process may still assume
    # that this node is fenced before any takeover.
    counts_on_fence = any(
        Use.SERVICES in one.fenced_for(here) & ~charter.fenced_for(here) for one in charters.each
    )
    if Use.LOCKS in lost or counts_on_fence or charter.lease_ms / 1000 < charters.awaited_lease:
        return facts.restricted_at + charters.awaited_lease
    return -inf


def _loses(charters: Charters, charter: Charter, nodeid: int, use: Use) -> bool:
    return use in charters.ever_unleased_for(nodeid) and use not in charter.proof_for(nodeid)
