"""Brings a running unit to its definition in a new amf.conf, and restarts only the steps that need it.

A running step keeps the name that the guard knows, also when its node is renamed or its service gains or
loses a second program. Addresses are numbered by position, so they are matched by value, and a new one whose
name is taken gets an unused one. Only the node and its guard use these names.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Component, Kind
from aisexec.config.types.step_changes import StepChanges, changed_variables
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.runner.inventory import Input, Origin
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.runner.unit_tasks import UnitTasks
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING


class UnitChanges:
    """Makes `LocalUnit.components` equal to the configured ones. `step_changes` decides what has to stop."""

    def __init__(self, unit: LocalUnit, tasks: UnitTasks) -> None:
        self._unit = unit
        self._tasks = tasks

    def next_task(self) -> Task | None:
        """Return the next task of a pending change, or None once the unit has the configured components."""
        unit = self._unit
        if unit.components == unit.config.components:
            return None
        if unit.has_controlled_running and unit.mode is not Mode.RUN:
            # The other nodes may not know of a longer stop timeout, and everything stops anyway.
            return self._tasks.stop_all()
        if unit.to_readopt:
            return self._tasks.readopt(unit.to_readopt.pop())
        if unit.has_controlled_running:
            return self._advance()
        self._finish(unit.pending_changes({}))
        return None

    def _is_up(self, component: Component) -> bool:
        return component.name in self._unit.running and self._unit.controls(component)

    def _advance(self) -> Task:
        """Stop the affected steps, or else update one of the others, or else finish the change."""
        unit = self._unit
        reloadable = {}
        wanted = {component.name: component for component in unit.config.components}
        agents = [step for step in unit.components if step.kind is Kind.AGENT]
        for old in agents:
            is_sound = self._is_up(old) and old.name not in (*unit.env.faults, *unit.inherited)
            if is_sound and changed_variables(old, wanted.get(old.name, old)):
                reloadable[old.name] = yield from unit.agent.read_reloadable(old)
        if unit.mode is not Mode.RUN:
            return
        changes = unit.pending_changes(reloadable)
        if any(map(self._is_up, changes.stopped)):
            yield from self._tasks.stop_some(changes.stopped)
            return
        for old in filter(self._is_up, unit.components):
            if old != changes.kept[old.name] and old.name not in unit.inherited:
                yield from self._update(old, changes.kept[old.name])
                return
        self._finish(changes)

    def _update(self, old: Component, new: Component) -> Task:
        """Switch a running step to its new definition, or stop it and those below it if a reload fails."""
        unit = self._unit
        log = unit.env.host.context.log
        if changed_variables(old, new):
            unit.checks.pause(old)
            if problem := (yield from unit.agent.reload(new)):
                log(LOG_WARNING, f"Restarting {resource_name(old.name)} after a failed reload: {problem}")
                unit.checks.schedule(old)  # maintenance can postpone the stop
                yield from self._tasks.stop_some(unit.pending_changes({}).stopped)
                return
            log(LOG_NOTICE, f"Reloaded the parameters of {resource_name(old.name)}")
        if _stop_settings(old) != _stop_settings(new):
            yield from unit.drivers[new.kind].update_stop_command(new)
        # The step stays a leftover until the guard has its new stop command. Otherwise this node could
        # announce a shorter stop time than its guard needs.
        if new.name in unit.running:
            unit.neighbours.inventory.redefine(unit.records.running[new.name], new)
        unit.components = tuple(new if step.name == new.name else step for step in unit.components)
        unit.plan_stops()
        if old.setup != new.setup:
            unit.keep_across_restart(new)
        unit.checks.replace(new)
        if new.name in (faults := unit.env.faults):
            faults[new.name] = faults[new.name]._replace(component=new)

    def _finish(self, changes: StepChanges) -> None:
        unit = self._unit
        faults = unit.env.faults
        unit.components = unit.config.components
        unit.hold_only(changes.kept.keys() & unit.running)
        proxied = [record for record in unit.records.running.values() if record.origin is Origin.PROXIED]
        for record in proxied:
            if record.configured is None:  # the cluster cannot stop what has registered by itself
                unit.note(record.component, Input.GONE)
            else:
                unit.neighbours.inventory.redefine(record, record.configured)
        for name in list(faults):
            if name in changes.kept:
                faults[name] = faults[name]._replace(component=changes.kept[name])
            else:
                del faults[name]
        unit.plan_stops()


def _stop_settings(component: Component) -> object:
    return component.times.terminate, component.times.cleanup, component.carries, component.env
