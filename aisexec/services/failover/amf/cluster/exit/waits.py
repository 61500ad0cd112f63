"""Decides how long a daemon that has been told to exit waits for the actions of its services.

Every action has a timeout of its own, so the daemon waits for its end and does not estimate it. Only retries
could go on for ever. The daemon therefore stops waiting after a failure.

The daemon extends systemd's TimeoutStopSec meanwhile. A restart also waits for demotions, and for a move to
this node, but not for a service that fails. After a failed stop or an expired lease, the shutdown ends 60
seconds after it began. If no stop has failed by then, the remaining `stop` timeouts are added.

During a membership change, the daemon waits so that it can announce its shutdown: one minute, or five for a
restart or a shutdown that takes quorum. If delivery is stalled, or the members have not yet agreed to renew
the leases, it waits only a second.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from aisexec.config.types.cluster import Group, Unit
from aisexec.exit_limits import GAP_MAX, SUCCESSOR_WAIT_MAX, SYNC_WAIT
from aisexec.services.base.exit import ExitWait, Reason, Stage
from aisexec.services.failover.amf.cluster.exit.progress import Progress
from aisexec.services.failover.amf.cluster.exit.restart_moves import RestartMoves
from aisexec.services.failover.amf.cluster.restarts import restart_obstacle
from aisexec.services.failover.amf.cluster.status import Lifecycle, NodeStatus
from aisexec.services.failover.amf.cluster.supervisor import Supervisor
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import WaitReason
from aisexec.services.failover.amf.runner.inventory import State
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.demotions import awaits_predecessor
from aisexec.services.failover.amf.table.dependencies import planned_units
from aisexec.services.failover.amf.table.promotions import awaits_notification
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY
from aisexec.services.failover.amf.table.state import Table


class ExitWaits:
    """AMF's answer to `Service.exit_waits`. Only `note_progress` starts a clock."""

    def __init__(
        self, status: NodeStatus, local: LocalUnits, takeover: Takeover, supervisor: Supervisor
    ) -> None:
        self._status = status
        self._local = local
        self._context = local.host.context
        self._takeover = takeover
        self._supervisor = supervisor
        self._progress = Progress(self._context)
        self._successors: Successors | None = None
        self.restart_moves = RestartMoves(status, local, takeover)

    def note_progress(self, stage: Stage) -> None:
        """Start and renew the clocks of a stage."""
        if stage is Stage.WORKING:
            self._note_work()
        elif stage is Stage.STOPPING:
            if self._awaits_guard and not self._supervisor.last_vote.is_waiting:
                self._progress.begin()
            exit_status = self._context.exit_status
            exit_status.progressed_at = self._last_progress()
            exit_status.stop_timeout = lambda: self._local.stop_timeout

    def of(self, stage: Stage) -> Iterator[ExitWait]:
        """Yield the waits of a stage."""
        is_restarting = self._context.machine.is_restarting
        if stage is Stage.TRANSFERRING:
            # A restart would stop the services only because a member's hello is still to come.
            if is_restarting and self._local.is_busy and not self._supervisor.readoption.has_all_hellos:
                yield ExitWait(Reason.HELLOS)
        elif stage is Stage.PREPARING:
            if is_restarting and self.restart_moves.wait is not None:
                yield self.restart_moves.wait
        elif stage is Stage.WORKING:
            yield from self._waits_for_work()
        elif stage is Stage.STOPPING:
            yield from self._waits_for_stops()

    # Before `on_leaving`. The node works as usual meanwhile, so that no failover waits.

    def _note_work(self) -> None:
        in_maintenance = self._supervisor.maintenance.read()
        if not self._keeps_services:
            if self._successors is None and not in_maintenance:
                self._successors = Successors(self._local)
        elif not self._has_failed:
            self._progress.begin()
            if self._acting_unit() is not None:
                self._progress.note()

    def _waits_for_work(self) -> Iterator[ExitWait]:
        """Wait while the daemon would leave a service within a task, or without a current replica."""
        if self._has_failed:
            return
        if not self._keeps_services:
            if self._successors is not None and not self._supervisor.maintenance.is_stored_as_on:
                yield from self._successors.waits()
        elif (unit := self._acting_unit()) is not None:
            yield ExitWait(Reason.ACTION, unit.group.label)
        elif any(map(_has_work_ahead, self._sound_units())):
            yield ExitWait(Reason.NEXT_ACTION, until=self._progress.idle_since + GAP_MAX)

    @property
    def _keeps_services(self) -> bool:
        """True if the exit is going to leave the services running."""
        in_maintenance = self._supervisor.maintenance.is_stored_as_on
        may_keep = in_maintenance or self._context.machine.is_restarting
        return may_keep and not restart_obstacle(self._local, self._takeover, in_maintenance=in_maintenance)

    def _sound_units(self) -> Iterator[LocalUnit]:
        """Yield the units that have not failed during the wait."""
        known = *self._local.occupied, *self._local.neighbours.units.values()
        return (unit for unit in dict.fromkeys(known) if unit.failed_at < self._progress.began_at)

    def _acting_unit(self) -> LocalUnit | None:
        return next(filter(_is_acting, self._sound_units()), None) or self._target_of_move()

    def _target_of_move(self) -> LocalUnit | None:
        """Return a unit that takes over when a stop has ended. Its service would otherwise go elsewhere."""
        table = self._status.table
        if self._local.host.mode is not Mode.RUN or table.maintenance:
            return None
        began_at = self._progress.began_at
        units = (unit for unit in self._local.neighbours.units.values() if unit.failed_at < began_at)
        return next((unit for unit in units if awaits_predecessor(table, unit.config)), None)

    # After `on_leaving`.

    def _waits_for_stops(self) -> Iterator[ExitWait]:
        """Wait for the stops, and for `NodeLeaving`, without which the members take the node for lost."""
        if self._supervisor.last_vote.is_waiting:
            yield ExitWait(Reason.LAST_VOTE)
        if self._awaits_guard:
            yield ExitWait(Reason.GUARD, until=self._progress.idle_since + GAP_MAX)
        if self._status.is_leaving and not self._supervisor.node_reports.has_left:
            if self._local.is_busy:
                yield ExitWait(Reason.SERVICES)
            elif self._can_announce_soon:
                yield ExitWait(Reason.ANNOUNCEMENT)

    @property
    def _awaits_guard(self) -> bool:
        """True if the members await `NodeLeaving`, which the node cannot send before the guard's report."""
        if self._status.lifecycle is not Lifecycle.STARTING_STOP_DEFERRED:
            return False
        is_awaited = self._takeover.ledger.has_provider and len(self._context.members) > 1
        return is_awaited and self._can_announce_soon

    @property
    def _can_announce_soon(self) -> bool:
        """True if `NodeLeaving` can be sent, or is worth the wait, as when several nodes stop together."""
        status = self._status
        if status.synchronised:
            return True
        if status.awaits_ledger_since is not None:
            return self._context.now < status.awaits_ledger_since + SYNC_WAIT
        # An earlier ring's announcement holds until this node is in an open term, so it is safe to leave now.
        is_unannounced = status.lifecycle is not Lifecycle.LEFT
        is_recent = self._context.now < status.synchronised_until + SYNC_WAIT
        return is_unannounced and (is_recent or self._takeover.ledger.is_sync_harmless)

    def _last_progress(self) -> float:
        """Note whether the shutdown waits for an action. Return when it last did, or -inf after a failure."""
        if self._supervisor.last_vote.is_waiting:  # a failure of one service must not get the others killed
            self._progress.note()
            return self._progress.noted_at
        if self._has_failed or not self._status.is_leaving:
            return -inf
        if any(map(_is_acting, self._local.occupied)) or self._supervisor.handover.awaits_action:
            self._progress.note()
        return self._progress.noted_at

    @property
    def _has_failed(self) -> bool:
        """True if a stop has failed, the lease has expired or the guard has died."""
        host = self._local.host
        is_guard_serving = host.has_guard_report and host.guard_stop_failure is None
        owes_idle = self._supervisor.node_reports.owes_idle
        return bool(self._local.inventory.stuck) or owes_idle or not is_guard_serving


