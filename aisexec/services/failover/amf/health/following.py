"""Says what the reported positions show to be wrong with a primary or its replicas, and what to do."""

from __future__ import annotations

from collections.abc import Container, Iterator
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.positions import MARIADB, database_of
from aisexec.services.failover.amf.table.positions import (
    followed_key,
    follows,
    is_redis,
    primary_of,
    report_of,
    reported,
    reports_positions,
    uses_positions,
)
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Presence
from aisexec_ipc.status.advice import NO_ADVICE, WAIT, Act, Advice, Step, act, aisctl, configure
from aisexec_ipc.status.rolling import LAG_UNKNOWN
from aisexec_ipc.structure import NamedTuple

HOOK: Final = 'on_active = mariadb -e "set global innodb_flush_log_at_trx_commit = 3"'
"""The line of the manual's recipe that makes a MariaDB primary write each commit to its disk."""

REBUILD: Final = "save the writes that only the replica has, and replace its data by a copy of the primary's"


class Cause(NamedTuple):
    """What is wrong with one server. The text follows "On NODE,"."""

    text: str = ""
    advice: Advice = NO_ADVICE
    is_passing: bool = False
    """True if this is an ordinary stage after a start or a promotion."""


NO_CAUSE: Final = Cause()


def following_problem(table: Table, unit: Unit) -> str:
    """Return why a replica's position would keep it from taking over, or else ""."""
    return replica_cause(table, unit).text if uses_positions(table, table.cluster.groups[unit.group]) else ""


def has_diverged(table: Table, unit: Unit) -> bool:
    """Return True if a MariaDB replica has writes that the primary lacks. Its agent's notify then fails."""
    primary = primary_of(table, table.cluster.groups[unit.group]) if _is_mariadb(unit) else None
    report = None if primary is None or reported(table, unit) is None else report_of(table, primary)
    return report is not None and unit.nodeid in report.diverged


def replica_cause(table: Table, unit: Unit) -> Cause:
    """Return what is wrong with a member's replica beside a primary."""
    group = table.cluster.groups[unit.group]
    primary = primary_of(table, group) if reports_positions(table, group) else None
    if primary is None or primary.number == unit.number or unit.nodeid not in table.present:
        return NO_CAUSE
    report = report_of(table, unit)
    state = reported(table, unit)
    if report is None or state is None:
        return _unknown_position(table, unit) if uses_positions(table, group) else NO_CAUSE
    if has_diverged(table, unit):
        text = f"its replica has diverged: it has writes that the primary on {primary.label} lacks"
        return Cause(text, _fix(unit, REBUILD))
    has_work = state.is_following or state.applied != state.received
    if not is_redis(unit) and has_work and not state.is_applying:
        # With GTIDs, a restart of the server or of both threads discards the relay log.
        resume = "remove the cause, and run `START SLAVE SQL_THREAD` in MariaDB"
        text = f"its replica has stopped applying writes{_in_brackets(state.error)}"
        return Cause(text, _fix(unit, resume), report.is_joining)
    if not follows(table, unit):
        text = f"its replica does not follow the primary on {primary.label}{_in_brackets(state.link_error)}"
        # If the primary has crashed, the replica's relay log may have the only copy of a write.
        restart = [] if reported(table, primary) is None else [_restart(group, unit)]
        advice = Advice.of(_check_link(unit, primary), *restart)
        return Cause(text, advice, report.is_joining or report.primary != primary.nodeid)
    if report.is_behind:
        text = f"its replica lacks writes that the primary on {primary.label} had {report.lag} s ago"
        return Cause(text, Advice.of(_check_link(unit, primary)))
    return NO_CAUSE


def failed_start_advice(table: Table, unit: Unit) -> str:
    """Return what to do if a stale MariaDB replica does not start beside a primary, or else "".

    A new primary refuses a replica that has diverged. The agent then stops it, so its position is unknown.
    """
    group = table.cluster.groups[unit.group]
    if not (_is_mariadb(unit) and unit.number in table.start_failures and primary_of(table, group)):
        return ""
    is_stale = table.data_state(group, unit.nodeid) is DataState.STALE
    return f"remove the cause; after MariaDB's error 1236, {REBUILD}" if is_stale else ""


