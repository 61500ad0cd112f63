"""Gives the last primary its chance when a service with replicas starts.

That primary may have written alone without being able to record it, and no replica has followed it further
than it has written.

A disk that works again shows nothing of a version that it has failed to store. The choice therefore waits for
the last primary's score, and lets it win a tie.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.positions import REDIS, Order
from aisexec.services.failover.amf.table.fitness import Choice
from aisexec.services.failover.amf.table.last_position import last_position
from aisexec.services.failover.amf.table.positions import (
    has_reported_final,
    is_redis,
    reported,
    uses_positions,
)
from aisexec.services.failover.amf.table.records import STANDBY
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.failover.amf.table.stored_positions import followed_key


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
    if last.number in scores and is_redis(last) and uses_positions(table, group):
        others = [table.cluster.units[one] for one, score in scores.items() if score > scores[last.number]]
        if not all(has_reported_final(table, other) for other in others):
            return choice._replace(scores={})
        doubted = (other.number for other in others if not _may_outrank(table, other, last))
        scores = {**scores, **dict.fromkeys(doubted, scores[last.number])}
    best = max(scores.values())
    if scores.get(last.number) == best:
        return choice._replace(scores={**scores, last.number: best + 1})
    return choice._replace(scores=scores)


def _may_outrank(table: Table, other: Unit, last: Unit) -> bool:
    """Return True if a Redis replica's higher score counts against the last primary.

    A restart can end the history in which offsets compare. Nothing then shows that the replica has received
    the last writes, because a rename, a failed query or a loss of quorum skips the wait for them.
    """
    state = reported(table, other)
    if state is None:
        return False
    if table.attributes.value(followed_key(table, other)) == state.run:
        return True  # it has outlasted the primary, whose restart may have cost data
    own = reported(table, last)
    if own is not None and REDIS.compare(state.received, own.applied) is Order.AHEAD:
        return True
    ended = last_position(table, table.cluster.groups[last.group])
    return ended is not None and REDIS.compare(state.received, ended).has_all


def is_joining(table: Table, nodeid: int) -> bool:
    """Return True if a member is about to report that it is ready for work."""
    if nodeid not in table.present - table.stopping or table.nodes[nodeid].ready:
        return False
    return not (table.is_stuck(nodeid) or table.is_in_maintenance(nodeid))
