"""Counts dropped frames by kind, and logs them at most once for each sender and interval."""

from __future__ import annotations

from aisexec.totem.limits import ANOMALY_LOG_INTERVAL, ANOMALY_SENDERS_MAX
from aisexec.totem.stats import Stats
from aisexec_ipc.ratelimit import RateLimit, with_suppressed

_KINDS_MAX = 32
"""Room that is reserved for the rate limiter's overflow entries, of which each kind has one."""


class Anomalies:
    """The record of the invalid frames that one node has dropped."""

    def __init__(self, stats: Stats) -> None:
        self._stats = stats
        self.limit = RateLimit(ANOMALY_LOG_INTERVAL, ANOMALY_SENDERS_MAX - _KINDS_MAX)

    def note(self, kind: str, sender: str, detail: str, now: float) -> str | None:
        """Count one dropped frame. Return the line to log, or None if the rate limit suppresses it."""
        self._stats.dropped[kind] += 1
        self._stats.rx_msg_dropped += 1
        suppressed = self.limit.allow(sender, now, kind)
        if suppressed is None:
            return None
        return with_suppressed(f"Dropped a frame from {sender}: {detail}", suppressed)
