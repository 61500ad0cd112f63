"""Divides the tests of tier `ci` into shards, and selects those that one run of CI has time for.

    python -m tests.harness.shards choose           prints the numbered shard that the current commit chooses
    python -m tests.harness.shards list             prints the numbered shards
    python -m tests.harness.shards record REPORT... updates the recorded times from pytest's JUnit reports

Every run includes the shard `base`. The numbered shards divide the other tests by file, because the tests
of a file share their clusters, and because pytest then imports only the shard's files.
"""

import functools
import subprocess
import sys
import time
import zlib
from collections import Counter
from fnmatch import fnmatch
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.harness.scheduling import SIMULATED, is_simulated
from tests.harness.tiers import TIERS, rank_of_file

ROOT = Path(__file__).parents[2]
TIMES = Path(__file__).with_name("shard_times.txt")
"""The seconds that each file's tests took in the numbered shards. A file may be missing."""

BASE = "base"
NUMBERED = tuple(str(number) for number in range(1, 9))
SHARDS = (BASE, *NUMBERED)

BASE_FILES = (
    "tests/sim/test_mutations.py",
    "tests/sim/test_safety_failovers.py",
    "tests/sim/test_*checker*.py",
    "tests/unit/guard/test_random_runs.py",
    "tests/cluster/test_upgrade*.py",
    "tests/cluster/test_released_state.py",
)
"""The tests of the safety checkers with planted faults, and those of the upgrade."""

BASE_MARK = "previous_release"
CI_RANK = TIERS.index("ci")

RECENT_COMMITS = 100
RECENT_SECONDS = 300
TEST_SECONDS = 60
"""With `--recent`, a test starts only if this much of RECENT_SECONDS is left."""


def read_times():
    pairs = (line.split() for line in TIMES.read_text().splitlines())
    return {file: float(seconds) for file, seconds in pairs}


def distribute(times):
    """Return the shard of each file. The longest files go first, each to the shard with the least work.

    Simulated tests use the CPU while the others mostly wait, so each shard gets its share of both kinds.
    """
    loads = {kind: dict.fromkeys(NUMBERED, 0.0) for kind in (False, True)}
    shards = {}
    for file in sorted(times, key=lambda file: (-times[file], file)):
        load = loads[file.startswith(SIMULATED)]
        shards[file] = min(load, key=load.get)
        load[shards[file]] += times[file]
    return shards


@functools.cache
def _recorded_shards():
    return distribute(read_times())


def shard_of_file(file):
    """Return the shard of the tests that tier `ci` adds in this file, unless they have the mark of `base`."""
    if any(fnmatch(file, pattern) for pattern in BASE_FILES):
        return BASE
    return _recorded_shards().get(file) or NUMBERED[zlib.crc32(file.encode()) % len(NUMBERED)]


def shard_of(item, rank):
    """Return the one shard of a test whose tier has this position in `TIERS`."""
    if rank < CI_RANK or item.get_closest_marker(BASE_MARK):
        return BASE
    return shard_of_file(item.nodeid.partition("::")[0])


def may_have_tests_in(path, shards, lowest_rank):
    """Return false if no test of this file is in the shards. This reads the text, as importing is slow."""
    if shard_of_file(path.relative_to(ROOT).as_posix()) in shards:
        return True
    has_lower_tiers = lowest_rank < CI_RANK and rank_of_file(path) < CI_RANK
    return BASE in shards and (has_lower_tiers or BASE_MARK in path.read_text(encoding="utf-8"))


def parse_shards(text):
    names = text.split(",")
    if not set(names) <= set(SHARDS):
        raise pytest.UsageError(f"--shard {text}: give one or more of {', '.join(SHARDS)}, with commas")
    return names


def _git(*arguments, checkout=ROOT):
    """Return git's output, which is empty outside a repository."""
    return subprocess.run(["git", *arguments], cwd=checkout, capture_output=True, text=True).stdout


def chosen_by(commit):
    return NUMBERED[zlib.crc32(commit.encode()) % len(NUMBERED)]


def recent_files(checkout=ROOT):
    """Return the files in tests/ that are not committed or that the last commits changed, newest first."""
    commands = (
        ("ls-files", "--others", "--exclude-standard"),
        ("diff", "--name-only", "HEAD"),
        ("log", f"--max-count={RECENT_COMMITS}", "--name-only", "--format="),
    )
    lines = (line for command in commands for line in _git(*command, checkout=checkout).splitlines())
    return list(dict.fromkeys(line for line in lines if line.startswith("tests/")))


class Recent:
    """The plugin for `--recent`. It runs the most recently changed files first, until the time is over."""

    def __init__(self, files, times, clock=time.monotonic):
        self._positions = {ROOT / file: position for position, file in enumerate(files)}
        self._times = {ROOT / file: seconds for file, seconds in times.items()}
        self._begun = set()
        self._clock = clock
        self._deadline = clock() + RECENT_SECONDS

    def pytest_ignore_collect(self, collection_path):
        is_test_file = fnmatch(collection_path.name, "test_*.py")
        return (is_test_file and collection_path not in self._positions) or None

    def sort(self, items):
        """Put the newest files first, but last among the simulated tests, which are taken from the end."""
        items.sort(key=lambda item: self._positions.get(item.path, 0) * (-1 if is_simulated(item) else 1))

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item):
        # A file begins only if its recorded time is left, because it may consist of one long test.
        file_seconds = 0 if item.path in self._begun else self._times.get(item.path, 0)
        if self._clock() + max(TEST_SECONDS, file_seconds) > self._deadline:
            pytest.skip("the time for recently changed files is over; their own shards run them")
        self._begun.add(item.path)

    def pytest_sessionfinish(self, session):
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
            session.exitstatus = pytest.ExitCode.OK


def measured_times(reports):
    """Return the seconds of each file's tests in the numbered shards, from JUnit reports."""
    times = Counter()
    for report in reports:
        for case in ElementTree.parse(report).iterfind(".//testcase"):
            names = [name for name in case.get("classname").split(".") if not name.startswith("Test")]
            if case.find(f".//property[@name='shard'][@value='{BASE}']") is None:
                times["/".join(names) + ".py"] += float(case.get("time"))
    return dict(times)


def record(reports):
    times = read_times() | measured_times(reports)
    files = sorted(file for file in times if (ROOT / file).exists() and shard_of_file(file) != BASE)
    TIMES.write_text("".join(f"{file} {times[file]:.1f}\n" for file in files))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["choose"]:
            print(chosen_by(_git("rev-parse", "HEAD").strip()))
        case ["list"]:
            print(*NUMBERED)
        case ["record", *reports] if reports:
            record(reports)
        case _:
            sys.exit(__doc__)
