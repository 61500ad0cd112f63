"""Which tests run beside each other when several processes share them (pytest-xdist).

Real programs mostly wait.  So the last process of three or more has no such tests: it has the lowest
priority, and uses the time that they leave for those that only compute.
"""

import fcntl
import os

import pytest
from xdist.scheduler import LoadGroupScheduling

TIMER = pytest.StashKey()
"""What pytest-timeout was told for a test."""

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
"""No clock but their own: they run beside anything, with the processor time that the others leave."""

SPARE_TIME_TIMEOUT = 1200
"""Seconds for one of them."""

LOWEST_PRIORITY = 19


def arrange(items):
    """Modules stay together, since they share clusters; tests marked `alone` come later, in one process.

    Those that are simulated come last, so that they fill the time that `alone` leaves the other processes.
    """
    items.sort(key=lambda item: 2 if is_simulated(item) else is_alone(item))
    for item in items:
        if not item.nodeid.startswith("tests/sim/"):  # each for itself: they end together
            item.add_marker(pytest.mark.xdist_group("alone" if is_alone(item) else str(item.path)))


def is_alone(item):
    return item.get_closest_marker("alone") is not None


def is_simulated(item):
    return item.nodeid.startswith(SIMULATED) and not is_alone(item)


class Scheduling(LoadGroupScheduling):
    """The last process takes its tests from the end, as long as these are simulated."""

    def _assign_work_unit(self, node):
        if len(self.nodes) > 2 and node is self.nodes[-1]:
            last, tests = next(reversed(self.workqueue.items()))
            if last != "alone" and next(iter(tests)).startswith(SIMULATED):
                self.workqueue.move_to_end(last, last=False)
            elif self.assigned_work.get(node):
                node.shutdown()
                return
        super()._assign_work_unit(node)


class Turns:
    """Tests marked `alone`, and second attempts, wait until no other process has real programs."""

    def __init__(self, config):
        self._lock = os.open(config.rootpath, os.O_RDONLY)

    def pytest_collection_modifyitems(self, items):
        for item in filter(is_simulated, items):
            item.add_marker(pytest.mark.timeout(SPARE_TIME_TIMEOUT), append=False)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item, nextitem):
        if is_simulated(item):
            os.setpriority(os.PRIO_PROCESS, 0, LOWEST_PRIORITY)  # for good: nothing else comes after them
        else:
            fcntl.flock(self._lock, fcntl.LOCK_EX if is_alone(item) else fcntl.LOCK_SH)
        try:
            return (yield)
        finally:
            if nextitem is None or nextitem.path != item.path:
                fcntl.flock(self._lock, fcntl.LOCK_UN)

    def pytest_timeout_set_timer(self, item, settings):
        item.stash[TIMER] = settings

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item):
        if getattr(item, "execution_count", 1) > 1:
            item.ihook.pytest_timeout_cancel_timer(item=item)
            fcntl.flock(self._lock, fcntl.LOCK_EX)
            item.ihook.pytest_timeout_set_timer(item=item, settings=item.stash[TIMER])
