"""Times for how long a local primary has run without the replicas that its record lists as current."""

from __future__ import annotations

from collections.abc import Callable, Set
from functools import partial
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm

LAG_MAX: Final = 5.0
"""The seconds after which such a replica is stale. They outlast a restart of its daemon."""


class LagTimers:
    """Has a timer for each record and missing replica, and calls `on_expiry` when one expires."""

    def __init__(self, context: Context, on_expiry: Callable[[], None]) -> None:
        self._context = context
        self._on_expiry = on_expiry
        self._timers: dict[str, dict[int, Alarm | None]] = {}
        """The timers by the record's name and the node. An expired timer is None."""

    def overdue(self, record: str, missing: Set[int]) -> set[int]:
        """Note which replicas of a record are missing now, and return those that have been for LAG_MAX."""
        timers = self._timers.setdefault(record, {})
        for nodeid in timers.keys() - missing:
            if (timer := timers.pop(nodeid)) is not None:
                timer.cancel()
        for nodeid in sorted(missing - timers.keys()):
            timers[nodeid] = self._context.call_later(LAG_MAX, partial(self._expire, record, nodeid))
        return {nodeid for nodeid, timer in timers.items() if timer is None}

    def _expire(self, record: str, nodeid: int) -> None:
        self._timers[record][nodeid] = None
        self._on_expiry()
