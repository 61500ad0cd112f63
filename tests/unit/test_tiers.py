"""Checks which tier the marks give a test."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.harness.tiers import TESTS, TIERS, rank_of_file, ranks

tier = pytest.mark.tier


def tiers_of(folder, *marks, seeds=(0,), module=()):
    """Return the tiers of a test that has these marks and one case for each seed."""
    cases = [
        SimpleNamespace(
            nodeid=f"test_it.py::test_it[{seed}]",
            path=TESTS / folder / "test_it.py",
            callspec=SimpleNamespace(params={"seed": seed}),
        )
        for seed in seeds
    ]
    for case in cases:
        found = [*((case, mark) for mark in marks), *((None, mark) for mark in module)]
        case.iter_markers_with_node = lambda name, found=found: found
    return [TIERS[rank] for rank in ranks(cases)]


def test_the_folder_gives_the_tier_of_an_unmarked_test() -> None:
    assert [tiers_of(folder) for folder in ("unit", "sim", "drop_in")] == [["quick"], ["ci"], ["all"]]


def test_the_highest_tier_wins() -> None:
    assert tiers_of("unit", tier("test"), tier("all"), tier("ci")) == ["all"]
    assert tiers_of("cluster", tier("quick")) == ["quick"]


def test_a_function_overrides_its_module() -> None:
    assert tiers_of("sim", module=[tier("ci")]) == ["ci"]
    assert tiers_of("sim", tier("test"), module=[tier("ci")]) == ["test"]
    assert tiers_of("sim", tier("all", after=1), module=[tier("ci")], seeds=(0, 1)) == ["ci", "all"]


def test_a_mark_can_leave_out_the_first_cases_or_seeds() -> None:
    marks = tier("ci", after=1), tier("all", from_seed=7)
    assert tiers_of("cluster", *marks, seeds=(5, 7, 6)) == ["test", "all", "ci"]


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("options", "runs_whole"), [([], True), (["--only-tier"], False)])
def test_a_named_file_runs_whole(options, runs_whole) -> None:
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "--tier=quick", *options, __file__]
    collected = subprocess.run(command, cwd=TESTS.parent, capture_output=True, text=True, check=True).stdout
    assert ("::test_a_named_file_runs_whole" in collected) == runs_whole


def test_an_unknown_tier_is_refused() -> None:
    with pytest.raises(pytest.UsageError, match="'long' is not one of quick, test, ci, all"):
        tiers_of("sim", tier("long"))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('pytestmark = [pytest.mark.alone, pytest.mark.tier("ci")]', "ci"),
        ('pytestmark = pytest.mark.tier("ci", after=1)', "test"),
        ('@pytest.mark.tier("ci")', "test"),
        ('pytestmark = pytest.mark.tier("all")\n@pytest.mark.tier("ci")', "ci"),
    ],
)
def test_only_a_mark_for_all_of_its_tests_skips_a_file(tmp_path: Path, text: str, expected: str) -> None:
    (tmp_path / "test_it.py").write_text(f"import pytest\n\n{text}\n")
    assert TIERS[rank_of_file(tmp_path / "test_it.py")] == expected
