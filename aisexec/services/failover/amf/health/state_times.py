"""Remembers when each service entered its state. The health rules know only the age of their own facts.

The time in a state counts across failed attempts to start, and across the interruptions of a crash loop.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Final

from aisexec.config.types.cluster import Instance
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.health.service import service_health
from aisexec.services.failover.amf.health.view import View
from aisexec_ipc.status.health import Health, ServiceHealth

JUDGE_DELAY: Final = 0.5
"""The seconds from a change to the verdict on it, so that judging never delays a failover."""
SERVICES_PER_STEP: Final = 16
STEP_INTERVAL: Final = 0.02

RELAPSE_TIMES: Final = {Health.FAILED: 2.5, Health.DEGRADED: 10.0}
"""A problem that returns within these seconds keeps its time, unless the service was healthy in between.

In a crash loop, a service alternates between failed and degraded. A start that lasts ends the outage.
"""


@dataclass(slots=True)
class _Times:
    state: Health
    since: float | None
    interrupted: dict[Health, tuple[float | None, float]] = field(default_factory=dict)
    """When each earlier problem began and ended."""

    def enter(self, state: Health, time: float) -> None:
        if self.state in RELAPSE_TIMES:
            self.interrupted[self.state] = self.since, time
        if state in (Health.HEALTHY, Health.STOPPED):
            self.interrupted.clear()
        began, ended = self.interrupted.pop(state, (time, time))
        self.state = state
        self.since = began if time < ended + RELAPSE_TIMES.get(state, 0.0) else time


class StateTimes:
    """Judges each service soon after it has changed. All times are Unix times, as this node has seen them."""

    def __init__(self, context: Context, view: Callable[[], View]) -> None:
        self._context = context
        self._view = view
        self._times: dict[str, _Times] = {}
        self._changed: dict[str, tuple[Instance, float]] = {}
        """The services that have yet to be judged, with the time of their latest change."""
        self._timer: Alarm | None = None

    def on_changed(self, instance: Instance, time: float, *, ends_outage: bool) -> None:
        """Have a service judged soon."""
        times = self._times.get(instance.name)
        if ends_outage and times is not None and times.state is Health.HEALTHY:
            times.since = time  # the outage was too brief for a verdict
        self._changed[instance.name] = instance, time
        self._judge_after(JUDGE_DELAY)

    def on_reload(self, instances: Iterable[Instance]) -> None:
        """Forget the removed services, and judge the others."""
        now = self._context.wall_time / 1e9
        self._changed = {instance.name: (instance, now) for instance in instances}
        self._times = {name: times for name, times in self._times.items() if name in self._changed}
        self._judge_after(JUDGE_DELAY)

    def health(self, view: View, instance: Instance) -> ServiceHealth:
        """Return the health of a service, with the time at which its state began."""
        health = service_health(view, instance)
        if not view.is_synchronised:
            return self._with_known_time(instance, health)
        _, changed_at = self._changed.pop(instance.name, (instance, view.wall_time))
        times = self._times.setdefault(instance.name, _Times(health.state, health.since))
        if health.state is not times.state:
            # An outage begins with the loss of a node, which the table shows later.
            down_since = view.down_since.get(instance.name) if health.state is Health.FAILED else None
            times.enter(health.state, round(down_since or changed_at, 3))
        return self._with_known_time(instance, health)

    def _with_known_time(self, instance: Instance, health: ServiceHealth) -> ServiceHealth:
        times = self._times.get(instance.name)
        if times is None or times.state is not health.state or times.since is None:
            return health
        is_lost_from_sight = health.state is Health.UNKNOWN and health.since is not None
        return health if is_lost_from_sight else replace(health, since=times.since)

    def _judge_after(self, delay: float) -> None:
        if self._changed and (self._timer is None or not self._timer.pending):
            self._timer = self._context.call_later(delay, self._judge)

    def _judge(self) -> None:
        self._timer = None
        view = self._view()
        if not view.is_synchronised:
            return  # the new ring changes all services
        instances = view.table.cluster.instances
        for name, (instance, _) in list(islice(self._changed.items(), SERVICES_PER_STEP)):
            if instance.number < len(instances) and instances[instance.number].name == name:
                self.health(view, instances[instance.number])
            else:
                del self._changed[name]  # a merge has replaced the table
        self._judge_after(STEP_INTERVAL)
