"""Decides which tests run in parallel under pytest-xdist.

Tests with real processes mostly wait. With three or more workers, the last worker therefore runs only
CPU-bound tests, at the lowest priority, and uses the CPU time that the other workers leave.
"""

import fcntl
import os

import pytest
from xdist.scheduler import LoadGroupScheduling

SIMULATED = (
    "tests/sim/",
    "tests/fuzz/",
    "tests/golden/",
    "tests/wire/",
    "tests/unit/services/",
    "tests/unit/totem/",
    "tests/unit/test_documents.py",
    "tests/unit/test_imports.py",
)
"""These tests do not depend on the real clock, so they can run at the lowest priority beside any other."""

DROP_IN = "tests/drop_in/"
"""These tests count as marked `alone`, because they share the Debian machines and the built packages."""

SPARE_TIME_TIMEOUT = 1200
"""The timeout of a simulated test, in seconds. It is long because the test may get little CPU time."""

LOWEST_PRIORITY = 19


def arrange(items):
    """Sort the tests and group them for the workers.

    The tests of a module stay in one worker, because they share clusters. Tests marked `alone` follow, all
    in one worker. Simulated tests come last and occupy the other workers meanwhile.
    """
    items.sort(key=lambda item: 2 if is_simulated(item) else is_alone(item))
    for item in items:
        if not item.nodeid.startswith("tests/sim/"):  # Ungrouped, so that the workers finish together.
            item.add_marker(pytest.mark.xdist_group("alone" if is_alone(item) else str(item.path)))


def is_alone(item):
    return item.get_closest_marker("alone") is not None or item.nodeid.startswith(DROP_IN)


def is_simulated(item):
    return item.nodeid.startswith(SIMULATED) and not is_alone(item)


class Scheduling(LoadGroupScheduling):
    """Gives the last worker simulated tests from the end of the queue, and stops it when none are left."""

    def _assign_work_unit(self, node):
        if len(self.nodes) > 2 and node is self.nodes[-1]:
            last, tests = next(reversed(self.workqueue.items()))
            if last != "alone" and next(iter(tests)).startswith(SIMULATED):
                self.workqueue.move_to_end(last, last=False)
            elif self.assigned_work.get(node):
                node.shutdown()
                return
        super()._assign_work_unit(node)


class WorkerLock:
    """Makes a test marked `alone` wait until no other worker runs real processes."""

    def __init__(self, config):
        self._lock = os.open(config.rootpath, os.O_RDONLY)

    def pytest_collection_modifyitems(self, items):
        for item in filter(is_simulated, items):
            item.add_marker(pytest.mark.timeout(SPARE_TIME_TIMEOUT), append=False)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item, nextitem):
        if is_simulated(item):
            # The priority is never raised again: only simulated tests follow.
            os.setpriority(os.PRIO_PROCESS, 0, LOWEST_PRIORITY)
        else:
            fcntl.flock(self._lock, fcntl.LOCK_EX if is_alone(item) else fcntl.LOCK_SH)
        try:
            return (yield)
        finally:
            if nextitem is None or nextitem.path != item.path:
                fcntl.flock(self._lock, fcntl.LOCK_UN)
