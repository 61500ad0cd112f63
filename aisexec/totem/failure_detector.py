"""Keeps the evidence of which members are still running and reachable while the token is missing.

In plain Totem no node sends anything between the loss of the token and the token timeout, so the consensus
timeout has to give the running members time to show themselves. Here they multicast ALIVE frames as soon as
the token is overdue, and the evidence is complete when the token timeout expires. early_consensus.py acts on
it. docs/protocol/early-consensus.md gives the reasons for each rule.
"""

from __future__ import annotations

from collections.abc import Collection
from math import inf
from typing import NamedTuple

from aisexec.totem.ticks import CUT_OFF_TICKS, FRESH_TICKS, INTERVAL_TICKS, drop_time, tick_of
from aisexec.totem.types import RingId
from aisexec.totem.wire import AGE_MAX, AGES_PER_TOKEN, Alive


class Report(NamedTuple):
    """A member's latest ALIVE."""

    at: float
    steady_since: float
    """The start of the member's current series of frames without a gap."""
    frame: Alive


class FailureDetector:
    """One node's evidence about the members of one ring, which all have the same token timeout."""

    def __init__(self, me: int, ring_id: RingId, members: tuple[int, ...], token: float, now: float) -> None:
        self._me = me
        self._ring_id = ring_id
        self.members = members
        self._places = {nodeid: place for place, nodeid in enumerate(members)}
        self.token = token
        self.tick = tick_of(token)
        self.started_at = now
        self._token_at = now
        self._paused = 0.0
        """The seconds since the last token in which this node did not run, and so could not listen."""
        self._heard: dict[int, float] = {}
        self._reports: dict[int, Report] = {}

    # Events.

    def on_timer(self, due: float, token_at: float, now: float) -> None:
        """Note when the token last arrived, and any pause that has delayed a timer which was `due`."""
        if token_at > self._token_at:
            self._token_at, self._paused = token_at, 0.0
        delay = now - max(due, self._token_at)
        if delay > self.tick:
            self._paused += delay

    def on_join(self, nodeid: int, now: float) -> None:
        """Note a JOIN, which is the only sign of life from a member whose daemon has restarted."""
        if nodeid in self._places:
            self._heard[nodeid] = now

    def on_alive(self, frame: Alive, now: float) -> bool:
        """Record an ALIVE. Return False if it is not from a member of this ring."""
        sender = frame.nodeid
        is_ours = frame.ring_id == self._ring_id and len(frame.ages) == len(self.members)
        if not is_ours or sender not in self._places:
            return False
        before = self._series_report(sender, now)
        self._reports[sender] = Report(now, now if before is None else before.steady_since, frame)
        self._heard[sender] = now
        return True

    # This node's own ALIVE.

    @property
    def alive_due_at(self) -> float:
        """When this node has to send its next ALIVE, unless the token arrives first."""
        own = self._reports.get(self._me)
        return max(self._token_at, -inf if own is None else own.at) + INTERVAL_TICKS * self.tick

    def make_alive(self, now: float) -> Alive:
        """Return the ALIVE to send now."""
        self._heard[self._me] = now
        units = (int(self._silence(nodeid, now) / self.token * AGES_PER_TOKEN) for nodeid in self.members)
        ages = tuple(min(age, AGE_MAX) for age in units)
        frame = Alive(self._me, self._ring_id, self._sees_broken_link(now), ages)
        self.on_alive(frame, now)
        return frame

    # Conclusions.

    def silent(self, now: float) -> set[int]:
        """Return the members from which this node has received nothing for longer than the token timeout."""
        limit = drop_time(self.token) + self._paused
        return {n for n in self.members if n != self._me and self._silence(n, now) >= limit}

    def confirms(self, witness: int, silent: Collection[int], now: float) -> bool:
        """Return whether `witness` has just reported that all these members are silent for it, too."""
        report = self._fresh_report(witness, now)
        if report is None:
            return False
        shortest = min(self._reported_silence(report, nodeid) for nodeid in silent)
        return shortest >= self.token and shortest + now - report.at >= drop_time(self.token)

    def reached(self, now: float) -> set[int]:
        """Return the members that are known to have received from this node within the token timeout."""
        since = now - (self.token + CUT_OFF_TICKS * self.tick + self._paused)
        if self._token_at > since:
            return set(self.members)
        me, reports = self._me, self._reports.items()
        return {me} | {nodeid for nodeid, one in reports if one.at - self._reported_silence(one, me) > since}

    def has_broken_link(self, now: float) -> bool:
        """Return whether a member has just reported that two running members do not reach each other."""
        reports = (self._fresh_report(nodeid, now) for nodeid in self.members)
        return any(report is not None and report.frame.sees_broken_link for report in reports)

    def heard_only_by_others(self, now: float) -> set[int]:
        """Return the members that this node has missed for half the token timeout, unlike another member."""
        missed = [nodeid for nodeid in self.members if self._silence(nodeid, now) >= self.token / 2]
        reports = [one for nodeid in self.members if (one := self._fresh_report(nodeid, now))]
        lately = FRESH_TICKS * self.tick
        return {n for n in missed if any(self._reported_silence(one, n) <= lately for one in reports)}

    def _sees_broken_link(self, now: float) -> bool:
        """Return whether two members have sent for half the token timeout, and one has missed all of it."""
        reports = (self._series_report(nodeid, now) for nodeid in self._reports)
        steady = [one.frame for one in reports if one and one.steady_since <= now - self.token / 2]
        places = [self._places[frame.nodeid] for frame in steady]
        return any(frame.ages[place] >= AGES_PER_TOKEN // 2 for frame in steady for place in places)

    def _silence(self, nodeid: int, now: float) -> float:
        # The driver reads waiting frames before it runs a timer, so a frame can be newer than `now`.
        return max(0.0, now - max(self._token_at, self._heard.get(nodeid, -inf)))

    def _reported_silence(self, report: Report, nodeid: int) -> float:
        return report.frame.ages[self._places[nodeid]] / AGES_PER_TOKEN * self.token

    def _series_report(self, nodeid: int, now: float) -> Report | None:
        """Return a member's latest report, unless a gap has ended its series of frames.

        After a pause, this node may have read the report up to one gap late. Two gaps must therefore fit into
        the silence that indicates a broken link, or a member that has stopped would seem to be sending.
        """
        report = self._fresh_report(nodeid, now)
        return report if report is not None and now - report.at <= self.token / 4 else None

    def _fresh_report(self, nodeid: int, now: float) -> Report | None:
        report = self._reports.get(nodeid)
        return report if report is not None and now - report.at <= FRESH_TICKS * self.tick else None
