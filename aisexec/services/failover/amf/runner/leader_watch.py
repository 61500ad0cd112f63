"""Wakes the followers that wait for a leader (see `waits.for_leader`).

A leader can have hundreds of followers. If each of them polled, the daemon would have no time for the ring.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from aisexec.services.failover.amf.drivers.dispatcher import Dispatcher
from aisexec.services.failover.amf.messages import Wait
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.runner.unit_tasks import DEPENDENCY_POLL_INTERVAL
from aisexec.services.failover.amf.runner.waits import for_leader


class LeaderWatch:
    """Polls once for each leader, on behalf of all its local followers."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher = dispatcher
        self._followers: dict[Wait, dict[LocalUnit, Callable[[], None]]] = {}

    def add(self, unit: LocalUnit, wait: Wait, wake: Callable[[], None]) -> None:
        """Call `wake` once, when the unit's wait may have ended."""
        if wait not in self._followers:
            self._poll_later(wait)
        self._followers.setdefault(wait, {})[unit] = wake

    def _poll_later(self, wait: Wait) -> None:
        self._dispatcher.call_later(partial(self._poll, wait), DEPENDENCY_POLL_INTERVAL)

    def _poll(self, wait: Wait, timer: object) -> None:
        first = next(iter(self._followers[wait]))
        if _has_wait(first, wait) and for_leader(first) == wait:
            self._poll_later(wait)
            return
        for unit, wake in self._followers.pop(wait).items():
            if _has_wait(unit, wait):
                wake()


def _has_wait(unit: LocalUnit, wait: Wait) -> bool:
    return unit.neighbours.waits.get(unit) == wait
