"""The position at which a demoted primary has ended, and whether a replica has applied all that it can get.

The primary's node publishes that position as a persistent cluster attribute, so a shutdown does not look like
a loss.

Each candidate is compared with the attribute. The record alone would not do: the version that drops a replica
can be lost with the primary's node, and a replica with an unknown position is not dropped.

A restart of Redis can end the history in which offsets compare, so the attribute also lists the *receivers*:
the nodes whose replicas have reported that position. A restarted replica that is not listed may lack it.

A failed query or a restart of the daemon can leave the attribute unset. While the demoted server runs, its
final report stands in. Without that report only the old primary can be promoted, so a move rolls back. Once
that server has stopped, the demotion counts as a loss.

Until a replica `has_applied_all`, it gets no post-demote, even if it is not the successor. With parallel
workers, MariaDB's agent would reset a relay log that is not applied.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.exit_limits import RECEIPT_WAIT_MAX
from aisexec.services.failover.amf.positions import Order, queried_database
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec.services.failover.amf.table.fitness import Choice
from aisexec.services.failover.amf.table.positions import (
    final,
    has_followed,
    has_reported_final,
    is_redis,
    reported,
    reports_positions,
    uses_positions,
)
from aisexec.services.failover.amf.table.records import ACTIVE, NONE, QUIESCED, STANDBY
from aisexec.services.failover.amf.table.replica_record import EPOCH, RECORD_PREFIX, DataState, ReplicaRecord
from aisexec.services.failover.amf.table.state import Table, scopes
from aisexec.services.failover.amf.table.switchovers import is_source

LAST_POSITION_PREFIX: Final = "aisexec-ended-"

_WRITABLE: Final = "writable"
"""Replaces the receivers if the server could write on until its stop. The position is then a lower bound."""


def last_position_key(table: Table, group: Group, nodeid: int) -> AttributeKey:
    """Return the key of the attribute in which a node publishes its last position as a primary."""
    record = table.record_key(group).name.removeprefix(RECORD_PREFIX)  # this name outlasts a rename
    return AttributeKey(0, f"{LAST_POSITION_PREFIX}{nodeid}-{record}", persistent=True)


def last_position_text(record: ReplicaRecord, position: str, receivers: Iterable[int] | None) -> str:
    """Return the value of that attribute. The next epoch of the record makes it void."""
    listed = _WRITABLE if receivers is None else ",".join(map(str, sorted(receivers)))
    return f"{record.version // EPOCH} {listed} {position}"


def last_position(table: Table, group: Group) -> str | None:
    """Return where the record's primary has ended, or None unless it was demoted as a sound primary."""
    position, receivers = _published(table, group)
    return None if _WRITABLE in receivers else position


