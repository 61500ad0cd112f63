"""Checks the models with spin: the invariants hold, and each clause of a rule is needed for one of them."""

import re
from pathlib import Path

import pytest

from tests.harness.spin import NEEDS_SPIN, assert_holds, clauses_of, verify

LEDGER = Path(__file__).parent / "ledger.pml"
VIEWS = LEDGER.with_name("views.pml")
CATCHUP = LEDGER.with_name("catchup.pml")
LOCKS = LEDGER.with_name("locks.pml")
PAIR = LEDGER.with_name("pair.pml")

pytestmark = [pytest.mark.tier("ci"), NEEDS_SPIN, pytest.mark.timeout(600)]

SMALL = [
    "A=THREE EARLY=1 FREE=1",
    "N=2 A=QNETD EARLY=1 FREE=1",
    "N=2 A=QNETD B=QNETD_SLOW FREE=1",
    "N=2 A=QNETD B=QNETD_MAINT FREE=1",
    "N=2 A=PAIR_TIE_0 B=PAIR_TIE_1 FREE=1",
    "N=2 A=PAIR_TIE_0 B=PAIR EARLY=1 FREE=1",
    "N=2 A=PAIR_TIE_0 B=ONE FREE=1",
    "N=2 A=PAIR_TIE_0 B=PAIR_MAINT FREE=1",
    "N=2 A=PAIR_TIE_0 B=PAIR_FENCED FREE=1",
    "A=THREE_FENCED EARLY=1 FREE=1",
]

LARGE = [
    "N=2 A=QNETD B=QNETD_SLOW EARLY=1 FREE=1",
    "N=2 A=QNETD B=QNETD_MAINT EARLY=1 FREE=1",
    "N=2 A=PAIR_TIE_0 B=PAIR_TIE_1 EARLY=1 FREE=1",
    "A=THREE_PROOF EARLY=1 FREE=1",
    "A=THREE_QNETD EARLY=1 FREE=1",
    "N=2 A=PAIR B=QNETD FREE=1",
    "A=THREE B=THREE_SLOW FREE=1 INSTANT=1",
    "A=THREE B=THREE_MAINT FREE=1 INSTANT=1",
    "A=THREE B=THREE_FENCED FREE=1 INSTANT=1",
    "A=THREE B=THREE_HEAVY FREE=1 INSTANT=1",
    "A=PAIR B=THREE FREE=1 INSTANT=1",
    "N=4 A=FOUR_TIE FREE=1 INSTANT=1",
]

# INSTANT only takes behaviour away, so a counterexample that is found with it is one without it, too.
COUNTEREXAMPLES = {
    "TERM_EVERY": "N=2 A=PAIR_TIE_0 B=PAIR_TIE_1 INSTANT=1",
    "CONTINUE_MOST": "N=2 A=QNETD INSTANT=1",
    "CONTINUE_ALL": "A=THREE_PROOF INSTANT=1",
    "CONTINUE_DEVICE": "N=2 A=QNETD INSTANT=1",
    "CONTINUE_DOUBT": "N=2 A=QNETD B=QNETD_MAINT",
    "LEASE_SETTLED": "N=2 A=QNETD INSTANT=1",
    "LEASE_SHORTEST": "N=2 A=QNETD B=QNETD_SLOW INSTANT=1",
    "RELEASE_LONGEST": "N=2 A=QNETD B=QNETD_SLOW INSTANT=1",
    "RELEASE_DEVICE": "N=2 A=QNETD INSTANT=1",
    "START_CLEAR": "N=2 A=PAIR_TIE_0 B=PAIR INSTANT=1",
    "START_SETTLED": "N=2 A=QNETD B=QNETD_SLOW INSTANT=1",
    "CHANGE_CLEAR": "N=2 A=PAIR_TIE_0 B=ONE INSTANT=1",
    "CHANGE_STORED": "N=2 A=PAIR_TIE_0 B=PAIR_TIE_1",
    "CHANGE_OBEYED": "N=2 A=PAIR_TIE_0 B=PAIR INSTANT=1",
    "CHANGE_COVER": "N=2 A=QNETD B=QNETD_MAINT INSTANT=1",
    "EMPTY_DOUBT": "N=2 A=QNETD B=QNETD_MAINT INSTANT=1",
    "EMPTY_COVER": "A=THREE B=THREE_MAINT INSTANT=1",
    "LEASE_TERM": "N=2 A=PAIR_TIE_0 B=PAIR_MAINT",
    "RELEASE_CHARTER": "A=THREE_FENCED INSTANT=1",
    "LEASE_ASKED": "N=2 A=QNETD EARLY=1 INSTANT=1",
    "RELEASE_RENEWED": "N=2 A=QNETD EARLY=1 INSTANT=1",
    "RELEASE_OPEN": "N=2 A=QNETD EARLY=1 INSTANT=1",
    "REPORT_SOLE": "N=2 A=PAIR_TIE_0 B=PAIR EARLY=1 FREE=1 INSTANT=1",
    "REPORT_OPEN": "N=2 A=QNETD EARLY=1 FREE=1 INSTANT=1",
    "REPORT_LINEAGE": "N=2 A=QNETD EARLY=1 FREE=1 INSTANT=1",
}

