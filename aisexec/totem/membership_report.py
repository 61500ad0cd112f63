"""Builds the log line that explains why the membership changed and how long the change took.

The protocol records events here as they happen, and the line is written when the services have synchronised.
Nothing here affects the protocol.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from enum import Enum
from typing import NamedTuple

from aisexec.totem.limits import PROCESSOR_COUNT_MAX
from aisexec.totem.types import RingId


class Trigger(Enum):
    """The event that ended a ring, or that started the search for the first ring."""

    TOKEN_LOST = "the token was lost"
    LEAVE = "node {node} announced that it is leaving"
    JOIN = "node {node} asked for a new ring"
    FOREIGN = "node {node} of another ring was detected"
    NOT_RECEIVING = "this node failed to receive"
    INTERFACE = "the network interface came up"
    FORCED = "an operator asked for a new ring"
    LOADED = "this node asked for a new ring to catch up with durable state"


class Reason(Enum):
    """Why a node is not in the new ring, in order of decreasing certainty."""

    KILLED = "killed by order of {by}"
    LEFT = "left cleanly"
    POWERED_OFF = "no response, and its fence device reports it off"
    MARKED_US_FAILED = "it declared this node failed: network partition or one-way link"
    SILENT = "no response{within}: crashed, stopped or unreachable"
    NO_CONSENSUS = "reachable, but no consensus{within}: partial connectivity"
    EXCLUDED = "excluded because not all nodes can reach each other"
    REPORTED_FAILED = "no response, detected by {by}"
    UNKNOWN = "the other nodes formed a ring without it"


class Departure(NamedTuple):
    """The reason why one node left the ring."""

    reason: Reason
    detail: str
    """The reason as it is written in the log."""


class CompletedChange(NamedTuple):
    """A membership change after which the services have synchronised."""

    text: str
    """The log line."""
    pause: float
    """The seconds without service."""
    cause: str
    """The event with which the pause began, as it is written in the log."""
    departures: dict[int, Departure]


class MembershipReport:
    """One node's record of the membership change in progress. It is reset when services have synchronised."""

    def __init__(self, now: float = 0.0) -> None:
        self._before: tuple[int, ...] = ()
        """The members when the services last synchronised."""
        self._members: tuple[int, ...] = ()
        self._gone: dict[int, float] = {}
        """The departure times of the nodes that have not returned, oldest first."""
        self._trigger: Trigger | None = None
        self._trigger_node = 0
        self._suspect = 0
        self._suspect_leaves = False
        self._began = self._last_token = self._agreed = self._installed = now
        self._attempts = 0
        self._paused = 0.0
        self._forced: Trigger | None = None
        self._departures: dict[int, Departure] = {}
        self._missed: set[int] = set()

    # Events that the protocol records.

    def on_disturbance(self, nodeid: int, *, leaves: bool = False) -> None:
        """Record the node whose frame may be about to end the ring."""
        self._suspect, self._suspect_leaves = nodeid, leaves

    def on_ring_lost(self, trigger: Trigger, last_token: float, threshold: float, now: float) -> None:
        """Record the transition from OPERATIONAL to GATHER.

        `last_token` is when this node last had the token. If that is more than `threshold` seconds ago, the
        outage counts from then, whichever node noticed the loss first.
        """
        if trigger is Trigger.JOIN and self._suspect_leaves:
            trigger = Trigger.LEAVE
        trigger, self._forced = self._forced or trigger, None
        if self._trigger is None:
            self._trigger, self._trigger_node = trigger, self._suspect
            self._began = now
            self._last_token = last_token if now - last_token > threshold and self._before else now
        self._suspect, self._suspect_leaves = 0, False

    def on_forced(self, trigger: Trigger) -> None:
        """Record why this node is about to leave a working ring."""
        self._forced = trigger

    def on_pause(self, seconds: float) -> None:
        """Record that this process was not scheduled for `seconds`."""
        self._paused = max(self._paused, seconds)

    def on_attempt_failed(self) -> None:
        """Record a failed attempt to form a ring."""
        self._attempts += 1

    def on_leave(self, nodeid: int) -> None:
        """Record a node's leave message."""
        self._note(nodeid, Reason.LEFT, Reason.LEFT.value)

    def on_kill_request(self, nodeid: int, by: str) -> None:
        """Record that `by` has told the node to exit immediately."""
        self._note(nodeid, Reason.KILLED, Reason.KILLED.value.format(by=by))

    def on_marked_us_failed(self, nodeid: int) -> None:
        """Record that the node's JOIN lists this node as failed."""
        self._note(nodeid, Reason.MARKED_US_FAILED, Reason.MARKED_US_FAILED.value)

    def on_reported_failed(self, by: int, nodes: Iterable[int]) -> None:
        """Record that the ring member `by` has declared `nodes` failed."""
        text = Reason.REPORTED_FAILED.value.format(by=f"node {by}")
        for nodeid in nodes:
            self._note(nodeid, Reason.REPORTED_FAILED, text)

    def on_consensus_timeout(self, nodes: Iterable[int], heard: Collection[int], waited: float) -> None:
        """Record that `nodes` did not agree within `waited` seconds. Those in `heard` did send frames."""
        for nodeid in nodes:
            reason = Reason.NO_CONSENSUS if nodeid in heard else Reason.SILENT
            self._note(nodeid, reason, reason.value.format(within=f" within {waited:.2f} s"))

    def on_powered_off(self, nodeid: int) -> None:
        """Record that this node has stopped waiting for a node that is reported off."""
        self._note(nodeid, Reason.POWERED_OFF, Reason.POWERED_OFF.value)

    def on_excluded(self, nodes: Iterable[int], silent: Collection[int]) -> None:
        """Record that a probe round excluded `nodes`. No frames came from those in `silent`."""
        for nodeid in nodes:
            reason = Reason.SILENT if nodeid in silent else Reason.EXCLUDED
            self._note(nodeid, reason, reason.value.format(within=""))

    def on_commit(self, now: float) -> None:
        """Record the transition from GATHER to COMMIT."""
        self._agreed = now

    def on_installed(self, members: tuple[int, ...], left: Iterable[int], now: float) -> None:
        """Record a new ring. Another may follow before the services have synchronised."""
        self._installed = now
        self._members = members
        self._missed.update(left)

    def _note(self, nodeid: int, reason: Reason, detail: str) -> None:
        known = self._departures.get(nodeid)
        if known is None and len(self._departures) >= PROCESSOR_COUNT_MAX:
            return
        if known is None or _RANK[reason] < _RANK[known.reason]:
            self._departures[nodeid] = Departure(reason, detail)

    # Formatting of the log line.

    def finish(self, ring_id: RingId, now: float) -> CompletedChange:
        """Describe the change, now that services have synchronised, and reset the record."""
        before, members = set(self._before), set(self._members)
        left = sorted(before - members)
        joined = sorted(members - before)
        returned = sorted(self._missed & before & members)
        parts = [f"Membership change complete: ring {ring_id} of nodes {_list(self._members)}"]
        if joined:
            parts.append("joined: " + self._joined(joined, now))
        if left:
            parts.append("left: " + self._left(left) + self._partition_hint(left))
        if returned:
            parts.append(f"left and rejoined: {_list(returned)}")
        if before and not (joined or left or returned):
            parts.append("members unchanged")
        parts.append(self._duration(now))
        departures = {nodeid: self._departure(nodeid) for nodeid in left}
        change = CompletedChange("; ".join(parts), now - self._last_token, self._cause(), departures)
        self._remember(left, now)
        self._reset()
        return change

    def _joined(self, nodes: list[int], now: float) -> str:
        back = [f"{n} (back after {now - self._gone[n]:.2f} s)" for n in nodes if n in self._gone]
        new = [str(n) for n in nodes if n not in self._gone]
        return ", ".join([*([" ".join(new)] if new else []), *back])

    def _left(self, nodes: list[int]) -> str:
        reasons: dict[str, list[int]] = {}
        for nodeid in nodes:
            reasons.setdefault(self._departure(nodeid).detail, []).append(nodeid)
        return ", ".join(f"{_list(those)} ({why})" for why, those in reasons.items())

    def _departure(self, nodeid: int) -> Departure:
        return self._departures.get(nodeid, Departure(Reason.UNKNOWN, Reason.UNKNOWN.value))

    def _partition_hint(self, left: list[int]) -> str:
        """Return a hint about a network fault if several nodes were lost, as nodes seldom crash together."""
        lost = [n for n in left if self._departure(n).reason not in (Reason.LEFT, Reason.KILLED)]
        if len(lost) < 2:
            return ""
        if len(self._members) == 1:
            return ", all at once: this node may be isolated"
        return ", at once: the network may be partitioned"

    def _cause(self) -> str:
        if self._trigger is None:
            return "the start"
        return self._trigger.value.format(node=self._trigger_node or "?")

    def _duration(self, now: float) -> str:
        phases = [
            ("token missing", self._began - self._last_token),
            ("agreement", self._agreed - self._began),
            ("new ring", self._installed - self._agreed),
            ("services", now - self._installed),
        ]
        breakdown = ", ".join(f"{name} {seconds:.3f} s" for name, seconds in phases if seconds >= 0.0005)
        text = f"{now - self._last_token:.3f} s without service since {self._cause()}"
        if breakdown:
            text += f" ({breakdown})"
        if self._attempts:
            text += f", {self._attempts} attempt{'s' * (self._attempts > 1)} failed"
        if self._paused:
            text += f"; this process had not been scheduled for {self._paused:.3f} s"
        return text

    def _remember(self, left: list[int], now: float) -> None:
        for nodeid in self._members:
            self._gone.pop(nodeid, None)
        for nodeid in left:
            self._gone.pop(nodeid, None)
            if len(self._gone) >= PROCESSOR_COUNT_MAX:
                del self._gone[next(iter(self._gone))]
            self._gone[nodeid] = now

    def _reset(self) -> None:
        self._before = self._members
        self._trigger = None
        self._trigger_node = 0
        self._attempts = 0
        self._paused = 0.0
        self._departures.clear()
        self._missed.clear()


_RANK = {reason: rank for rank, reason in enumerate(Reason)}


def _list(nodes: Iterable[int]) -> str:
    return " ".join(map(str, nodes))
