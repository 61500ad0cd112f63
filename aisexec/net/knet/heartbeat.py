"""Decides from pings and pongs whether one link to one node is up (docs/protocol/knet.md, 5)."""

from __future__ import annotations

from typing import Final

from aisexec.net.knet.settings import LinkSettings

FIRST_INTERVAL: Final = 0.2
"""The maximum seconds between pings until a link has come up for the first time."""

REPEATS: Final = 8
"""Unanswered pings are repeated this many times per interval, so one lost ping does not take a link down."""

EARLY: Final = 1 / 2
"""A ping may be sent this fraction of its interval early, together with a frame or with other pings.

A wake-up costs more than a ping, and the token of an idle ring passes often enough to carry them.
"""

SUSPECT_TIMEOUT: Final = 0.15
"""A link that ICMP reports unreachable must answer within this many seconds plus four times its latency."""

SUSPECT_INTERVAL: Final = 0.04
"""The seconds between pings while a link that ICMP reported unreachable is being tested."""

SUSPECT_PAUSE: Final = 1.0
"""The minimum seconds between two tests of a link that ICMP reports unreachable."""

NEVER: Final = float("-inf")


class Heartbeat:
    """The ping state of one link. It takes pongs and the time, and `up` is the result."""

    __slots__ = (
        "_pongs",
        "_samples",
        "_suspected",
        "_suspected_at",
        "early",
        "heard_at",
        "latency",
        "latency_max",
        "latency_min",
        "next_ping",
        "settings",
        "up",
        "was_up",
    )  # fmt: skip

    def __init__(self, settings: LinkSettings, now: float) -> None:
        self.settings = settings
        self.up = False
        self.was_up = False
        """True if the link has ever been up."""
        self.latency = 0.0
        """The moving average of the round-trip time in seconds."""
        self.latency_min = self.latency_max = 0.0
        """The lowest and highest values that the average has had."""
        self.heard_at = NEVER
        """When the last pong arrived."""
        self.next_ping = now
        self.early = now
        """The time from which the next ping may be sent early, together with other packets."""
        self._pongs = 0
        self._samples = 0
        self._suspected = False
        self._suspected_at = NEVER

    @property
    def samples(self) -> int:
        """The number of pongs in the latency average."""
        return self._samples

    def pinged(self, now: float) -> None:
        """Record a scheduled ping. The next one follows soon, unless a pong postpones it."""
        interval = self.settings.ping_interval
        if not self.was_up:
            interval = min(interval, FIRST_INTERVAL)
        elif self.up:
            interval /= REPEATS
        if self._suspected:
            interval = min(interval, SUSPECT_INTERVAL)
        self.next_ping = self.early = now + interval

    def pong(self, sent_at: float, now: float) -> bool:
        """Record a pong. Return True if it brings the link up."""
        if sent_at > now:
            return False  # not the answer to a ping of ours
        self.heard_at = now
        if sent_at >= self._suspected_at:
            self._suspected = False
            if self.up:
                interval = self.settings.ping_interval
                self.next_ping = max(self.next_ping, sent_at + interval)
                self.early = self.next_ping - EARLY * interval
        latency = now - sent_at
        if not 0 <= latency <= self.settings.ping_timeout:
            return False
        self._samples = samples = min(self._samples + 1, max(1, self.settings.ping_precision))
        self.latency += (latency - self.latency) / samples
        self.latency_min = self.latency if samples == 1 else min(self.latency_min, self.latency)
        self.latency_max = max(self.latency_max, self.latency)
        if self.up:
            return False
        self._pongs += 1
        if self._pongs <= self.settings.pong_count:
            return False
        self.up = self.was_up = True
        return True

    def force_up(self, now: float) -> None:
        """Mark the link up because the peer sends frames over it, which shows that it gets our pongs."""
        self.up = self.was_up = True
        self.heard_at = now

    @property
    def deadline(self) -> float:
        """The time at which the link goes down unless a pong arrives."""
        silence = self.heard_at + self.settings.ping_timeout + 2 * self.latency
        if self._suspected:
            return min(silence, self._suspected_at + SUSPECT_TIMEOUT + 4 * self.latency)
        return silence

    def suspect(self, now: float) -> None:
        """Test the link with fast pings after an ICMP error. ICMP can be forged, so the link stays up for
        now.
        """
        if self.up and now >= self._suspected_at + SUSPECT_PAUSE:
            self._suspected, self._suspected_at = True, now
            self.next_ping = self.early = now

    @property
    def answers(self) -> bool:
        """True if the link is up, or has had a pong since it went down."""
        return self.up or self._pongs > 0

    def extend_deadlines(self, seconds: float) -> None:
        """Extend the deadlines by `seconds` for which this process was paused and could not read pongs."""
        self.heard_at += seconds
        self._suspected_at += seconds

    def down(self) -> None:
        """Mark the link down."""
        self.up = self._suspected = False
        self._pongs = 0