DURABLE = {VIEWS: "RINGS=2 CHANGES=3", CATCHUP: "RINGS=4", PAIR: "RINGS=2"}
BAD_DISK = "RINGS=2 BAD_DISK=1"
BAD_DISK_RULES = {"MEMBER_FIRST": r"ring!=7", "PROMOTE": r"is_reported"}
"""A part of the invariant that fails without the rule. Neither loses a change, but both stop the cluster."""


@pytest.mark.parametrize(
    "options", [*SMALL, *(pytest.param(one, marks=pytest.mark.tier("all")) for one in LARGE)]
)
def test_invariants_hold_in_every_state(options, tmp_path):
    assert_holds(verify(LEDGER, options, tmp_path, is_large=options in LARGE))


@pytest.mark.parametrize("clause", COUNTEREXAMPLES)
def test_removing_a_clause_gives_two_holders(clause, tmp_path):
    report = verify(LEDGER, f"{COUNTEREXAMPLES[clause]} WITHOUT={clause}", tmp_path)
    assert re.search(r"assertion violated\W+holds\W+term\[p\]", report)


def test_every_clause_has_a_counterexample():
    assert {*COUNTEREXAMPLES, "TAKEOVER"} == set(clauses_of(LEDGER))


def test_every_counterexample_has_a_setting_that_holds_with_the_clause():
    settings = {one.removesuffix(" INSTANT=1") for one in COUNTEREXAMPLES.values()}
    assert all(any(f"{held} ".startswith(f"{one} ") for held in SMALL + LARGE) for one in settings)


def test_model_takes_over_from_a_holder_by_time(tmp_path):
    """A model that never took over would have one holder, too."""
    report = verify(LEDGER, "N=2 A=QNETD INSTANT=1 WITHOUT=TAKEOVER", tmp_path)
    assert re.search(r"assertion violated.*wait\[k\]==1", report)


def test_whatever_a_lost_node_uses_is_in_doubt(tmp_path):
    assert_holds(verify(LOCKS, "MESSAGES=5", tmp_path, is_large=True))


@pytest.mark.parametrize("clause", [clause for clause in clauses_of(LOCKS) if clause != "UNSENT"])
def test_removing_a_clause_frees_a_lock_that_a_lost_node_uses(clause, tmp_path):
    assert re.search(r"assertion violated\W+uses", verify(LOCKS, f"WITHOUT={clause}", tmp_path))


def test_model_frees_a_lock_whose_release_was_not_sent(tmp_path):
    """A model that doubted every request would pass, too."""
    assert re.search(r"assertion violated.*8!=8", verify(LOCKS, "WITHOUT=UNSENT", tmp_path))


@pytest.mark.parametrize("model", DURABLE, ids=lambda model: model.stem)
def test_durable_state_loses_no_acknowledged_change(model, tmp_path):
    assert_holds(verify(model, DURABLE[model], tmp_path, is_large=True))


@pytest.mark.parametrize(
    ("model", "rule"),
    [
        pytest.param(model, rule, id=rule)
        for model in DURABLE
        for rule in clauses_of(model)
        if rule not in BAD_DISK_RULES
    ],
)
def test_removing_a_rule_of_durable_state_loses_a_change(model, rule, tmp_path):
    assert "assertion violated" in verify(model, f"{DURABLE[model]} WITHOUT={rule}", tmp_path)


def test_durable_state_is_safe_and_goes_on_beside_a_bad_disk(tmp_path):
    assert_holds(verify(CATCHUP, BAD_DISK, tmp_path, is_large=True))


@pytest.mark.parametrize("rule", BAD_DISK_RULES)
def test_removing_a_rule_for_bad_disks_stops_durable_state(rule, tmp_path):
    report = verify(CATCHUP, f"{BAD_DISK} WITHOUT={rule}", tmp_path)
    assert re.search(f"assertion violated.*{BAD_DISK_RULES[rule]}", report)
