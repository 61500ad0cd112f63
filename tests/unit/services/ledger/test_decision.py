"""Rules LEASE, RELEASE and START."""

from dataclasses import replace
from math import inf

import pytest

from aisexec.services.ledger.charter import FenceScope, Use
from aisexec.services.ledger.decision import Claim, decide, renewable
from aisexec.services.ledger.facts import UNLISTED, Status, StopTimes
from aisexec.services.ledger.stages import Event
from tests.unit.services.ledger.support import THREE, TWO_NODE, absent, both, in_term, voters, witness

LATE = 1e6


def without_third(wait, charter=THREE, **more):
    return in_term(witness(charter, wait), {1, 2}, **more)


def test_nothing_is_claimed_or_released_outside_a_term():
    inquorate, ended = in_term(witness(THREE), {1, 2, 3}), in_term(witness(THREE), {1, 2, 3})
    inquorate.is_quorate = False
    ended.ring.stage.apply(Event.TERM_ENDED)
    for decision in decide(inquorate, 0.0), decide(ended, 0.0):
        assert (decision.term, decision.claim(Use.LOCKS), decision.is_sole) == (None, Claim.NOTHING, False)
        assert not decision.is_released(4, Use.LOCKS)


@pytest.mark.parametrize(
    ("now", "locks", "services", "expires_at"),
    [
        (9, Claim.OWN, Claim.OWN, 10),
        (10, Claim.EVERYTHING, Claim.OWN, 15),
        (15, Claim.EVERYTHING, Claim.EVERYTHING, inf),
    ],
)
def test_locks_wait_for_the_lease_and_services_also_for_the_stop_time(now, locks, services, expires_at):
    decision = decide(without_third(absent(3, times=StopTimes(5000))), now)
    assert (decision.claim(Use.LOCKS), decision.claim(Use.SERVICES)) == (locks, services)
    assert (decision.expires_at, decision.is_sole) == (expires_at, True)


def test_fresh_term_claims_nothing_until_it_is_clear():
    facts = in_term(witness(THREE, absent(3), settled=Use.NONE), {1, 2})
    assert (decide(facts, 9).claim(Use.LOCKS), decide(facts, 9).is_sole) == (Claim.NOTHING, False)
    assert decide(facts, 10).settled == Use.ALL


def test_only_proof_releases_what_a_node_holds_without_a_lease():
    wait = absent(3, needs_proof=Use.SERVICES)
    assert decide(without_third(wait), LATE).clear == Use.LOCKS | Use.DURABLE
    assert decide(without_third(wait.with_proof(Use.ALL)), 0).clear == Use.ALL


@pytest.mark.parametrize(
    ("wait", "hosts", "fenceable", "clear"),
    [
        (absent(3), {3}, {3}, Use.DURABLE),
        (absent(3), {3}, set(), Use.LOCKS | Use.DURABLE),
        (absent(3), set(), set(), Use.ALL),
        (absent(3, times=StopTimes(reset_ms=5000)), {3}, set(), Use.ALL),
        (absent(3, is_cut_off=True), {3}, {3}, Use.ALL),
    ],
    ids=["fence", "no device", "only votes", "watchdog", "storage fence"],
)
def test_required_fence_and_its_exemptions(wait, hosts, fenceable, clear):
    strict = replace(THREE, requires_fence=True, scope=FenceScope(True, tuple(hosts), tuple(fenceable)))
    lax = replace(THREE, scope=FenceScope(True))
    for charter, wish in ((strict, strict), (strict, lax), (lax, strict)):
        assert decide(in_term(witness(charter, wait), {1, 2}, wish), LATE).clear == clear


def test_two_node_takeover_frees_its_use_but_makes_no_term_sole():
    charter = replace(TWO_NODE, takeover=Use.SERVICES)
    decision = decide(in_term(witness(charter, absent(2, needs_proof=charter.proof_for(2))), {1}), LATE)
    assert (decision.clear, decision.is_sole) == (Use.SERVICES, False)


@pytest.mark.parametrize(("digest", "at"), [(7, 11), (8, 15)])
def test_stop_time_of_one_service_counts_only_if_the_absent_node_has_announced_it(digest, at):
    assert decide(without_third(absent(3, times=StopTimes(5000, 7))), 0).stopped_at(3, 1.0, digest) == at


def test_node_that_one_charter_lacks_holds_nothing():
    others = replace(THREE, voters=replace(voters(3), votes=((2, 1), (3, 1))))
    assert not decide(in_term(witness(THREE, charters=both(THREE, others)), {1, 2, 3}), 0).may_hold


@pytest.mark.parametrize(("expected", "clear"), [(3, Use.ALL), (4, Use.NONE)])
def test_cluster_without_a_nodelist_waits_until_it_has_met_the_expected_nodes(expected, clear):
    facts = in_term(witness(THREE, absent(UNLISTED)), {1, 2, 3})
    facts.ring.statuses[2] = Status(THREE, expected)
    assert decide(facts, LATE).clear == clear


@pytest.mark.parametrize(
    ("released", "renewed"),
    [(Use.NONE, Use.ALL), (Use.LOCKS, Use.SERVICES | Use.DURABLE), (Use.ALL, Use.NONE)],
)
def test_early_term_renews_no_use_that_the_others_have_released(released, renewed):
    """If the ring broke now, the others would grant a released use at once, beside the renewed lease."""
    waits = absent(3, released=Use.SERVICES), absent(1, released=released)
    facts = in_term(witness(THREE, *waits), {1, 2})
    facts.ring.renewing = frozenset({1})
    assert renewable(facts) == renewed