def _has_work_ahead(unit: LocalUnit) -> bool:
    """Return True if a unit is within a task, is about to start a step, or has yet to confirm its role."""
    has_pending_role = any(has.role is ACTIVE and not has.done for has in unit.assignments.values())
    wait = unit.neighbours.waits.get(unit)
    # A unit that restarts in place has a confirmed role. If it ran nothing at the exit, it would lose that.
    is_about_to_start = unit.has_failed_without_leader or (wait and wait.reason is WaitReason.UNCHECKED)
    return has_pending_role or bool(is_about_to_start or unit.env.waiter.awaited)


def _is_acting(unit: LocalUnit) -> bool:
    """Return True while a unit waits for something that has a timeout, and not for another unit."""
    if unit.is_in_maintenance and unit.env.first_check_problem:
        return False  # this wait has no deadline, and the guard keeps the step
    is_backing_off = unit.starting is not None and unit.starting.name not in unit.running
    if unit.env.waiter.awaited and not is_backing_off and unit not in unit.neighbours.waits:
        return True
    return any(record.state is State.STOPPING for record in unit.records.unowned)


class Successors:
    """Delays the shutdown of a primary's node while the replica that could succeed it is on its way.

    A promotion makes the old primary stale until it follows the new one. A shutdown in between would take the
    only current copy away.

    The delay is at most two minutes.

    It follows the local primaries whose service was still starting when the shutdown was requested.
    """

    def __init__(self, local: LocalUnits) -> None:
        self._local = local
        self._asked_at = local.host.context.now
        table = local.host.table
        # A replica that runs and is still stale may stay so, and must not delay every shutdown.
        units = local.neighbours.units.values()
        self._units = [unit for unit in units if _is_settling(table, unit.group)]

    def waits(self) -> Iterator[ExitWait]:
        """Yield one wait that names all services without a successor, if there are any."""
        table = self._local.host.table
        sound = filter(self._is_sound, self._units)
        if services := [unit.group.label for unit in sound if _expects_successor(table, unit.config)]:
            yield ExitWait(Reason.SUCCESSOR, ", ".join(services), self._asked_at + SUCCESSOR_WAIT_MAX)

    def _is_sound(self, unit: LocalUnit) -> bool:
        """Return False if the unit is removed, has failed meanwhile, or waits without a timeout."""
        wait = unit.neighbours.waits.get(unit)
        is_blocked = wait is not None and wait.reason not in (WaitReason.REPLICA_RECORD, WaitReason.UNCHECKED)
        return not (is_blocked or unit.records.is_removed) and unit.failed_at < self._asked_at


def _is_settling(table: Table, group: Group) -> bool:
    """Return True if a role is changing, or a replica is about to follow the primary."""
    units = (table.cluster.units[number] for number in group.units)
    # A notification that is overdue may never succeed.
    sound = (unit for unit in units if unit.number not in table.troubles)
    return not table.is_confirmed(group) or any(awaits_notification(table, unit) for unit in sound)


def _expects_successor(table: Table, unit: Unit) -> bool:
    """Return True if a unit is the primary, and has planned replicas of which none could take over yet."""
    group = table.cluster.groups[unit.group]
    if not table.guards_replicas(group):
        return False
    (instance,) = group.instances
    assignments = table.assignments[instance]
    if unit.number not in assignments or assignments[unit.number].role is not ACTIVE:
        return False
    planned = (table.cluster.units[number] for number in planned_units(group, table.plan, STANDBY))
    replicas = [other for other in planned if other.nodeid in table.present and not table.is_stalled(other)]
    following = {number for number, has in assignments.items() if has.role is STANDBY and has.done}
    current = table.replica_record(group).current
    notified = (other for other in replicas if not awaits_notification(table, other))
    has_successor = any(other.number in following and other.nodeid in current for other in notified)
    return bool(replicas) and not has_successor
