"""Checks that the lists in tests/harness/selection.py still match the tests."""

from __future__ import annotations

from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from tests.harness.scheduling import MOUNTS_ON_THE_HOST
from tests.harness.selection import LONG, NOT_QUICK, QUICK, UNMATCHED

ROOT = Path(__file__).parents[2]


def test_every_pattern_matches_a_test_file() -> None:
    files = [str(path.relative_to(ROOT)) for path in (ROOT / "tests").rglob("test_*.py")]
    patterns = (*QUICK, *NOT_QUICK, *MOUNTS_ON_THE_HOST, *(entry.files for entry in LONG))
    assert [each for each in patterns if not any(fnmatchcase(file, each) for file in files)] == []


def test_every_long_entry_selects_a_test(pytestconfig: pytest.Config) -> None:
    if UNMATCHED not in pytestconfig.stash:
        pytest.skip("only part of the suite was collected")
    assert pytestconfig.stash[UNMATCHED] == []
