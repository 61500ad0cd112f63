"""Timers for services. The caller supplies the time, and due callbacks run in deadline order."""

from __future__ import annotations

import heapq
import math
from collections import deque
from collections.abc import Callable

from aisexec.limits import SERVICE_TIMERS_MAX


class Alarm:
    """A callback that is scheduled to run once."""

    __slots__ = ("_callback", "due")

    def __init__(self, due: float, callback: Callable[[], None]) -> None:
        self.due = due
        self._callback: Callable[[], None] | None = callback

    @property
    def pending(self) -> bool:
        """True until the alarm has fired or been cancelled."""
        return self._callback is not None

    def calls(self, callback: Callable[[], None]) -> bool:
        """Return True if the alarm is pending with this callback."""
        return self._callback == callback

    def cancel(self) -> None:
        """Cancel the alarm. This does nothing if it has already fired."""
        self._callback = None

    def fire(self) -> None:
        """Run the callback, unless it has already run or been cancelled."""
        callback, self._callback = self._callback, None
        if callback is not None:
            callback()


class Alarms:
    """The pending alarms of all services, ordered by deadline."""

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, Alarm]] = []
        self._count = 0

    def start(self, due: float, callback: Callable[[], None]) -> Alarm:
        """Schedule `callback` for the time `due`, in seconds on the daemon's clock.

        Once SERVICE_TIMERS_MAX alarms are pending, an existing alarm with the same callback is returned
        instead. Each service has a fixed set of callbacks, so none can starve the others of timers.
        """
        if len(self._heap) >= SERVICE_TIMERS_MAX:
            self._forget_cancelled()
            for _, _, known in self._heap if len(self._heap) >= SERVICE_TIMERS_MAX else ():
                if known.calls(callback):
                    return known
        self._count += 1
        alarm = Alarm(due, callback)
        heapq.heappush(self._heap, (due, self._count, alarm))
        return alarm

    def next(self) -> float:
        """Return the earliest deadline, or infinity if no alarm is pending."""
        while self._heap and not self._heap[0][2].pending:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else math.inf

    def run(self, now: float) -> None:
        """Run the callbacks that are due. Alarms that they start wait for the next call, even if due."""
        due = deque[tuple[float, int, Alarm]]()
        while self.next() <= now:
            due.append(heapq.heappop(self._heap))
        try:
            while due:
                due.popleft()[2].fire()
        finally:
            for entry in due:  # if a callback raised, the rest stay due
                heapq.heappush(self._heap, entry)

    def _forget_cancelled(self) -> None:
        self._heap = [entry for entry in self._heap if entry[2].pending]
        heapq.heapify(self._heap)
