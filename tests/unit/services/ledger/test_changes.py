"""Rule CHANGE."""

from dataclasses import replace
from math import inf

import pytest

from aisexec.services.ledger.changes import CHARTERS_MAX, combined, next_change, obeyed_at
from aisexec.services.ledger.charter import Charters, FenceScope, Use
from aisexec.services.ledger.decision import decide
from aisexec.services.ledger.facts import Services, Status
from tests.unit.services.ledger.support import (
    FIVE,
    THREE,
    TWO_NODE,
    WITH_DEVICE,
    absent,
    both,
    in_term,
    voters,
    witness,
)

SLOW = replace(THREE, lease_ms=9000)
MAINTAINED = replace(THREE, unleased=(1,))


def change(facts):
    return next_change(facts, decide(facts, 0.0))


def added(old, new, members, *waits, **more):
    """Return the facts of a term whose members have all stored both charters, and obey both."""
    facts = in_term(witness(old, *waits, charters=both(old, new)), members, **more)
    facts.ring.statuses = dict.fromkeys(members, Status(new, stored=1, obeys=(0, 1)))
    return facts


def test_term_adds_the_longest_lease_and_the_strictest_fence_policy_of_its_members():
    facts = in_term(witness(THREE), {1, 2, 3})
    assert change(facts) is None
    facts.ring.statuses |= {2: Status(SLOW), 3: Status(replace(THREE, requires_fence=True))}
    assert change(facts) == both(THREE, replace(SLOW, requires_fence=True))


def test_voters_are_added_only_if_all_files_have_them_and_the_members_are_their_majority():
    facts = in_term(witness(THREE), {1, 2, 3}, FIVE)
    assert change(facts) == both(THREE, FIVE)
    facts.ring.statuses[3] = Status(THREE)
    assert change(facts) is None
    assert change(in_term(witness(THREE), {1, 2}, FIVE)) is None


def test_full_set_takes_no_other_charter():
    full = both(*(replace(THREE, lease_ms=3000 + number) for number in range(CHARTERS_MAX)))
    assert change(in_term(witness(THREE, charters=full), {1, 2, 3}, THREE)) is None


def test_commit_waits_until_every_member_obeys():
    facts = added(THREE, SLOW, {1, 2, 3})
    facts.ring.statuses[3] = facts.ring.statuses[3]._replace(obeys=(0,))
    assert change(facts) is None


@pytest.mark.parametrize("stored", [0, 2])
@pytest.mark.parametrize(("behind", "result"), [([3], both(SLOW)), ([2, 3], None)])
def test_commit_waits_for_disks_that_cover(stored, behind, result):
    facts = added(THREE, SLOW, {1, 2, 3})
    for nodeid in behind:
        facts.ring.statuses[nodeid] = facts.ring.statuses[nodeid]._replace(stored=stored)
    assert change(facts) == result


def test_fence_exempts_a_node_only_if_all_members_files_do():
    server = replace(THREE, requires_fence=True, scope=FenceScope(True, hosts=(1, 2), fenceable=(1,)))
    voter = replace(THREE, scope=FenceScope(True, fenceable=(2,)))
    charter = combined([server, voter], THREE.voters)
    assert [charter.fenced_for(nodeid) for nodeid in (1, 2, 3)] == [*[Use.LOCKS | Use.SERVICES] * 2, Use.NONE]


def test_charter_records_a_removed_node_that_is_proven_off():
    two = replace(THREE, voters=voters(2), requires_fence=True, scope=FenceScope(True, hosts=(1,)))
    facts = in_term(witness(THREE, absent(3).with_proof(Use.ALL)), {1, 2}, two)
    assert change(facts) == both(THREE, replace(two, removed=(3,)))


@pytest.mark.parametrize(("released", "result"), [(Use.ALL, both(SLOW)), (Use.LOCKS | Use.SERVICES, None)])
def test_commit_needs_a_term_that_is_clear_for_every_use(released, result):
    assert change(added(THREE, SLOW, {1, 2}, absent(3, released=released))) == result


def test_vote_of_the_device_commits_nothing():
    new = replace(WITH_DEVICE, unleased=(1,))
    assert change(added(WITH_DEVICE, new, {1}, absent(2).with_proof(Use.ALL), voted_since=0.0)) is None


def test_node_that_is_proven_off_counts_as_a_disk_only_if_it_is_removed():
    alone = replace(TWO_NODE, voters=replace(TWO_NODE.voters, votes=((1, 1),)))
    off = absent(2).with_proof(Use.ALL)
    alone = replace(alone, removed=(2,))
    assert change(added(TWO_NODE, alone, {1}, off)) == both(alone)
    assert change(added(TWO_NODE, replace(TWO_NODE, lease_ms=9000), {1}, off)) is None


def test_absent_node_keeps_its_maintenance_until_it_is_released():
    charter, wait = replace(THREE, unleased=(3,)), absent(3, needs_proof=Use.SERVICES)
    assert change(in_term(witness(charter, wait), {1, 2}, THREE)) is None
    assert change(in_term(witness(charter, wait.with_proof(Use.ALL)), {1, 2}, THREE)) == both(charter, THREE)


def test_doubt_ends_with_a_commit():
    facts = added(THREE, THREE, {1, 2, 3})
    facts.memory = witness(THREE, charters=Charters((THREE,), is_doubted=True))
    assert change(facts) == both(THREE)


@pytest.mark.parametrize(
    ("old", "new", "may_run_unleased", "at"),
    [
        (THREE, SLOW, True, -inf),
        (SLOW, THREE, True, 109),
        (THREE, MAINTAINED, True, -inf),
        (MAINTAINED, THREE, True, inf),
        (MAINTAINED, THREE, False, -inf),
        (TWO_NODE, THREE, False, 102),
        (THREE, replace(THREE, voters=replace(THREE.voters, votes=((2, 1), (3, 1)))), False, inf),
        (replace(THREE, requires_fence=True), THREE, False, 102),
    ],
)
def test_node_obeys_a_charter_once_it_holds_nothing_that_only_another_allows(old, new, may_run_unleased, at):
    facts = added(old, new, {1, 2}, restricted_at=100.0, services=Services(may_run_unleased=may_run_unleased))
    assert obeyed_at(facts, new) == at
