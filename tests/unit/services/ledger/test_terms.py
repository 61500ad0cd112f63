"""Rules TERM, CONTINUE and EMPTY."""

from dataclasses import replace
from math import inf

import pytest

from aisexec.config.types.lease_length import takeover_time, with_drift
from aisexec.services.ledger import terms
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.facts import NO_TERM, StopTimes, TermId
from tests.unit.services.ledger.support import (
    FIVE,
    TERM,
    THREE,
    TWO_NODE,
    WITH_DEVICE,
    absent,
    after_hellos,
    both,
    empty,
    in_term,
    restarted,
    witness,
)

NOW = 100.0
WAIT = takeover_time(2.0)
OFF = absent(3, NOW).with_proof(Use.ALL)


def begin(facts):
    """Return the coordinator's message, in which times count from now."""
    return terms.begin_term(facts, TermId(8, 2), NOW)


def test_ring_needs_quorum_and_a_majority_by_the_charters_of_all_members():
    facts = after_hellos({1: restarted(THREE), 2: restarted(THREE)})
    assert begin(facts)
    assert not begin(replace(facts, is_quorate=False))
    assert not begin(after_hellos({1: restarted(THREE), 2: restarted(FIVE)}))


def test_witnesses_keep_every_proof_and_the_longest_wait():
    begun = begin(after_hellos({1: witness(THREE, OFF), 2: witness(THREE, absent(3, NOW + 1))}))
    assert (begun.previous, begun.memory.settled) == (TERM, Use.ALL)
    assert begun.memory.waits == (OFF._replace(until=1.0),)


def test_member_that_is_no_witness_adopts_the_charters_and_is_no_longer_awaited():
    begun = begin(after_hellos({1: witness(THREE, OFF), 2: witness(THREE, OFF), 3: empty(FIVE)}))
    assert (begun.previous, begun.memory.charters, begun.memory.waits) == (TERM, both(THREE), ())


def test_fresh_term_forgets_proofs_and_waits_for_the_longest_lease():
    slow = replace(THREE, lease_ms=9000)
    begun = begin(after_hellos({1: witness(THREE, OFF), 2: restarted(slow)}))
    assert (begun.previous, begun.memory.settled) == (NO_TERM, Use.NONE)
    assert begun.memory.charters == both(THREE, slow)
    assert begun.memory.waits == (absent(3, pytest.approx(takeover_time(9.0))),)


@pytest.mark.parametrize(("escorts", "previous"), [((2,), TERM), ((), NO_TERM)])
def test_corosync_member_is_a_witness_only_if_it_has_stayed(escorts, previous):
    assert begin(after_hellos({1: witness(THREE, escorts=escorts)}, corosync=[2])).previous == previous


@pytest.mark.parametrize(
    ("has_kept_vote", "voted_since", "previous", "wait"),
    [
        (True, 0.0, TERM, WAIT),
        (False, 0.0, NO_TERM, WAIT + with_drift(10)),
        (True, NOW, NO_TERM, WAIT + with_drift(10)),
    ],
)
def test_device_is_a_witness_only_without_a_break(has_kept_vote, voted_since, previous, wait):
    """Even then the wait starts again, and otherwise it includes the device's timeout."""
    memory = witness(WITH_DEVICE, absent(2, NOW - 5), kept_device_vote=has_kept_vote)
    begun = begin(after_hellos({1: memory}, voted_since=voted_since, proposed_at=NOW - 1))
    assert (begun.previous, begun.memory.waits[0].until) == (previous, pytest.approx(wait))


@pytest.mark.parametrize(("voted_since", "keeps"), [(0.0, True), (NOW, False), (inf, False)])
def test_break_in_the_vote_ends_a_term_that_needs_it(voted_since, keeps):
    facts = in_term(witness(WITH_DEVICE), {1}, voted_since=voted_since, proposed_at=1.0)
    assert terms.keeps_term(facts) is keeps


