"""All units on this node. The rest of AMF uses the runner package only through this module."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple

from aisexec.services.amf.drivers.agent_notifier import AgentNotifier
from aisexec.services.amf.drivers.dispatcher import Dispatcher
from aisexec.services.amf.drivers.environment import Host, Mode
from aisexec.services.amf.drivers.registry import Registry
from aisexec.services.amf.messages import (
    AgentNotified,
    AmfMessage,
    ErrorReported,
    NotifyAgents,
    OrphansStopped,
    RunningUnit,
    Send,
    UnitFailed,
    UnitPresence,
    UnitReport,
)
from aisexec.services.amf.model import Component, Kind, Unit
from aisexec.services.amf.runner.orphans import Orphans
from aisexec.services.amf.runner.recovery import Budget
from aisexec.services.amf.runner.strays import Strays
from aisexec.services.amf.runner.unit import UnitRunner
from aisexec.services.amf.runner.unit_state import LocalUnit, Neighbours
from aisexec.services.amf.table.state import Table
from aisexec.services.base import Context
from aisexec.services.programs import Held, ProgramEvent, Ran
from aisexec_ipc.layouts.amf import Presence


class Located(NamedTuple):
    """A component together with the unit that contains it."""

    unit: Unit
    component: Component


class LocalUnits:
    """Owns a runner for each unit that may run on this node.

    Calls `on_changed` whenever something may have stopped, so that the node can report that it is idle.
    """

    def __init__(self, context: Context, table: Table, send: Send, on_changed: Callable[[], None]) -> None:
        self._nodeid = context.nodeid
        self._send = send
        self._on_changed = on_changed
        dispatcher = Dispatcher(context, self._on_progress)
        programs, notifier = context.machine.programs, AgentNotifier(dispatcher)
        self.host = Host(context, table, self._on_report, programs, dispatcher, Registry(context), notifier)
        self.strays = Strays(self.host, self._on_strays_changed)
        self.neighbours = Neighbours(self.strays)
        self.runners: dict[int, UnitRunner] = {}
        self.components: dict[str, Located] = {}
        """Every component of the cluster, by name."""
        self._removed: list[UnitRunner] = []
        """The units that a reload has removed and that have not stopped yet."""
        self._orphans = Orphans(self.host)
        self._reported_stopped: set[int] = set()
        """The instances for which `OrphansStopped` has been sent."""
        self.restarts = 0
        self.commands_failed = 0
        self.load(table)
        self.neighbours.new.clear()

    def load(self, table: Table) -> None:
        """Switch to the table of a new amf.conf. Units in both files keep running; removed units stop."""
        cluster, host = table.cluster, self.host
        allowed = next((node.failovers for node in cluster.nodes if node.nodeid == self._nodeid), None)
        self._failovers = None if allowed is None else Budget(allowed)
        before = {runner.unit.config.name: runner for runner in self.runners.values()}
        # Removed units keep the old table, because their numbers are valid only there. They send no reports.
        detached = replace(host, mode=Mode.STOP, send=lambda message: None)
        host.table, self.runners, self.neighbours.units = table, {}, {}
        self.components = {one.name: Located(unit, one) for unit in cluster.units for one in unit.components}
        for unit in cluster.units:
            if unit.nodeid not in (0, self._nodeid):
                continue
            runner = before.pop(unit.name, None)
            if runner is None:
                self.neighbours.new.add(unit.name)
                runner = UnitRunner(unit, host, self.neighbours, self._on_availability)
            else:
                runner.reconfigure(unit)
            self.runners[unit.number], self.neighbours.units[unit.number] = runner, runner.unit
        removed = [runner.unit for runner in before.values()]
        for one in removed:
            one.env.host, one.removed_with = detached, removed
        self._removed += before.values()
        self._reported_stopped.clear()

    # Queries.

    @property
    def is_stopping_removed(self) -> bool:
        """True while a component that was removed from amf.conf is still running."""
        return bool(self._orphans) or any(runner.unit.is_busy for runner in self._removed)

    @property
    def is_busy(self) -> bool:
        """True if anything runs, or may run, on this node."""
        if self._orphans or self.strays.may_exist:
            return True
        return any(runner.unit.is_busy for runner in (*self.runners.values(), *self._removed))

    @property
    def has_work(self) -> bool:
        """True if anything runs on this node or is assigned to run."""
        return self.is_busy or any(
            any(map(unit.should_run, unit.components)) or unit.is_assigned_active
            for unit in self.neighbours.units.values()
        )

    @property
    def running_units(self) -> list[RunningUnit]:
        """The units to list in a `NodeRunning` message.

        Units without a fixed node are left out, because they report their registrations separately.
        """
        strays = (self.components[name].unit.number for name in self.strays.stuck)
        found = {unit: RunningUnit(unit, standby=False, complete=False) for unit in strays}
        claims = (unit.claim for unit in self.neighbours.units.values() if unit.config.nodeid)
        return sorted((found | {one.unit: one for one in claims if one is not None}).values())

    # Requests from the layers above.

    def reconcile(self, units: Iterable[int]) -> None:
        """Re-evaluate those of the given units that are on this node."""
        for unit in units:
            if unit in self.runners:
                self.runners[unit].reconcile()

    def reconcile_all(self) -> None:
        """Re-evaluate every unit on this node, including those that a reload has removed."""
        self.reconcile(list(self.runners))
        self._reconcile_removed()

    def restart(self, units: Iterable[int]) -> None:
        """Restart those of the given units that run on this node."""
        for unit in units:
            if unit in self.runners:
                self.runners[unit].restart()

    def resend_reports(self) -> None:
        """Repeat the reports that other nodes may have missed in a merge or reload."""
        self._reported_stopped.clear()
        for runner in self.runners.values():
            runner.resend_reports()

    def search_for_strays(self) -> None:
        """Look for services that were started outside cluster control."""
        units = self.neighbours.units.values()
        self.strays.search((one, unit.agent) for unit in units for one in unit.components)

    # Events.

    def on_guard_event(self, event: ProgramEvent) -> None:
        """Pass the result of a guard request to the code that waits for it."""
        self.commands_failed += isinstance(event, Ran) and bool(event.status or event.timed_out)
        self.host.dispatcher.dispatch(event)

    def on_guard_resumed(self, held: Iterable[Held]) -> None:
        """Adopt the components that the guard kept running during a daemon restart.

        Components that amf.conf no longer has on this node (orphans) are stopped.
        """
        by_unit: dict[int, dict[str, Held]] = {}
        for one in held:
            located = self.components.get(one.component)
            if located is not None and located.unit.number in self.runners:
                by_unit.setdefault(located.unit.number, {})[one.component] = one
            else:
                self._orphans.add(one.component)
        for unit, components in by_unit.items():
            self.runners[unit].on_guard_resumed(components)
        if self._orphans:  # A unit that is not running yet may be a renamed orphan, so it must wait.
            units = self.neighbours.units.items()
            self.neighbours.new |= {unit.config.name for number, unit in units if number not in by_unit}

    def on_guard_stopped_all(self) -> None:
        """Reset all units after the guard has stopped everything."""
        self._orphans.clear()
        self.host.dispatcher.cancel_unit_requests()
        for runner in (*self.runners.values(), *self._removed):
            runner.on_guard_stopped_all()

    def on_fault(self, located: Located, reason: str, recovery: int) -> None:
        """Start the recovery of a failed component, if it is on this node."""
        runner = self.runners.get(located.unit.number)
        if runner is not None:
            runner.on_fault(located.component, reason, recovery)
            runner.reconcile()

    def on_unregistered(self, name: str, reason: str) -> None:
        """Handle the end of a component's registration, even if a reload has removed its unit."""
        located = self.components.get(name)
        if located is not None and located.unit.number in self.runners:
            self.runners[located.unit.number].on_unregistered(located.component, reason)
            self._on_changed()
            return
        for runner in self._removed:
            for component in (one for one in runner.unit.config.components if one.name == name):
                runner.on_unregistered(component, reason)
        self._on_progress()

    def on_report_delivered(self, sender: int, report: UnitReport) -> None:
        """React to a report about a unit, after the table has applied it."""
        if isinstance(report, ErrorReported):
            unit = self.host.table.cluster.units[report.unit]
            component = unit.components[report.component]
            if component.kind is not Kind.EXTERNAL and unit.nodeid == self._nodeid:
                self.on_fault(Located(unit, component), f": {report.reason}", report.recovery)
        elif sender == self._nodeid and report.unit in self.runners:
            self.runners[report.unit].on_report_delivered(report)

    def on_claim_delivered(self) -> None:
        """Handle the delivery of this node's `NodeRunning` message."""
        for runner in self.runners.values():
            runner.on_claim_delivered()

    def on_notify_agents(self, message: NotifyAgents) -> None:
        """Run the notify action of the local replica, if there is one, and then acknowledge the message."""

        def acknowledge(result: object = None) -> None:
            if message.request:
                self._send(AgentNotified(message.unit, message.request))

        group = self.host.table.cluster.units[message.unit].group
        unit = next((one for one in self.neighbours.units.values() if one.config.group == group), None)
        replica = unit and unit.replica
        if unit and replica and replica.name in unit.running and unit.starting is not replica:
            action = unit.agent.notify_command(replica, message)
            if action is not None:
                self.host.programs.run(self.host.dispatcher.register(acknowledge), replica.name, *action)
                return
        acknowledge()

    def on_agent_notified(self, sender: int, message: AgentNotified) -> None:
        """Record a node's acknowledgement of an agent notification, if this node sent the notification."""
        if self.host.table.cluster.units[message.unit].nodeid == self._nodeid:
            self.host.notifier.on_acknowledged(sender, message.request)

    # Events that the units emit.

    def _on_report(self, message: AmfMessage) -> None:
        """Send a unit's report and count restarts. Mark the node as failed if too many units have failed."""
        if isinstance(message, UnitPresence):
            self.restarts += message.presence is Presence.RESTARTING
        elif isinstance(message, UnitFailed) and self._failovers is not None:
            within_budget = self._failovers.take(self.host.context.now)
            message = message._replace(node_failed=message.node_failed or not within_budget)
        self._send(message)

    def _on_availability(self, unit: LocalUnit) -> None:
        if unit.removed_with is None:
            self.reconcile([other.config.number for other in unit.dependents])

    def _on_progress(self) -> None:
        self._reconcile_removed()
        self._on_changed()

    def _on_strays_changed(self) -> None:
        if self.host.mode is Mode.RUN:
            self.reconcile_all()
        self._on_changed()

    def _reconcile_removed(self) -> None:
        """Continue stopping removed units. Once all have stopped, let other nodes take over their work."""
        for runner in self._removed:
            runner.reconcile()
        self._removed = [runner for runner in self._removed if runner.unit.is_busy]
        if self.is_stopping_removed:
            return
        for instance, nodes in self.host.table.orphans.items():
            if self._nodeid in nodes and instance not in self._reported_stopped:
                self._reported_stopped.add(instance)
                self._send(OrphansStopped(instance))
