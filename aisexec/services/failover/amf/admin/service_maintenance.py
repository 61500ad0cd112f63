"""Says which commands are refused because of the maintenance of single services (`Table.maintained`).

A command is refused if it could stop such a service, or one that it needs. `aisctl config apply` refuses a
new `with` or `after` for either, and refuses to rename a needed service or to take it from its node. A change
that would restart a service that it runs `after` on its node is deferred. If one of its own steps is removed
or changed, new steps of that kind in other services wait until the maintenance ends. A service that stops
anyway stays in maintenance wherever it starts next.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.health.targets import end_service_maintenance
from aisexec.services.failover.amf.messages import AdminCommand
from aisexec.services.failover.amf.names import units_of
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Operation, Presence

_DISTURBING = (Operation.LOCK, Operation.SHUTDOWN, Operation.RESTART, Operation.SI_SWAP, Operation.SG_ADJUST)
"""The operations that may stop a unit."""


def obstacle_to_maintenance(table: Table, group: Group) -> str:
    """Return why the maintenance of a service cannot begin, or "" if it can.

    The guard stops only what the cluster has started, so the service must be running.
    """
    units = [table.cluster.units[number] for number in group.units]
    if any(unit.is_sa_aware or not unit.nodeid for unit in units):
        return "it has AMF-aware components; put its node into maintenance instead"
    active = (table.cluster.units[unit] for instance in group.instances for unit in table.actives(instance))
    if not any(unit.nodeid in table.present for unit in active):
        return "it is not running; to work on it while it is down, run `aisctl service stop`"
    is_restarting = any(table.units[unit.number].presence is Presence.RESTARTING for unit in units)
    if is_restarting or _has_unconfirmed_role(table, group):
        return "a start or stop is in progress; repeat the command when it has finished"
    return ""


def disturbed_maintenance(table: Table, command: AdminCommand) -> str:
    """Return how a command could stop a service that is in maintenance, or "" if it could not."""
    if not table.maintained or command.operation not in _DISTURBING:
        return ""
    cluster = table.cluster
    units = (cluster.units[number] for number in units_of(cluster, command.target))
    stopped = {unit.group for unit in units if _is_working(table, unit.number)}
    for group in (cluster.groups[number] for number in sorted(table.maintained)):
        involved = with_dependencies(cluster, [group.number])
        if command.operation is Operation.SI_SWAP:  # it may have to give way to the moved service
            involved.update(*[cluster.groups[number].apart for number in involved])
        if stopped & involved:
            advice = end_service_maintenance(group).clause
            return f"{group.label} is in maintenance, and this command could stop it; {advice}"
    return ""


def _is_working(table: Table, unit: int) -> bool:
    """Return True unless the unit is idle, or is a standby that runs nothing."""
    runs_as_standby = any(component.standby for component in table.cluster.units[unit].components)
    return any(
        runs_as_standby or assignment.may_be_active for assignment in table.unit_assignments[unit].values()
    )


def _has_unconfirmed_role(table: Table, group: Group) -> bool:
    for instance in group.instances:
        if not all(assignment.done for assignment in table.assignments[instance].values()):
            return True
    return False
