"""Rules TERM, CONTINUE and EMPTY: which ring has a term, and what a new term waits for.

The functions follow `may_begin_term`, `begin_term` and `break_rings` in tests/model/ledger.pml.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Set
from functools import reduce
from math import inf
from operator import or_

from aisexec.config.types.lease_length import takeover_time, with_drift
from aisexec.services.ledger.charter import Charter, Charters, Use, Voters, united
from aisexec.services.ledger.facts import (
    NO_TERM,
    UNLISTED,
    BeginEarlyTerm,
    BeginTerm,
    Facts,
    Memory,
    StopTimes,
    TermId,
    Wait,
)


def keeps_term(facts: Facts) -> bool:
    """Rule TERM: return True if the ring's term may continue.

    The quorum device's vote counts towards the majority only if the coordinator has had that vote without a
    break since it sent its last `BeginTerm` or `Change`.
    """
    members = facts.ring.members | _overridden(facts, facts.memory.charters)
    has_kept_vote = facts.voted_since <= facts.proposed_at
    return facts.is_quorate and facts.memory.charters.is_majority(members, with_device=has_kept_vote)


def begin_term(facts: Facts, term: TermId, now: float) -> BeginTerm | None:
    """Return the `BeginTerm` message for this ring, or None if the ring may not have a term."""
    ring = facts.ring
    if not facts.is_quorate:
        return None
    # After a first term in this ring, all members have the same memory.
    memories = ring.memories or dict.fromkeys(ring.statuses, facts.memory._replace(kept_device_vote=False))
    previous = _continued(facts, memories, now) or _fresh(facts, memories, now)
    charters = previous.charters
    if not has_majority(facts, charters):
        if not facts.is_forced:
            return None
        previous = previous._replace(waits=tuple(_keeping_fence(wait, charters) for wait in previous.waits))
        charters = _members_only(facts, charters)
    absent = (wait for wait in previous.waits if wait.nodeid not in ring.members)
    waits = tuple(wait.with_proof(Use.ALL) if wait.nodeid in ring.off else wait for wait in absent)
    memory = previous._replace(charters=charters, waits=waits)
    return BeginTerm(_as_announced(facts, memory, term, now), previous.term)


def begin_early_term(facts: Facts, term: TermId, now: float) -> BeginEarlyTerm | None:
    """Return the message that begins a term before the last barrier, or None if it would renew no lease.

    Only a continued term begins early. A fresh one would discard what the members know of each other.
    """
    if not (facts.is_quorate and facts.ring.renewing):
        return None
    previous = _continued(facts, facts.ring.memories, now)
    if previous is None or not (previous.settled and has_majority(facts, previous.charters)):
        return None
    return BeginEarlyTerm(_as_announced(facts, previous, term, now), previous.term)


def _as_announced(facts: Facts, memory: Memory, term: TermId, now: float) -> Memory:
    escorts = tuple(sorted(facts.ring.members - facts.ring.statuses.keys()))
    # The members' clocks differ, so the message carries deadlines relative to the time of sending.
    return memory._replace(term=term, escorts=escorts).shifted(-now)


def has_majority(facts: Facts, charters: Charters) -> bool:
    """Rule TERM: return True if the ring could begin a term under these charters, given quorum."""
    voters = facts.ring.members | _overridden(facts, charters)
    return charters.is_majority(voters, with_device=facts.voted_since < inf)


def _continued(facts: Facts, memories: Mapping[int, Memory], now: float) -> Memory | None:
    """Rule CONTINUE: return the merged memory of the term that the new term continues, or None.

    A term can be continued if its witnesses, the members that remember it, rule out any later term.
    """
    members = facts.ring.members
    remembered_terms = {memory.term for memory in memories.values()} - {NO_TERM}
    candidates = []
    for term in sorted(remembered_terms):
        of_term = {nodeid: memory for nodeid, memory in memories.items() if memory.term == term}
        escorts = {nodeid for memory in of_term.values() for nodeid in memory.escorts}
        witnesses = members & (of_term.keys() | escorts)
        charters = united(memory.charters for memory in of_term.values())
        with_device = device_is_witness(facts, of_term.values())
        is_complete = are_all(charters, witnesses, members) and keeps_disks(facts, charters, witnesses)
        if is_complete and are_enough(charters, witnesses, with_device):
            waits = _joined(wait for memory in of_term.values() for wait in memory.waits)
            if not charters.is_majority(witnesses, with_device=False):
                # The absent nodes may have renewed their leases until the quorum device voted for this ring.
                earliest = now + takeover_time(charters.awaited_lease)
                waits = tuple(wait._replace(until=max(wait.until, earliest)) for wait in waits)
            settled = reduce(or_, (memory.settled for memory in of_term.values()))
            candidates.append(Memory(charters, has_had_state=True, term=term, waits=waits, settled=settled))
    # Two terms can both qualify only if each counts the quorum device as its witness, so a break in the
    # device's vote went unnoticed. Neither term is continued then.
    return candidates[0] if len(candidates) == 1 else None


def are_enough(charters: Charters, witnesses: Set[int], with_device: bool) -> bool:
    """Return True if the witnesses are a majority, so that any later term would have included a witness."""
    return charters.is_majority(witnesses, with_device=with_device)


def are_all(charters: Charters, witnesses: Set[int], members: Set[int]) -> bool:
    """Return True if all members are witnesses, or if no charter is proof-only.

    Under a proof-only charter, a member that is not a witness may have had a term of its own, and fenced
    nodes in it.
    """
    return witnesses == members or not charters.is_proof_only


def keeps_disks(facts: Facts, charters: Charters, witnesses: Set[int]) -> bool:
    """Return False if a doubted term would replace the charters of an intact disk that it has not seen.

    That disk may have the charter which was lost. A fresh term takes it up, and may then need no proof.
    """
    return not charters.is_doubted or _intact(facts) <= witnesses


def _intact(facts: Facts) -> set[int]:
    return {nodeid for nodeid, status in facts.ring.statuses.items() if status.is_intact}


def stays_witness(charters: Charters, has_left_others: bool) -> bool:
    """Return True if a restarting node may still count as a witness of its last term.

    Under a proof-only charter it may not, once it has sent a leave message to other members. Two nodes that
    leave at once would each have proof that the other is off, and both could continue the term alone.
    """
    return not (has_left_others and charters.is_proof_only)


def device_is_witness(facts: Facts, witnesses: Iterable[Memory]) -> bool:
    """Return True if the quorum device cannot have voted for other nodes since the witnesses' term."""
    memories = list(witnesses)
    # The hellos cover the time until they were sent, and the coordinator's own vote covers the rest.
    # A starting daemon has no vote before its last barrier. It needs none if no absent node can get the vote.
    is_complete = united(memory.charters for memory in memories).nodes <= facts.ring.members
    is_early = not facts.ring.stage.is_synchronised
    has_not_moved = facts.voted_since <= facts.proposed_at or (is_complete and is_early)
    return has_not_moved and all(memory.kept_device_vote for memory in memories)


