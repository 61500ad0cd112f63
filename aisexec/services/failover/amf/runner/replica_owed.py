"""Tells a replica that its primary has been demoted, and that a lost primary has stopped.

Agents end the replication in post-demote, and MariaDB's resets the relay log. So that notification has to
precede a promotion, and must not reach a replica whose primary may still write, or that has not applied all
that it can get. A lost node sends no notification, and a restarting daemon misses those that are sent. Each
node therefore compares what its replica is owed with the table.

A replica gets no post-demote while its primary may still accept writes. For a lost node, it waits for the
fence or the lease. <!-- promise: amf-no-early-post-demote --> The notification is also owed after a failed
demotion.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.services.base.programs import NODE_CHECK_PREFIX, Ran
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.drivers.replicas import Notification
from aisexec.services.failover.amf.messages import Wait, WaitReason
from aisexec.services.failover.amf.positions import mariadb
from aisexec.services.failover.amf.replica.own_attributes import END_OF_PRIMARY
from aisexec.services.failover.amf.replica.poller import ANSWER_TIME
from aisexec.services.failover.amf.runner.replica_backlog import ExtraQueries
from aisexec.services.failover.amf.runner.replica_failed_checks import FailedChecks
from aisexec.services.failover.amf.runner.replica_notify import run_notify_action
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.last_position import has_applied_all
from aisexec.services.failover.amf.table.positions import uses_positions
from aisexec.services.failover.amf.table.promotions import possible_primaries
from aisexec.services.failover.amf.table.records import Phase
from aisexec.services.failover.amf.table.state import has_single_active

PRIMARY_END_TIME: Final = 10.0
"""Seconds for a crashed primary's monitor, demotion and stop."""

QUIET_TIME: Final = 5.0
"""The seconds for which a replica has to read nothing, before post-demote counts as done without its end."""


