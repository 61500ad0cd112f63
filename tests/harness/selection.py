"""Decides which tests belong to `make quick`, `make test`, `make test-long` and `make test-matrix`.

Tests that are marked `more` in their source form the matrix, which CI leaves out.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

import pytest

QUICK = ("tests/unit/*", "tests/golden/*", "tests/wire/*")
"""`make quick` runs the files that match these patterns, except those in `NOT_QUICK`."""

NOT_QUICK = (
    # These start processes or need root.
    "tests/unit/guard/*",
    "tests/unit/host/*",
    "tests/unit/net/test_namespaces.py",
    "tests/unit/test_start.py",
    "tests/unit/tools/*",
    # These run many random cases or wait for real timers.
    "tests/unit/*/test_twin_*",
    "tests/unit/loop/test_turn.py",
    "tests/unit/net/test_every_transport.py",
    "tests/unit/services/data/ckpt/*",
    "tests/unit/services/data/msg/*",
)

SEEDED = ("tests/sim/", "tests/unit/services/")
SHORT_SEEDS = 3
"""In the `SEEDED` folders, a case whose `seed` parameter is this or higher is a long test."""



class Long(NamedTuple):
    """Selects long tests in the files that match the pattern `files`."""

    files: str
    name: str = ""
    """A regular expression to search for in the test's name and parameters. Empty selects every test."""
    keep_first: bool = False
    """If true, the first case of each parametrised test stays in `make test`."""


LONG = (
    # Measurements of time, CPU use or memory.
    Long("tests/cluster/test_ckpt_joining.py"),
    Long("tests/cluster/test_idle.py"),
    Long("tests/cluster/test_limits_clients.py", "thousand|1400|iteration"),
    Long("tests/cluster/test_limits_network.py", "old_|hold_cancels|_messages|joins"),
    Long("tests/cluster/test_many_objects.py"),
    Long("tests/cluster/test_rehearsed.py"),
    # Each case compiles a verifier.
    Long("tests/model/test_ledger_model.py", r"\["),
    # Tests that wait for many timeouts, of features that shorter tests also cover.
    Long("tests/cluster/test_chaos.py"),
    Long("tests/cluster/test_hostile_datagrams.py", "malformed"),
    Long("tests/cluster/test_order.py", "breaks"),
    Long("tests/cluster/test_power_cut.py", "ran_alone"),
    Long("tests/cluster/test_restarts.py", "maintenance"),
    Long("tests/cluster/test_upgrade.py", "outdated"),
    Long("tests/peer/test_knet.py", r"\[ssa-passive\]|icmp|switched_on|drops_long"),
    Long("tests/peer/test_mixed_ring.py", "aas-udp-"),
    Long("tests/fuzz/test_targets.py", r"\[totem_(operational|recovery)\]|generated_inputs"),
    # Matrices.
    Long("tests/cluster/test_boot.py", keep_first=True),
    Long("tests/sim/test_amf*.py", keep_first=True),
    Long("tests/sim/test_connectivity.py", keep_first=True),
    Long("tests/sim/test_rehearsal.py", keep_first=True),
    Long("tests/sim/test_seeds.py", keep_first=True),
)
"""With the further seeds, these are the tests of `make test-long`."""

UNMATCHED = pytest.StashKey[list[Long]]()
"""The entries of `LONG` whose files were collected but which selected no test."""


def is_quick(path: str) -> bool:
    """Return true if `make quick` runs the test file, whose path is relative to the repository."""
    included, excluded = (any(fnmatchcase(path, each) for each in group) for group in (QUICK, NOT_QUICK))
    return included and not excluded


def seed_of(item: pytest.Item) -> int:
    """Return the test's integer parameter `seed`, or -1 if it has none."""
    call = getattr(item, "callspec", None)
    seed = None if call is None else call.params.get("seed")
    return seed if isinstance(seed, int) else -1


def mark_long(items: Sequence[pytest.Item]) -> list[Long]:
    """Add the marks `more` and `matrix`, and return the entries of `LONG` that selected no test."""
    by_file: dict[str, list[pytest.Item]] = {}
    for item in items:
        by_file.setdefault(item.nodeid.partition("::")[0], []).append(item)
        if item.get_closest_marker("more"):
            item.add_marker(pytest.mark.matrix)
        if item.nodeid.startswith(SEEDED) and seed_of(item) >= SHORT_SEEDS:
            item.add_marker(pytest.mark.more)
    unmatched = []
    for entry in LONG:
        collected = [item for path in by_file if fnmatchcase(path, entry.files) for item in by_file[path]]
        selected = [item for item in collected if re.search(entry.name, item.name)]
        if entry.keep_first:
            selected = _without_first_cases(selected)
        if collected and not selected:
            unmatched.append(entry)
        for item in selected:
            item.add_marker(pytest.mark.more)
    return unmatched


def _without_first_cases(items: Sequence[pytest.Item]) -> list[pytest.Item]:
    first: dict[str, pytest.Item] = {}
    return [item for item in items if first.setdefault(item.nodeid.partition("[")[0], item) is not item]