def _joined(waits: Iterable[Wait]) -> tuple[Wait, ...]:
    """Merge the members' `Wait` entries into one for each absent node.

    A use counts as released if any entry says so. The latest deadline and the longest stop time apply.
    """
    found: dict[int, Wait] = {}
    for wait in waits:
        other = found.setdefault(wait.nodeid, wait)
        found[wait.nodeid] = wait._replace(
            until=max(wait.until, other.until),
            needs_proof=wait.needs_proof | other.needs_proof,
            times=wait.times if wait.times == other.times else _longest(wait.times, other.times),
            released=wait.released | other.released,
            proven=wait.proven | other.proven,
            is_cut_off=wait.is_cut_off or other.is_cut_off,
        )
    return tuple(found[nodeid] for nodeid in sorted(found))


def _longest(*announced: StopTimes) -> StopTimes:
    """Return the longest of the stop and reset times, as a plain stop time without digest or watchdog."""
    return StopTimes(max(max(stop_times.stop_ms, stop_times.reset_ms) for stop_times in announced))


def _fresh(facts: Facts, memories: Mapping[int, Memory], now: float) -> Memory:
    """Return the memory for a fresh term.

    Absent nodes may have acted in terms that no member knows of, so each of them must be released before this
    term is clear.
    """
    ring = facts.ring
    charters = united(memory.charters for memory in memories.values())
    charters = charters._replace(is_doubted=is_doubted(facts, memories, charters))
    until = now + takeover_time(charters.awaited_lease) + device_overlap(charters, ring.members)
    remembered_waits = _joined(wait for memory in memories.values() for wait in memory.waits)
    remembered_times = {wait.nodeid: wait.times for wait in remembered_waits}

    def longest_stop(nodeid: int) -> StopTimes:
        return _longest(facts.times.get(nodeid, StopTimes()), remembered_times.get(nodeid, StopTimes()))

    waits = [
        Wait(nodeid, until, charters.proof_for(nodeid), longest_stop(nodeid))
        for nodeid in sorted(charters.nodes - ring.members)
    ]
    if any(status.expected_nodes for status in ring.statuses.values()):
        waits.insert(0, Wait(UNLISTED, now, Use.NONE, StopTimes()))
    return Memory(charters, has_had_state=True, term=NO_TERM, waits=tuple(waits))


def is_doubted(facts: Facts, memories: Mapping[int, Memory], charters: Charters) -> bool:
    """Rule EMPTY: return True if a member may have lost a charter or has no ledger, and that matters.

    It does not matter if the intact disks cover, because one of them then has every committed charter.
    """
    has_state = any(memory.has_had_state for memory in memories.values())
    if not has_state and charters.covers(memories.keys()):
        return False  # the cluster is new
    has_member_without_ledger = memories.keys() != facts.ring.members
    return (charters.is_doubted or has_member_without_ledger) and not are_intact(facts, charters)


def are_intact(facts: Facts, charters: Charters) -> bool:
    """Return True if the members with intact disks cover."""
    return charters.covers(_intact(facts))


def device_overlap(charters: Charters, members: Set[int]) -> float:
    """Rule RELEASE: return the seconds for which absent nodes may still count the quorum device's vote.

    The result is 0 if the members are a majority without that vote.
    """
    if charters.is_majority(members, with_device=False):
        return 0.0
    return with_drift(max(charter.device_ms for charter in charters.each) / 1000)


