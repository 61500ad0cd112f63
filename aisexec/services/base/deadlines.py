"""Multiplexes many deadlines onto a single timer."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Hashable
from typing import Final, Generic, TypeVar

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm

T = TypeVar("T", bound=Hashable)

STALE_MAX: Final = 1024
"""Number of cancelled or replaced entries that the heap tolerates before it is compacted."""


class Deadlines(Generic[T]):
    """Calls `due` for each item whose deadline passes. An item has one deadline: the last one set."""

    def __init__(self, context: Context, due: Callable[[T], None]) -> None:
        self._context = context
        self._due = due
        self._heap: list[tuple[float, int, T]] = []
        self._current: dict[T, int] = {}
        self._count = 0
        self._alarm: Alarm | None = None

    def set(self, delay: float, what: T) -> None:
        """Set the item's deadline to `delay` seconds from now."""
        self._count += 1
        self._current[what] = self._count
        heapq.heappush(self._heap, (self._context.now + delay, self._count, what))
        if len(self._heap) > 2 * len(self._current) + STALE_MAX:
            self._heap = [entry for entry in self._heap if self._current.get(entry[2]) == entry[1]]
            heapq.heapify(self._heap)
        self._arm()

    def cancel(self, what: T) -> None:
        self._current.pop(what, None)

    def _arm(self) -> None:
        if not self._heap:
            return
        first = self._heap[0][0]
        if self._alarm is not None and self._alarm.pending:
            if self._alarm.due <= first:
                return
            self._alarm.cancel()
        self._alarm = self._context.call_later(max(0.0, first - self._context.now), self._on_timer)

    def _on_timer(self) -> None:
        while self._heap and self._heap[0][0] <= self._context.now:
            _, number, what = heapq.heappop(self._heap)
            if self._current.get(what) == number:
                del self._current[what]
                self._due(what)
        # Otherwise each call that ended before its timeout would wake the daemon later.
        while self._heap and self._current.get(self._heap[0][2]) != self._heap[0][1]:
            heapq.heappop(self._heap)
        self._arm()
