"""The verdict on a service whose MariaDB primary the cluster cannot choose yet, with the ways out."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.health.replicas import BARRED, NO_DISK, promote, read_database_log
from aisexec.services.failover.amf.health.service_facts import ServiceFacts, list_problems, list_units
from aisexec.services.failover.amf.health.targets import remedy, restore_last_primary
from aisexec.services.failover.amf.health.view import Verdict
from aisexec.services.failover.amf.positions import Order
from aisexec.services.failover.amf.table.elections import Cause, Election, compare, elect, runs
from aisexec.services.failover.amf.table.failures import start_failure
from aisexec.services.failover.amf.table.positions import report_of, reported
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.status.advice import NO_ADVICE, Advice, Condition, Fact
from aisexec_ipc.status.health import NAMED_MAX, Health

POSITION_SHOWN_MAX: Final = 60
"""The most characters of a position in the status. A server with many replication domains has a long list."""


def awaits_election(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if the comparison of the replicas keeps a service without a primary."""
    table = service.table
    group = service.group
    if not table.chooses_primary(group) or group.number in table.maintained:
        return None
    if any(map(table.may_be_active, group.units)):
        return None
    election = elect(table, group)
    if election.cause in (None, Cause.NO_CURRENT):
        return None
    since = service.view.down_since.get(service.instance.name)
    if election.cause in (Cause.STARTING, Cause.UNANSWERED):
        what = "start" if election.cause is Cause.STARTING else "position"
        names = list_units(election.units)
        reason = f"It is not running: the choice of a primary waits for the {what} of the replica on {names}."
        return Verdict(Health.FAILED, reason, service.why, since=since, in_transition=True)
    last = table.replica_record(group).primary
    awaited = [unit for unit in service.units if unit.nodeid == last]
    if election.cause not in (Cause.RESTARTED, Cause.BEHIND, Cause.STALE_AHEAD):
        awaited = list(election.units)
    elif election.cause is Cause.STALE_AHEAD:
        awaited += election.units
    if election.cause is not Cause.UNUSABLE:
        awaited = [unit for unit in awaited if _received(table, unit) is None]
    reason = f"No replica is promoted, because {_describe(service, election, service.view.named([last]))}"
    return Verdict(Health.FAILED, reason, _repair(service, awaited) | _force(service), since=since)


def _describe(service: ServiceFacts, election: Election, last_primary: str) -> str:
    table = service.table
    units = list(election.units)
    names = list_units(units)
    facts = list_problems(units, {unit.number: _fact(table, unit) for unit in units})
    match election.cause:
        case Cause.MISSING:
            return f"{names} may have writes that the others lack ({facts})."
        case Cause.RESTARTED:
            return f"{last_primary} may have newer data. A restart of {names} has discarded its relay log."
        case Cause.BEHIND:
            return f"{last_primary} has newer data ({facts})."
        case Cause.DIVERGED:
            return f"each of {names} has writes that another lacks ({facts})."
        case Cause.STALE_AHEAD:
            verb = "has" if all(_received(table, unit) is not None for unit in units) else "may have"
            return f"the stale replica on {names} {verb} writes that the current ones lack ({facts})."
        case _:
            bars = list_problems(units, {unit.number: _bar(table, unit) for unit in units})
            return f"the one with the newest data cannot take over ({bars})."


def _received(table: Table, unit: Unit) -> str | None:
    state = reported(table, unit) if runs(table, unit) else None
    return None if state is None else state.received


def _fact(table: Table, unit: Unit) -> str:
    """Return a replica's position, or why it has none."""
    if (position := _received(table, unit)) is not None:
        cut = "..." * (len(position) > POSITION_SHOWN_MAX)
        return f"at {position[:POSITION_SHOWN_MAX]}{cut}" if position else "it has no transaction"
    if runs(table, unit):
        report = report_of(table, unit)
        cause = f": {report.problem}" if report is not None and report.problem else ""
        return f"the query of its position fails{cause}"
    return next(table.obstacles(unit), "") or start_failure(table, unit.number) or "its replica does not run"


def _bar(table: Table, unit: Unit) -> str:
    if table.is_barred_by_agent(unit):
        return BARRED
    if table.lacks_disk_for_promotion(unit):
        return NO_DISK
    return next(table.obstacles(unit), "the node is in maintenance")


def _repair(service: ServiceFacts, awaited: Sequence[Unit]) -> Advice:
    """Return the steps that can end the wait without a loss."""
    table = service.table
    advice = remedy(service.view, awaited) | restore_last_primary(service.view, service.group)
    for unit in awaited[:NAMED_MAX]:
        if runs(table, unit) and _received(table, unit) is None:
            advice |= Advice.of(read_database_log(unit))
    return advice


def _force(service: ServiceFacts) -> Advice:
    """Return the forced promotion of each running replica that no other is ahead of, current ones first."""
    table = service.table
    able = [unit for unit in service.present if runs(table, unit) and table.is_in_service(unit)]
    able = [unit for unit in able if not (table.is_stalled(unit) or table.lacks_disk_for_promotion(unit))]
    positions = [position for unit in able if (position := _received(table, unit)) is not None]

    def is_behind(unit: Unit) -> bool:
        own = _received(table, unit)
        return own is not None and any(compare(own, other) is Order.BEHIND for other in positions)

    def rank(unit: Unit) -> tuple[bool, ...]:
        is_stale = table.data_state(service.group, unit.nodeid) is not DataState.CURRENT
        is_last = unit.nodeid == table.replica_record(service.group).primary
        return _received(table, unit) is None, is_stale, not is_last

    advice = NO_ADVICE
    for unit in sorted((unit for unit in able if not is_behind(unit)), key=rank)[:NAMED_MAX]:
        advice |= Advice.of(promote(service.group, unit, given=Condition(Fact.NEWEST, (unit.node,))))
    return advice
