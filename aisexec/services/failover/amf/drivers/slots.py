"""Bounds the starts and monitors that a node runs at once.

The queue holds callers, and no commands. A caller decides again when its turn comes, so nothing that a stop,
a reload or an expired lease has made unwanted can reach the guard.

A step's start, a periodic check and an agent's urgent probe each need a slot. Stops, role changes,
notifications, node checks, re-adoptions and the adding of addresses need none.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Hashable

from aisexec.services.base.deadlines import Deadlines
from aisexec.services.base.service import Context
from aisexec.services.failover.amf.limits import SLOT_TIME, SLOTS_MAX


class Slots:
    """Gives out slots in the order of the requests. Calls `on_progress` after it has served the queue."""

    def __init__(self, context: Context, on_progress: Callable[[], None]) -> None:
        self._context = context
        self._on_progress = on_progress
        self._taken: dict[Hashable, float] = {}
        """The time at which each owner's slot frees itself, earliest first."""
        self._queue: OrderedDict[Hashable, Callable[[], object]] = OrderedDict()
        self._served: Hashable = None
        """The owner whose `retry` is being called."""
        self._timer = Deadlines[None](context, lambda _: self._serve())

    def take(self, owner: Hashable, retry: Callable[[], object]) -> bool:
        """Take a slot and return True, or else have `retry` called when the owner can take one."""
        self.release(owner)
        if (not self._queue or owner == self._served) and self._delay() == 0:
            self._taken[owner] = self._context.now + SLOT_TIME
            assert len(self._taken) <= SLOTS_MAX
            return True
        self._queue[owner] = retry
        self._schedule()
        return False

    def release(self, owner: Hashable) -> None:
        """Free the owner's slot, if it still has one."""
        if self._taken.pop(owner, None) is not None:
            self._schedule()

    def is_queued(self, owner: Hashable) -> bool:
        """Return True if the owner is waiting for its turn."""
        return owner in self._queue

    def _delay(self) -> float:
        """Return the most seconds until a slot is free."""
        if len(self._taken) == SLOTS_MAX:
            oldest, until = next(iter(self._taken.items()))
            if until > self._context.now:
                return until - self._context.now
            del self._taken[oldest]
        return 0.0

    def _schedule(self) -> None:
        if self._queue:
            self._timer.set(self._delay(), None)

    def _serve(self) -> None:
        while self._queue and self._delay() == 0:
            self._served, retry = self._queue.popitem(last=False)
            retry()
        self._served = None
        self._schedule()
        self._on_progress()
