"""The results of a service's `leader_check` and `takeover_check`.

They travel in fitness reports, but do not rank a node. A node that does not lead has no fault, and a takeover
check must have no influence on a failover.

If no node leads, the alert waits 15 seconds for an election. `aisctl node what-if` assumes that a node that
can take over wins the election, and a rehearsal leaves the service out. With a `leader_check`, one standby
that passes the `takeover_check` keeps the service healthy. The result on the active node is ignored.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.records import ACTIVE
from aisexec.services.failover.amf.table.state import Table


def leader_problem(table: Table, unit: Unit) -> str:
    """Return why the service's `leader_check` keeps it off the unit's node, or "" if it does not."""
    group = table.cluster.groups[unit.group]
    if group.leader_check is None:
        return ""
    if (fitness := table.fitness.get(unit.number)) is not None:
        return fitness.not_leading
    # A merge or a daemon restart drops the results for a moment, which must neither stop the service nor
    # cancel its stop.
    is_planned = table.plan[group.instances[0]].get(unit.number) is ACTIVE
    if is_planned and table.may_be_active(unit.number):
        return ""
    if not table.heeds_checks(group.number):
        return "checks need a quorum provider"
    return no_result(group.leader_check.name)


def leaders(table: Table, group: Group) -> list[Unit]:
    """Return the units of the members on which the service's `leader_check` passes."""
    units = (table.cluster.units[number] for number in group.units if group.leader_check)
    return [unit for unit in units if unit.nodeid in table.present and not leader_problem(table, unit)]


def takeover_doubt(table: Table, unit: Unit) -> str:
    """Return why a unit is not ready to take over: its `takeover_check`, or a foreign mount. Else ""."""
    check = table.cluster.groups[unit.group].takeover_check
    if not table.heeds_checks(unit.group):
        return ""
    fitness = table.fitness.get(unit.number)
    if check is None:
        return fitness.not_ready if fitness else ""
    return no_result(check.name) if fitness is None else fitness.not_ready


def takeover_change(group: Group, before: str, now: str) -> str:
    """Return the history's entry if the service's `takeover_check` has begun or ceased to fail, or ""."""
    if (check := group.takeover_check) is None:
        return ""
    not_failures = "", no_result(check.name)
    has_failed = before not in not_failures
    fails = now not in not_failures
    if fails and not has_failed:
        return now
    return f"node check {check.name} passes again" if has_failed and not now else ""


def doubt_about_move(table: Table, target: Unit) -> str:
    """Return the `takeover_doubt` of a unit, or that of a running service that would move with it."""
    followers = (table.cluster.groups[number] for number in table.ties.followers[target.group])
    running = (group for group in followers if any(map(table.actives, group.instances)))
    units = (target, *(table.ties.units.get((group.number, target.nodeid)) for group in running))
    for unit in filter(None, units):
        if doubt := takeover_doubt(table, unit):
            return doubt
    return ""


def with_needed(table: Table, group: Group) -> list[Group]:
    """Return a group and all that it runs `with` or `after`."""
    numbers = sorted(with_dependencies(table.cluster, [group.number]))
    return [table.cluster.groups[number] for number in numbers]


def no_result(check: str) -> str:
    """Return the words for a check that has not finished its first run."""
    return f"node check {check} has no result yet"
