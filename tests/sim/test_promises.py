"""Every promise in the manual is verified by a test, or by a checker that detects a planted fault.

test_mutations.py runs the planted faults.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from aisexec_tools.sim.checkers.registry import ALL, Checker
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.mutations import MUTATIONS
from tests.harness.pages import ROOT
from tests.harness.promises import (
    PROMISE,
    SECTION,
    TABLE,
    TOO_SLOW,
    Row,
    malformed_markers,
    marked_files,
    rows,
    unmarked_sections,
)
from tests.sim.mutation_plans import plans, property_of

ROWS = list(rows())
MARKED = marked_files()
WHERE = TABLE.relative_to(ROOT)
CHECKERS: dict[str, Checker] = {property_of(checker): checker for checker in ALL}
PLANS = {row.quickest_fault: next(plans(row.quickest_fault)) for row in ROWS if row.quickest_fault}
"""The plans that stand in for a test where a promise has only checkers. Many faults share a plan."""


def first_with_plan_of(fault: str) -> str:
    return next(name for name, plan in PLANS.items() if plan == PLANS[fault])


@pytest.mark.parametrize("page", MARKED, ids=lambda page: str(page.relative_to(ROOT)))
@pytest.mark.tier("test")
def test_every_section_of_guarantees_has_valid_markers(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    advice = f"End each guarantee with <!-- promise: IDENTIFIER -->, and add its row to {WHERE}."
    assert unmarked_sections(text) == [], advice
    assert malformed_markers(text) == [], f"{advice} Other text gets no marker."


@pytest.mark.tier("test")
def test_missing_and_malformed_markers_are_found() -> None:
    page = f"""
## {SECTION}

Mistyped. <!-- promise a -->

## Marked

Marked. <!-- promise: b --> Advice. <!-- another comment -->

## Plain

Advice.
"""
    assert unmarked_sections(page) == [SECTION]
    assert malformed_markers(page) == ["<!-- promise a -->"]


@pytest.mark.tier("test")
def test_promises_and_rows_match_one_to_one() -> None:
    marked = [
        (path if path.suffix == ".md" else None, name)
        for path in MARKED
        for name in PROMISE.findall(path.read_text(encoding="utf-8"))
    ]
    listed = [(row.page, row.identifier) for row in ROWS]
    assert set(marked) - set(listed) == set(), f"these promises have no row in {WHERE}"
    assert set(listed) - set(marked) == set(), f"these rows of {WHERE} have no marker on their page"
    assert len(marked) == len(listed) == len({name for _, name in listed}), "an identifier is used twice"


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.identifier)
@pytest.mark.tier("test")
def test_row_names_existing_tests_checkers_and_faults(row: Row) -> None:
    where = f"{WHERE}, row '{row.identifier}'"
    assert row.checks, f"{where}: names no checker or test"
    detected: set[str] = set()
    for check in row.checks:
        if check.startswith("tests/"):
            path, _, test = check.partition("[")[0].partition("::")
            assert (ROOT / path).is_file(), f"{where}: {path} does not exist"
            assert f"def {test}(" in (ROOT / path).read_text(), f"{where}: {path} has no {test}"
        else:
            assert check in CHECKERS, f"{where}: no checker has the property '{check}'"
            detected |= {name for name in row.mutations if check in MUTATIONS[name].caught_by}
            assert detected, f"{where}: names no planted fault that the checker of '{check}' detects"
    undetected = set(row.mutations) - detected
    assert not undetected, f"{where}: none of its checkers detects {undetected}"


@pytest.mark.parametrize("fault", dict.fromkeys(map(first_with_plan_of, PLANS)))
@pytest.mark.tier("test")
def test_plan_that_exposes_a_fault_passes_without_it(fault: str) -> None:
    result = run(PLANS[fault])
    assert not result.failed, result.what


def test_make_test_runs_a_simulation_for_each_promise_that_has_one() -> None:
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "--only-tier", "tests/sim"]
    lines = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout.splitlines()
    selected = {*lines, *(line.partition("[")[0] for line in lines)}
    plan_test = f"tests/sim/test_promises.py::{test_plan_that_exposes_a_fault_passes_without_it.__name__}"
    missing = set()
    for row in ROWS:
        tests = [check for check in row.checks if check.startswith("tests/sim/")]
        if row.quickest_fault:
            tests.append(f"{plan_test}[{first_with_plan_of(row.quickest_fault)}]")
        if tests and tests[0] not in selected:
            missing.add(row.identifier)
    assert missing <= TOO_SLOW, f"`make test` runs no simulation for these rows of {WHERE}"
    assert {row.identifier for row in ROWS} >= TOO_SLOW
