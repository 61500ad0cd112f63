"""Checks that no two kernels have the same disk, address, unit, program or agent's resource at once."""

from __future__ import annotations

from itertools import combinations

from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.edits.resources import kind_of

PROPERTY = "exclusive resources"


def check(history: History) -> None:
    """Check all holdings. Without fencing, nothing ends an agent that fails to stop when the lease ends."""
    for old, new in combinations(history.edits.holdings, 2):
        if old.resource != new.resource or old.nodeid == new.nodeid or old.until <= new.since:
            continue
        has_outlived_lease = max(old.failed_at, old.abandoned_at) < new.since
        if history.has_fence or not (has_outlived_lease and kind_of(old.resource) == "vm"):
            raise Violation(PROPERTY, f"{new} started at {new.since:.3f}, beside {old}")
