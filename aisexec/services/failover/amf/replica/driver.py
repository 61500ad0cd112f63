"""The driver that promotes and demotes a replica, and announces each operation to the other copies.

A daemon that restarts while a change is deferred *inherits* the primary, and does not know its old
parameters. Only the guard's stop command has them, and all other actions get the new ones. A probe therefore
precedes pre-demote. Unless it finds a promoted resource, `demote` is skipped, and post-demote follows the
stop.

A `prepare` command may wait for the primary, so nothing else may wait for it, and it is not queued with the
agent's actions. Unlike `start`, it is cancelled when the replica is no longer wanted, when its step changes,
and when the primary that it was notified of has lost that role.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.exit_limits import RECEIPT_WAIT_MAX
from aisexec.services.base.programs import Command
from aisexec.services.failover.amf.drivers import ocf, replicas
from aisexec.services.failover.amf.drivers.agent import AgentDriver
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import Mode, UnitEnvironment
from aisexec.services.failover.amf.drivers.ocf import Action
from aisexec.services.failover.amf.drivers.replicas import Notification
from aisexec.services.failover.amf.messages import NotifyAgents
from aisexec.services.failover.amf.positions import database_of
from aisexec.services.failover.amf.replica.own_attributes import (
    OwnLastPosition,
    OwnView,
    PendingNotifications,
)
from aisexec.services.failover.amf.replica.role import Change, ReplicaRole
from aisexec.services.failover.amf.reports import Current
from aisexec.services.failover.amf.table.promotions import Promotion, promotions
from aisexec.services.failover.amf.table.records import ACTIVE

NOTIFY_DELIVERY_TIME: Final = 1.0
"""Seconds added to an agent's notify timeout, for the messages to and from the other nodes."""


