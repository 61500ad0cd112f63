"""Reads the mark `tier`, which names the first run that includes a test.

    tier("ci")                  every case
    tier("ci", after=2)         all cases of a function but the first two
    tier("ci", from_seed=3)     the cases whose parameter `seed` is 3 or higher

The mark goes on a function, a parameter or a module. The marks of a function and its parameters override the
module's, and among them the highest tier wins. A test without any mark has the tier of its folder.

One rule overrides the marks: the quickest simulated test of each promise in tests/sim/promises.md runs in
tier `test` at the latest. That is the case that the row names, or else the function's first case.
"""

from __future__ import annotations

import functools
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from tests.harness.promises import rows

TIERS = ("quick", "test", "ci", "all")
"""Each tier includes the ones before it."""

DEFAULTS = {"unit": "quick", "golden": "quick", "wire": "quick", "sim": "ci", "drop_in": "all"}
"""The tier of an unmarked test in each folder of tests/. In the other folders it is `test`."""

TESTS = Path(__file__).parents[1]
MARK = re.compile(r'\btier[(=]"(\w+)"')
MODULE_MARK = re.compile(r'^pytestmark = (?:\[\n)?.*?\btier\("(\w+)"\)', re.M)

PROMISED_RANK = TIERS.index("test")
PROMISED_TESTS = {row.quickest_test for row in rows() if row.quickest_test}
PROMISED_FILES = {TESTS.parent / test.partition("::")[0] for test in PROMISED_TESTS}


def rank_of_folder(path: Path) -> int:
    """Return the position in `TIERS` of an unmarked test in this file."""
    folder = path.relative_to(TESTS).parts[0] if path.is_relative_to(TESTS) else ""
    return TIERS.index(DEFAULTS.get(folder, "test"))


def rank_of_file(path: Path) -> int:
    """Return a rank that no test in this file is below. This reads the text, because importing is slow."""
    text = path.read_text(encoding="utf-8")
    marked = [TIERS.index(name) for name in MARK.findall(text) if name in TIERS]
    rank = min(marked if marked and MODULE_MARK.search(text) else [*marked, rank_of_folder(path)])
    return min(rank, PROMISED_RANK) if path in PROMISED_FILES else rank


def ranks(items: Iterable[pytest.Item]) -> Iterator[int]:
    """Yield the position in `TIERS` of each test. The tests must be in the order of collection."""
    cases: Counter[str] = Counter()
    folder_rank = functools.cache(rank_of_folder)
    for item in items:
        function = item.nodeid.partition("[")[0]
        own: list[int] = []
        inherited: list[int] = []
        for node, mark in item.iter_markers_with_node("tier"):
            if _applies(item, cases[function], *mark.args, **mark.kwargs):
                (own if node is item else inherited).append(TIERS.index(mark.args[0]))
        rank = max(own or inherited or [folder_rank(item.path)])
        is_promised = item.nodeid in PROMISED_TESTS or (function in PROMISED_TESTS and cases[function] == 0)
        yield min(rank, PROMISED_RANK) if is_promised else rank
        cases[function] += 1


def _applies(item: pytest.Item, case: int, name: str, *, after: int = 0, from_seed: int = -1) -> bool:
    if name not in TIERS:
        raise pytest.UsageError(f"{item.nodeid}: the tier {name!r} is not one of {', '.join(TIERS)}")
    return case >= after and seed_of(item) >= from_seed


def seed_of(item: pytest.Item) -> int:
    """Return the test's integer parameter `seed`, or -1 if it has none."""
    call = getattr(item, "callspec", None)
    seed = None if call is None else call.params.get("seed")
    return seed if isinstance(seed, int) and seed >= 0 else -1
