"""Logs network errors that can repeat a thousand times a second, at most once for each interval and peer."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.net.base import Log
from aisexec.net.limits import REPORT_INTERVAL, REPORT_SUBJECTS_MAX
from aisexec.net.other_keys import OtherKeys
from aisexec_ipc.ratelimit import RateLimit, with_suppressed


class Reports:
    """The rate-limited log of a transport. `clock` returns monotonic seconds."""

    def __init__(self, log: Log, clock: Callable[[], float]) -> None:
        self._log = log
        self._clock = clock
        self._limit = RateLimit(REPORT_INTERVAL, REPORT_SUBJECTS_MAX)
        self.other_keys = OtherKeys(clock)

    def report(self, kind: str, subject: str, priority: int, text: str) -> None:
        """Log `text`, unless a line of this kind about this subject was logged within the interval."""
        suppressed = self._limit.allow(subject, self._clock(), kind)
        if suppressed is not None:
            self._log(priority, with_suppressed(text, suppressed))
