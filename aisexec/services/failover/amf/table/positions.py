"""The positions that the members have reported for their replicas, and what the cluster stores about them.

A position is *final* if its query began after the last primary had ended. The table counts those ends in
rounds, and each report names the round in which its query began.

The choice of MariaDB's primary also uses two kinds of persistent cluster attributes. They are named after the
service's record, so they follow its data as the record does. cluster/stored_positions.py writes them.

    aisexec-stale-NODEID-RECORD      stands in for a stale replica that gives no answer
    aisexec-followed-NODEID-RECORD   names a run of the server; another run may have discarded a relay log

The lower bound of a stale position is no more than the primary has, so that the unacknowledged writes of a
lost primary block nothing. The upper bound applies only while the last primary cannot be compared.
"""

from __future__ import annotations

import json
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.messages import PositionReport
from aisexec.services.failover.amf.positions import MARIADB, REDIS, ServerState, database_of, queried_database
from aisexec.services.failover.amf.positions.mariadb import relay_log_of
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec.services.failover.amf.table.promotions import possible_primaries, promotions
from aisexec.services.failover.amf.table.replica_record import RECORD_PREFIX
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.structure import NamedTuple

STALE_PREFIX: Final = "aisexec-stale-"
FOLLOWED_PREFIX: Final = "aisexec-followed-"


def reports_positions(table: Table, group: Group) -> bool:
    """Return True if a group's replicas report their positions, for its health and an operator's moves."""
    replica = table.cluster.units[group.units[0]].replica if group.units else None
    return replica is not None and queried_database(replica) is not None and table.guards_replicas(group)


def uses_positions(table: Table, group: Group) -> bool:
    """Return True if the reported positions also decide which replicas are stale, and which is promoted."""
    replica = table.cluster.units[group.units[0]].replica if group.units else None
    return replica is not None and database_of(replica) is not None and reports_positions(table, group)


def is_redis(unit: Unit) -> bool:
    """Return True for a replica whose restart can end the history in which its positions compare."""
    return unit.replica is not None and database_of(unit.replica) is REDIS


def report_of(table: Table, unit: Unit) -> PositionReport | None:
    """Return the latest report of a member's unit in this ring."""
    return table.positions.get(unit.number) if unit.nodeid in table.present else None


def reported(table: Table, unit: Unit) -> ServerState | None:
    """Return the state of a unit's server, or None if it is absent, stopped or has not answered."""
    report = report_of(table, unit)
    return report.state[0] if report is not None and report.state else None


def has_reported_final(table: Table, unit: Unit) -> bool:
    """Return True if there is no primary, and a query that began after its end has answered or failed."""
    report = report_of(table, unit)
    if report is None or not report.is_final or report.round != table.position_rounds.get(unit.group, 0):
        return False
    return not possible_primaries(table, table.cluster.groups[unit.group])


def final(table: Table, unit: Unit) -> ServerState | None:
    """Like `reported`, but return None unless the position is final."""
    return reported(table, unit) if has_reported_final(table, unit) else None


def primary_of(table: Table, group: Group) -> Unit | None:
    """Return the member's unit that is promoted, if there is exactly one."""
    nodes = [promotion.nodeid for promotion in promotions(table, group)]
    return table.ties.units.get((group.number, nodes[0])) if len(nodes) == 1 else None


def follows(table: Table, unit: Unit) -> bool:
    """Return True if a unit's server reports a working link to the primary."""
    primary = primary_of(table, table.cluster.groups[unit.group])
    report = report_of(table, unit)
    if primary is None or report is None or report.primary != primary.nodeid:
        return False
    # An agent can also name the primary by an address, so only the name of another node is wrong.
    others = {node.name for node in table.cluster.nodes if node.nodeid != primary.nodeid}
    return any(state.is_following and state.source not in others for state in report.state)


def is_outrun(table: Table, unit: Unit) -> bool:
    """Return True if a MariaDB replica that cannot apply, and so may have diverged, has received more.

    It may then have acknowledged writes that a promotion of this unit would lose.
    """
    own = reported(table, unit)
    others = (reported(table, table.cluster.units[one]) for one in table.cluster.groups[unit.group].units)
    stuck = (relay_log_of(other.received) for other in others if other and not other.is_applying)
    return own is not None and any(MARIADB.distance(own.received, position) for position in stuck)


def on_report(table: Table, report: PositionReport, sender: int) -> None:
    """Store a report. Raise LookupError if its unit does not exist."""
    unit = table.cluster.units[report.unit]
    group = table.cluster.groups[unit.group]
    if unit.nodeid != sender or not reports_positions(table, group):
        return
    before = table.positions.get(unit.number)
    table.positions[unit.number] = report
    # Under a writer, each query has a new position. Beside a working primary, no placement depends on that.
    has_primary = table.actives(group.instances[0]) and possible_primaries(table, group)
    if not has_primary or before is None or _outline(before) != _outline(report):
        table.mark_group(group.number)
        table.mark_units(group.units)


def _outline(report: PositionReport) -> object:
    """Return the parts of a report that do not change with each write."""
    servers = [one._replace(received="", applied="", unwaited=0) for one in report.state]
    return servers, report.primary, report.is_behind, report.diverged


class StalePosition(NamedTuple):
    """The bounds of what a stale replica had received when the primary last knew of it."""

    at_least: str
    """The replica's last report."""
    at_most: str
    """The primary's position just afterwards. The replica alone may have acknowledged a write up to here."""

    @property
    def text(self) -> str:
        """The value of the attribute."""
        return json.dumps(self)


def _key(table: Table, unit: Unit, prefix: str) -> AttributeKey:
    record = table.record_key(table.cluster.groups[unit.group]).name.removeprefix(RECORD_PREFIX)
    return AttributeKey(0, f"{prefix}{unit.nodeid}-{record}", persistent=True)


def stale_key(table: Table, unit: Unit) -> AttributeKey:
    """Return the key of the attribute that holds a replica's `StalePosition`."""
    return _key(table, unit, STALE_PREFIX)


def followed_key(table: Table, unit: Unit) -> AttributeKey:
    """Return the key of the attribute that names the run of a server in which it last followed or led."""
    return _key(table, unit, FOLLOWED_PREFIX)


def has_followed(table: Table, unit: Unit, run: str) -> bool:
    """Return True if a server has followed or led in this run, and so has not restarted since."""
    return table.attributes.value(followed_key(table, unit)) == run


def stale_position(table: Table, unit: Unit) -> StalePosition | None:
    """Return the stored position of a stale replica, if there is a valid one."""
    try:
        bounds = json.loads(table.attributes.value(stale_key(table, unit)) or "")
    except (ValueError, RecursionError):
        return None
    is_valid = isinstance(bounds, list) and [type(bound) for bound in bounds[:2]] == [str, str]
    return StalePosition(*bounds[:2]) if is_valid else None


def delete_stale_positions(table: Table, group: Group, time: int) -> None:
    """Delete the stored positions of a group, because an operator has given those writes up."""
    for number in group.units:
        table.attributes.put(stale_key(table, table.cluster.units[number]), None, time)