def _published(table: Table, group: Group) -> tuple[str | None, list[str]]:
    """Return the last position, and the node ids of its receivers."""
    if not uses_positions(table, group):
        return None, []
    record = table.replica_record(group)
    text = table.attributes.value(last_position_key(table, group, record.primary)) or ""
    match text.split(" ", 2):
        case epoch, receivers, position if epoch == str(record.version // EPOCH):
            return position, receivers.split(",")
    return None, []


def unpublished_source(table: Table, group: Group) -> Unit | None:
    """Return the record's primary if it was demoted cleanly and still runs, but has no last position.

    Its query has failed then, or its daemon has restarted during the demotion.
    """
    unit = table.ties.units.get((group.number, table.replica_record(group).primary))
    if unit is None or not is_source(table, unit):
        return None
    return unit if last_position(table, group) is None else None


def receipt_time(table: Table) -> float:
    """Return the seconds that a demotion may take besides the agent's actions, which members report."""
    groups = (table.cluster.groups[unit.group] for unit in table.ties.replicas)
    return RECEIPT_WAIT_MAX if any(reports_positions(table, group) for group in groups) else 0.0


def _compare(unit: Unit, position: str, other: str) -> Order:
    database = queried_database(unit.replica) if unit.replica else None
    assert database is not None, "the caller has tested `reports_positions`"
    return database.compare(position, other)


def includes(unit: Unit, position: str, other: str) -> bool:
    """Return True if a position of the unit's database has all writes of another one."""
    return _compare(unit, position, other).has_all


def _is_exempt(table: Table, unit: Unit) -> bool:
    """Return True for the last primary, and for the replica that an operator has chosen."""
    group = table.cluster.groups[unit.group]
    if not uses_positions(table, group):
        return True
    record = table.replica_record(group)
    return unit.nodeid == record.primary or (record.forced and unit.nodeid in record.current)


def may_lack_last_position(table: Table, unit: Unit) -> bool:
    """Return True if the primary's end was planned, and the replica is not known to have its last writes."""
    if _is_exempt(table, unit):
        return False
    group = table.cluster.groups[unit.group]
    last, receivers = _published(table, group)
    if source := unpublished_source(table, group):
        ended = final(table, source)
        if ended is None:
            return True
        last = ended.applied
    if last is None:
        return is_redis(unit) and _has_missed_handover(table, group, unit)
    state = reported(table, unit)
    if state is None:
        return True
    order = _compare(unit, state.received, last)
    if order is Order.INCOMPARABLE:  # for MariaDB, the election decides
        return is_redis(unit) and str(unit.nodeid) not in receivers
    return not order.has_all


def _has_missed_handover(table: Table, group: Group, unit: Unit) -> bool:
    """Return True if a replica may have restarted, and only an operator keeps the last primary out.

    A power failure has then come before the demotion. Without the standby, that primary would win.
    """
    last = table.ties.units.get((group.number, table.replica_record(group).primary))
    if last is None or not any(key in table.admin for key in scopes(last)):
        return False
    state = reported(table, unit)
    if state is None:
        return not has_reported_final(table, unit)
    return not has_followed(table, unit, state.run)


def has_backlog(table: Table, unit: Unit) -> bool:
    """Return True if a replica is known to have received writes that it has not applied."""
    state = None if _is_exempt(table, unit) else reported(table, unit)
    return state is not None and state.applied != state.received


def has_applied_all(table: Table, unit: Unit) -> bool:
    """Return True if a replica may get post-demote and be promoted, once its primary has ended."""
    if _is_exempt(table, unit):
        return True
    assert unit.replica is not None
    if unit.replica.known_agent.has_relay_log and (final(table, unit) is None or has_backlog(table, unit)):
        return False
    return not may_lack_last_position(table, unit)


def by_backlog(table: Table, group: Group, choice: Choice) -> Choice:
    """Plan no successor until the best one has applied all that it can get.

    The replicas stay standbys meanwhile, so a last primary that returns can start and take over instead.
    """
    if not uses_positions(table, group) or any(map(table.may_be_active, group.units)):
        return choice
    units = table.cluster.units
    before = {instance: dict(roles) for instance, roles in choice.before.items()}
    for roles in before.values():
        for number, role in roles.items():
            if role is ACTIVE and not _stays_target(table, units[number]):
                roles[number] = STANDBY
    offered = ((number, score) for number, score in (choice.scores or {}).items() if number in choice.units)
    scores = {number: score for number, score in offered if not _is_passed_over(table, units[number])}
    highest = max(scores.values(), default=0)
    best = (number for number, score in scores.items() if score == highest)
    return Choice(choice.units, before, {one: highest for one in best if has_applied_all(table, units[one])})


def _is_passed_over(table: Table, unit: Unit) -> bool:
    return has_reported_final(table, unit) and may_lack_last_position(table, unit)


def _stays_target(table: Table, unit: Unit) -> bool:
    """Return True if a planned successor is ready, or may catch up while the demoted primary still runs."""
    group = table.cluster.groups[unit.group]
    if table.data_state(group, unit.nodeid) is DataState.STALE:
        return False
    if has_applied_all(table, unit) or not has_reported_final(table, unit):
        return True
    source = table.ties.units.get((group.number, table.replica_record(group).primary))
    if source is None or source.nodeid not in table.present:
        return False
    roles = {has.role for has in table.unit_assignments[source.number].values()} - {NONE}
    return QUIESCED in roles or (bool(roles) and last_position(table, group) is not None)