def test_proof_only_term_continues_only_if_all_members_are_witnesses():
    assert begin(after_hellos({1: witness(TWO_NODE)})).previous == TERM
    assert begin(after_hellos({1: witness(TWO_NODE), 2: restarted(TWO_NODE)})).previous == NO_TERM


@pytest.mark.parametrize(
    ("memories", "corosync", "needs_proof"),
    [
        ({1: empty(THREE), 2: empty(THREE)}, [], Use.NONE),
        ({1: restarted(THREE), 2: restarted(THREE)}, [], Use.NONE),
        ({1: restarted(THREE), 2: empty(THREE)}, [], Use.ALL),
        ({1: restarted(THREE)}, [2], Use.ALL),
        ({1: empty(THREE)}, [2], Use.ALL),
    ],
    ids=["new cluster", "restart", "new disk", "corosync", "new beside corosync"],
)
def test_absent_node_needs_proof_if_a_charter_may_be_lost(memories, corosync, needs_proof):
    (wait,) = begin(after_hellos(memories, corosync)).memory.waits
    assert (wait.nodeid, wait.needs_proof) == (3, needs_proof)


def test_operator_forces_a_charter_of_the_members():
    begun = begin(after_hellos({1: restarted(FIVE), 2: restarted(FIVE)}, is_forced=True))
    assert begun.memory.charters.nodes == {1, 2}
    assert [one.nodeid for one in begun.memory.waits] == [3, 4, 5]


@pytest.mark.parametrize(("wish", "has_term"), [(THREE, True), (FIVE, False)])
def test_node_that_is_confirmed_off_counts_as_a_voter_only_once_it_is_removed(wish, has_term):
    facts = after_hellos({1: restarted(FIVE), 2: restarted(FIVE)})
    facts.ring.statuses = {nodeid: one._replace(wish=wish) for nodeid, one in facts.ring.statuses.items()}
    facts.ring.off = {4}
    assert bool(begin(facts)) is has_term


def test_broken_ring_awaits_every_other_member_except_for_what_it_has_given_up():
    facts = in_term(witness(THREE), {1, 2, 3})
    facts.ring.left[3] = Use.LOCKS
    second, third = terms.after_ring(facts, NOW)
    assert second == absent(2, NOW + WAIT, was_member=True)
    assert third == second._replace(nodeid=3).with_proof(Use.LOCKS)


@pytest.mark.parametrize(
    ("memory", "times"),
    [
        (witness(THREE), StopTimes(1000, 7, 5000)),
        (witness(THREE, settled=Use.NONE), StopTimes(5000)),
        (witness(TWO_NODE), StopTimes(5000, 7)),
    ],
)
def test_watchdog_counts_only_for_a_node_that_has_left_a_settled_majority(memory, times):
    facts = in_term(memory, {1, 2}, times={2: StopTimes(1000, 7, 5000)})
    assert terms.wait_for_member(facts, 2, NOW).times == times


def test_intact_disks_that_cover_need_no_proof():
    memories = {1: restarted(FIVE), 2: restarted(FIVE), 3: empty(FIVE)}
    assert terms.begin_term(after_hellos(memories), TERM, 0.0).memory.charters.is_doubted
    assert not terms.begin_term(
        after_hellos(memories | {4: restarted(FIVE)}), TERM, 0.0
    ).memory.charters.is_doubted


@pytest.mark.parametrize(("joining", "previous"), [(restarted(FIVE), NO_TERM), (empty(FIVE), TERM)])
def test_doubted_term_is_not_continued_with_an_intact_disk_that_has_missed_it(joining, previous):
    doubted = witness(FIVE, charters=empty(FIVE).charters)
    facts = after_hellos({1: doubted, 2: doubted, 3: doubted, 4: joining})
    assert terms.begin_term(facts, TermId(8, 2), 0.0).previous == previous


def test_forced_charter_keeps_the_fence_that_the_old_ones_required():
    facts = after_hellos({1: restarted(replace(THREE, requires_fence=True))}, is_forced=True)
    waits = terms.begin_term(facts, TERM, 0.0).memory.waits
    assert [one.needs_proof for one in waits] == [Use.LOCKS | Use.SERVICES] * 2
