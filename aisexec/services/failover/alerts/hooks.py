"""Runs the hooks of the services on this node. Nothing in the cluster waits for a hook.

AISEXEC_STOP_CAUSE has the first cause of a stop, and a later cause runs no hook. It is empty in the other
states.

A restart in place is no change of state, and runs no hook. The exception is a primary, whose hooks configure
its server. It becomes active again with each promotion, and with each start that its position shows.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Final

from aisexec.config.types.cluster import Hook, LocalState
from aisexec.config.types.stop_cause import StopCause
from aisexec.services.base.programs import Command, Ran
from aisexec.services.base.service import Context
from aisexec.services.failover.alerts.commands import Origin, hook_command, problem_of
from aisexec.services.failover.alerts.limits import HOOKS_QUEUED_MAX, HOOKS_RUNNING_MAX
from aisexec.services.failover.alerts.runner import Runner
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.health.service_stopped import is_stopped_on_purpose
from aisexec.services.failover.amf.messages import FIT
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY, Phase
from aisexec.services.failover.amf.table.state import scopes
from aisexec.totem.types import LOG_ERR

LOWEST_PRIORITY: Final = 100
"""The keepalived priority of a service's least preferred node. Each better node has one more."""


def local_state(unit: LocalUnit) -> LocalState | None:
    """Return the state of a service on this node, or None while it is changing or nothing may change."""
    table, config, claim = unit.env.host.table, unit.config, unit.claim
    is_serving = claim is not None and not claim.standby
    if unit.mode is Mode.STOP:
        return None if unit.is_busy or unit.failure else LocalState.STOPPED
    confirmed = {assignment.role for assignment in unit.assignments.values() if assignment.done}
    if is_serving:
        return LocalState.ACTIVE if ACTIVE in confirmed else None
    is_changing = any(
        assignment.may_be_active or not assignment.done for assignment in unit.assignments.values()
    )
    if is_changing or unit.mode is Mode.HOLD or table.phase is not Phase.WORKING:
        return None
    is_unfit = table.fitness.get(config.number, FIT).reason
    if is_unfit or table.units[config.number].fault or table.nodes[config.nodeid].fault:
        return LocalState.FAILED
    if next(table.own_obstacles(config), None) is not None:
        return LocalState.STOPPED
    if config.replica is not None and STANDBY in confirmed:
        return LocalState.STANDBY
    if _is_stopped_on_all_nodes(unit):
        return LocalState.STOPPED
    return LocalState.STANDBY if config.replica is None else None


def _is_stopped_on_all_nodes(unit: LocalUnit) -> bool:
    """Return True if an operator has stopped the service, or one that it needs.

    `service stop` locks the service's instances, which are no obstacle of any single unit.
    """
    table = unit.env.host.table
    instances = [table.cluster.instances[number] for number in unit.group.instances]
    return bool(instances) and all(is_stopped_on_purpose(table, instance) for instance in instances)


def stop_cause(unit: LocalUnit, *, is_leaving: bool) -> StopCause:
    """Return why a service is stopped on this node. `is_leaving` is True while the daemon shuts down."""
    if is_leaving or unit.env.host.table.is_losing_quorum:
        return StopCause.SHUTDOWN
    if unit.records.is_removed or not unit.group.enabled:
        return StopCause.OPERATOR
    is_locked = any(scope in unit.env.host.table.admin for scope in scopes(unit.config))
    return StopCause.OPERATOR if is_locked or _is_stopped_on_all_nodes(unit) else StopCause.FAULT


@dataclass(slots=True)
class _Watched:
    unit: LocalUnit
    state: LocalState | None = None
    """The state for which hooks were queued last, or None if the service has not had one yet."""
    is_silent: bool = False
    """True until the first state is known, if the service had that state before a reload added the hooks."""
    promotions: int = 0
    """The replica's `ReplicaRole.promotions` at its latest state."""
    run: str = ""
    """The latest known `ServerState.run` of the primary since that promotion."""

    def note_primary(self) -> bool:
        """Return True once for each promotion or start of a primary, when the service runs again."""
        unit = self.unit
        if unit.mode is not Mode.RUN or unit.is_left_to_owner or not (unit.is_complete and unit.is_available):
            return False
        server = unit.position.state
        run = server.run if server is not None and server.is_writable else ""
        is_promoted = self.promotions != unit.role.promotions
        has_restarted = bool(run and self.run) and run != self.run
        self.promotions = unit.role.promotions
        self.run = run if is_promoted else run or self.run
        return is_promoted or has_restarted