def primary_cause(table: Table, unit: Unit) -> Cause:
    """Return what is wrong with a primary's server."""
    group = table.cluster.groups[unit.group]
    if not uses_positions(table, group) or primary_of(table, group) is not unit:
        return NO_CAUSE
    state = reported(table, unit)
    if state is None:
        return _unknown_position(table, unit)
    if _is_mariadb(unit) and state.is_writable and not state.is_durable:
        text = (
            "the primary does not write each commit to its disk at once (innodb_flush_log_at_trx_commit),"
            " so a crash of all servers would lose the last writes"
        )
        add = configure(f"add `{HOOK}` to the service in amf.conf, or see the daemon's log for its failure")
        return Cause(text, add | _fix(unit, "run that command"), table.positions[unit.number].is_joining)
    return NO_CAUSE


def unknown_primary(table: Table, unit: Unit) -> Cause:
    """Return the cause if a primary's query has failed. No replica can become current then."""
    cause = primary_cause(table, unit)
    return NO_CAUSE if cause.is_passing or reported(table, unit) is not None else cause


def failover_wait(table: Table, successor: Unit, lost: Container[int]) -> str:
    """Return why a successor would not be promoted after the loss of its primary, or else ""."""
    group = table.cluster.groups[successor.group]
    if not table.chooses_primary(group):
        return ""
    for unit in (table.cluster.units[number] for number in group.units):
        if unit.nodeid in lost or table.data_state(group, unit.nodeid) is not DataState.CURRENT:
            continue
        if (state := reported(table, unit)) is None:
            return f"the position of the replica on {unit.label} is unknown"
        if table.attributes.value(followed_key(table, unit)) != state.run:
            return f"the replica on {unit.label} has restarted, and has not followed since"
        if unit.number == successor.number and state.applied != state.received and not state.is_applying:
            return f"the replica on {unit.label} has stopped applying writes"
    return ""


def is_settling(table: Table, unit: Unit, bad_disks: Container[int]) -> bool:
    """Return True if a running server's next queries should end a cause, or make its replica current."""
    group = table.cluster.groups[unit.group]
    primary = primary_of(table, group) if reports_positions(table, group) else None
    if primary is None or table.units[unit.number].presence is not Presence.INSTANTIATED:
        return False
    cause = primary_cause(table, unit) if unit is primary else replica_cause(table, unit)
    is_stale = uses_positions(table, group) and table.data_state(group, unit.nodeid) is DataState.STALE
    if cause.text or not is_stale:
        return cause.is_passing
    is_record_frozen = primary.nodeid in bad_disks or table.is_stalled(primary)
    return not (is_record_frozen or table.is_barred_by_agent(unit) or reported(table, primary) is None)


def lags(table: Table, group: Group) -> dict[str, dict[str, int]]:
    """Return `ServiceHealth.lag`."""
    primary = primary_of(table, group) if reports_positions(table, group) else None
    if primary is None or reported(table, primary) is None:
        return {}
    found = {}
    for unit in (table.cluster.units[number] for number in group.units):
        report = report_of(table, unit)
        if report is not None and report.primary == primary.nodeid:
            found[unit.label] = {"received": report.lag, "applied": report.apply_lag}
    return found


def unknown_lags(table: Table) -> Iterator[str]:
    """Yield a warning for each failed query of a service whose failover needs no positions."""
    for unit in table.ties.replicas:
        group = table.cluster.groups[unit.group]
        report = report_of(table, unit)
        if report is not None and report.problem and not uses_positions(table, group):
            cause = f"on {unit.label}, {_unknown_position(table, unit).text}"
            yield f"{LAG_UNKNOWN}{group.label}: {cause}. Check the replication before you move the service."


def _unknown_position(table: Table, unit: Unit) -> Cause:
    report = report_of(table, unit)
    if report is None or not report.problem:
        return Cause("its server has not reported its position yet", WAIT, is_passing=True)
    text = f"its server's position is unknown ({report.problem})"
    return Cause(text, _fix(unit, "check that the server answers, and accepts the agent's account"))


def _is_mariadb(unit: Unit) -> bool:
    return unit.replica is not None and database_of(unit.replica) is MARIADB


def _in_brackets(error: str) -> str:
    return f" ({error})" if error else ""


def _fix(unit: Unit, how: str) -> Advice:
    return Advice.of(act(Act.REMOVE_CAUSE, unit.label, subject=how))


def _check_link(unit: Unit, primary: Unit) -> Step:
    how = f"check the connection to the database's port of {primary.label}, and the database's log"
    return act(Act.REMOVE_CAUSE, unit.label, subject=how)


def _restart(group: Group, unit: Unit) -> Step:
    return aisctl("service", "restart", f"{group.label}/{unit.label}", purpose="to connect it again")
