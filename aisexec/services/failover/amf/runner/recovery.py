"""Chooses between a restart and a failover after a failure.

A `service` block counts its failures on each node, and moves at its `migration_threshold`. The OpenAIS
formats escalate as the SA Forum specifies: restart the component, then restart its unit, then fail over.

Steps that fail together count once. `aisctl node clear`, a change of the steps and a restart of the daemon
also reset the count.

A node without quorum still restarts failed steps until its lease expires, unless its daemon has just returned
after 30 seconds or more. Failovers, promotions, and the recovery of replicas and AMF-aware applications wait
for quorum. <!-- promise: amf-held-restart -->

A start fails if it times out, or as soon as a systemd unit has ended without passing its first check. A
service gives up on a node if a step fails to start twice in a row. If the service has reached its threshold
and has no better node, a failure within 10 seconds of the start is enough. After giving up twice in 20
minutes, the service avoids the node for 5 seconds. That delay doubles each time, up to 10 minutes.
<!-- promise: amf-retry-backoff -->
"""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec.config.types.cluster import Allowance, Group, Recovery
from aisexec.services.failover.amf.drivers.environment import Fault
from aisexec.services.failover.amf.limits import QUIET_TIME
from aisexec.services.failover.amf.names import short_name

RETRY_DELAY_MIN, RETRY_DELAY_MAX = 5.0, 600.0
"""The shortest and longest back-off in seconds before retrying a unit that has failed too often."""

SETTLING_TIME: Final = 10.0
"""A step that fails within these seconds of its start has not really started.

Different steps that fail within this time of each other are taken to have one cause.
"""

RESTARTS: Final = (Recovery.COMPONENT_RESTART, Recovery.APPLICATION_RESTART)


class Budget:
    """A rate limiter: allows a fixed number of events per period. The first event starts the period."""

    def __init__(self, allowance: Allowance) -> None:
        self._allowance = allowance
        self._since = float("-inf")
        self._taken = 0

    def take(self, now: float) -> bool:
        """Count an event, and return True if it is within the limit."""
        if now >= self._since + self._allowance.period:
            self._since = now
            self._taken = 0
        self._taken += 1
        return self._taken <= self._allowance.most


class Backoff:
    """An exponential back-off. The delay returns to `first` after `reset_after` seconds without a failure."""

    def __init__(self, first: float, shortest: float, longest: float, reset_after: float) -> None:
        self._first = first
        self._shortest = shortest
        self._longest = longest
        self._reset_after = reset_after
        self._last = float("-inf")
        self._next = first

    def next(self, now: float) -> float:
        """Count a failure, and return the seconds to wait before the next attempt."""
        if now - self._last > self._reset_after:
            self._next = self._first
        delay = self._next
        self._last = now + self._next
        self._next = min(max(2 * delay, self._shortest), self._longest)
        return delay


class RestartLoop:
    """Detects a restart loop: a unit that starts successfully but keeps failing."""

    def __init__(self) -> None:
        self._failed_at = self._ends_at = float("-inf")
        self.reason = ""
        """The reason for the latest failure."""

    def count(self, reason: str, now: float) -> None:
        """Count a failure."""
        if now < self._failed_at + QUIET_TIME:
            self._ends_at = now + QUIET_TIME
        self._failed_at = now
        self.reason = reason

    def seconds_left(self, now: float) -> float:
        """Return how many more seconds without a failure will end the restart loop, or 0 if there is none."""
        return max(0.0, self._ends_at - now)


class FailureCount:
    """The failures of one service on this node. As in Pacemaker, they all expire together with the latest."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Forget all failures."""
        self._count = 0
        self._failed_at = -inf
        self._steps: set[str] = set()
        """The steps that the latest failure has affected."""
        self.broken_steps: dict[str, str] = {}
        """The reason for each step whose last start has failed or whose disk has died.

        The entries expire with the count.
        """

    def add(self, step: str, group: Group, now: float) -> None:
        """Count the failure of a step, unless it is part of the latest failure."""
        if not self.value(group, now):
            self.clear()
        if step in self._steps or now >= self._failed_at + SETTLING_TIME:
            self._count += 1
            self._failed_at = now
            self._steps = set()
        self._steps.add(step)

    def value(self, group: Group, now: float) -> int:
        """Return the number of failures that have not expired."""
        return self._count if now < self.expires_at(group) else 0

    def expires_at(self, group: Group) -> float:
        """Return the time at which the count returns to zero, unless there is another failure."""
        return self._failed_at + group.failure_timeout if group.failure_timeout else inf


class Escalation:
    """Counts the failures of one unit against its group's limits."""

    def __init__(self, group: Group) -> None:
        self._component_restarts = Budget(group.component_restarts)
        self._unit_restarts = Budget(group.unit_restarts)
        self._repairs = Budget(group.repairs)
        self._start_delays = Backoff(0.0, 0.1, 1.0, group.component_restarts.period)
        self._retry_delays = Backoff(RETRY_DELAY_MIN, RETRY_DELAY_MIN, RETRY_DELAY_MAX, group.repairs.period)
        self._group = group
        self.loop = RestartLoop()
        self.failures = FailureCount()
        self.started_at: dict[str, float] = {}
        """The time at which this daemon last finished starting each component, by name."""

    def allows_auto_repair(self, now: float) -> bool:
        """Count a unit failure, and return True if the unit remains eligible for assignments."""
        return self._repairs.take(now)

    def next_start_delay(self, now: float) -> float:
        """Return the seconds to wait before starting a failed component again."""
        return self._start_delays.next(now)

    def next_retry_delay(self, now: float) -> float:
        """Return the seconds until a unit that has used up its automatic repairs is tried again."""
        return self._retry_delays.next(now)

    def choose(self, fault: Fault, now: float, *, by_windows: bool) -> Recovery:
        """Return the recovery for a fault. APPLICATION_RESTART stands for a restart of the whole unit.

        With `by_windows`, the group's limits on restarts can escalate the recovery.
        """
        self.loop.count(f"{short_name(fault.component.name)} {fault.reason}", now)
        wanted = fault.recovery
        if wanted is Recovery.NO_RECOMMENDATION:
            wanted = fault.component.recovery
        if wanted not in RESTARTS or not by_windows:
            return wanted
        may_restart_alone = wanted is Recovery.COMPONENT_RESTART and fault.component.restarts
        if may_restart_alone and self._component_restarts.take(now):
            return Recovery.COMPONENT_RESTART
        if self._unit_restarts.take(now):
            self._component_restarts = Budget(self._group.component_restarts)
            return Recovery.APPLICATION_RESTART
        return Recovery.COMPONENT_FAILOVER

    def has_just_started(self, component: str, now: float) -> bool:
        """Return True if a component was started less than SETTLING_TIME ago."""
        return now < self.started_at.get(component, -inf) + SETTLING_TIME
