"""Reads the mark `tier`, which names the first run that includes a test.

    tier("ci")                  every case
    tier("ci", after=2)         all cases of a function but the first two
    tier("ci", from_seed=3)     the cases whose parameter `seed` is 3 or higher

The mark goes on a function, a class, a parameter or a module. If several marks apply, the highest tier wins.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

TIERS = ("quick", "test", "ci", "all")
"""Each tier includes the ones before it."""

LOWEST = {"unit": "quick", "golden": "quick", "wire": "quick", "drop_in": "all"}
"""The tier of an unmarked test, by its folder in tests/. In the other folders it is `test`."""

TESTS = Path(__file__).parents[1]
MODULE_MARK = re.compile(r'^pytestmark = (?:\[\n)?.*?\btier\("(\w+)"\)', re.M)


def rank_of_folder(path: Path) -> int:
    """Return the position in `TIERS` of an unmarked test in this file."""
    folder = path.relative_to(TESTS).parts[0] if path.is_relative_to(TESTS) else ""
    return TIERS.index(LOWEST.get(folder, "test"))


def rank_of_file(path: Path) -> int:
    """Return a rank that no test in this file is below. This reads the text, because importing is slow."""
    marked = MODULE_MARK.search(path.read_text(encoding="utf-8"))
    return max(rank_of_folder(path), TIERS.index(marked[1]) if marked else 0)


def ranks(items: Iterable[pytest.Item]) -> Iterator[int]:
    """Yield the position in `TIERS` of each test. The tests must be in the order of collection."""
    cases: Counter[str] = Counter()
    folders: dict[Path, int] = {}
    for item in items:
        function = item.nodeid.partition("[")[0]
        if item.path not in folders:
            folders[item.path] = rank_of_folder(item.path)
        marked = (_rank(item, cases[function], *mark.args, **mark.kwargs) for mark in item.iter_markers("tier"))
        yield max([folders[item.path], *marked])
        cases[function] += 1


def _rank(item: pytest.Item, case: int, name: str, *, after: int = 0, from_seed: int = -1) -> int:
    if name not in TIERS:
        raise pytest.UsageError(f"{item.nodeid}: the tier {name!r} is not one of {', '.join(TIERS)}")
    return TIERS.index(name) if case >= after and seed_of(item) >= from_seed else 0


def seed_of(item: pytest.Item) -> int:
    """Return the test's integer parameter `seed`, or -1 if it has none."""
    call = getattr(item, "callspec", None)
    seed = None if call is None else call.params.get("seed")
    return seed if isinstance(seed, int) and seed >= 0 else -1
