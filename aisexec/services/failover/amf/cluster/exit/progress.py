"""The clock by which a wait of the exit notices that nothing is making progress."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from aisexec.exit_limits import PROGRESS_INTERVAL
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm


class Progress:
    """When one wait has begun, and when it has last seen progress. Reading either changes nothing."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._timer: Alarm | None = None
        self.began_at = inf
        self.noted_at = -inf

    @property
    def idle_since(self) -> float:
        """The time from which a limit counts. It is infinite until the wait has begun."""
        return max(self.began_at, self.noted_at)

    @property
    def is_watched(self) -> bool:
        return self._timer is not None

    def begin(self) -> None:
        """Start the clock, unless it is running."""
        self.began_at = min(self.began_at, self._context.now)

    def note(self) -> None:
        """Record that there is progress now."""
        self.noted_at = self._context.now

    def watch(self, test: Callable[[], None]) -> None:
        """Start the clock afresh, and call `test` at each PROGRESS_INTERVAL until `end`."""

        def repeat() -> None:
            self._timer = self._context.call_later(PROGRESS_INTERVAL, repeat)
            test()

        self.end()
        self.began_at = self._context.now
        self._timer = self._context.call_later(PROGRESS_INTERVAL, repeat)

    def end(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
