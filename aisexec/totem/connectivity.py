"""Detects partial connectivity and temporarily excludes the nodes with which no ring can be formed.

Totem assumes that connectivity is symmetric and transitive. With a one-way link, or with two nodes that reach
a third but not each other, the membership protocol never settles (corosync issues 750, 760, 659): each ring
is torn down by the node that was left out. This module does nothing until the protocol has failed in that way
repeatedly; until then frames and timing are those of corosync.

`Connectivity` keeps the evidence and the excluded nodes with their back-off. probe_round.py chooses the
members.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

from aisexec.totem.broken_links import BrokenLinks, LinkStates, compare
from aisexec.totem.limits import (
    BACKOFF_LEVEL_MAX,
    CONSENSUS_FAILURES_MAX,
    LOST_ATTEMPTS_MAX,
    PROBE_ROUNDS_MAX,
    PROCESSOR_COUNT_MAX,
    SHORT_RINGS_MAX,
    UNANSWERED_MAX,
    UNHEARD_MAX,
)
from aisexec.totem.settings import Settings
from aisexec.totem.stats import Stats
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING
from aisexec.totem.wire import CommitToken, Join

EVIDENCE_ATTEMPTS = 6
"""Evidence of broken links expires after the duration of this many failed attempts to form a ring."""

PROBE_WINDOW_ATTEMPTS = 20
"""The window in which PROBE_ROUNDS_MAX probe rounds are too many, in durations of a failed attempt."""

CALM_ATTEMPTS = 8
"""A ring that lasts for the duration of this many failed attempts clears the evidence of broken links."""

EARLY_SHARE = 8
"""A back-off is divided by this number when a broken direction is found to work again."""

FAILED_LIST_JOINS = 3
"""For this many JOIN intervals after a JOIN with a failed list, its sender counts as forming a ring."""

POSTPONE_ATTEMPTS = 3
"""A ring postpones merges until it is as old as this many failed attempts, so that no node can block them.

The limit must outlast another node's GATHER, which can take several consensus timeouts. Otherwise three
rings can take turns at joining a GATHER that cannot succeed.
"""

LISTEN_JOINS = 10
"""This many consecutive JOINs from one sender may be lost before the sender counts as unreachable."""


class Tally:
    """Counts events for each node and detects when `limit` of them fall within a time window."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._times: dict[int, list[float]] = {}

    def note(self, nodeid: int, now: float, window: float) -> bool:
        """Count one event and return whether the node has reached the limit within `window` seconds."""
        if nodeid not in self._times and len(self._times) >= PROCESSOR_COUNT_MAX:
            return False
        times = [at for at in self._times.get(nodeid, ()) if at >= now - window]
        self._times[nodeid] = times = [*times, now][-self._limit :]
        return len(times) == self._limit

    def clear(self) -> None:
        self._times.clear()


@dataclass(slots=True)
class Exclusion:
    """The back-off state of a node outside the ring whose frames are being ignored."""

    level: int
    since: float
    opens_at: float
    early_at: float
    hears_us: bool
    """True if the excluded node reported that it receives this node's frames."""
    last_heard: float
    unanswered: int
    """The number of consecutive probe rounds in which the node sent frames but did not answer."""


@dataclass(slots=True)
class ProbeRound:
    """The state of one attempt to find out which nodes can reach each other (see probe_round.py)."""

    began: float
    deadline: float = 0.0
    changed: float = 0.0
    """When the last new connectivity information arrived."""
    choosing: bool = False
    waiting_for_rep: bool = False
    expected: set[int] = field(default_factory=set)
    """The nodes whose JOINs the round waits for, initially the members of the previous ring."""
    gone: set[int] = field(default_factory=set)
    """The nodes that sent a leave message."""
    alive: dict[int, float] = field(default_factory=dict)
    """The time of the first frame received directly from each node."""
    known: set[int] = field(default_factory=set)
    """All nodes that were named in a JOIN."""
    rows: dict[int, set[int]] = field(default_factory=dict)
    """For each sender of JOINs, the nodes that it has reported receiving from."""
    last_join: dict[int, float] = field(default_factory=dict)
    first_report_at: dict[int, float] = field(default_factory=dict)
    """When each node first sent a JOIN without a failed list. Only such JOINs describe links."""
    latecomers: set[int] = field(default_factory=set)
    """The nodes whose first JOIN came after the members were chosen. Each may reopen the choice once."""
    disagreed: dict[int, int] = field(default_factory=dict)
    """For each chosen node, the number of rounds in which it did not agree."""
    offered: tuple[float, CommitToken] | None = None
    """The arrival time and content of the last commit token received before this node chose the members."""


