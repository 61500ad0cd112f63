"""The state and facilities that drivers work with: those of the node, and those of one unit."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace
from enum import Enum, auto

from aisexec.config.types.cluster import Component, Kind, Recovery, Unit, is_service_block
from aisexec.config.types.step_changes import Steps, changed_variables, step_changes
from aisexec.services.base.programs import Command, Programs, StopPlan
from aisexec.services.base.service import Context
from aisexec.services.failover.amf.drivers.agent_notifier import AgentNotifier
from aisexec.services.failover.amf.drivers.dispatcher import Dispatcher, Task, Waiter
from aisexec.services.failover.amf.drivers.registry import Registry
from aisexec.services.failover.amf.drivers.slots import Slots
from aisexec.services.failover.amf.reports import Reports
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import AmfNotice
from aisexec_ipc.structure import NamedTuple


class Mode(Enum):
    """What the units of a node may do. The supervisor sets it; a unit may be further restricted."""

    STOP = auto()
    """Everything on this node must stop, because the other nodes assume that nothing runs here."""
    HOLD = auto()
    """Units ignore their assignments, because the other nodes may not have the same table."""
    RUN = auto()
    """Units follow their assignments."""


@dataclass(slots=True)
class Host:
    """The facilities of this node that all its units share."""

    context: Context
    table: Table
    programs: Programs
    dispatcher: Dispatcher
    registry: Registry
    reports: Reports
    notifier: AgentNotifier
    slots: Slots
    is_for_removed_units: bool = False
    """True in the host that removed units keep. Their numbers are invalid, so they send no reports."""
    restarts: int = 0
    """The number of times that a unit has been restarted in place."""
    mode: Mode = Mode.STOP
    is_supervising: bool = False
    """True if the mode is HOLD, but units may still check their running components and restart failed ones.

    The guard still stops those components when the lease expires.
    """
    stored_maintenance: frozenset[str] = frozenset()
    """The names of the groups that the state file puts in maintenance. A new daemon's table lacks them."""
    is_maintenance_stored: bool = False
    """The same for this node."""
    terminating: frozenset[str] = frozenset()
    """The names of the SA-aware units that give up their roles, because the daemon is about to restart."""
    keeps_removed: bool = False
    """True while maintenance postpones the stop of the steps that amf.conf no longer has on this node."""
    is_back_late: bool = False
    """True if the guard had been without a daemon for HANDOVER_TIMEOUT or longer when this daemon started.

    In that time, an operator might have stopped the services by hand and confirmed that the node is off.
    Units in HOLD mode therefore restart no failed component. The flag is reset when the mode becomes RUN.
    """
    recorded_primaries: set[int] = field(default_factory=set)
    """The groups whose replica record names this node as the primary and is stored on enough disks.

    This node is allowed to promote its replicas of these groups.
    """
    active_members: dict[str, list[str]] = field(default_factory=dict)
    """For a systemd unit with other members, those that its last probe has found running."""
    containers: set[str] = field(default_factory=set)
    """The results of `parse_containers`. A kill of such a unit would end its stop, but not its container."""
    container_troubles: dict[str, str] = field(default_factory=dict)
    """For such a unit that is inactive, why its containers run or may run (see runner/container_watch.py)."""
    guard_stop_failure: str | None = None
    """Why the guard cannot stop all services, while it keeps trying. The text names the components."""
    unstopped_steps: frozenset[str] = frozenset()
    """The components that `guard_stop_failure` describes."""
    reports_stuck_units: bool = False
    """True if the node tells the table what the guard cannot stop, which frees its other units."""
    unfencing_problem: str = ""
    """The reason why this node cannot unfence itself, or an empty string.

    Every start fails while it is set.
    """
    lacks_bus: bool = False
    """True while the guard cannot watch systemd units, because it does not reach systemd through D-Bus."""
    has_guard_report: bool = False
    """True once the guard has reported what runs.

    It becomes False when the guard is lost, and stays False until a new guard has reported.
    """


class Fault(NamedTuple):
    """A failure of a component that has not been recovered from yet."""

    component: Component
    reason: str
    recovery: Recovery = Recovery.NO_RECOMMENDATION
    needs_recheck: bool = False
    """True if the fault may be gone by its recovery, as when an operator fixes it during maintenance."""


