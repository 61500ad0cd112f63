"""Every promise in the manual is verified by a test, or by a checker that detects a planted fault.

test_mutations.py runs the planted faults.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec_tools.sim.checkers.registry import ALL, Checker
from aisexec_tools.sim.plans.mutations import MUTATIONS
from tests.harness.pages import ROOT
from tests.harness.promises import (
    GUARANTEES,
    MANUAL,
    PROMISE,
    SECTION,
    TABLE,
    Row,
    malformed_markers,
    rows,
    unmarked_sections,
)
from tests.sim.mutation_plans import property_of

ROWS = list(rows())
WHERE = TABLE.relative_to(ROOT)
CHECKERS: dict[str, Checker] = {property_of(checker): checker for checker in ALL}


@pytest.mark.parametrize("page", MANUAL, ids=lambda page: str(page.relative_to(ROOT)))
@pytest.mark.tier("test")
def test_every_section_of_guarantees_has_valid_markers(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    advice = f"End each guarantee with <!-- promise: IDENTIFIER -->, and add its row to {WHERE}."
    assert unmarked_sections(text, all_sections=page == GUARANTEES) == [], advice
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
    assert unmarked_sections(page, all_sections=True) == [SECTION, "Plain"]
    assert malformed_markers(page) == ["<!-- promise a -->"]


@pytest.mark.tier("test")
def test_guides_leave_their_guarantees_to_the_reference() -> None:
    guides = {page.name: page.read_text() for page in MANUAL if page.parent.name == "operating"}
    assert guides
    assert [name for name, text in guides.items() if PROMISE.search(text) or SECTION in text] == []


@pytest.mark.tier("test")
def test_promises_and_rows_match_one_to_one() -> None:
    marked = [(page, name) for page in MANUAL for name in PROMISE.findall(page.read_text(encoding="utf-8"))]
    listed = [(row.page, row.identifier) for row in ROWS]
    assert set(marked) - set(listed) == set(), f"these promises have no row in {WHERE}"
    assert set(listed) - set(marked) == set(), f"these rows of {WHERE} have no promise on their page"
    assert len(marked) == len(listed) == len({name for _, name in listed}), "an identifier is used twice"


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.identifier)
@pytest.mark.tier("test")
def test_row_names_existing_tests_checkers_and_faults(row: Row) -> None:
    where = f"{WHERE}, row '{row.identifier}'"
    assert row.checks, f"{where}: names no checker or test"
    detected: set[str] = set()
    for check in row.checks:
        if check.startswith("tests/"):
            path, _, test = check.partition("::")
            assert (ROOT / path).is_file(), f"{where}: {path} does not exist"
            assert f"def {test}(" in (ROOT / path).read_text(), f"{where}: {path} has no {test}"
        else:
            assert check in CHECKERS, f"{where}: no checker has the property '{check}'"
            detected |= {name for name in row.mutations if check in MUTATIONS[name].caught_by}
            assert detected, f"{where}: names no planted fault that the checker of '{check}' detects"
    undetected = set(row.mutations) - detected
    assert not undetected, f"{where}: none of its checkers detects {undetected}"
