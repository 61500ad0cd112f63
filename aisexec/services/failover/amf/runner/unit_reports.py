"""The messages with which a unit reports its progress to all nodes."""

from __future__ import annotations

from functools import partial
from math import inf
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.limits import TEXT_MAX, TROUBLE_DELAY
from aisexec.services.failover.amf.messages import (
    AssignmentDone,
    ComponentPresence,
    ErrorCleared,
    FailuresCounted,
    StepPending,
    TroubleCause,
    TroubleReport,
    UnitFailed,
    UnitPresence,
)
from aisexec.services.failover.amf.names import cut_text, short_name
from aisexec.services.failover.amf.reports import Current
from aisexec.services.failover.amf.runner.action_results import without_secrets
from aisexec.services.failover.amf.runner.trouble import is_change_due, trouble_of
from aisexec.services.failover.amf.runner.unit_state import Activity, LocalUnit
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY, STOP_ANNOUNCED
from aisexec.services.failover.amf.table.restarts import remote_dependents
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.layouts.amf import Presence

SLOW_STEP_TIME: Final = 1.0
"""Seconds after which a unit reports which component it is still starting or stopping."""


class UnitReporter:
    """Builds the reports of one unit. Their subjects include this object, which outlasts a renumbering."""

    def __init__(self, unit: LocalUnit) -> None:
        self._unit = unit
        self._reports = unit.env.host.reports
        self._env = unit.env
        self._trouble_delay: Alarm | None = None
        self._loop_end: Alarm | None = None
        self._failures_expiry: Alarm | None = None
        self._has_trouble_lasted = False
        self._failure: Current = lambda: None
        self._restarted_serials: set[int] = set()
        """The serials of the assignments on other nodes that the unit's latest restart has to end."""
        self.slow_step_timer = 0

    def reset(self) -> None:
        """Forget the slow-step timer."""
        self.slow_step_timer = 0

    def close(self) -> None:
        """End the reports of a unit that a reload has removed."""
        for kind in (FailuresCounted, TroubleReport, UnitFailed):
            self._reports.forget((self, kind))

    def _state(self, kind: type, current: Current, *, at_once: bool = False) -> None:
        if not self._env.host.is_for_removed_units:
            self._reports.state((self, kind), current, at_once=at_once)

    def _post(self, kind: type, current: Current) -> None:
        self._reports.post((self, kind), lambda: None if self._env.host.is_for_removed_units else current())

    def correct_table(self) -> None:
        """Report the registrations, failures and trouble that the table shows wrongly.

        Registrations are not compared continually: two nodes that have the same component would take turns.
        """
        unit = self._unit
        host = self._env.host
        registered_on = host.table.units[unit.config.number].registered_on
        for index, component in enumerate(unit.components):
            running = component.name in unit.running
            known = registered_on.get(index) == host.context.nodeid
            if not unit.controls(component) and running is not known:
                self.send_registration(component, registered=running)
        # The table of another partition knows nothing of a restart in this one.
        if self._restarted_serials and self._restarted_serials & self._unmarked_serials():
            self.send_presence(Presence.RESTARTING)
        self.report_failures()
        self._state(UnitFailed, self._failure)
        self.report_trouble()

    def send_presence(self, presence: Presence, note: str = "", *, is_planned_restart: bool = False) -> None:
        """Report the unit's presence state, with an optional note for the history."""
        note = without_secrets(self._unit, note)
        self._env.host.restarts += presence is Presence.RESTARTING
        unit = self._unit
        self._post(UnitPresence, lambda: UnitPresence(unit.config.number, presence, note, is_planned_restart))

    def send_restart(self, note: str) -> None:
        """Report a restart that `restart_with` concerns, unless the task has reported it already."""
        table = self._env.host.table
        config = self._unit.config
        assigned = table.assignments_of(self._unit.group)
        actives = {unit for unit, assignment in assigned if assignment.role is ACTIVE and assignment.done}
        if actives == {config.number}:
            self._restarted_serials = {has.serial for has in remote_dependents(table, config)}
        if self._known_presence() is not Presence.RESTARTING:
            self.send_presence(Presence.RESTARTING, note, is_planned_restart=bool(note))

    def _unmarked_serials(self) -> set[int]:
        dependents = remote_dependents(self._env.host.table, self._unit.config)
        return {has.serial for has in dependents if not has.must_restart}

    def _known_presence(self) -> Presence:
        """Return the presence state that the table will show once the reports in flight are delivered."""
        if isinstance(report := self._reports.in_flight((self, UnitPresence)), UnitPresence):
            return report.presence
        return self._env.host.table.units[self._unit.config.number].presence

    @property
    def has_announced_stop(self) -> bool:
        """True if the unit's latest presence report says that it may have stopped."""
        return self._known_presence() in STOP_ANNOUNCED

    def send_retry(self) -> None:
        """Have the table clear the unit's fault, because its retry delay has expired."""
        self._post(ErrorCleared, lambda: ErrorCleared(self._unit.config.number))

    def report_failures(self) -> None:
        """Report the unit's failure count if the table has another, and again when the count expires."""
        # The count must reach the scheduler before the `UnitFailed` that may follow it.
        self._state(FailuresCounted, self._failure_count, at_once=True)

    def _failure_count(self) -> FailuresCounted | None:
        unit = self._unit
        host = self._env.host
        failures = unit.failures
        number = unit.config.number
        report = FailuresCounted(number, failures, self._start_failure() if failures else "")
        table = host.table
        is_known = report == (number, table.failures.get(number, 0), table.start_failures.get(number, ""))
        if not is_known and self._failures_expiry is not None:
            self._failures_expiry.cancel()  # a reload may have shortened `failure_timeout`
        left = unit.escalation.failures.expires_at(unit.group) - host.context.now if failures else inf
        if left < inf and (self._failures_expiry is None or not self._failures_expiry.pending):
            self._failures_expiry = host.context.call_later(left + TROUBLE_DELAY, self.report_failures)
        return None if is_known else report

    def _start_failure(self) -> str:
        reasons = self._unit.escalation.failures.broken_steps.values()
        if not reasons:
            return ""
        return self._as_delivered(next(reversed(reasons)))

    def _as_delivered(self, reason: str) -> str:
        """Return a reason without secrets, and cut so that the table will have exactly this text."""
        return cut_text(without_secrets(self._unit, reason), TEXT_MAX)

    def report_trouble(self) -> None:
        """Send a `TroubleReport` if the unit's current problem differs from the one in the table.

        A new problem is reported only after it has lasted for TROUBLE_DELAY. A change of amf.conf is reported
        at once, because a script may ask for the health directly after its command.
        """
        self._state(TroubleReport, self._trouble)

    def _trouble(self) -> TroubleReport | None:
        host = self._env.host
        config = self._unit.config
        report = trouble_of(self._unit)
        known = host.table.troubles.get(config.number)
        if reason := report.reason:
            reason = self._as_delivered(reason)
            report = report._replace(reason=reason)
        loop_left = self._unit.escalation.loop.seconds_left(host.context.now)
        if loop_left and (self._loop_end is None or not self._loop_end.pending):
            # The trouble of a unit that has failed repeatedly ends by time alone, without an event.
            self._loop_end = host.context.call_later(loop_left + TROUBLE_DELAY, self.report_trouble)
        if not reason:
            self._has_trouble_lasted = False
            if self._trouble_delay is not None:
                self._trouble_delay.cancel()
            return self._finding()
        is_current = False
        if known is not None:
            has_same_flags = report.has_failed == known.has_failed and report.is_unknown == known.is_unknown
            is_current = has_same_flags and reason == known.reason and report.cause is known.cause
        if is_current or not config.nodeid:
            return None
        # Most recoveries are quick, so a new trouble waits. A restart for an edit does not, because a script
        # may be waiting for health after that edit.
        if known or loop_left or self._has_trouble_lasted or is_change_due(self._unit):
            return report
        if self._trouble_delay is None or not self._trouble_delay.pending:
            self._trouble_delay = host.context.call_later(TROUBLE_DELAY, self._on_trouble_lasted)
        return None

    def _finding(self) -> TroubleReport | None:
        """Return the report of a unit without trouble."""
        host = self._env.host
        number = self._unit.config.number
        finding = self._unit.finding
        known = host.table.troubles.get(number) or host.table.findings.get(number)
        shown = (known.reason, known.cause) if known else ("", TroubleCause.OTHER)
        is_known = (finding.reason, finding.cause) == shown
        is_known &= finding.disks == host.table.findings.get(number, finding).disks
        return None if is_known else finding._replace(unit=number)

    def _on_trouble_lasted(self) -> None:
        self._has_trouble_lasted = True
        self.report_trouble()

    def send_registration(self, component: Component, *, registered: bool) -> None:
        """Report that an externally started component has registered or unregistered."""

        def current() -> ComponentPresence | None:
            indexes = self._indexes(component)
            return ComponentPresence(self._unit.config.number, indexes[0], registered) if indexes else None

        self._post(ComponentPresence, current)

    @property
    def is_changing_hosts(self) -> bool:
        """True if the unit has no fixed node, and a report in flight may add or remove this node as a host.

        The scheduler waits only for a unit's hosts before it activates another unit. The table may list this
        node now and yet drop it at the next delivery, so no component may get a role in the meantime.
        """
        return not self._unit.config.nodeid and self._reports.in_flight((self, ComponentPresence)) is not None

    def log_failure(self, reason: str) -> None:
        """Log why the unit is about to stop. `send_failure` follows the stop, which can take minutes."""
        text = f"Stopping {self._unit.group.label} on this node: {without_secrets(self._unit, reason)}"
        self._env.host.context.log(LOG_WARNING, text)

    def log_unregistration(self, component: Component, reason: str) -> None:
        """Log the fault of a component that the cluster has not started, and so cannot restart."""
        what = f"{short_name(component.name)} {without_secrets(self._unit, reason)}"
        self._env.host.context.log(LOG_WARNING, f"Unregistering a failed component: {what}; restart it")

    def log_unproxied(self, component: Component, consequence: str) -> None:
        """Log that a component may be active without a proxy."""
        what = f"{short_name(component.name)} of {self._unit.group.label}"
        self._env.host.context.log(LOG_WARNING, f"{what} has lost its proxy and may still run; {consequence}")

    def send_failure(self, *, node_failed: bool = False) -> None:
        """Report that the unit has failed and stopped. The report ends all of the unit's assignments."""
        if not self._env.host.is_for_removed_units:
            if (failovers := self._unit.neighbours.failovers) is not None:
                node_failed |= not failovers.take(self._env.host.context.now)
            self._failure = partial(self._failure_report, node_failed=node_failed)
            self._reports.forget((self, UnitFailed))
            self._state(UnitFailed, self._failure)

    def _failure_report(self, *, node_failed: bool) -> UnitFailed | None:
        unit = self._unit
        if not unit.failure or unit.records.has_unowned_work:  # the report says that all has stopped
            return None
        serial = max((assignment.serial for assignment in unit.assignments.values()), default=0)
        reason = without_secrets(unit, unit.failure)
        return UnitFailed(unit.config.number, serial, reason, unit.auto_repair, node_failed)

    def send_steady_state(self) -> None:
        """Report the presence state and confirm all assignments. Called when the unit has no task left."""
        unit = self._unit
        config = unit.config
        floating = not config.nodeid
        follows_table = unit.mode is Mode.RUN
        if not (follows_table or unit.restarts_in_place) or (floating and not unit.running):
            return
        presence = Presence.INSTANTIATED if unit.running else Presence.UNINSTANTIATED
        if unit.running and config.name in self._env.host.terminating:
            presence = Presence.TERMINATING
        if unit.is_restarting:
            presence = Presence.RESTARTING
        known = self._known_presence()
        is_standby = any(assignment.role is STANDBY for assignment in unit.assignments.values())
        if is_standby and unit.is_held_up and self._env.host.table.has_replicas(unit.group):
            presence = Presence.RESTARTING  # the replica starts again after the service that it needs
        # The table derives the presence of a unit that is not SA-aware from its assignments. Such a unit
        # reports its presence only to end a state that it has announced.
        reports_presence = config.is_sa_aware or known in STOP_ANNOUNCED
        if reports_presence and not floating and presence is not known:
            self.send_presence(presence)
        if follows_table:
            self.confirm_assignments(only_stops=unit.is_held_up)

    def confirm_assignments(self, *, only_stops: bool) -> None:
        """Send `AssignmentDone` for each assignment that the unit has not confirmed yet.

        With `only_stops`, confirm an assignment only if it tells the unit to give up an instance and the work
        for that instance has stopped. Such stops are confirmed early, because other nodes wait for them.
        """
        unit = self._unit
        for instance, assignment in unit.assignments.items():
            has_stopped = assignment.role not in (ACTIVE, STANDBY) and not unit.may_serve(instance)
            if not assignment.done and (has_stopped or not only_stops):
                self._reports.send(
                    (self, instance), AssignmentDone(unit.config.number, instance, assignment.serial)
                )

    def start_slow_step_timer(self) -> None:
        """Start the timer that reports a slow start or stop. Units with one component do not report this."""
        dispatcher = self._env.host.dispatcher
        several = len(self._unit.components) > 1
        dispatcher.cancel(self.slow_step_timer)
        self.slow_step_timer = dispatcher.call_later(self._env.waiter, SLOW_STEP_TIME) if several else 0

    def on_slow_step(self) -> None:
        """Report the component that is still being started or stopped."""
        self.slow_step_timer = 0
        self._post(StepPending, self._pending_step)

    def _pending_step(self) -> StepPending | None:
        unit = self._unit
        if unit.subject is not None and (indexes := self._indexes(unit.subject)):
            stopping = unit.activity is Activity.STOPPING
            return StepPending(unit.config.number, unit.group.instances[0], indexes[0], stopping)
        return None

    def _indexes(self, component: Component) -> list[int]:
        """Return a list with the component's index in the current amf.conf, or [] if it was removed."""
        steps = self._unit.config.components
        return [index for index, step in enumerate(steps) if step.name == component.name]
