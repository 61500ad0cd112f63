"""All units on this node: `LocalUnits` passes requests and events to their runners."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from aisexec.config.types.cluster import Component, Kind, Unit
from aisexec.config.types.step_changes import Steps, with_running_names
from aisexec.services.base.programs import GuardLost, Held, ProgramEvent, Ran
from aisexec.services.base.service import Context
from aisexec.services.failover.amf.drivers.agent_notifier import AgentNotifier
from aisexec.services.failover.amf.drivers.dispatcher import Dispatcher
from aisexec.services.failover.amf.drivers.environment import Host, Mode
from aisexec.services.failover.amf.drivers.registry import Registry
from aisexec.services.failover.amf.drivers.serial_actions import SerialActions
from aisexec.services.failover.amf.messages import (
    AgentNotified,
    ErrorReported,
    NotifyAgents,
    OrphansStopped,
    RunningUnit,
    UnitReport,
)
from aisexec.services.failover.amf.reports import Reports
from aisexec.services.failover.amf.runner.action_recorder import ActionRecorder
from aisexec.services.failover.amf.runner.copies import Copies
from aisexec.services.failover.amf.runner.orphans import Orphans
from aisexec.services.failover.amf.runner.prober import Prober
from aisexec.services.failover.amf.runner.recovery import Budget
from aisexec.services.failover.amf.runner.strays import STRAY_KEY, Strays
from aisexec.services.failover.amf.runner.unit import UnitRunner
from aisexec.services.failover.amf.runner.unit_state import LocalUnit, Neighbours
from aisexec.services.failover.amf.table.renaming import (
    match_units,
    under_held_names,
    with_names,
    without_node,
)
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.history.engine import History


class Located(NamedTuple):
    """A component together with the unit that contains it."""

    unit: Unit
    component: Component


class LocalUnits:
    """Owns a runner for each unit that can run on this node.

    Calls `on_changed` whenever something might have stopped, so that the node can report that it is idle.
    """

    def __init__(
        self,
        context: Context,
        table: Table,
        reports: Reports,
        on_changed: Callable[[], None],
        is_guard_ready: Callable[[], bool],
        history: History,
    ) -> None:
        self._is_guard_ready = is_guard_ready
        self._nodeid = context.nodeid
        self.reports = reports
        self._on_changed = on_changed
        dispatcher = Dispatcher(context, self._on_progress)
        self._recorder = ActionRecorder(context, history, self._find)
        self._actions = SerialActions(self._recorder, dispatcher.dispatch)
        notifier = AgentNotifier(dispatcher, reports, table)
        self.host = Host(context, table, self._actions, dispatcher, Registry(context), reports, notifier)
        self._prober = Prober(self.host)
        self.strays = Strays(self.host, self._prober, self._on_strays_changed)
        self.neighbours = Neighbours(self.strays)
        self.copies = Copies(self.host, self._prober, self.neighbours, self._may_run_outdated)
        self.runners: dict[int, UnitRunner] = {}
        self.components: dict[str, Located] = {}
        """Every component of the cluster, by name."""
        self._removed: list[UnitRunner] = []
        """The units that a reload has removed and that have not stopped yet."""
        self._orphans = Orphans(self.host, self.neighbours.unstoppable)
        self._owes_failures = False
        """True if a `UnitFailed` message is deferred, because part of the unit might still be running."""
        self.commands_failed = 0
        self.load(table)
        self.neighbours.new.clear()
        self.copies.leave_to_strays()

    def load(self, table: Table) -> None:
        """Switch to the table of a new amf.conf. Units in both files keep running; removed units stop."""
        cluster, host = table.cluster, self.host
        allowed = next((node.failovers for node in cluster.nodes if node.nodeid == self._nodeid), None)
        self.neighbours.failovers = None if allowed is None else Budget(allowed)
        numbers = match_units(host.table.cluster.units, cluster.units, by_nodeid=table.all_have_ledger)
        before = {numbers.get(number, ~number): runner for number, runner in self.runners.items()}
        held_back = set(self.neighbours.new)
        # Removed units get a copy of the host that keeps the old table, because their unit numbers are valid
        # only in that table.
        detached = replace(host, mode=Mode.STOP, is_detached=True)
        host.table, self.runners, self.neighbours.units = table, {}, {}
        self.components = {one.name: Located(unit, one) for unit in cluster.units for one in unit.components}
        for unit in cluster.units:
            if unit.nodeid not in (0, self._nodeid):
                continue
            runner = before.pop(unit.number, None)
            if runner is None:
                self.neighbours.new.add(unit.name)
                runner = UnitRunner(unit, host, self.neighbours, self._defers_failure, self._on_availability)
            else:
                old = runner.unit.config
                if old.name in held_back:
                    self.neighbours.new.add(unit.name)
                is_known_to_guard = runner.unit.is_busy or self.strays.may_exist
                names = [one.name for one in old.components if is_known_to_guard]
                self._configure(runner, unit, names, runner.unit.components if runner.unit.is_busy else ())
            self.runners[unit.number], self.neighbours.units[unit.number] = runner, runner.unit
        removed = [runner.unit for runner in before.values()]
        for one in removed:
            one.env.host, one.removed_with = detached, removed
        for runner in before.values():
            runner.on_removed()
        self._removed += before.values()
        self.strays.on_reload({name: one.component for name, one in self.components.items()})
        self.copies.load()

    def _configure(self, runner: UnitRunner, unit: Unit, names: Iterable[str], running: Steps) -> None:
        """Give a runner its unit's new configuration. `names` are the component names that the guard knows.

        A component's name includes the name of its node. When the node is renamed, the components keep the
        names in `names`, so that they need no restart. A program in `running` also keeps its name.
        """
        local = with_names(unit, names)
        local = replace(local, components=with_running_names(local.components, running))
        runner.reconfigure(local)
        for configured, one in zip(unit.components, local.components, strict=True):
            self.components[configured.name] = self.components[one.name] = Located(local, one)

    # Queries.

    def _find(self, name: str) -> tuple[LocalUnit, Component] | None:
        """Return a component of this node with its unit, even if a reload has removed either."""
        located = self.components.get(name)
        if located is not None and located.unit.number in self.runners:
            return self.runners[located.unit.number].unit, located.component
        units = (runner.unit for runner in (*self.runners.values(), *self._removed) if "safComp=" in name)
        return next(((unit, one) for unit in units for one in unit.components if one.name == name), None)

    @property
    def is_known(self) -> bool:
        """True if this daemon knows what runs on the node.

        That normally needs the guard's report. No report is needed if amf.conf has no units and no guard of
        an earlier daemon can have kept anything running.
        """
        host = self.host
        return self._is_guard_ready() or not (
            host.table.cluster.units or host.context.machine.has_earlier_guard
        )

    def runs_only(self, is_named: Callable[[LocalUnit], bool] = lambda unit: True) -> bool:
        """Return True if everything that might be running here belongs to a unit that `is_named` accepts.

        Before the node tells the cluster that something has stopped, it calls this with an `is_named` that
        accepts the units that may still run. A stray, or a component that is being probed as a possible
        stray, is treated as part of its unit.

        The result is always False while a component that was removed from amf.conf is still running, because
        no message can tell the cluster about such a component.
        """
        if not self.is_known or self.is_stopping_removed:
            return False
        strays = self.strays.possible
        return all(
            is_named(unit)
            for unit in self.neighbours.units.values()
            if unit.is_busy or unit.held or (strays and any(c.name in strays for c in unit.config.components))
        )

    @property
    def runs_nothing(self) -> bool:
        """True if this node is known to be idle.

        Unlike `not is_busy`, this is False until the guard has reported.
        """
        return self.runs_only(lambda unit: False)

    @property
    def is_stopping_removed(self) -> bool:
        """True while a component that was removed from amf.conf is still running."""
        return bool(self._orphans) or self._has_removed_strays or any(r.unit.is_busy for r in self._removed)

    @property
    def _has_removed_strays(self) -> bool:
        """True while a component that a reload has removed from this node might be running as a stray."""
        if not self.strays.may_exist:
            return False
        units = self.neighbours.units.values()
        return bool(self.strays.possible - {one.name for unit in units for one in unit.config.components})

    def _may_run_outdated(self, component: Component) -> bool:
        """Return True if a component's systemd unit or agent may still run under an earlier amf.conf."""
        units = (runner.unit for runner in (*self.runners.values(), *self._removed) if runner.unit.running)
        outdated = (unit for unit in units if unit.removed_with is not None or unit.runs_outdated)
        running = (one for unit in outdated for one in unit.components if one.name in unit.running)
        return bool(self._orphans) or any(one.instantiate == component.instantiate for one in running)

    @property
    def is_busy(self) -> bool:
        """True if anything runs, or may run, on this node."""
        if self._orphans or self.strays.may_exist:
            return True
        return any(one.unit.is_busy or one.unit.held for one in (*self.runners.values(), *self._removed))

    @property
    def runs_dlm(self) -> bool:
        """True if dlm_controld runs, or may run, on this node."""
        units = (runner.unit for runner in (*self.runners.values(), *self._removed))
        return any(one.is_dlm and one.name in unit.running for unit in units for one in unit.components)

    @property
    def stop_timeout(self) -> float:
        """The time limit in seconds for a clean stop of all local units, or 0 if a stop has already failed.

        A unit with `after` must stop before the units that it depends on, so the timeouts of such units are
        summed. All other units stop in parallel, so only the longest of their timeouts is added.
        """
        units = [runner.unit for runner in (*self.runners.values(), *self._removed) if runner.unit.is_busy]
        if any(unit.stop_failure for unit in units):
            return 0.0
        in_turn = sum(unit.stop_timeout for unit in units if unit.group.needs)
        return in_turn + max((unit.stop_timeout for unit in units if not unit.group.needs), default=0.0)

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

        Units for which amf.conf names no node are left out. Their components are started externally, and are
        reported in `ComponentPresence` messages when they register.
        """
        strays = (number for number, unit in self.neighbours.units.items() if unit.has_stuck_stray)
        found = {unit: RunningUnit(unit, standby=False, complete=False) for unit in strays}
        claims = (unit.claim for unit in self.neighbours.units.values() if unit.config.nodeid)
        return sorted((found | {one.unit: one for one in claims if one is not None}).values())

    # Requests from the layers above.

    def reconcile(self, units: Iterable[int]) -> None:
        """Re-evaluate those of the given units that are on this node."""
        for unit in units:
            if (runner := self.runners.get(unit)) is None:
                continue
            runner.reconcile()
            if not runner.unit.is_assigned_active:
                # The unit is not going to start, so dependents that were waiting for it must be re-evaluated.
                for other in runner.unit.dependents:
                    self.runners[other.config.number].reconcile()

    def reconcile_all(self) -> None:
        """Re-evaluate every unit on this node, including those that a reload has removed."""
        self.reconcile(list(self.runners))
        self._reconcile_removed()

    def restart(self, units: Iterable[int]) -> None:
        """Restart those of the given units that run on this node."""
        for unit in units:
            if unit in self.runners:
                self.runners[unit].restart()

    def clear_failures(self, units: Iterable[int]) -> None:
        """Reset the failure counts of those of the given units that are on this node."""
        for unit in units:
            if unit in self.runners:
                self.runners[unit].unit.escalation.failures.clear()

    def give_up(self) -> None:
        """Stop restarting failed components in place, because the lease has ended."""
        for unit in self.neighbours.units.values():
            unit.give_up()
        self._on_changed()

    def report_troubles(self) -> None:
        """Have each unit report its problem, if that has changed."""
        for runner in self.runners.values():
            runner.report_trouble()

    def on_table_replaced(self) -> None:
        """Have the units check their entries, which a merge, a reload or `NodeIdle` has replaced."""
        for runner in self.runners.values():
            runner.on_table_replaced()

    def search_for_strays(self) -> None:
        """Look for services that were started outside cluster control."""
        units = self.neighbours.units.values()
        self.copies.leave_to_strays()
        self.strays.search((one, unit.agent) for unit in units for one in unit.components)

    # Events.

    def on_guard_event(self, event: ProgramEvent) -> None:
        """Pass the result of a guard request to the code that waits for it."""
        if isinstance(event, GuardLost):
            self.host.has_guard_report = False
            self.reconcile(list(self.runners))
            return
        if isinstance(event, Ran) and event.number not in self._prober.unanswered:
            self.commands_failed += bool(event.status or event.timed_out)
        self._recorder.on_event(event, self.neighbours.units.values())
        self._actions.on_event(event)

    def on_guard_resumed(self, held: Collection[Held]) -> None:
        """Adopt the components that the guard kept running during a daemon restart.

        Components that amf.conf no longer has on this node (orphans) are stopped.
        """
        self.host.has_guard_report = True
        names = {without_node(one.component): one.component for one in held}
        unknown = [one for one in held if one.component not in self.components]
        for runner in self.runners.values():
            config = runner.unit.config
            known = [names[key] for one in config.components if (key := without_node(one.name)) in names]
            renamed = under_held_names(config, unknown)
            if renamed or with_names(config, known) is not config:
                self._configure(runner, config, known, renamed)
                runner.unit.components = runner.unit.config.components
        by_unit: dict[int, dict[str, Held]] = {}
        orphaned: set[str] = set()
        for one in held:
            located = self.components.get(one.component)
            if located and located.unit.number in self.runners and located.component.name == one.component:
                if one.key == STRAY_KEY:
                    self.strays.on_remembered(located.component, self.runners[located.unit.number].unit.agent)
                else:
                    by_unit.setdefault(located.unit.number, {})[one.component] = one
            else:
                self._orphans.add(one.component)
                orphaned.add(without_node(one.component).partition(",")[2])
        for unit, components in by_unit.items():
            self.runners[unit].on_guard_resumed(components)
        self.copies.on_guard_resumed()
        if self._orphans:
            # A unit that amf.conf has renamed still runs under its old name, so its components look like
            # orphans. Any unit that the guard did not list might be such a unit, and must therefore not start
            # yet. `neighbours.new` holds units back.
            units = self.neighbours.units.items()
            self.neighbours.new |= {unit.config.name for number, unit in units if number not in by_unit}
            # An orphan might also be a component that was removed from a unit that is still in amf.conf. Hold
            # that unit back too, so that it is not reported as stopped while the orphan is still running.
            names_here = (unit.config.name for _, unit in units)
            self.neighbours.new |= {name for name in names_here if name.partition(",")[2] in orphaned}

    def on_guard_stopped_all(self) -> None:
        """Reset all units after the guard has stopped everything."""
        self.host.has_guard_report = True
        self._orphans.clear()
        self.neighbours.unstoppable.clear()
        self._actions.clear()
        self._recorder.on_guard_stopped_all(self.neighbours.units.values())
        self.host.dispatcher.cancel_unit_requests()
        self._prober.on_guard_stopped_all()
        self.copies.on_guard_stopped_all()
        self.strays.on_guard_stopped_all()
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
            runner = self.runners.get(report.unit)
            unit = runner.unit.config if runner else self.host.table.cluster.units[report.unit]
            component = unit.components[report.component]
            if component.kind is not Kind.EXTERNAL and unit.nodeid == self._nodeid:
                self.on_fault(Located(unit, component), f": {report.reason}", report.recovery)
        elif sender == self._nodeid and report.unit in self.runners:
            self.runners[report.unit].on_report_delivered(report)

    def on_claim_delivered(self) -> None:
        """Handle the delivery of this node's `NodeRunning` message."""
        for runner in self.runners.values():
            runner.on_claim_delivered()

    def on_notify_agents(self, sender: int, message: NotifyAgents) -> None:
        """Run the notify action of this node's copy of the service, if there is one, and acknowledge it."""
        host, cluster = self.host, self.host.table.cluster

        def acknowledge(result: object = None) -> None:
            host.notifier.acknowledge(sender, message.request)

        numbers = cluster.groups[cluster.units[message.unit].group].units
        if not host.notifier.accept(sender, message.request):
            return
        unit = next((self.runners[number].unit for number in numbers if number in self.runners), None)
        copy = unit and next(filter(unit.agent.is_notified, unit.components), None)
        if unit and copy and copy.name in unit.running and unit.starting is not copy:
            action = unit.agent.notify_command(copy, message)
            if action is not None:
                host.programs.run(host.dispatcher.register(acknowledge), copy.name, *action)
                return
        acknowledge()

    def on_agent_notified(self, sender: int, message: AgentNotified) -> None:
        """Record a node's acknowledgement of an agent notification, if this node sent the notification."""
        if self.host.table.cluster.units[message.unit].nodeid == self._nodeid:
            self.host.notifier.on_acknowledged(sender, message.request)

    # Events that the units emit.

    def _defers_failure(self, unit: LocalUnit) -> bool:
        """Return True if `UnitFailed`, which says that the unit has stopped, has to be sent later."""
        is_deferred = self._may_have_remains(unit)
        self._owes_failures |= is_deferred
        return is_deferred

    def _may_have_remains(self, unit: LocalUnit) -> bool:
        """Return True if a stray of the unit, or a component removed from it, might still be running."""
        return unit.has_stuck_stray or (unit.is_held_back and not self.runs_only())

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
        if self._owes_failures and self.runs_only():
            self._owes_failures = False
            self.on_table_replaced()
        for instance, nodes in self.host.table.orphans.items():
            is_due = self._nodeid in nodes and self.reports.sent((OrphansStopped, instance)) is None
            if is_due and self.runs_only(partial(self._is_no_orphan_of, instance)):
                self.reports.send((OrphansStopped, instance), OrphansStopped(instance))

    def _is_no_orphan_of(self, instance: int, unit: LocalUnit) -> bool:
        """Return True if this node may send `OrphansStopped` for the instance although the unit might run.

        That message lets other nodes take the instance over, so the result is False in two cases:

        * The unit still runs with its configuration from before the reload. One of its running components
          might belong to the instance in the new amf.conf.

        * The unit might be active for the instance without an ACTIVE assignment. That can happen if a reload
          has renamed the node. It can also happen if a reload has put the unit back on this node, and the
          unit has a stray or was re-adopted after a daemon restart.
        """
        if unit.runs_outdated:
            return False
        if unit.config.group != self.host.table.cluster.instances[instance].group or unit.is_assigned_active:
            return True
        return unit.is_busy and not unit.has_stuck_stray and (unit.claim is None or unit.claim.standby)
