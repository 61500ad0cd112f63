"""Gives the last primary its chance when a service with replicas starts.

That primary may have written alone without being able to record it, and no replica has followed it further
than it has written.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.table.fitness import Choice
from aisexec.services.failover.amf.table.records import STANDBY
from aisexec.services.failover.amf.table.state import Table


def by_last_primary(table: Table, group: Group, choice: Choice) -> Choice:
    """Promote no replica before the last primary's has a score, and let that replica win a tie."""
    scores = choice.scores
    if not scores or not table.guards_replicas(group):
        return choice
    if group.instances[0] in table.handovers or table.has_primary(group):
        return choice  # the members have seen the last primary at work
    last = table.ties.units.get((group.number, table.replica_record(group).primary))
    if last is None:
        return choice
    # `Table.scores` waits only for the replicas that have been told to start.
    has_room = len(choice.units) <= group.standby + 1
    roles = [assignment.role for assignment in table.unit_assignments[last.number].values()]
    is_awaited = not roles
    if not table.is_stalled(last):
        is_awaited = STANDBY not in roles  # the start may have come before the end of a stop
    will_start = has_room and last.number in choice.units and is_awaited
    if will_start or is_joining(table, last.nodeid):
        return choice._replace(scores={})
    best = max(scores.values())
    if scores.get(last.number) == best:
        return choice._replace(scores={**scores, last.number: best + 1})
    return choice


def is_joining(table: Table, nodeid: int) -> bool:
    """Return True if a member is about to report that it is ready for work."""
    if nodeid not in table.present - table.stopping or table.nodes[nodeid].ready:
        return False
    return not (table.is_stuck(nodeid) or table.is_in_maintenance(nodeid))