@dataclass(slots=True)
class UnitEnvironment:
    """The state that the drivers of one unit share.

    A reload sets `unit` to the unit's definition in the new amf.conf. A unit that the new file lacks keeps
    its old definition, and gets a copy of `host` with the old table, in which its unit number is still valid.
    """

    unit: Unit
    host: Host
    waiter: Waiter
    faults: dict[str, Fault] = field(default_factory=dict)
    """The first fault of each component, by component name. It is kept until the component is stopped."""
    exit_requests: dict[str, int] = field(default_factory=dict)
    """The request number under which the guard reports that a component has exited, by component name."""
    stop_plans: dict[str, StopPlan] = field(default_factory=dict)
    """The plan that the guard has got for each running component, by component name."""
    first_check_problem: str = ""
    """The latest result of the starting component's check, while that check fails."""
    without_device: set[str] = field(default_factory=set)
    """The addresses whose latest start has found no network device, by component name."""
    is_stop_urgent: bool = False
    """True once a stop is urgent whatever the table says, until the unit starts a step or is idle."""
    rechecked_step: str = ""
    """The step whose failed check is being repeated before a planned stop."""
    slow_stop: tuple[str, float] | None = None
    """The systemd unit whose planned stop is taking long, and that stop's limit in seconds."""
    started_steps: Callable[[], Steps] = tuple
    """Returns the components as they were started, which is `LocalUnit.components`."""
    _configured: dict[str, Component] = field(init=False)
    """The components of `unit`, by name."""
    _before_reload: dict[str, Component] = field(init=False)
    """The started components with the checks that they had before the latest reload, by name."""
    _kept: dict[bool, tuple[Steps, Collection[str]]] = field(default_factory=dict, init=False)
    """The results of `_is_kept` for all steps, with the started steps that they belong to."""

    def __post_init__(self) -> None:
        self.configure(self.unit)

    def configure(self, unit: Unit) -> None:
        """Switch to the unit's definition in a new amf.conf."""
        self._before_reload = {step.name: self.with_current_check(step) for step in self.started_steps()}
        self.unit = unit
        self._kept.clear()
        self._configured = {step.name: step for step in unit.components}

    def with_current_check(self, step: Component) -> Component:
        """Return a step as it was started, but with the check that amf.conf has for it now.

        A step that may have to restart keeps its last check, because the new one describes the next program.
        """
        if not self._has_other_check(step):
            return step
        # An agent's monitor gets the parameters of the start, so it also fits before they are reloaded.
        is_kept = self._is_kept(step, agents_reload=step.kind is Kind.AGENT)
        new = self._configured[step.name] if is_kept else self._before_reload.get(step.name, step)
        return replace(
            step, check=new.check, check_options=new.check_options, check_only_reports=new.check_only_reports
        )

    def _has_other_check(self, step: Component) -> bool:
        """Return True if amf.conf has dropped a step, or has changed its check."""
        new = self._configured.get(step.name)
        return new is None or _check_of(new) != _check_of(step)

    def _is_kept(self, step: Component, *, agents_reload: bool) -> bool:
        """Return True if amf.conf lets a step keep running, which also depends on the steps above it.

        The unit only learns later whether an agent can reload its changed parameters.
        """
        started = self.started_steps()
        known_for, kept = self._kept.get(agents_reload, (None, ()))
        if known_for is not started:  # every step asks, and a service can have hundreds of addresses
            agents = (old for old in started if agents_reload and old.kind is Kind.AGENT)
            configured = self._configured
            reloadable = {old.name: changed_variables(old, configured.get(old.name, old)) for old in agents}
            kept = step_changes(started, self.unit.components, reloadable).kept
            self._kept[agents_reload] = started, kept
        return step.name in kept

    def _is_check_obsolete(self, step: Component) -> bool:
        """Return True if amf.conf no longer has a step's check, and the step is certain to stop."""
        if step.kind is Kind.AGENT:  # its start is never cut short
            return False
        return self._has_other_check(step) and not self._is_kept(step, agents_reload=True)

    def has_deciding_check(self, step: Component) -> bool:
        """Return True if a step has a check whose failure is a fault."""
        current = self.with_current_check(step)
        return current.check is not None and not current.check_only_reports

    def awaits_check(self, step: Component) -> bool:
        """Return True if a step's start lasts until its check has passed, and not just until a restart."""
        stops_next = self._is_check_obsolete(step) and not self._defers_changes
        return self.has_deciding_check(step) and not stops_next

    @property
    def _defers_changes(self) -> bool:
        """True if a step that amf.conf has replaced keeps running for now, so that the edit may be undone."""
        is_maintained = self.is_in_maintenance or self.unit.group in self.host.table.maintained
        return is_maintained or self.host.mode is Mode.HOLD

    @property
    def is_service_block(self) -> bool:
        """True if the unit belongs to a `service` block, and False for the OpenAIS formats."""
        return is_service_block(self.host.table.cluster.groups[self.unit.group], self.unit)

    @property
    def is_in_maintenance(self) -> bool:
        """True if the unit's node is in maintenance."""
        return self.host.table.is_in_maintenance(self.unit.nodeid)

    def describe_limit(self, seconds: float, key: str) -> str:
        """Return a timeout with the key that sets it. The OpenAIS formats have other keys."""
        return f"{seconds:g} s ('{key}' in amf.conf)" if self.is_service_block else f"{seconds:g} s"

    def explain_timeout(self, problem: str, action: str, seconds: float, key: str, *, timed_out: bool) -> str:
        """Return a problem. If it is a timeout, insert the action, the time and the key before any output."""
        if not timed_out:
            return problem
        head, _, output = problem.partition(": ")
        text = f"{head}: {action} took more than {self.describe_limit(seconds, key)}"
        return f"{text}: {output}" if output else text

    def plan_stop(self, plan: StopPlan) -> None:
        """Send the guard a component's stop plan, unless the guard has the same one."""
        if self.stop_plans.get(plan.component) != plan:
            self.stop_plans[plan.component] = plan
            self.host.programs.plan_stop(plan)

    def fault_of(self, component: Component) -> str:
        """Return the reason for a component's pending fault, or an empty string."""
        return self.faults[component.name].reason if component.name in self.faults else ""

    def run(self, component: Component, command: Command, timeout: float) -> Task:
        """Have the guard run a command for a component, and return the `Ran` event."""
        self.host.programs.run(self.waiter.expect(), component.name, command, timeout)
        return (yield)

    def call_back(self, component: Component, callback: AmfNotice, timeout: float) -> Task:
        """Invoke a component's callback and wait. Return `Answered`, or else `TimerFired` or `NoAnswer`."""
        number = self.waiter.expect(component.name)
        sent = self.host.registry.invoke(callback, component.name, number)
        self.host.dispatcher.set_timeout(number, timeout if sent else 0.0)
        return (yield)


def _check_of(step: Component) -> object:
    return step.check, step.check_options, step.check_only_reports
