"""Returns a service to its old primary if the promotion of the successor fails or is given up.

A switchover lasts from the clean demotion of a primary to the next successful promotion. Each member reports
its part in it, as replica/switchover.py keeps it.

The roles only adjust the scores. None of them can make a stale replica current.

If the old primary cannot take the service, the other current replicas are tried, and then the target again.
Before that, the service waits for an old primary that is starting, or up to 30 seconds for one that is lost
and not yet fenced. An old primary is stale if the target's node is lost before it has recorded its failure.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.messages import SwitchoverRole
from aisexec.services.failover.amf.table.fitness import Choice
from aisexec.services.failover.amf.table.promotions import promotions
from aisexec.services.failover.amf.table.records import NONE, STANDBY
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table


def switchover_roles(table: Table, group: Group) -> dict[int, SwitchoverRole]:
    """Return the role of each member that reports one."""
    statuses = table.reported_statuses(group) if table.guards_replicas(group) else {}
    return {nodeid: status.switchover for nodeid, status in statuses.items() if status.switchover}


def is_in_switchover(table: Table, group: Group) -> bool:
    """Return True if some member knows of a switchover that has not ended."""
    return bool(switchover_roles(table, group))


def is_source(table: Table, unit: Unit) -> bool:
    """Return True if a unit's replica was demoted cleanly, still runs, and has no successor yet."""
    return switchover_roles(table, table.cluster.groups[unit.group]).get(unit.nodeid) is SwitchoverRole.SOURCE


def awaits_successor(table: Table, group: Group) -> bool:
    """Return True if a successor is being promoted, or has yet to restore the replicas that it made stale."""
    return SwitchoverRole.SUCCESSOR in switchover_roles(table, group).values()


def has_other_primary(table: Table, group: Group, nodeid: int) -> bool:
    """Return True if a promotion on a member other than `nodeid` has succeeded."""
    promoted = {promotion.nodeid for promotion in promotions(table, group)}
    promoted.update(table.cluster.units[number].nodeid for number in table.actives(group.instances[0]))
    # A restarted daemon reports a replica as promoted before it has probed it.
    statuses = table.record_statuses(group)
    return any(not statuses[other].switchover for other in promoted & statuses.keys() - {nodeid})


def by_switchover(table: Table, group: Group, choice: Choice) -> Choice:
    """Let the old primary outrank all scores, and put the replicas last whose promotion has failed."""
    roles = switchover_roles(table, group)
    if not roles or not choice.scores:
        return choice
    if awaits_successor(table, group):
        return choice._replace(scores={})
    scores = dict(choice.scores)
    for number in scores:
        if roles.get(table.cluster.units[number].nodeid) is SwitchoverRole.FAILED:
            scores[number] = -1
    source = _interrupted_source(table, group)
    if source is not None and source.number in choice.units:
        if source.number in scores:
            scores[source.number] = max(scores.values()) + 1
        elif _is_becoming_promotable(table, source):
            scores = {}
    return choice._replace(scores=scores)


def _interrupted_source(table: Table, group: Group) -> Unit | None:
    """Return the demoted primary, unless the service was only stopped. Then the scores choose as usual."""
    for nodeid, role in sorted(switchover_roles(table, group).items()):
        had_successor = group.instances[0] in table.handovers or table.replica_record(group).primary != nodeid
        if role is SwitchoverRole.SOURCE and had_successor:
            return table.ties.units.get((group.number, nodeid))
    return None


def _is_becoming_promotable(table: Table, unit: Unit) -> bool:
    """Return True if a running replica lacks only the confirmed standby role for its promotion."""
    group = table.cluster.groups[unit.group]
    if table.data_state(group, unit.nodeid) is not DataState.CURRENT or table.score(unit) is None:
        return False
    if table.is_stalled(unit) or table.lacks_disk_for_promotion(unit):
        return False
    assignments = table.unit_assignments[unit.number].values()
    return any(has.role is not NONE and not (has.role is STANDBY and has.done) for has in assignments)
