"""Each planted mutation is detected by a checker of the expected property."""

from __future__ import annotations

import pytest

from aisexec_tools.sim.checkers.registry import ALL, Checker
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.faults import PROFILES, make_plan
from aisexec_tools.sim.plans.mutations import MUTATIONS
from tests.conftest import variant
from tests.sim.mutation_plans import EVENTS_MAX, SEEDS, SHOWS, plans, property_of, small_plan


@pytest.mark.parametrize("name", [name if small_plan(name) else variant(name) for name in MUTATIONS])
def test_mutation_is_detected(name: str) -> None:
    mutation = MUTATIONS[name]
    others: list[str] = []
    for plan in plans(name):
        result = run(plan, mutation=name, events_max=EVENTS_MAX)
        if result.violation is not None and result.violation.property in mutation.caught_by:
            assert result.violation.text
            return
        if result.failed:
            others.append(f"seed {plan.seed}: {result.what}")
    pytest.fail("\n".join([f"{mutation.text}: not noticed in {SEEDS} seeds", *others]))


@pytest.mark.parametrize("shown", [name for name in SHOWS if "," in name])
def test_mutation_is_detected_in_its_further_plan(shown: str) -> None:
    name = shown.partition(",")[0]
    violation = run(SHOWS[shown], mutation=name).violation
    assert violation is not None
    assert violation.property in MUTATIONS[name].caught_by


@pytest.mark.more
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


@pytest.mark.parametrize("service", SHOWS)
def test_small_plans_pass_without_mutations(service: str) -> None:
    result = run(SHOWS[service])
    assert not result.failed, result.what
