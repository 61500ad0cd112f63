"""Probes for systemd units and OCF resources that run here although the cluster has not started them.

A component is *unchecked* if a reload has added it, or if the guard did not hold it when this daemon started.
It is probed at once, and a copy is stopped. cluster/copy_reports.py makes its start wait for that on all
nodes. Every other component that should be stopped here is probed periodically, and a copy is only reported.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final

from aisexec.config.types.cluster import Component, Kind, Unit
from aisexec.services.base.programs import Ran, describe_failure
from aisexec.services.failover.amf.drivers.environment import Host, Mode
from aisexec.services.failover.amf.limits import PROBE_INTERVAL, PROBES_AT_ONCE_MAX, STOP_RETRY_INTERVAL
from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.runner.prober import UNITS_PER_QUERY, Finding, Prober, can_be_probed
from aisexec.services.failover.amf.runner.unit_state import LocalUnit, Neighbours, StepKey, step_key
from aisexec.totem.types import LOG_WARNING

OUTDATED_POLL_INTERVAL: Final = 0.5
"""Seconds between tests of whether a resource has stopped under its earlier configuration."""

_Resource = tuple[tuple[str, ...], tuple[tuple[str, str], ...]]


def _resource(component: Component) -> _Resource:
    """Return what a probe is about. Several services may name the same systemd unit or OCF resource."""
    return component.instantiate, component.env


@dataclass(slots=True, eq=False)
class _Target:
    """A component that can be probed."""

    unit: LocalUnit
    component: Component
    is_busy: bool = False
    """True while a command is running, or while the timer for the next attempt is."""
    asked_under: object = None
    """The value of `situation` when the latest probe was requested, or None if a start has followed."""
    has_failed_stop: bool = False

    @property
    def is_in_maintenance(self) -> bool:
        """True if the node or the service is in maintenance, so that an operator may run it by hand."""
        return self.unit.is_in_maintenance or self.unit.config.group in self.unit.env.host.table.maintained

    @property
    def situation(self) -> object:
        """A value that changes with the unit's assignments and the component's configuration."""
        return self.component, [one.serial for one in self.unit.assignments.values()]


class Copies:
    """Probes this node's components.

    `may_run_outdated` returns True while a component's systemd unit or agent may still run under an earlier
    amf.conf. A probe would take that for a copy, and stop it regardless of the order of its service's steps.
    """

    def __init__(
        self,
        host: Host,
        prober: Prober,
        neighbours: Neighbours,
        may_run_outdated: Callable[[Component], bool],
    ) -> None:
        self._host = host
        self._prober = prober
        self._neighbours = neighbours
        self._may_run_outdated = may_run_outdated
        self._targets: dict[StepKey, _Target] = {}
        self._namesakes: dict[tuple[str, ...], list[_Target]] = {}
        """The targets of each systemd unit and of each agent."""
        self._unchecked: set[_Target] = set()
        self._found: set[_Target] = set()
        """The targets whose latest probe has found a copy that is not being stopped."""
        self._due_units: dict[_Target, None] = {}
        self._due_agents: dict[_Target, None] = {}
        """The targets that wait for their probe, as ordered sets."""
        self._open_probes = 0
        self._round = 0
        """The number of the timer for the next round of periodic probes, or 0."""
        self.has_added = False
        """True if the latest amf.conf has added components."""
        neighbours.on_start.append(self._on_start)

    # What the cluster is told.

    @property
    def unchecked_groups(self) -> set[int]:
        """The groups with a component of which a copy has not been ruled out."""
        return {one.unit.config.group for one in self._unchecked}

    @property
    def found_groups(self) -> set[int]:
        """The groups of which a copy runs here."""
        found = (one for one in self._found if one in self._unchecked or _is_unwanted(one))
        return {one.unit.config.group for one in found}

    def unit_of(self, key: StepKey) -> Unit:
        """Return the unit of a component that can be probed."""
        return self._targets[key].unit.config

    # Events.

    def load(self) -> None:
        """Follow a new amf.conf, and check the components that it adds to this node."""
        before, self._targets, self._namesakes = self._targets, {}, {}
        for unit in self._neighbours.units.values():
            for component in filter(can_be_probed, unit.config.components):
                target = before.get(step_key(component)) or _Target(unit, component)
                target.unit, target.component = unit, component
                self._targets[step_key(component)] = target
                self._namesakes.setdefault(component.instantiate, []).append(target)
        for gone in (before[key] for key in before.keys() - self._targets.keys()):
            self._settle(gone)
            self._due_of(gone).pop(gone, None)
        self._neighbours.unprobed &= self._targets.keys()
        if self._targets and not self._round:
            self._round = self._host.dispatcher.call_later(self._on_round, PROBE_INTERVAL)
        added = self._targets.keys() - before.keys()
        self.has_added = bool(added)
        self._check(added)

    def _check(self, keys: set[StepKey]) -> None:
        self._neighbours.unprobed |= keys
        for target in (self._targets[key] for key in sorted(keys)):
            self._unchecked.add(target)
            self._enqueue(target)

    def on_guard_resumed(self) -> None:
        """Check what the guard does not hold, because an earlier daemon may not have finished doing so."""
        self.load()  # the units have just given their steps the names under which the guard holds them
        idle = {key for key, one in self._targets.items() if one.component.name not in one.unit.running}
        self._neighbours.unprobed &= idle
        self._check(idle)

    def on_guard_stopped_all(self) -> None:
        """Repeat the first probes, which the guard may have dropped. Starts on all nodes wait for them."""
        for target in self._targets.values():
            if target in self._unchecked:
                target.is_busy = False
                self._enqueue(target)

    def leave_to_strays(self) -> None:
        """Leave the unchecked components to the search for strays."""
        self._unchecked.clear()
        self._due_units.clear()
        self._due_agents.clear()

    def _on_start(self, component: Component) -> None:
        """Forget what is known about a resource that the cluster is starting, and the probes in flight."""
        for target in self._namesakes.get(component.instantiate, ()):
            if _resource(target.component) == _resource(component):
                target.asked_under = None
                self._found.discard(target)

    def _on_round(self, timer: object) -> None:
        self._round = self._host.dispatcher.call_later(self._on_round, PROBE_INTERVAL) if self._targets else 0
        for target in filter(_should_be_probed, self._targets.values()):
            self._enqueue(target)

    # Probing.

    def _due_of(self, target: _Target) -> dict[_Target, None]:
        return self._due_agents if target.component.kind is Kind.AGENT else self._due_units

    def _is_configured(self, target: _Target) -> bool:
        return self._targets.get(step_key(target.component)) is target

    def _enqueue(self, target: _Target) -> None:
        if not target.is_busy and self._is_configured(target):
            self._due_of(target)[target] = None

    def _retry(self, target: _Target, delay: float = STOP_RETRY_INTERVAL) -> None:
        def on_timer(timer: object) -> None:
            target.is_busy = False
            self._enqueue(target)

        target.is_busy = True
        self._host.dispatcher.call_later(on_timer, delay)

    def _settle(self, target: _Target) -> None:
        """Record that no copy runs."""
        self._unchecked.discard(target)
        self._found.discard(target)
        target.has_failed_stop = False

    def send_probes(self) -> None:
        """Start the probes that are due, as far as PROBES_AT_ONCE_MAX allows."""
        while self._host.has_guard_report and self._open_probes < PROBES_AT_ONCE_MAX:
            if batch := list(islice(self._take(self._due_units), UNITS_PER_QUERY)):
                self._prober.probe_units([one.component for one in batch], partial(self._on_probed, batch))
            elif target := next(self._take(self._due_agents), None):
                done = partial(self._on_agent_probed, target)
                self._prober.probe_agent(target.component, target.unit.agent, done)
            else:
                return
            self._open_probes += 1

    def _take(self, due: dict[_Target, None]) -> Iterator[_Target]:
        """Remove targets from a queue, and yield those that still need a probe."""
        while due:
            target = next(iter(due))
            del due[target]
            if self._is_ours(target):
                self._settle(target)
            elif target in self._unchecked and self._may_run_outdated(target.component):
                self._retry(target, OUTDATED_POLL_INTERVAL)
            elif target in self._unchecked or _should_be_probed(target):
                target.is_busy, target.asked_under = True, target.situation
                yield target
            elif target in self._found and _is_unwanted(target):  # the unit is in mode HOLD
                self._retry(target)
            else:
                self._settle(target)

    def _is_ours(self, target: _Target) -> bool:
        """Return True if the cluster runs the resource here, for any service, or handles it as a stray."""
        strays, resource = self._neighbours.strays, _resource(target.component)
        if strays.may_exist and target.component.name in strays.possible:
            return True
        namesakes = self._namesakes[target.component.instantiate]
        return any(
            one.component.name in one.unit.running and not one.unit.runs_outdated
            for one in namesakes
            if one is target or _resource(one.component) == resource
        )

    def _on_agent_probed(self, target: _Target, finding: Finding) -> None:
        self._on_probed([target], [finding])

    def _on_probed(self, batch: list[_Target], findings: list[Finding]) -> None:
        self._open_probes -= 1
        for target, finding in zip(batch, findings, strict=True):
            target.is_busy = False
            if not self._is_configured(target):
                continue
            is_current = target.asked_under == target.situation
            if target not in self._unchecked:
                self._on_periodic_result(target, finding if is_current else Finding.UNCLEAR)
            elif is_current:
                self._on_first_result(target, finding)
            else:
                self._enqueue(target)

    def _on_periodic_result(self, target: _Target, finding: Finding) -> None:
        """Only a clear result counts. A copy is probed more often, so that the status soon shows its end."""
        if finding is Finding.STOPPED:
            self._settle(target)
        elif finding is Finding.RUNNING and target not in self._found and self._is_copy(target):
            self._found.add(target)
            name = resource_name(target.component.name)
            text = f"{name} is running outside cluster control; stop it by hand on this node"
            self._host.context.log(LOG_WARNING, text)
        if target in self._found:
            self._retry(target)

    def _is_copy(self, target: _Target) -> bool:
        return _should_be_probed(target) and not self._may_run_outdated(target.component)

    def _on_first_result(self, target: _Target, finding: Finding) -> None:
        if finding is Finding.STOPPED:
            self._settle(target)
        elif finding is Finding.UNANSWERED:
            self._retry(target)
        elif target.unit.runs_outdated and not target.is_in_maintenance:
            self._retry(target, OUTDATED_POLL_INTERVAL)  # a step that is being replaced may have started it
        elif self._host.mode is Mode.RUN and not target.is_in_maintenance:
            if not target.has_failed_stop:
                self._prober.log_found(target.component)
            target.is_busy = True
            self._prober.stop(target.component, target.unit.agent, partial(self._on_stopped, target))
        else:
            if target.is_in_maintenance and finding is Finding.RUNNING:
                self._found.add(target)
            self._retry(target)

    def _on_stopped(self, target: _Target, result: Ran) -> None:
        target.is_busy = False
        if not (result.status or result.timed_out):
            self._settle(target)
        elif self._is_configured(target):
            if not target.has_failed_stop:
                problem = result.output or f"its stop command {describe_failure(result)}"
                self._prober.log_stuck(target.component, problem)
            target.has_failed_stop = True
            self._found.add(target)
            self._retry(target)


def _is_unwanted(target: _Target) -> bool:
    """Return True if the cluster neither runs a component here nor is about to, and is in charge of it."""
    unit, component = target.unit, target.component
    return not (target.is_in_maintenance or component.name in unit.running or unit.should_run(component))


def _should_be_probed(target: _Target) -> bool:
    """Return True if a component gets periodic probes now."""
    return target.unit.mode is Mode.RUN and _is_unwanted(target) and not target.unit.runs_outdated