class Hooks:
    """Queues a service's hooks whenever its state on this node changes, and runs them in order."""

    def __init__(self, context: Context, status: NodeStatus, origin: Callable[[], Origin]) -> None:
        self._context = context
        self._status = status
        self._origin = origin
        self.runner = Runner(context, "hook")
        self._watched: dict[int, _Watched] = {}
        """The local units that have hooks, by number."""
        self._removed: list[_Watched] = []
        """The units with hooks that a reload has removed, until they have stopped."""
        self._units: set[LocalUnit] = set()
        """All local units of the current amf.conf."""
        self._queues: dict[str, deque[tuple[Hook, Command]]] = {}
        """The waiting hooks by service. No queue is empty."""

    @property
    def is_in_use(self) -> bool:
        """True if a hook may become due."""
        return bool(self._watched or self._removed)

    @property
    def is_busy(self) -> bool:
        """True while a hook is waiting or running."""
        return bool(self._queues or self.runner.running)

    def configure(self, units: Iterable[LocalUnit]) -> None:
        """Switch to the local units of another amf.conf. Adding a hook is no change of state."""
        before = {watched.unit: watched for watched in self._watched.values()}
        self._removed += [watched for unit, watched in before.items() if unit.records.is_removed]
        units, self._watched = list(units), {}
        known, self._units = self._units, set(units)
        for unit in (unit for unit in units if unit.group.hooks):
            is_new = unit.mode is Mode.STOP or unit not in known
            self._watched[unit.config.number] = before.get(unit) or _Watched(unit, is_silent=not is_new)

    def update(self, units: Iterable[int] | None = None) -> None:
        """Queue the hooks that are due for the units with these numbers, or for all units."""
        some = self._watched if units is None else self._watched.keys() & units
        for watched in (*(self._watched[number] for number in sorted(some)), *self._removed):
            state = local_state(watched.unit)
            # Every unit is stopped while the daemon starts.
            is_silent = watched.is_silent or (watched.state, state) == (None, LocalState.STOPPED)
            if state is LocalState.ACTIVE and watched.note_primary():
                watched.state = None
            if state is not None and is_silent:
                watched.state, watched.is_silent = state, False
            elif state is not None:
                self._enter(watched, state)
        self._removed = [removed for removed in self._removed if removed.unit.is_busy]
        self.start_next()

    def on_unit_failed(self, number: int) -> None:
        """Handle a failure. The table does not show it if the unit stays eligible."""
        if number in self._watched:
            self._enter(self._watched[number], LocalState.FAILED)

    def _enter(self, watched: _Watched, state: LocalState) -> None:
        if state is watched.state:
            return
        watched.state, watched.is_silent, group = state, False, watched.unit.group
        watched.promotions = watched.unit.role.promotions
        watched.run = ""
        priority = LOWEST_PRIORITY + group.units[::-1].index(watched.unit.config.number)
        cause = None
        if state is LocalState.STOPPED:
            cause = stop_cause(watched.unit, is_leaving=self._status.is_leaving)
        for hook in (hook for hook in group.hooks if hook.state in (state, None)):
            queue = self._queues.setdefault(group.label, deque())
            queue.append((hook, hook_command(hook, group.label, state, cause, priority, self._origin())))
            if len(queue) > HOOKS_QUEUED_MAX:
                self._log_failure(group.label, queue.popleft()[0], f"{len(queue)} newer hooks are waiting")

    def start_next(self) -> None:
        """Start waiting hooks, at most one for each service."""
        runner = self.runner
        while len(runner.running) < HOOKS_RUNNING_MAX:
            service = next((queued for queued in self._queues if queued not in runner.running), None)
            if service is None:
                return
            hook, command = self._queues[service].popleft()
            if not self._queues[service]:
                del self._queues[service]
            runner.run(service, command, hook.timeout, partial(self._on_done, service, hook))

    def _on_done(self, service: str, hook: Hook, result: Ran) -> None:
        if problem := problem_of(result):
            self._log_failure(service, hook, problem)
        self.start_next()

    def _log_failure(self, service: str, hook: Hook, problem: str) -> None:
        key = f"on_{hook.state.value if hook.state else 'change'}"
        self._context.log(LOG_ERR, f"Hook {key} of {service} failed: {problem}")
