"""Delays the shutdown of a primary's node while the replica that could succeed it is on its way.

A promotion makes the old primary stale until it follows the new one. A shutdown in between would take the
only current copy away.

The delay is at most two minutes.
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.config.types.cluster import Group, Unit
from aisexec.exit_limits import SUCCESSOR_WAIT_MAX
from aisexec.services.base.exit import ExitWait, Reason
from aisexec.services.failover.amf.messages import WaitReason
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.dependencies import planned_units
from aisexec.services.failover.amf.table.promotions import is_untold
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY
from aisexec.services.failover.amf.table.state import Table


class Successors:
    """Follows the local primaries whose service was still starting when the shutdown was requested."""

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
    return not table.is_confirmed(group) or any(is_untold(table, unit) for unit in sound)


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
    told = (other for other in replicas if not is_untold(table, other))
    has_successor = any(other.number in following and other.nodeid in current for other in told)
    return bool(replicas) and not has_successor