class ReplicaDriver(AgentDriver):
    """Runs all OCF agents of a unit. One that is neither promotable nor a clone gets no further actions."""

    def __init__(self, env: UnitEnvironment, role: ReplicaRole, inherited: Callable[[], Set[str]]) -> None:
        super().__init__(env)
        self._role = role
        self._inherited = inherited
        self.preparing_for: list[str] | None = None
        """The primaries that the running `prepare` command was notified of, or None if none runs."""
        self.view = OwnView(env)
        self.pending = PendingNotifications(env)
        self.last_position = OwnLastPosition(env)
        self.left_behind: frozenset[int] = frozenset()
        """The nodes that lack that position, while the demotion waits for them to become stale."""
        self.awaits_first_promotion = False
        """True if the replica has started without a primary, and has had no pre-promote since."""
        self.is_prepared_for_demotion = False
        """True if the replica's own pre-demote has succeeded since its latest demotion began."""

    # Starting and stopping.

    @property
    def other_primaries(self) -> list[str]:
        """The other nodes that are, or are about to become, a primary.

        A primary that restarts in place is left out, because its `prepare` command would wait for itself.
        """
        unit = self._env.unit
        active = replicas.nodes_with_role(self._env.host.table, unit, ACTIVE, confirmed=False)
        return [node for node in active if node != unit.node]

    @property
    def prepares_in_vain(self) -> bool:
        """True if a `prepare` command runs, and may be waiting for a primary that no longer exists."""
        return bool(self.preparing_for) and set(self.other_primaries).isdisjoint(self.preparing_for or ())

    def _stop_stray(self, component: Component) -> Task:
        self._forget_primaries(component)
        return super()._stop_stray(component)

    def stop_stray_command(self, component: Component, timeout: float, *, keeps: bool = False) -> Command:
        """For a replica, the command first runs the agent's notify action, as in a Pacemaker recovery.

        That lets the agent repair the crashed resource, so that the stop action can shut it down cleanly.
        """
        command = super().stop_stray_command(component, timeout, keeps=keeps)
        if not (component.promotes and self.is_notified(component)):
            return command
        unit = self._env.unit
        table = self._env.host.table
        notification = Notification(unit.node, "stop", is_after=False)
        variables = replicas.notification_variables(table, unit, component, notification, has_failed=True)
        return ocf.with_notification(command, variables)

    def _prepare(self, component: Component) -> Task:
        self.preparing_for = self.other_primaries
        try:
            return (yield from super()._prepare(component))
        finally:
            self.preparing_for = None

    def _prepare_command(self, component: Component) -> Command:
        command = super()._prepare_command(component)
        return command._replace(env={**command.env, "SA_AMF_ACTIVE_NODE": " ".join(self.other_primaries)})

    def _run_start(self, component: Component) -> Task:
        is_announced = yield from self._notify_before(component, "start")
        named = self._confirmed_promotions(component)
        if problem := (yield from super()._run_start(component)):
            return problem
        if named := named & self._confirmed_promotions(component):
            self.view.on_notified(named)
        if component.promotes:
            self.awaits_first_promotion = not named
        self._notify_after(component, "start", is_announced=is_announced)
        return ""

    def stop_timeout(self, component: Component) -> float:
        is_promoted = self._is_promoted(component)
        demotion = self._timeout(component, "demote", ocf.START_TIMEOUT) if is_promoted else 0.0
        receipt = RECEIPT_WAIT_MAX if is_promoted and database_of(component) else 0.0
        return demotion + receipt + super().stop_timeout(component)

    def stop(self, component: Component) -> Task:
        return self._announce_stop(component, super().stop(component))

    def stop_inherited(self, component: Component) -> Task:
        stop = super().stop_inherited(component)
        return self._announce_stop(component, stop) if self.has_notify_action(component) else stop

    def _announce_stop(self, component: Component, stop: Task) -> Task:
        self._unwatch(component)  # an exit during the notification is no failure
        is_announced = yield from self._notify_before(component, "stop")
        if not (problem := (yield from stop)):
            self._forget_primaries(component)
            if self._role.is_post_demote_pending and component.promotes:
                self._notify_after(component, "demote", is_announced=is_announced)
            self._notify_after(component, "stop", is_announced=is_announced)
        return problem

    # An inherited replica. Only the guard's stop command has the parameters with which it runs.

    def action_command(self, component: Component, action: Action, *, keeps: bool = False) -> Command:
        return self._keep_old_stop(component, super().action_command(component, action, keeps=keeps))

    def _keep_old_stop(self, component: Component, command: Command) -> Command:
        is_inherited = command.ending and component.name in self._inherited()
        return command._replace(ending=()) if is_inherited else command

    def _can_reach(self, component: Component) -> Task:
        """Return True unless the primary is inherited, and the agent's new parameters do not lead to it."""
        if component.name not in self._inherited():
            return True
        return (yield from self._probe(component)).status in ocf.PROMOTED

    # The role.

    def readopt(self, component: Component) -> Task:
        """Also ask the agent for the role of a replica."""
        yield from super().readopt(component)
        if component.promotes:
            probe = yield from self._probe(component)
            if probe.status in ocf.PROMOTED:
                self._role.apply(Change.FOUND_PRIMARY, component.name)
            elif probe.status in (*ocf.RUNNING, ocf.NOT_RUNNING):  # other results say nothing about the role
                self._role.apply(Change.FOUND_UNPROMOTED)

    def read_missing_metadata(self, component: Component) -> Task:
        """Let a replica that has not been re-adopted take part in the notifications of its own stop."""
        if component.name not in self._metadata and self._env.host.mode is Mode.RUN:
            yield from self._read_metadata(component)

    def announce(self, component: Component, operation: str) -> Task:
        """Notify all replicas of an operation, for a caller that then passes `is_announced`."""
        return self._notify_before(component, operation)

    def promote(self, component: Component, *, is_announced: bool) -> Task:
        """Promote a replica whose role is PROMOTING."""
        timeout = self._timeout(component, "promote", ocf.START_TIMEOUT)
        self._clear_view(component)
        self.last_position.withdraw()
        if not (is_announced and self.has_notify_action(component)):
            is_announced = yield from self._notify_before(component, "promote")
        result = yield from self._act(component, Action("promote", timeout), keeps=True)
        if result.status:
            self._role.apply(Change.FAILED)
            return self._describe(result, "promote", timeout, "timeouts")
        if self.has_notify_action(component):
            self.view.on_promoted()
            self.pending.replace({})
        else:
            self._forget_primaries(component)
        self._notify_after(component, "promote", is_announced=is_announced)
        self._role.apply(Change.SUCCEEDED)
        return ""

    def demote(self, component: Component, await_replicas: Callable[[], Task]) -> Task:
        """Demote a replica, which counts as promoted until the action and `await_replicas` have ended."""
        yield from self.read_missing_metadata(component)
        # The probe comes first, because some agents demote in the notification.
        can_reach = yield from self._can_reach(component)
        timeout = self._timeout(component, "demote", ocf.START_TIMEOUT)
        self._role.apply(Change.BEGIN_DEMOTION, component.name)
        self.is_prepared_for_demotion = False
        is_announced = yield from self._notify_before(component, "demote")
        if not can_reach:  # the action could report success while the primary goes on writing
            self._role.apply(Change.ACTION_SKIPPED)
            return ""
        self._role.apply(Change.ACTION_BEGAN)
        result = yield from self._act(component, Action("demote", timeout), keeps=True)
        self._role.apply(Change.ACTION_ENDED)
        problem = self._describe(result, "demote", timeout, "timeouts") if result.status else ""
        if problem := problem or (yield from self._probe_if_unprepared(component)):
            # Post-demote ends the replication in some agents, so it waits until the stop ends all writes.
            # Even a server that has died may return before that, as under mysqld_safe.
            self._role.apply(Change.FAILED)
            return problem
        yield from await_replicas()
        self._forget_primaries(component)
        self._notify_after(component, "demote", is_announced=is_announced)
        self._role.apply(Change.SUCCEEDED)
        return ""

    def _probe_if_unprepared(self, component: Component) -> Task:
        """Return a problem if a replica has missed its pre-demote, and is no standby after its demotion.

        MariaDB's agent ends the writes in that notification, and its demote action succeeds regardless.
        """
        is_stopping_all = self._env.host.mode is Mode.STOP  # the other nodes wait for the stop
        if self.is_prepared_for_demotion or is_stopping_all or not self.has_notify_action(component):
            return ""
        probe = yield from self._probe(component)
        return "" if probe.status in ocf.RUNNING else ocf.describe_result(probe)

    def confirm_demotion(self, component: Component) -> Task:
        """Monitor a demoted replica. Unless it runs as a standby, it counts as promoted again."""
        if problem := (yield from self.check_now(component)):
            self._role.apply(Change.FOUND_PRIMARY, component.name)
        return problem

    def primary_check_period(self, component: Component) -> float:
        """Return the seconds between two monitors of the component where it is promoted."""
        metadata = self._metadata.get(component.name, "")
        check = ocf.with_agent_timeouts(component, metadata, promoted=True).check
        assert check is not None, "every agent has a monitor"
        return check.period

    def _is_promoted(self, component: Component) -> bool:
        return self._role.may_write and component.name == self._role.name

    def _clear_view(self, component: Component) -> None:
        if component.promotes:
            self.view.clear(is_notified=self.has_notify_action(component))

    def _forget_primaries(self, component: Component) -> None:
        """Record that a replica is no primary, and has run beside none."""
        if component.promotes:
            self._clear_view(component)
            self.pending.replace({})

    def _confirmed_promotions(self, component: Component) -> set[Promotion]:
        """Return the promotions that the variables of a start action and crm_mon would name now."""
        if not (component.promotes and self.has_notify_action(component)):
            return set()
        table = self._env.host.table
        actives = (number for instance in self._group.instances for number in table.actives(instance))
        nodes = {table.cluster.units[number].nodeid for number in actives} - {self._env.unit.nodeid}
        return {promotion for promotion in promotions(table, self._group) if promotion.nodeid in nodes}

    # Notifications.

    def is_notified(self, component: Component) -> bool:
        """Return True if the component's agent takes part in the notifications of its service."""
        return component.wants_notifications and replicas.is_clone(self._group, component)

    def has_notify_action(self, component: Component) -> bool:
        """Return True if the agent takes part in notifications, and its metadata has that action."""
        return self.is_notified(component) and bool(self._notify_timeout(component))

    def notify_command(self, component: Component, notification: Notification) -> tuple[Command, float]:
        """Return the command and timeout of an agent's notify action."""
        timeout = self._notify_timeout(component)
        unit = self._env.unit
        table = self._env.host.table
        assert timeout, "the caller has tested `has_notify_action`"
        has_failed = component.name in self._env.faults
        variables = replicas.notification_variables(
            table, unit, component, notification, has_failed=has_failed
        )
        component = self._with_variables(component)
        action = Action("notify", timeout)
        # The agent's notify action might restart a failed resource, so that it can be stopped cleanly.
        # `keeps` makes the guard track the processes of that resource instead of killing them.
        # It also makes the next daemon's actions wait. Otherwise a slow post-demote could outlast this
        # daemon, and end the replication that a later post-promote has set up.
        keeps = has_failed or notification.name == "post-demote"
        command = ocf.build_command(component, unit.node, action, variables, keeps=keeps)
        return self._keep_old_stop(component, command), timeout

    def _notify_timeout(self, component: Component) -> float:
        """Return the timeout of the agent's notify action, or 0 if it has no such action."""
        actions = ocf.parse_actions(self._metadata.get(component.name, ""))
        return self._timeout(component, "notify", ocf.NOTIFY_TIMEOUT) if "notify" in actions else 0.0

    def _should_notify(self, component: Component) -> bool:
        return self.has_notify_action(component) and self._env.host.mode is Mode.RUN

    def _notify_before(self, component: Component, operation: str) -> Task:
        """Announce an operation to the agents of all replicas, and wait for them or for the timeout.

        Return True if the operation has been announced.
        """
        if not self._should_notify(component):
            return False
        host = self._env.host
        number = self._env.waiter.expect()
        host.dispatcher.set_timeout(number, self._notify_timeout(component) + NOTIFY_DELIVERY_TIME)
        host.notifier.announce(number, self._group.units, self._notification(operation, number))
        try:
            yield
        finally:
            host.notifier.end_request(number)
        return True

    def _notify_after(self, component: Component, operation: str, *, is_announced: bool) -> None:
        # An announced operation may end during the HOLD of a reload or a new ring.
        host = self._env.host
        if self._should_notify(component) or (is_announced and host.mode is Mode.HOLD):
            host.reports.post(NotifyAgents, self._notification(operation, 0))

    def _notification(self, operation: str, request: int) -> Current:
        env = self._env
        after = not request
        return lambda: (
            None
            if env.host.is_for_removed_units
            else NotifyAgents(env.unit.number, operation, after, request)
        )
