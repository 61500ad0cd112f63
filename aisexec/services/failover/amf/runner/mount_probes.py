"""Asks the guard whether another mount would make the stop of a unit's disk fail, or be lost in it.

Only the status uses that.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.config.types.disks import may_be_disk, mount_unit_of, source_of
from aisexec.services.base.programs import MountsProbed
from aisexec.services.failover.amf.drivers.dispatcher import TimerFired
from aisexec.services.failover.amf.drivers.environment import UnitEnvironment
from aisexec.services.failover.amf.messages import NO_TROUBLE, TroubleCause, TroubleReport
from aisexec.services.failover.amf.names import short_name

INTERVAL: Final = 10.0
"""The seconds between two probes of a step."""
EARLIER_STEPS_MAX: Final = 200
"""The most steps that one request names, because its size is limited."""


@dataclass(slots=True)
class _Probe:
    step: str
    timer: int = 0
    request: int = 0
    obstacle: str = ""
    is_unrestored_bind: bool = False


class MountProbes:
    """Nothing waits for a reply, because the guard may send none."""

    def __init__(self, env: UnitEnvironment) -> None:
        self._env = env
        self._probes: dict[str, _Probe] = {}

    def __contains__(self, number: int) -> bool:
        return any(number in (probe.timer, probe.request) for probe in self._probes.values())

    @property
    def warning(self) -> TroubleReport | None:
        """The trouble of the first disk that has such a mount."""
        for probe in self._probes.values():
            if probe.is_unrestored_bind:
                return NO_TROUBLE._replace(reason=probe.obstacle, cause=TroubleCause.UNRESTORED_BIND)
            if probe.obstacle:
                reason = f"{short_name(probe.step)} would fail to stop, because {probe.obstacle}"
                return NO_TROUBLE._replace(reason=reason, cause=TroubleCause.MOUNT_IN_THE_WAY)
        return None

    def start(self, component: Component) -> None:
        """Begin probing a running step, if it may mount a disk."""
        if may_be_disk(component) and component.name not in self._probes:
            timer = self._env.host.dispatcher.call_later(self._env.waiter, INTERVAL)
            self._probes[component.name] = _Probe(component.name, timer)

    def stop(self, step: str) -> None:
        """End a step's probe."""
        if (probe := self._probes.pop(step, None)) is not None:
            self._env.host.dispatcher.cancel(probe.timer)
            self._env.host.dispatcher.cancel(probe.request)

    def clear(self) -> None:
        """End all probes."""
        for step in list(self._probes):
            self.stop(step)

    def on_event(self, event: TimerFired | MountsProbed) -> None:
        """Send a request that is due, or note its reply."""
        host = self._env.host
        probe = next(one for one in self._probes.values() if event.number in (one.timer, one.request))
        if isinstance(event, MountsProbed):
            probe.obstacle = event.obstacle
            probe.is_unrestored_bind = event.is_unrestored_bind
            return
        host.dispatcher.cancel(probe.request)
        probe.timer = host.dispatcher.call_later(self._env.waiter, INTERVAL)
        probe.request = host.dispatcher.register(self._env.waiter)
        host.programs.probe_mounts(probe.request, probe.step, self._earlier_steps(probe.step))

    def _earlier_steps(self, name: str) -> list[str]:
        """Return the mounting steps that stop before this one, or leave the node together with it."""
        table = self._env.host.table
        unit = self._env.unit
        names = [step.name for step in unit.components]
        steps = list(unit.components[names.index(name) + 1 :]) if name in names else []
        groups = [unit.group]
        for number in groups:  # this appends the groups that are tied indirectly
            tied = (group.number for group in table.cluster.groups if number in (*group.beside, *group.needs))
            groups += [other for other in tied if other not in groups]
        for number in groups[1:]:
            if (follower := table.ties.units.get((number, unit.nodeid))) is not None:
                steps += follower.components
        mounting = [step.name for step in steps if source_of(step).device or mount_unit_of(step)]
        return mounting[:EARLIER_STEPS_MAX]