class FormerPrimaries:
    """Runs the owed notify actions of a unit's replica. Calls `on_change` when one has ended."""

    def __init__(self, unit: LocalUnit, on_change: Callable[[], None]) -> None:
        self._unit = unit
        self._owed = unit.agent.pending
        self._on_change = on_change
        self._queued: set[tuple[int, str]] = set()
        """The node and the operation of each owed notification whose action has not ended yet."""
        self._announced: set[int] = set()
        """The nodes that have announced their demotion, while the replica is not ready for post-demote."""
        self._extra_queries = ExtraQueries(unit)
        self._failed_checks = FailedChecks(unit)
        self._recovery_at: float | None = None
        """When a replica's failure counts as its own, if its primary is still a member and the primary."""
        self._timeouts = 0
        """How often the owed post-demote has timed out."""
        self._is_forced = False
        """True if an operator has accepted data loss during that action. The record shows it only briefly."""

    def update(self) -> None:
        """Note the primaries that the replica may follow, and notify it of those that have ended."""
        unit = self._unit
        # A replica that is still starting may follow a primary already.
        if not (unit.replica and unit.is_running_standby and unit.agent.has_notify_action(unit.replica)):
            self._announced.clear()
            return
        self._note_primaries()
        self._extra_queries.update()
        self._notify_announced()
        if self._queued:
            self._is_forced |= unit.env.host.table.replica_record(unit.group).forced
        elif not any("demote" in operations for operations in self._owed.current.values()):
            self._timeouts = 0
            self._is_forced = False
        if self._owed.current and self._knows_all_primaries:
            self.notify()

    @property
    def is_notifying(self) -> bool:
        """True while an owed notification's action runs or is queued."""
        return bool(self._queued)

    @property
    def delays_promotion(self) -> bool:
        """True until the replica has had the notifications that `notify` runs or holds back."""
        is_owed = self._announced or any("demote" in owed for owed in self._owed.current.values())
        return self.is_notifying or bool(is_owed and not self._has_applied_all)

    @property
    def wait(self) -> Wait | None:
        """The wait of a promotion while post-demote is repeated."""
        if not self._timeouts:
            return None
        detail = f"attempt {self._timeouts + 1} is running"
        return Wait(WaitReason.POST_DEMOTE, self._unit.config.nodeid, self._unit.group.label, detail)

    def notify(self) -> None:
        """Queue the notifications about each node that the table no longer shows as possibly active."""
        unit = self._unit
        if not unit.takes_notifications:
            return
        if self._timeouts and (unit.is_winding_down or unit.mode is Mode.STOP):
            return  # a repetition would delay the stop
        if not self._has_applied_all:
            return
        table = unit.env.host.table
        for nodeid, operations in self._owed.current.items():
            former = table.ties.units.get((unit.config.group, nodeid))
            if former and table.may_be_active(former.number):
                continue
            is_lost = nodeid not in table.present
            if not is_lost:  # a member's replica may go on running, or may have started again
                self._owed.discard(nodeid, "stop")
            for operation in operations:
                if is_lost or operation == "demote":
                    self._run(nodeid, operation, is_lost=is_lost)

    def on_demotion_announced(self, nodeid: int) -> bool:
        """Handle the message that follows a demote action. Return False if no standby is concerned."""
        unit = self._unit
        if nodeid == unit.config.nodeid or not unit.takes_notifications:
            return False
        # After a merge, the demoted node may be the second of two primaries.
        if not self._has_primary_besides(nodeid):
            self._announced.add(nodeid)
            self._notify_announced()
        return True

    def _notify_announced(self) -> None:
        if self._announced and self._has_applied_all:
            while self._announced:
                self._run(self._announced.pop(), "demote", is_lost=False)

    @property
    def _has_applied_all(self) -> bool:
        return has_applied_all(self._unit.env.host.table, self._unit.config)

    def on_check_failed(self, component: Component, result: Ran) -> None:
        """Delay the recovery of a running replica that may have noticed its primary's crash first."""
        unit = self._unit
        if uses_positions(unit.env.host.table, unit.group):
            self._failed_checks.on_check_failed(component, result)
            return
        has_relay_log = component.promotes and component.known_agent.has_relay_log
        is_running = result.status == ocf.GENERIC_ERROR and not result.timed_out
        if has_relay_log and is_running and unit.takes_notifications and component.name in unit.env.faults:
            unit.env.faults[component.name] = unit.env.faults[component.name]._replace(needs_recheck=True)
            delay = unit.agent.primary_check_period(component) + PRIMARY_END_TIME
            self._recovery_at = unit.env.host.context.now + delay

    def delays_recovery(self) -> bool:
        """Return True while a failed replica may yet get the post-demote that applies its relay log."""
        unit = self._unit
        if self._failed_checks.delays_recovery():
            return True
        if self._recovery_at is not None and unit.mode is Mode.RUN and not unit.is_winding_down:
            host = unit.env.host
            primaries = {nodeid for nodeid, owed in self._owed.current.items() if "demote" in owed}
            may_have_crashed = host.context.now < self._recovery_at or not primaries <= host.table.present
            if self.is_notifying or (primaries and may_have_crashed):
                return True
        self._recovery_at = None
        return False

    def reset(self) -> None:
        """Forget the actions, because the guard has stopped everything."""
        self._queued.clear()
        self._announced.clear()
        self._failed_checks.reset()
        self._timeouts = 0
        self._is_forced = False
        self._recovery_at = None

    @property
    def _knows_all_primaries(self) -> bool:
        """True if the table knows of every primary. A daemon that has just started knows of none."""
        unit = self._unit
        table = unit.env.host.table
        if unit.mode is not Mode.RUN or unit.to_readopt or table.phase is not Phase.WORKING:
            return False
        if table.is_splitting or not table.unreported.isdisjoint(self._owed.current):
            return False
        instances = unit.group.instances
        return all(map(table.permits, instances)) and table.awaited_leftovers.keys().isdisjoint(instances)

    def _has_primary_besides(self, nodeid: int) -> bool:
        """Return True if the service allows one primary, and a node other than `nodeid` may be that."""
        unit = self._unit
        nodes = possible_primaries(unit.env.host.table, unit.group)
        return has_single_active(unit.group) and bool(nodes - {nodeid, unit.config.nodeid})

    def _note_primaries(self) -> None:
        unit = self._unit
        primaries = possible_primaries(unit.env.host.table, unit.group) - {unit.config.nodeid}
        self._announced -= primaries  # such a node has been promoted again
        if primaries:
            self._announced = {nodeid for nodeid in self._announced if not self._has_primary_besides(nodeid)}
            earlier = {
                nodeid: operations
                for nodeid, operations in self._owed.current.items()
                if not self._has_primary_besides(nodeid)
            }
            self._owed.replace(earlier | dict.fromkeys(primaries, END_OF_PRIMARY))

    def _run(self, nodeid: int, operation: str, *, is_lost: bool) -> None:
        """Queue post-`operation`. A lost node has not announced its operations, so pre- comes first."""
        if (nodeid, operation) in self._queued:
            return
        unit = self._unit
        if operation == "demote" and self._gives_up_backlog:
            self._owed.discard(nodeid, operation)
            return
        self._queued.add((nodeid, operation))
        names = {node.nodeid: node.name for node in unit.env.host.table.cluster.nodes}
        node = names.get(nodeid, str(nodeid))  # an operator may have removed the node
        if is_lost:
            # The same promotion returns if the node was released by mistake, as after a wrong confirm-off.
            unit.agent.view.forget(nodeid)
            run_notify_action(unit, Notification(node, operation, is_after=False, is_lost=True))
        notification = Notification(node, operation, is_after=True, is_lost=is_lost)
        run_notify_action(unit, notification, partial(self._on_result, nodeid, operation))

    @property
    def _gives_up_backlog(self) -> bool:
        """True if an operator has ended the wait for the relay log, which post-demote would begin again."""
        unit = self._unit
        state = unit.position.state
        is_forced = unit.env.host.table.replica_record(unit.group).forced
        has_backlog = state is not None and state.applied != state.received
        return is_forced and has_backlog and uses_positions(unit.env.host.table, unit.group)

    def _on_result(self, nodeid: int, operation: str, result: Ran) -> None:
        """Count a failed action as done too, because it must not hold up a failover."""
        if operation == "demote" and result.timed_out and self._may_repeat_post_demote:
            self._ask_about_relay_log(nodeid, [])
        else:
            self._finish(nodeid, operation, stays_owed=False)

    def _ask_about_relay_log(self, nodeid: int, earlier: list[str]) -> None:
        """Ask the server whether post-demote has anything left to do.

        The `mysql` agent waits for certain texts in the process list. They never appear once it has stopped
        the I/O thread, and MySQL has reworded them in 8.0.26. There, that thread may still be reading from
        the demoted primary, so the answer has to equal an `earlier` one.
        """
        replica = self._unit.replica
        host = self._unit.env.host
        if replica is None:  # a reload has come between the two queries
            self._finish(nodeid, "demote", stays_owed=False)
            return

        def on_answer(result: Ran) -> None:
            end = [] if result.status else mariadb.end_of_relay_log(result.output)
            if end and not earlier:
                host.dispatcher.call_later(lambda _: self._ask_about_relay_log(nodeid, end), QUIET_TIME)
                return
            is_done = bool(end) and end == earlier
            self._finish(nodeid, "demote", stays_owed=not is_done and self._may_repeat_post_demote)

        command = mariadb.agents_command(dict(replica.env), mariadb.RELAY_LOG_QUERY)._replace(leased=False)
        name = f"{NODE_CHECK_PREFIX}relay log from node {nodeid} of {replica.name}"
        host.programs.run(host.dispatcher.register(on_answer), name, command, ANSWER_TIME)

    def _finish(self, nodeid: int, operation: str, *, stays_owed: bool) -> None:
        self._queued.discard((nodeid, operation))
        if stays_owed:
            self._timeouts += 1
        else:
            self._owed.discard(nodeid, operation)
        self._on_change()

    @property
    def _may_repeat_post_demote(self) -> bool:
        """True if an action that has timed out stays owed, because the relay log has acknowledged writes."""
        replica = self._unit.replica
        if replica is None or not replica.known_agent.applies_in_post_demote:
            return False
        return not self._is_forced
