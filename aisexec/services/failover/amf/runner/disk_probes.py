"""Has the guard read the exclusive disks of a unit's `mount` steps, and judges the results.

The probe is no part of a step's definition, so it changes no digest, and a `check` line does not replace it.

A probe reads one block past the cache, and a second one if that fails, so one bad sector passes. The interval
is at least 1 s, and 2 s after a failure. While a read hangs, LVM or DRBD cannot deactivate the device.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

from aisexec.config.types.cluster import Component, Kind, Recovery
from aisexec.config.types.disks import is_disk, source_of
from aisexec.services.base.programs import DiskProbed
from aisexec.services.failover.amf.drivers.dispatcher import TimerFired
from aisexec.services.failover.amf.drivers.environment import Fault, Mode, UnitEnvironment
from aisexec.services.failover.amf.names import resource_name, short_name
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING

INTERVAL_MIN, INTERVAL_MAX = 1.0, 10.0
"""Within these bounds, the seconds between two reads are those between the step's checks."""
RETRY_DELAY: Final = 2.0
"""The seconds between a failed read and the next one."""
ERRORS_MAX: Final = 3
"""The number of consecutive failed reads at which the service leaves the node."""


@dataclass(slots=True)
class _Probe:
    component: Component
    timer: int = 0
    request: int = 0
    errors: int = 0
    problem: str = ""


class DiskProbes:
    """Nothing waits for a reply, because the guard may send none."""

    def __init__(self, env: UnitEnvironment, is_suspended: Callable[[], bool]) -> None:
        self._env = env
        self._is_suspended = is_suspended
        self._probes: dict[str, _Probe] = {}

    def __contains__(self, number: int) -> bool:
        return self._find(number) is not None

    def _find(self, number: int) -> _Probe | None:
        return next((one for one in self._probes.values() if number in (one.timer, one.request)), None)

    def problems(self) -> Iterator[str]:
        """Describe each disk whose latest read hangs or has failed."""
        return (f"{short_name(name)} {one.problem}" for name, one in self._probes.items() if one.problem)

    def is_dead(self, component: Component) -> bool:
        """Return True if so many reads of a step's disk have failed that the service leaves the node."""
        probe = self._probes.get(component.name)
        return probe is not None and probe.errors >= ERRORS_MAX

    def start(self, component: Component) -> None:
        """Begin probing a running step, if it mounts a disk."""
        self.stop(component)
        if component.kind is Kind.MOUNT and is_disk(component):
            probe = self._probes[component.name] = _Probe(component)
            self._schedule(probe, _interval(component))

    def stop(self, component: Component) -> None:
        """End a step's probe, and ignore the result of an outstanding read."""
        if (probe := self._probes.pop(component.name, None)) is not None:
            self._env.host.dispatcher.cancel(probe.timer)
            self._env.host.dispatcher.cancel(probe.request)

    def clear(self) -> None:
        """End all probes."""
        for probe in list(self._probes.values()):
            self.stop(probe.component)

    def on_event(self, event: TimerFired | DiskProbed) -> Fault | None:
        """Request a read that is due, or judge its result. Return the fault of a dead disk."""
        probe = self._find(event.number)
        host = self._env.host
        assert probe is not None
        if isinstance(event, TimerFired):
            self._schedule(probe, _interval(probe.component))
        if self._is_suspended() or not host.table.cluster.groups[self._env.unit.group].is_single_copy:
            probe.errors = 0
            probe.problem = ""
        elif isinstance(event, DiskProbed):
            return self._judge(probe, event)
        else:
            host.dispatcher.cancel(probe.request)
            probe.request = host.dispatcher.register(self._env.waiter)
            host.programs.probe_disk(probe.request, probe.component.name)
        return None

    def _schedule(self, probe: _Probe, seconds: float) -> None:
        dispatcher = self._env.host.dispatcher
        dispatcher.cancel(probe.timer)
        probe.timer = dispatcher.call_later(self._env.waiter, seconds)

    def _judge(self, probe: _Probe, result: DiskProbed) -> Fault | None:
        device = source_of(probe.component).device
        if result.is_slow:
            self._env.host.dispatcher.register(self._env.waiter, probe.request)  # the result is yet to come
            self._set_problem(probe, f"has a slow disk: a read of {device} has not returned")
            return None
        probe.errors = probe.errors + 1 if result.error else 0
        self._set_problem(probe, result.error and f"cannot read {device}: {result.error}")
        # Without quorum no node would take over, and this one could not start the service again.
        if self.is_dead(probe.component) and self._env.host.mode is Mode.RUN:
            return Fault(probe.component, probe.problem, Recovery.COMPONENT_FAILOVER)
        if probe.errors:
            self._schedule(probe, RETRY_DELAY)
        return None

    def _set_problem(self, probe: _Probe, problem: str) -> None:
        if problem != probe.problem:
            probe.problem = problem
            text = f"{resource_name(probe.component.name)} {problem or 'can read its disk again'}"
            self._env.host.context.log(LOG_WARNING if problem else LOG_NOTICE, text)


def _interval(component: Component) -> float:
    period = component.check.period if component.check else INTERVAL_MAX
    return min(max(period, INTERVAL_MIN), INTERVAL_MAX)
