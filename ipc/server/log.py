"""The IPC server's log, with a rate limit for the lines that a client can provoke."""

from __future__ import annotations

import syslog
from collections.abc import Callable
from time import monotonic

from aisexec_ipc.limits import CAUSES_MAX, LOG_INTERVAL
from aisexec_ipc.ratelimit import RateLimit, with_suppressed

Log = Callable[[int, str], None]

ERROR = syslog.LOG_ERR
WARNING = syslog.LOG_WARNING
NOTICE = syslog.LOG_NOTICE
INFO = syslog.LOG_INFO
DEBUG = syslog.LOG_DEBUG


class LimitedLog:
    """Forwards lines to `log(priority, text)`."""

    def __init__(self, log: Log, interval: float = LOG_INTERVAL) -> None:
        self._log = log
        self._limit = RateLimit(interval, CAUSES_MAX)

    def __call__(self, priority: int, text: str) -> None:
        """Log a line without a rate limit."""
        self._log(priority, text)

    def limited(self, cause: str, priority: int, text: str) -> None:
        """Log a line, unless one with the same cause was logged within the interval."""
        suppressed = self._limit.allow(cause, monotonic())
        if suppressed is not None:
            self._log(priority, with_suppressed(text, suppressed))
