"""Each planted mutation is detected by a checker of the expected property."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence

import pytest

from aisexec.services.ledger import changes
from aisexec_tools.sim.checkers.registry import ALL, Checker
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans import ledger_faults
from aisexec_tools.sim.plans.faults import PROFILES, make_plan
from aisexec_tools.sim.plans.mutations import MUTATIONS
from tests.conftest import variant
from tests.harness.pages import ROOT
from tests.harness.promises import rows
from tests.sim.mutation_plans import EVENTS_MAX, SEEDS, SHOWS, plans, property_of, small_plan

CHECKERS = {property_of(check): check for check in ALL}
PROMISED = {(check, name) for row in rows() for check in row.checks for name in row.mutations}
"""The checkers and faults that share a row in the table of promises."""
SLOW = {"alert-every-node"}
FIRST = {
    MUTATIONS[name].caught_by[0]: name
    for name in reversed(MUTATIONS)
    if small_plan(name) and name not in SLOW
}
"""For each property, the first fault that has a small plan and is detected quickly."""
CLAUSE_FAULTS = [
    name for name, one in ledger_faults.MUTATIONS.items() if "ledger progress" not in one.caught_by
]
MASKS = {
    "ledger-change-clear": [(changes, "is_obeyed", lambda facts, wanted: True)],
    "lck-table-as-report": ledger_faults.oldest_table_wins(),
    "amf-table-as-report": ledger_faults.oldest_table_wins(),
}
"""The part of a planted fault that only removes another layer, which would hide the fault."""


def first_detection(name: str, checkers: Sequence[Checker], expected: Collection[str]) -> str:
    """Run the mutation until one of the expected properties is violated, and return that property."""
    others: list[str] = []
    for plan in plans(name):
        result = run(plan, mutation=name, checkers=checkers, events_max=EVENTS_MAX)
        if result.violation is not None and result.violation.property in expected:
            assert result.violation.text
            return result.violation.property
        if result.failed:
            others.append(f"seed {plan.seed}: {result.what}")
    pytest.fail("\n".join([f"{MUTATIONS[name].text}: not noticed by {expected} in {SEEDS} seeds", *others]))


def tier_of(name: str) -> str:
    """Return `ci` for one fault of each property and for the ledger's faults, or else `all`."""
    is_sample = small_plan(name) and name in FIRST.values()
    is_of_ledger = name in ledger_faults.MUTATIONS or name in MASKS or name.startswith("lck-doubt-")
    return "ci" if is_sample or is_of_ledger else "all"


@pytest.mark.parametrize("name", [variant(name, tier=tier_of(name)) for name in MUTATIONS])
def test_mutation_is_detected(name: str) -> None:
    """A run reports only its first violation, so a further checker that a promise names needs its own run."""
    expected = MUTATIONS[name].caught_by
    first = first_detection(name, ALL, expected)
    for check in expected:
        if check != first and (check, name) in PROMISED:
            first_detection(name, [CHECKERS[check]], [check])


@pytest.mark.parametrize("shown", [name for name in SHOWS if "," in name])
def test_mutation_is_detected_in_its_further_plan(shown: str) -> None:
    name = shown.partition(",")[0]
    violation = run(SHOWS[shown], mutation=name).violation
    assert violation is not None
    assert violation.property in MUTATIONS[name].caught_by


@pytest.mark.tier("all")
@pytest.mark.parametrize("check", ALL, ids=lambda check: check.__module__.rsplit(".", 1)[1])
def test_each_checker_detects_a_mutation_on_its_own(check: Checker) -> None:
    named = property_of(check)
    faults = {name: plans(name) for name, mutation in MUTATIONS.items() if named in mutation.caught_by}
    for _ in range(SEEDS):
        for name, some in faults.items():
            plan = next(some)
            violation = run(plan, mutation=name, checkers=[check], events_max=EVENTS_MAX).violation
            if violation is not None and violation.property == named:
                return
    pytest.fail(f"{named}: no mutation is noticed")


def test_each_mutation_has_a_description_and_known_properties() -> None:
    properties = {property_of(check) for check in ALL}
    assert len(properties) == len(ALL)
    for name, mutation in MUTATIONS.items():
        assert set(mutation.caught_by) <= properties, name
        assert mutation.profile in PROFILES, name
        assert mutation.text


def test_mutations_are_fully_reverted() -> None:
    plan = make_plan(0)
    before = run(plan).history.records
    for mutation in MUTATIONS.values():
        with mutation.apply():
            pass
    run(plan, mutation="dropped-message", events_max=200)
    assert run(plan).history.records == before


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("service", SHOWS)
def test_small_plans_pass_without_mutations(service: str) -> None:
    result = run(SHOWS[service])
    assert not result.failed, result.what


def test_each_clause_of_the_ledger_model_has_a_planted_fault_and_a_plan() -> None:
    clauses = set(re.findall(r"RULE\(([A-Z]+_[A-Z]+)\)", (ROOT / "tests/model/ledger.pml").read_text()))
    assert set(CLAUSE_FAULTS) == {"ledger-" + clause.lower().replace("_", "-") for clause in clauses}
    for name in CLAUSE_FAULTS:
        assert set(MUTATIONS[name].caught_by) <= set(ledger_faults.TWO_HOLDERS), name
        assert small_plan(name) is not None, name


def test_each_clause_of_the_lock_model_has_a_planted_fault_and_a_plan() -> None:
    clauses = set(re.findall(r"RULE\(DOUBT_([A-Z]+)\)", (ROOT / "tests/model/locks.pml").read_text()))
    older = {"SAFE": "lck-never-safe", "RELOCK": "lck-kept-for-ever"}
    for name in (older.get(clause, f"lck-doubt-{clause.lower()}") for clause in clauses):
        assert MUTATIONS[name].caught_by == ("lock exclusion",), name
        assert small_plan(name) is not SHOWS["lck"], name


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("name", sorted({*ledger_faults.MUTATIONS, *MASKS}))
def test_plan_of_a_ledger_fault_passes_without_it(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Another layer that the fault removes stays removed, so that the rule alone has to hold."""
    for patch in MASKS.get(name, ()):
        monkeypatch.setattr(*patch)
    result = run(next(plans(name)))
    assert not result.failed, result.what
