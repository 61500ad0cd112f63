"""Runs the golden scripts, compares their output, and checks that together they cover the state table."""

from __future__ import annotations

import difflib
import functools
import itertools
import re
from pathlib import Path

import pytest

from aisexec.totem.core import GatherReason, State
from aisexec.totem.ring import TABLE, Input
from tests.golden.coverage import IMPOSSIBLE, PATHS, Coverage
from tests.golden.script import play, scripts
from tests.golden.verbs import VERBS

LINES_MAX = 200
"""The maximum length of a script, so that it stays readable."""


@functools.cache
def played(path: Path) -> tuple[str, Coverage]:
    """Run a script once and return its output and coverage."""
    coverage = Coverage()
    return play(path, coverage), coverage


@pytest.mark.parametrize("path", scripts(), ids=lambda path: path.stem)
def test_script(path: Path) -> None:
    before = path.read_text()
    after, _ = played(path)
    if before != after:
        names = f"{path.name} (reviewed)", f"{path.name} (now)"
        diff = difflib.unified_diff(before.splitlines(), after.splitlines(), *names, lineterm="")
        how = f"If that is right: python -m tests.golden --rewrite tests/golden/{path.name}"
        pytest.fail("\n".join(["the output has changed:", *diff, "", how]), pytrace=False)


def test_scripts_are_short_and_start_with_a_comment() -> None:
    for path in scripts():
        lines = path.read_text().splitlines()
        assert lines[0].startswith("# "), path.name
        assert len(lines) <= LINES_MAX, f"{path.name} has {len(lines)} lines"


@pytest.fixture(scope="module")
def coverage() -> Coverage:
    everything = Coverage()
    for path in scripts():
        _, coverage = played(path)
        everything.pairs |= coverage.pairs
        everything.paths |= coverage.paths
    return everything


def test_scripts_cover_every_input_in_every_state(coverage: Coverage) -> None:
    everything = set(itertools.product(State, Input))
    missing = everything - coverage.pairs - IMPOSSIBLE.keys()
    assert not missing, sorted(f"{what.name} in {state.name}" for state, what in missing)
    wrong = coverage.pairs & IMPOSSIBLE.keys()
    assert not wrong, f"called impossible, but occurred: {wrong}"
    assert not TABLE & IMPOSSIBLE.keys(), "what is handled must be possible"


def test_scripts_cover_every_state_transition(coverage: Coverage) -> None:
    def text(path: tuple[State, State, GatherReason | None]) -> str:
        before, after, reason = path
        return f"{before.name} to {after.name}" + (f", reason {reason.name}" if reason else "")

    missing = PATHS - coverage.paths
    assert not missing, sorted(map(text, missing))
    unknown = coverage.paths - PATHS
    assert not unknown, sorted(map(text, unknown))
    assert {reason for _, _, reason in PATHS} == {None, *GatherReason}


def test_every_verb_is_used_and_described() -> None:
    readme = (Path(__file__).parent / "README.md").read_text()
    used = {line.split()[0] for path in scripts() for line in path.read_text().splitlines() if line.strip()}
    assert VERBS.keys() <= used
    assert [name for name in VERBS if f"`{name}" not in readme] == []


def test_every_script_is_listed_with_its_rule() -> None:
    page = (Path(__file__).parent / "README.md").read_text()
    rows = page.partition("## Each rule and its script")[2].splitlines()
    cells = [row.split("|")[-2] for row in rows if row.startswith("| ")]
    named = [name for cell in cells for name in re.findall(r"`(\w+)`", cell)]
    assert sorted(named) == sorted(path.stem for path in scripts())
