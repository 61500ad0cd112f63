"""Moves the `amf_aware` services to their standbys before the daemon announces a restart.

Their programs cannot outlast the daemon, so their units report the presence state TERMINATING. That is an
obstacle like any other, and the scheduler does the rest. The next daemon reports its own presence states.

The moves take at most 30 s. They need quorum, a ready standby and no maintenance.
"""

from __future__ import annotations

from math import inf

from aisexec.config.types.cluster import Group, Unit
from aisexec.exit_limits import HANDOVER_WAIT_MAX
from aisexec.services.base.exit import ExitWait, Reason
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY
from aisexec.services.failover.amf.table.role_checks import takeover_doubt
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.ledger.decision import Claim
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING


class RestartMoves:
    """Decides which services move, and how long the restart waits for them."""

    def __init__(self, status: NodeStatus, local: LocalUnits, takeover: Takeover) -> None:
        self._status = status
        self._local = local
        self._takeover = takeover
        self._deadline = inf
        self._has_given_up = False
        self.wait: ExitWait | None = None
        """The restart's wait for the moves, as of the latest `advance`."""

    def advance(self) -> None:
        """Begin the moves that are possible now."""
        is_moving = self._begin_moves()
        self.wait = ExitWait(Reason.MOVES, until=self._deadline) if is_moving else None

    def _begin_moves(self) -> bool:
        """Return True while the restart has to wait."""
        if self._has_given_up:  # a running action may still delay the restart
            return False
        status = self._status
        table = status.table
        host = self._local.host
        local_units = self._local.neighbours.units.values()
        units = [unit.config for unit in local_units if unit.config.is_aware_service]
        is_cut_off = status.synchronised and self._takeover.claim is Claim.NOTHING
        if not units or is_cut_off or host.mode is Mode.STOP or table.is_in_maintenance(status.nodeid):
            return False
        self._deadline = min(self._deadline, host.context.now + HANDOVER_WAIT_MAX)
        is_waiting = self._move(units)
        if is_waiting and host.context.now >= self._deadline:
            self._has_given_up = True
            text = f"Restarting although the AMF-aware services have not moved in {HANDOVER_WAIT_MAX:g} s"
            host.context.log(LOG_WARNING, text)
            return False
        return is_waiting

    def _move(self, units: list[Unit]) -> bool:
        table = self._status.table
        host = self._local.host
        if host.mode is Mode.HOLD:  # a new ring or a reload only delays the moves
            return any(unit.name in host.terminating or _is_active(table, unit) for unit in units)
        for unit in units:
            if unit.name not in host.terminating:
                self._begin(unit)
        return any(unit.name in host.terminating and _is_moving(table, unit) for unit in units)

    def _begin(self, unit: Unit) -> None:
        """Take a unit out of service. That includes a standby, so that no work moves to this node."""
        table = self._status.table
        host = self._local.host
        if _is_active(table, unit):
            group = table.cluster.groups[unit.group]
            if not _has_ready_standby(table, group) or table.maintained & _affected_groups(table, unit):
                return
            host.context.log(LOG_NOTICE, f"Moving {group.label} to its standby before the daemon restarts")
        host.terminating |= {unit.name}
        self._local.reconcile([unit.number])


def _is_active(table: Table, unit: Unit) -> bool:
    return any(assignment.may_be_active for assignment in table.unit_assignments[unit.number].values())


def _has_ready_standby(table: Table, group: Group) -> bool:
    standbys = (
        table.cluster.units[number]
        for number, assignment in table.assignments[group.instances[0]].items()
        if assignment.role is STANDBY and assignment.done
    )
    usable = (unit for unit in standbys if table.is_in_service(unit) and not takeover_doubt(table, unit))
    return any(not table.is_in_maintenance(unit.nodeid) for unit in usable)


def _affected_groups(table: Table, unit: Unit) -> set[int]:
    """Return the unit's group, and those that run `with` or `after` it, directly or not."""
    found = set[int]()
    tied = {unit.group}
    while tied:
        found |= tied
        others = (group for group in table.cluster.groups if group.number not in found)
        tied = {group.number for group in others if not found.isdisjoint(group.beside + group.needs)}
    return found


def _is_moving(table: Table, unit: Unit) -> bool:
    """Return True until the successors are active. They could not start while this node is absent."""
    if table.is_in_service(unit) or _is_active(table, unit):
        return True
    groups = _affected_groups(table, unit)
    if not groups.isdisjoint(table.dirty_groups):
        return True
    return any(_awaits_confirmation(table, table.cluster.groups[number]) for number in groups)


def _awaits_confirmation(table: Table, group: Group) -> bool:
    """Return True while a member is taking or giving up the active role in a group."""
    working = table.present - table.maintenance  # a node in maintenance confirms nothing
    for instance in group.instances:
        for number, assignment in table.assignments[instance].items():
            is_changing = not assignment.done and (assignment.role is ACTIVE or assignment.may_be_active)
            if is_changing and table.cluster.units[number].nodeid in working:
                return True
    return False
