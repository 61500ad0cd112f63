"""Decides which units restart because a service in their `restart_with` line does.

The runner restarts the units on that service's own node, which needs no quorum. The scheduler restarts those
on other nodes.

If a merge brings a table without these marks, the restarting unit repeats its report, unless its own daemon
has restarted in between.

With `restart_with = db` in `shop`, `db` waits for `shop` to stop only if both run on the same node. The
restart of a standby or of the daemon has no effect on `shop`. If `db` has several running copies, the restart
of one affects only its own node. `shop` is not restarted if it is in maintenance, or if a service in
maintenance needs it. If `shop` has a replica on the node of `db`, the restart of `db` waits for quorum. All
nodes must be members when the first `restart_with` is applied.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.records import ACTIVE, Assignment
from aisexec.services.failover.amf.table.state import Table


def restarting_dependents(table: Table, group: int) -> list[Group]:
    """Return the groups that restart with a group, unless that could stop a service in maintenance."""
    spared = with_dependencies(table.cluster, table.maintained)
    dependents = (table.cluster.groups[number] for number in table.ties.dependents.get(group, ()))
    return [other for other in dependents if group in other.restarts_with and other.number not in spared]


def remote_dependents(table: Table, unit: Unit) -> list[Assignment]:
    """Return the active assignments that restart with a unit's service, on nodes without a copy of it."""
    units = table.cluster.units
    own = table.assignments_of(table.cluster.groups[unit.group])
    own_nodes = {units[number].nodeid for number, assignment in own if assignment.role is ACTIVE}
    if unit.nodeid not in own_nodes:  # no service depends on a standby
        return []
    found = []
    for group in restarting_dependents(table, unit.group):
        for number, assignment in table.assignments_of(group):
            nodeid = units[number].nodeid
            if assignment.role is ACTIVE and nodeid not in own_nodes and not table.is_in_maintenance(nodeid):
                found.append(assignment)
    return found


def on_restart(table: Table, unit: Unit) -> None:
    """Mark the assignments that a unit's restart ends. The marks outlast the restart, however short it is."""
    if not table.is_restarting(unit.group):
        return
    for assignment in remote_dependents(table, unit):
        assignment.must_restart = True
    for group in restarting_dependents(table, unit.group):
        table.mark_group(group.number)