class Connectivity:
    """One node's evidence of broken links, and the nodes that it has excluded."""

    def __init__(self, me: int, settings: Settings, stats: Stats) -> None:
        self._me = me
        self.settings = settings
        self._stats = stats
        self.suspected = False
        """True while links are believed to be broken, so that memberships are formed by probe rounds."""
        self.probe: ProbeRound | None = None
        """The probe round in progress, if any. There is one only in GATHER."""
        self._concluded: ProbeRound | None = None
        self.excluded: dict[int, Exclusion] = {}
        self.silent: set[int] = set()
        """The nodes that sent nothing in the last probe round. The next round does not wait for them."""
        self._heard: dict[int, float] = {}
        self._consensus_failures = Tally(CONSENSUS_FAILURES_MAX)
        self._short_rings = Tally(SHORT_RINGS_MAX)
        self._lost_attempts = Tally(LOST_ATTEMPTS_MAX)
        self._unheard = Tally(UNHEARD_MAX)
        self._failed: frozenset[int] = frozenset()
        self._members: frozenset[int] = frozenset()
        self._probe_rounds = Tally(PROBE_ROUNDS_MAX)
        self._pauses = 0
        self._paused_until = float("-inf")
        self._left_out: frozenset[int] = frozenset()
        self._installed_at = float("-inf")
        self._probed_at = float("-inf")
        self._announced_at = float("-inf")
        self._failures_seen_at = float("-inf")
        self._links = BrokenLinks(stats)

    # Durations, all derived from the timeouts in corosync.conf.

    @property
    def attempt(self) -> float:
        """The duration in seconds of one failed attempt to form a ring: token plus consensus timeout."""
        return self.settings.token + self.settings.consensus

    @property
    def pace(self) -> float:
        """The seconds between JOINs in a probe round, capped in case `join` is very long."""
        return min(self.settings.join, self.settings.consensus / 24)

    @property
    def listening(self) -> float:
        """The seconds without new information after which all reachable nodes are assumed to have sent."""
        spread = self.pace + self.settings.send_join
        return min(LISTEN_JOINS * spread, self.settings.consensus / 2)

    @property
    def wait_limit(self) -> float:
        """The seconds to wait for expected nodes: a little less than nodes that do not probe will wait."""
        return 0.9 * self.settings.consensus

    def backoff(self, level: int) -> float:
        """Return the seconds for which an excluded node is ignored. Each level doubles it, up to a limit."""
        return self.attempt * 2.0 ** min(level, BACKOFF_LEVEL_MAX)

    @property
    def rejoin_bound(self) -> float:
        """The longest time in seconds until an excluded node is retried after all links are repaired."""
        return self.backoff(BACKOFF_LEVEL_MAX) + 2 * self.attempt

    # Evidence.

    def heard(self, nodeid: int, now: float) -> None:
        """Record a JOIN, a merge detect or another ring's mcast that came directly from `nodeid`."""
        self._heard.pop(nodeid, None)
        if len(self._heard) >= PROCESSOR_COUNT_MAX:
            del self._heard[next(iter(self._heard))]  # the oldest entry
        self._heard[nodeid] = now
        self.silent.discard(nodeid)
        entry = self.excluded.get(nodeid)
        if entry is not None:
            entry.last_heard = now
        if self.probe is not None and len(self.probe.alive) < PROCESSOR_COUNT_MAX:
            self.probe.alive.setdefault(nodeid, now)

    def on_consensus_timeout(self, disagreeing: Iterable[int], now: float) -> None:
        """Count a consensus timeout as evidence against each node that keeps sending but does not agree."""
        recently = now - self.settings.consensus / 2
        for nodeid in disagreeing:
            if self._heard.get(nodeid, float("-inf")) > recently:
                self._count_evidence(self._consensus_failures, nodeid, now)

    def heard_since(self, when: float) -> frozenset[int]:
        """Return the nodes that have sent a JOIN, a merge detect or another ring's mcast since `when`."""
        return frozenset(n for n, at in self._heard.items() if at > when)

    def on_attempt_lost(self, now: float) -> None:
        """Count as evidence that the token was lost on a ring that all members had agreed on."""
        self._count_evidence(self._lost_attempts, self._me, now)

    def on_disturbance(self, nodeid: int, now: float) -> None:
        """Count as evidence that `nodeid` is about to end the ring, if it was left out of that ring."""
        if nodeid in self._left_out:
            self._count_evidence(self._short_rings, nodeid, now)

    def on_broken_link(self, unreachable: Iterable[int], now: float) -> None:
        """Suspect the links at once, and do not wait for the nodes whose frames reach only other nodes."""
        if now >= self._paused_until:
            self.suspected = True
            self.silent.update(unreachable)

    def _count_evidence(self, tally: Tally, nodeid: int, now: float) -> None:
        if tally.note(nodeid, now, EVIDENCE_ATTEMPTS * self.attempt) and now >= self._paused_until:
            self.suspected = True

    def on_ring_ended(self, now: float) -> None:
        """Clear old evidence at the transition from OPERATIONAL to GATHER, if the ring was long-lived."""
        if now - self._installed_at < CALM_ATTEMPTS * self.attempt:
            return
        self._consensus_failures.clear()
        self._short_rings.clear()
        self._lost_attempts.clear()
        self._unheard.clear()
        long_ago = now - 2 * self.backoff(BACKOFF_LEVEL_MAX)
        self._expire(long_ago)
        if self._probed_at < long_ago:
            self._links.forget()
        if not self.excluded and not self._links.any_broken:
            self.suspected = False
            self._pauses = 0

    def _expire(self, long_ago: float) -> None:
        """Drop the exclusions of the nodes that have sent nothing since `long_ago`."""
        for nodeid, entry in list(self.excluded.items()):
            if entry.last_heard < long_ago:
                del self.excluded[nodeid]

    # Which frames from outside are ignored while a ring is operational.

    def on_join_with_failures(self, now: float) -> None:
        """Record a JOIN with a failed list: its sender is forming a ring without some nodes."""
        self._failures_seen_at = now

    def is_merge_too_early(self, now: float) -> bool:
        """Return whether to postpone a merge because another node is still forming a ring without some nodes.

        An outsider cannot reach consensus with a node that has a failed list. Each would declare the other
        failed and spread that to the next gather, so that many rings could keep each other from merging.
        """
        pace = self.settings.join + self.settings.send_join
        return (
            now - self._failures_seen_at < FAILED_LIST_JOINS * pace
            and now - self._installed_at < POSTPONE_ATTEMPTS * self.attempt
        )

    def ignores_frame(self, nodeid: int, now: float) -> bool:
        """Return whether to ignore another ring's frame from `nodeid`, and count the frame if so."""
        entry = self.excluded.get(nodeid)
        if entry is None or now >= entry.opens_at:
            return False
        self._stats.excluded_ignored += 1
        return True

    def ignores_join(self, join: Join, now: float) -> bool:
        """Return whether to ignore a JOIN because its sender is excluded, and count it if so.

        The sender's own back-off began at about the same time, so its retry is accepted after half of ours.
        """
        entry = self.excluded.get(join.system_from)
        if entry is None or now >= (entry.since + entry.opens_at) / 2:
            return False
        wants_us = self._me in join.proc and self._me not in join.failed
        if wants_us and not entry.hears_us and now >= entry.early_at:
            return False
        if join.leave:
            del self.excluded[join.system_from]  # retry at once if the node restarts
        self._stats.excluded_ignored += 1
        return True

    def may_announce(self, i_am_rep: bool, now: float) -> bool:
        """Return whether this node should send a merge detect now.

        Frequent ones would only disturb excluded nodes. While there are any, every member, and not only the
        representative, sends one occasionally, so that a repaired link is noticed.
        """
        if not self.excluded:
            return i_am_rep
        probe = now - self._announced_at >= self.attempt
        if not probe and not (i_am_rep and any(now >= e.opens_at for e in self.excluded.values())):
            return False
        self._announced_at = now
        return True

    # Probe rounds.

    def start_probe_round(self, known: Collection[int], now: float) -> bool:
        """Start a probe round in GATHER. Return False if none is needed or allowed, or one is in progress."""
        if not self.suspected or self.probe is not None:
            return False
        if self._probe_rounds.note(self._me, now, PROBE_WINDOW_ATTEMPTS * self.attempt):
            self._pause(now)
            return False
        deaf = {n for n, entry in self.excluded.items() if not entry.hears_us}
        self.silent |= deaf
        expected = set(known) - self.silent - {self._me}
        recently = now - self.listening
        alive = {n: at for n, at in self._heard.items() if at >= recently}
        self.probe = ProbeRound(now, now + self.listening, now, expected=expected, alive=alive)
        self._concluded = None
        self._stats.surveys += 1
        return True

    def _pause(self, now: float) -> None:
        """Suspend probing for a while and behave like corosync.

        Probe rounds achieve nothing while a node that does not probe, such as a corosync node, breaks each
        ring.
        """
        self.suspected = False
        self.excluded.clear()
        self._stats.excluded = 0
        self._paused_until = now + self.backoff(self._pauses + 1)
        self._pauses += 1

    def agreed(self, failed: Iterable[int]) -> None:
        """Record the end of GATHER: a ring without the `failed` nodes is being formed."""
        self._concluded, self.probe = self.probe, None
        self._failed = frozenset(failed)

    # Results.

    def installed(self, members: Collection[int], now: float, leavers: Collection[int]) -> None:
        """Record a new ring, and note the nodes that sent frames recently but are not members."""
        self._installed_at = now
        recently = now - self.attempt
        for nodeid in members:
            self.excluded.pop(nodeid, None)
        self._stats.excluded = len(self.excluded)
        if self._members.issuperset(members):
            # Not after a merge: a node from another ring also lists the nodes that it has just lost there.
            self._miss(self._failed.difference(self._members, leavers), recently, now)
        self._members = frozenset(members)
        outside = {n for n, at in self._heard.items() if at > recently} - set(members) - set(leavers)
        self._left_out = frozenset(outside)
        self._heard = {n: at for n, at in self._heard.items() if at > recently}

    def _miss(self, named: Iterable[int], recently: float, now: float) -> None:
        """Count as evidence each node that other members have named but that has sent this node nothing."""
        for nodeid in named:
            if self._heard.get(nodeid, float("-inf")) < recently:
                self._count_evidence(self._unheard, nodeid, now)

    def apply_probe_result(self, members: Collection[int], now: float) -> tuple[int, str] | None:
        """Exclude the non-members once a probe round's ring is installed. Return (priority, text) to log."""
        probe, self._concluded = self._concluded, None
        if probe is None:
            return None
        self._probed_at = now
        link_states = self._link_states(probe, now)
        self._exclude_others(probe, members, now)
        if not link_states.broken and not self.excluded:
            if self._links.forget():
                return LOG_NOTICE, f"All nodes can reach each other again: {_list(members)}."
            return None
        named = self._links.report(link_states, now)
        if named is None:
            return None
        outside = set(self.excluded).union(*link_states.broken).difference(members)
        again = min((entry.opens_at for entry in self.excluded.values()), default=now) - now
        later = f", trying again in {again:.0f} s" if again > 0 else ""
        return LOG_WARNING, (
            f"The network is only partly connected: {named}. All members of a ring must reach each other."
            f" Continuing with {_list(members)}, excluding {_list(outside) or 'no node'}{later}."
            " Check the switch ports, firewall rules and cables of the nodes named."
        )

    def _link_states(self, probe: ProbeRound, now: float) -> LinkStates:
        settled = now - self.listening
        rows = {
            n: probe.rows[n] for n, at in probe.first_report_at.items() if n in probe.rows and at <= settled
        }
        rows[self._me] = set(probe.alive) | {self._me}
        # A node that sends but does not answer our JOINs may just be in its own back-off, so allow retries.
        deaf = [
            (self._me, nodeid)
            for nodeid, since in probe.alive.items()
            if nodeid not in probe.rows
            and since <= settled
            and self._unanswered(nodeid) + 1 >= UNANSWERED_MAX
        ]
        return compare(rows, deaf)

    def _unanswered(self, nodeid: int) -> int:
        entry = self.excluded.get(nodeid)
        return 0 if entry is None else entry.unanswered

    def _exclude_others(self, probe: ProbeRound, members: Collection[int], now: float) -> None:
        known = set(probe.alive)
        for row in probe.rows.values():
            known |= row
        known -= probe.gone
        known -= set(members)
        known.discard(self._me)
        self.silent = (known | probe.expected) - set(probe.alive) - set(members)
        # A node known only through others cannot disturb this ring, and a frame from it means a repair.
        for nodeid in sorted(known.intersection(probe.alive)):
            self._exclude(nodeid, probe, now)
        self._stats.excluded = len(self.excluded)

    def _exclude(self, nodeid: int, probe: ProbeRound, now: float) -> None:
        entry = self.excluded.get(nodeid)
        level = 0
        hears_us = self._me in probe.rows.get(nodeid, ())
        if entry is not None:
            level = entry.level
            if now >= (entry.since + entry.opens_at) / 2 or hears_us > entry.hears_us:
                level = min(level + 1, BACKOFF_LEVEL_MAX)
            elif nodeid not in probe.rows:
                return  # the node was not probed, because its back-off has not expired
        elif len(self.excluded) >= PROCESSOR_COUNT_MAX:
            del self.excluded[min(self.excluded, key=lambda n: self.excluded[n].last_heard)]
        wait = self.backoff(level)
        early = now + max(self.backoff(0), wait / EARLY_SHARE)
        unanswered = self._unanswered(nodeid) + 1 if nodeid not in probe.rows else 0
        self.excluded[nodeid] = Exclusion(level, now, now + wait, early, hears_us, now, unanswered)
        self._stats.exclusions += 1


def _list(nodes: Iterable[int]) -> str:
    return " ".join(map(str, sorted(nodes)))
