"""The messages with which a unit reports its progress to all nodes."""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.limits import TEXT_MAX, TROUBLE_DELAY
from aisexec.services.failover.amf.messages import (
    AssignmentDone,
    ComponentPresence,
    FailuresCounted,
    StepPending,
    UnitFailed,
    UnitPresence,
)
from aisexec.services.failover.amf.runner.action_results import without_secrets
from aisexec.services.failover.amf.runner.trouble import trouble_of
from aisexec.services.failover.amf.runner.unit_state import Activity, LocalUnit
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.layouts.amf import Presence

SLOW_STEP_TIME: Final = 1.0
"""Seconds after which a unit reports which component it is still starting or stopping."""


class UnitReporter:
    """Sends the reports of one unit, and remembers those in flight so that none is sent twice."""

    def __init__(self, unit: LocalUnit) -> None:
        self._unit = unit
        self._env = unit.env
        self._trouble_delay: Alarm | None = None
        self._loop_end: Alarm | None = None
        self._failures_expiry: Alarm | None = None
        self._failures: int | None = None
        """The failure count in the latest report, while that is in flight."""
        self._is_trouble_in_flight = self._has_trouble_lasted = False
        self._last_serial = 0
        self._registrations: dict[str, int] = {}
        """The serial number of each component's latest `ComponentPresence`, until that is delivered.

        `reset` keeps these, because the guard does not stop externally started components.
        """
        self.reset()

    def reset(self) -> None:
        """Forget the reports in flight and the slow-step timer."""
        self._confirmed: dict[int, int] = {}
        """For each instance, the serial number of the latest assignment that this unit has confirmed."""
        self._presence: Presence | None = None
        """The presence state in a report that is still in flight, or None."""
        self.slow_step_timer = 0

    def resend(self) -> None:
        """Repeat the reports that other nodes may have missed.

        Registrations and a failure are sent now. Presence and confirmations are sent by the unit's next step.
        """
        unit, host = self._unit, self._env.host
        self._confirmed.clear()
        self._presence = self._failures = None
        registered_on = host.table.units[unit.config.number].registered_on
        undelivered, self._registrations = self._registrations, {}
        for index, component in enumerate(unit.components):
            running, known = component.name in unit.running, registered_on.get(index) == host.context.nodeid
            if not unit.controls(component) and (running is not known or component.name in undelivered):
                self.send_registration(component, registered=running)
        self.report_failures()
        if unit.failure:
            self.send_failure()
        self.on_trouble_delivered()

    def send_presence(self, presence: Presence, note: str = "") -> None:
        """Report the unit's presence state, with an optional note for the history."""
        self._presence, note = presence, without_secrets(self._unit, note)
        self._env.host.send(UnitPresence(self._unit.config.number, presence, note))

    def on_presence_delivered(self, presence: Presence) -> None:
        """Note that the table now shows the presence state that was sent."""
        if presence == self._presence:
            self._presence = None

    def report_failures(self) -> None:
        """Report the unit's failure count if the table has another, and again when the count expires."""
        unit, host = self._unit, self._env.host
        failures, known = unit.failures, self._failures
        if failures != (host.table.failures.get(unit.config.number, 0) if known is None else known):
            self._failures = failures
            host.send(FailuresCounted(unit.config.number, failures))
            if self._failures_expiry is not None:  # a reload may have shortened `failure_timeout`
                self._failures_expiry.cancel()
        left = unit.escalation.failures.expires_at(unit.group) - host.context.now if failures else inf
        if left < inf and (self._failures_expiry is None or not self._failures_expiry.pending):
            self._failures_expiry = host.context.call_later(left + TROUBLE_DELAY, self.report_failures)

    def on_failures_delivered(self, failures: int) -> None:
        """Note that the table has seen the failure count that was sent."""
        if failures == self._failures:
            self._failures = None

    def report_trouble(self) -> None:
        """Send a `TroubleReport` if the unit's current problem differs from the one in the table.

        A new problem is reported only after it has lasted for TROUBLE_DELAY.
        """
        host, config = self._env.host, self._unit.config
        report, known = trouble_of(self._unit), host.table.troubles.get(config.number)
        reason = without_secrets(self._unit, report.reason)
        reason = reason.encode("utf-8", "backslashreplace")[:TEXT_MAX].decode("utf-8", "ignore")
        report = report._replace(reason=reason)
        loop_left = self._unit.escalation.loop.seconds_left(host.context.now)
        if loop_left and (self._loop_end is None or not self._loop_end.pending):
            self._loop_end = host.context.call_later(loop_left + TROUBLE_DELAY, self.report_trouble)
        if not reason:
            self._has_trouble_lasted = False
            if self._trouble_delay is not None:
                self._trouble_delay.cancel()
        is_current = report[1:] == known[:3] if known else not reason
        if is_current or self._is_trouble_in_flight or not config.nodeid:
            return
        if known or loop_left or self._has_trouble_lasted:
            self._is_trouble_in_flight = True
            host.send(report)
        elif self._trouble_delay is None or not self._trouble_delay.pending:
            self._trouble_delay = host.context.call_later(TROUBLE_DELAY, self._on_trouble_lasted)

    def _on_trouble_lasted(self) -> None:
        self._has_trouble_lasted = True
        self.report_trouble()

    def on_trouble_delivered(self) -> None:
        """Note that no report of trouble is in flight any more, and send the next one if it is due."""
        self._is_trouble_in_flight = False
        self.report_trouble()

    def send_registration(self, component: Component, *, registered: bool) -> None:
        """Report that an externally started component has registered or unregistered."""
        for index in self._indexes(component):
            self._last_serial = serial = self._last_serial + 1
            if not self._unit.config.nodeid:
                self._registrations[component.name] = serial
            self._env.host.send(ComponentPresence(self._unit.config.number, index, registered, serial))

    def on_registration_delivered(self, serial: int) -> None:
        """Note that the table has applied one of this node's `ComponentPresence` messages."""
        self._registrations = {name: one for name, one in self._registrations.items() if one != serial}

    @property
    def is_changing_hosts(self) -> bool:
        """True if the unit has no fixed node, and a report in flight may add or remove this node as a host.

        The scheduler waits only for a unit's hosts before it activates another unit. The table may list this
        node now and yet drop it at the next delivery, so no component may get a role in the meantime.
        """
        return bool(self._registrations)

    def log_failure(self, reason: str) -> None:
        """Log why the unit is about to stop. `send_failure` follows the stop, which can take minutes."""
        text = f"Stopping {self._unit.group.label} on this node: {without_secrets(self._unit, reason)}"
        self._env.host.context.log(LOG_WARNING, text)

    def send_failure(self, *, node_failed: bool = False) -> None:
        """Report that the unit has failed and stopped. The report ends all of the unit's assignments."""
        unit = self._unit
        serial = max((one.serial for one in unit.assignments.values()), default=0)
        reason = without_secrets(unit, unit.failure)
        self._env.host.send(UnitFailed(unit.config.number, serial, reason, unit.auto_repair, node_failed))

    def send_steady_state(self) -> None:
        """Report the presence state and confirm all assignments. Called when the unit has no step left."""
        unit, config = self._unit, self._unit.config
        floating = not config.nodeid
        follows_table = unit.mode is Mode.RUN
        if not (follows_table or unit.restarts_in_place) or (floating and not unit.running):
            return
        presence = Presence.INSTANTIATED if unit.running else Presence.UNINSTANTIATED
        known = self._presence or self._env.host.table.units[config.number].presence
        # The table derives the presence of a unit that is not SA-aware from its assignments. Such a unit
        # reports its presence only to end the state RESTARTING or TERMINATION_FAILED.
        reports_presence = config.is_sa_aware or known in (Presence.RESTARTING, Presence.TERMINATION_FAILED)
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
        for instance, one in unit.assignments.items():
            has_stopped = one.role not in (ACTIVE, STANDBY) and not unit.may_serve(instance)
            is_pending = not one.done and self._confirmed.get(instance) != one.serial
            if is_pending and (has_stopped or not only_stops):
                self._confirmed[instance] = one.serial
                self._env.host.send(AssignmentDone(unit.config.number, instance, one.serial))

    def start_slow_step_timer(self) -> None:
        """Start the timer that reports a slow start or stop. Units with one component do not report this."""
        dispatcher, several = self._env.host.dispatcher, len(self._unit.components) > 1
        dispatcher.cancel(self.slow_step_timer)
        self.slow_step_timer = dispatcher.call_later(self._env.waiter, SLOW_STEP_TIME) if several else 0

    def on_slow_step(self) -> None:
        """Report the component that is still being started or stopped."""
        unit, self.slow_step_timer = self._unit, 0
        if unit.subject is not None and (indexes := self._indexes(unit.subject)):
            stopping = unit.activity is Activity.STOPPING
            message = StepPending(unit.config.number, unit.group.instances[0], indexes[0], stopping)
            self._env.host.send(message)

    def _indexes(self, component: Component) -> list[int]:
        """Return a list with the component's index in the current amf.conf, or [] if it was removed."""
        return [index for index, one in enumerate(self._unit.config.components) if one.name == component.name]