def removed(facts: Facts, nodes: Iterable[int]) -> frozenset[int]:
    """Return those of these nodes that no member's nodelist has."""
    if any(status.expected_nodes for status in facts.ring.statuses.values()):
        return frozenset()  # without a nodelist, no file removes a node
    return frozenset(nodes).difference(*(wish.voters.nodes for wish in facts.ring.wishes))


def _overridden(facts: Facts, charters: Charters) -> frozenset[int]:
    """Return the nodes that are proven off, and that no member's nodelist has any more.

    Such nodes are assumed to form no ring of their own (assumption 1 in docs/internals/ledger.md), so their
    votes count towards this ring's majority as if they were members.
    """
    waits = facts.memory.waits if facts.ring.stage.has_term else ()
    proven = (wait.nodeid for wait in waits if wait.proven == Use.ALL)
    return removed(facts, {*facts.ring.off, *proven, *charters.removed})


def _keeping_fence(wait: Wait, charters: Charters) -> Wait:
    """Return a wait that needs proof where these charters, which are being replaced, require a fence."""
    return wait._replace(needs_proof=wait.needs_proof | wait.unfenced(charters.each))


def _members_only(facts: Facts, charters: Charters) -> Charters:
    """Return a charter of only the current members, as forced by `corosync-quorumtool -e`.

    This corresponds to etcd's `--force-new-cluster`.
    """
    wish = facts.ring.statuses[facts.nodeid].wish
    votes = tuple((nodeid, 1) for nodeid in sorted(facts.ring.members))
    voters = Voters(votes, is_proof_only=wish.voters.is_proof_only)
    lease_ms = round(1000 * charters.awaited_lease)
    # A member in maintenance has let its lease run out, and would stop its services if it needed one again.
    unleased = tuple(
        nodeid for nodeid, _ in votes if all(nodeid in charter.unleased for charter in charters.each)
    )
    return Charters((Charter(voters, lease_ms, wish.device_ms, wish.requires_fence, unleased=unleased),))


def wait_for_member(facts: Facts, nodeid: int, ended_at: float) -> Wait:
    """Rule RELEASE: return the `Wait` for a member of the last term, whose ring ended at `ended_at`."""
    memory = facts.memory
    times = facts.times.get(nodeid, StopTimes())
    # Two cases make the node's announced times unreliable. Under a proof-only charter, the node may keep
    # quorum and feed its watchdog, so no reset can be assumed. If the term was not settled, the node may
    # still run services that its previous daemon started with other stop times, so only the longest time is
    # used.
    if memory.charters.is_proof_only:
        times = times._replace(stop_ms=max(times.stop_ms, times.reset_ms), reset_ms=0)
    if Use.SERVICES not in memory.settled:
        times = _longest(times)
    until = ended_at + takeover_time(memory.charters.awaited_lease)
    return Wait(nodeid, until, memory.charters.proof_for(nodeid), times, was_member=True)


def after_ring(facts: Facts, ended_at: float) -> tuple[Wait, ...]:
    """Return the waits after the ring has broken, adding one for each other member of its term.

    The new waits count from `ended_at`, because no member can renew its lease in a broken ring. A member
    still has an earlier wait if the term was never opened.
    """
    ring = facts.ring
    memory = facts.memory
    waits = {wait.nodeid: wait for wait in memory.waits if wait.nodeid != facts.nodeid}
    if facts.has_had_term:
        for nodeid in (ring.members & memory.charters.nodes) - {facts.nodeid}:
            wait = wait_for_member(facts, nodeid, ended_at)
            waits[nodeid] = after_early_term(facts, waits[nodeid], wait) if nodeid in waits else wait
    return tuple(wait.with_proof(ring.left.get(nodeid, Use.NONE)) for nodeid, wait in sorted(waits.items()))


def after_early_term(facts: Facts, earlier: Wait, renewed: Wait) -> Wait:
    """Rule RELEASE: return the wait for a member of a term that was never opened.

    The member has been granted nothing, so its releases and proofs still hold. It may have renewed a lease.
    """
    return _joined((earlier, renewed))[0] if earlier.nodeid in facts.ring.renewing else earlier


def waits_for_hello(facts: Facts, obvious: Set[int]) -> tuple[Wait, ...]:
    """Return this node's waits, with those that an early term needs for the members.

    The `obvious` members have come along from an open term. Their waits are left out, because decoding them
    would be costly in a large ring. A member without a wait gets the longest one when the term ends.
    """
    memory = facts.memory
    waits = [wait for wait in memory.waits if wait.released or wait.nodeid not in obvious]
    if memory.term != NO_TERM:  # the term knows that a node without a wait holds nothing
        unawaited = facts.ring.members - {facts.nodeid, *(wait.nodeid for wait in memory.waits)}
        idle = (wait_for_member(facts, nodeid, 0.0) for nodeid in sorted(unawaited))
        waits += (wait._replace(was_member=False, released=Use.ALL) for wait in idle)
    return tuple(waits)
