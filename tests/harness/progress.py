"""Reports the progress of a parallel run by expected time, and sums up its skips.

pytest counts tests, but one with real nodes takes as long as a hundred unit tests, and they run first.
"""

import time
from collections import Counter

import pytest

WEIGHTS = {
    "tests/drop_in/": 2000,
    "tests/cluster/": 40,
    "tests/peer/": 25,
    "tests/quorum/": 25,
    "tests/gateway/": 10,
    "tests/sim/": 6,
    "tests/unit/guard/": 4,
    "tests/unit/host/": 6,
}
"""The usual time of a test in each folder, in units of another unit test."""

COLLECTION_WEIGHT = 0.5
"""The time that collecting a test takes, in the same units. All tests are collected before the first runs."""

STEPS = 20
"""The lines of progress in a run."""

REASONS_SHOWN = 4
REASON_LENGTH_MAX = 100


def weight_of(nodeid):
    return next((weight for folder, weight in WEIGHTS.items() if nodeid.startswith(folder)), 1)


class Progress:
    """Replaces pytest's dots. It runs in the process that controls the workers."""

    def __init__(self, config):
        self._config = config
        self._began = time.monotonic()
        self._tests = self._total = 0
        self._tests_done = self._done = self._steps_shown = 0

    def pytest_xdist_node_collection_finished(self, ids):
        self._tests = len(ids)
        self._done = int(COLLECTION_WEIGHT * len(ids))
        self._total = self._done + sum(map(weight_of, ids))

    @pytest.hookimpl(wrapper=True)
    def pytest_report_teststatus(self):
        category, _, word = yield
        return category, "", word

    def pytest_runtest_logreport(self, report):
        if report.failed:
            self._write(f"FAILED {report.nodeid}")

    def pytest_runtest_logfinish(self, nodeid):
        self._tests_done += 1
        self._done += weight_of(nodeid)
        steps = STEPS * self._done // self._total
        if steps > self._steps_shown:
            self._steps_shown = steps
            percent, seconds = 100 * steps // STEPS, time.monotonic() - self._began
            self._write(f"{percent:3} %  {seconds:4.0f} s  {self._tests_done} of {self._tests} tests")

    def _write(self, line):
        reporter = self._config.pluginmanager.get_plugin("terminalreporter")
        reporter.write_line(line)
        reporter.flush()


def describe_skips(reasons):
    """Return a few lines that count the reasons of all skipped tests."""
    counts = Counter(reasons).most_common()
    lines = [f"Skipped {count}: {reason[:REASON_LENGTH_MAX]}" for reason, count in counts[:REASONS_SHOWN]]
    if others := counts[REASONS_SHOWN:]:
        total = sum(count for _, count in others)
        lines.append(f"Skipped {total} for {len(others)} other reasons; `make test OPTIONS=-rs` lists all")
    return lines
