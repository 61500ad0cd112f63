"""The verdicts on a service that waits for the choice of a primary, and the ways out."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.health.replicas import BARRED, NO_DISK, is_standby, read_database_log
from aisexec.services.failover.amf.health.service_facts import (
    ServiceFacts,
    latest_time,
    list_problems,
    list_units,
)
from aisexec.services.failover.amf.health.targets import remedy, restore_last_primary
from aisexec.services.failover.amf.health.view import Verdict
from aisexec.services.failover.amf.positions import MARIADB, REDIS, Order, ServerState, mariadb
from aisexec.services.failover.amf.positions.mariadb import relay_log_of
from aisexec.services.failover.amf.table.elections import Cause, Election, elect, runs
from aisexec.services.failover.amf.table.failures import start_failure
from aisexec.services.failover.amf.table.fitness import has_lost_link
from aisexec.services.failover.amf.table.last_position import (
    has_backlog,
    includes,
    last_position,
    may_lack_last_position,
)
from aisexec.services.failover.amf.table.positions import (
    final,
    has_reported_final,
    is_redis,
    primary_of,
    report_of,
    reported,
    stale_position,
    uses_positions,
)
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.status.advice import NO_ADVICE, WAIT, Act, Advice, Condition, Fact, act, aisctl
from aisexec_ipc.status.health import NAMED_MAX, Health, abbreviate
from aisexec_ipc.structure import NamedTuple

POSITION_SHOWN_MAX: Final = 60
"""The most characters of a position in the status. A server with many replication domains has a long list."""

SCORE_WAIT: Final = 60.0
"""The seconds for which an agent may compare its replicas before the status offers a way out."""

RISK: Final = "A forced promotion loses the writes that only other replicas have."


# MariaDB's election.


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
    awaited = _last_primary(service)
    if election.cause not in (Cause.RESTARTED, Cause.BEHIND, Cause.STALE_AHEAD):
        awaited = list(election.units)
    elif election.cause is Cause.STALE_AHEAD:
        awaited += election.units
    if election.cause is not Cause.UNUSABLE:
        awaited = [unit for unit in awaited if _received(table, unit) is None]
    reason = f"No replica is promoted, because {_describe(service, election, service.view.named([last]))}"
    advice = _repair(service, awaited) | forced_promotions(service, _ready_replicas(service))
    return Verdict(Health.FAILED, reason, advice, since=since)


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
    return None if state is None else mariadb.without_repetitions(state.received)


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


# The successor's backlog.


def awaits_receipt(service: ServiceFacts, unit: Unit) -> Verdict | None:
    """Return a verdict if a demoted primary waits for its replicas."""
    table = service.table
    if primary_of(table, service.group) is not unit or last_position(table, service.group) is None:
        return None
    reason = f"It is read-only on {unit.label}, and waits until the replicas have received its last writes."
    return Verdict(Health.FAILED, reason, WAIT, in_transition=True)


def awaits_backlog(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if the promotion waits for a relay log, or for the last primary's last writes."""
    table = service.table
    group = service.group
    if not uses_positions(table, group):
        return None
    current = (unit for unit in service.present if table.data_state(group, unit.nodeid) is DataState.CURRENT)
    usable = [unit for unit in current if table.is_in_service(unit) and has_reported_final(table, unit)]
    complete = [unit for unit in usable if not may_lack_last_position(table, unit)]
    if usable and not complete:
        return _lacks_last_writes(service, usable)
    states = {unit.number: state for unit in complete if (state := final(table, unit))}
    for unit in complete:
        state = states.get(unit.number)
        if state is None or not has_backlog(table, unit):
            continue
        if all(includes(unit, state.received, other.received) for other in states.values()):
            return _applies(service, unit)
    return None


def _last_primary(service: ServiceFacts) -> list[Unit]:
    last = service.table.replica_record(service.group).primary
    return [unit for unit in service.units if unit.nodeid == last]


def _applies(service: ServiceFacts, unit: Unit) -> Verdict:
    state = final(service.table, unit)
    assert state is not None
    reason = f"Its promotion on {unit.label} waits until that replica has applied its relay log."
    if state.is_applying:
        cure = "if this lasts, end what holds up the replica, such as a backup's lock"
    else:
        reason += f" Its SQL thread has stopped{': ' * bool(state.error)}{state.error.rstrip('.')}."
        # Once both threads are stopped, starting one of them deletes the relay log.
        cure = "remove the cause and run START SLAVE SQL_THREAD, but neither STOP SLAVE nor a restart"
    # The agent's `promote` runs STOP SLAVE, which waits for the statement that is being applied.
    reason += " A forced promotion loses the rest of that log, and still waits for a locked table."
    advice = Advice.of(act(Act.REMOVE_CAUSE, unit.label, subject=cure))
    advice |= remedy(service.view, _last_primary(service))
    advice |= forced_promotions(service, _ready_replicas(service) or [unit])
    return Verdict(Health.FAILED, reason, advice, in_transition=state.is_applying)


def _lacks_last_writes(service: ServiceFacts, units: list[Unit]) -> Verdict:
    last = _last_primary(service)
    name = service.view.named([service.table.replica_record(service.group).primary])
    reason = f"No replica is promoted, because {list_units(units)} may lack the last writes of {name}."
    is_coming = any(unit in service.present and service.table.is_in_service(unit) for unit in last)
    advice = remedy(service.view, last) | restore_last_primary(service.view, service.group)
    is_lost = Condition(Fact.DATA_LOST, (name,))
    advice |= forced_promotions(service, _ready_replicas(service) or units, is_lost)
    return Verdict(Health.FAILED, reason, advice, in_transition=is_coming)


# The agent's scores.


def awaits_score(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if only the agent's scores have kept a service without a primary for SCORE_WAIT."""
    table = service.table
    group = service.group
    if not table.has_replicas(group) or group.number in table.maintained:
        return None
    current = [unit for unit in service.units if table.data_state(group, unit.nodeid) is DataState.CURRENT]
    usable = [unit for unit in current if _is_usable(service, unit)]
    # A replica that is still starting may get a score, and may have the newest data.
    if not usable or any(not is_standby(table, unit) or table.score(unit) is not None for unit in usable):
        return None
    ready_at = latest_time(service.assignments[unit.number].since for unit in usable) or 0.0
    since = max(ready_at, service.view.down_since.get(service.instance.name, 0.0))
    if service.view.wall_time < since + SCORE_WAIT:
        return None
    return _lacks_score(service, current, usable, since)


def _is_usable(service: ServiceFacts, unit: Unit) -> bool:
    """Return True if a replica runs or starts, and nothing but its data and score can bar its promotion."""
    table = service.table
    if unit.number not in service.assignments or table.is_stalled(unit):
        return False
    return not (next(table.obstacles(unit), "") or table.lacks_disk_for_promotion(unit))


def _lacks_score(service: ServiceFacts, current: list[Unit], usable: list[Unit], since: float) -> Verdict:
    table = service.table
    group = service.group
    last = table.replica_record(group).primary if table.guards_replicas(group) else 0
    scored = [unit for unit in service.present if table.score(unit) is not None]
    sentences = [
        "It has waited more than a minute for the agent to score a current replica.",
        f"Current: {_list_replicas(service, current, last)}.",
        f"Scored: {_list_replicas(service, scored, last) or 'none'}.",
    ]
    # A stale replica could not be promoted with any score.
    advice = remedy(service.view, [unit for unit in current if not _is_usable(service, unit)])
    if table.guards_replicas(group):
        sentences.append(RISK)
        advice |= forced_promotions(service, usable)
    else:
        advice |= Advice.of(read_database_log(usable[0]))  # `service promote` needs a single primary
    # Commands that wait for the service go on waiting for an agent that may merely be slow.
    return Verdict(Health.FAILED, " ".join(sentences), advice, since=since, in_transition=True)


def _list_replicas(service: ServiceFacts, units: Iterable[Unit], last_primary: int) -> str:
    """List some replicas with the facts by which an operator chooses among them."""
    table = service.table
    parts = []
    for unit in units:
        facts = ["last primary"] * (unit.nodeid == last_primary)
        if table.data_state(service.group, unit.nodeid) is DataState.STALE:
            facts.append("stale")
        if unit.nodeid not in table.present:
            facts.append("absent")
        elif not is_standby(table, unit):
            facts.append("not running")
        elif table.is_barred_by_agent(unit):
            facts.append("negative score")
        parts.append(f"{unit.label} ({', '.join(facts)})" if facts else unit.label)
    return abbreviate(parts)


# The choice of an operator.


class _Loss(NamedTuple):
    """What a forced promotion gives up. It does not wait for the relay log, so only applied writes count."""

    unknown: int
    """The number of positions that do not compare with the replica's, and so are in neither count."""
    of_primary: int
    """The known writes of the primary that the replica lacks, in the unit of the database's distances."""
    of_any: int
    """The same for the writes of any server, even one that has diverged."""


def _ready_replicas(service: ServiceFacts) -> list[Unit]:
    """Return the replicas that a forced promotion would promote at once."""
    table = service.table
    able = [unit for unit in service.present if runs(table, unit) and table.is_in_service(unit)]
    return [unit for unit in able if not (table.is_stalled(unit) or table.lacks_disk_for_promotion(unit))]


def instead_of_cut_off(service: ServiceFacts, primary: Unit) -> Advice:
    """Return the promotions that replace a primary without a link, or no advice for any other unit."""
    if not (has_lost_link(service.table, primary) and uses_positions(service.table, service.group)):
        return NO_ADVICE
    return forced_promotions(service, _ready_replicas(service), Condition(Fact.DATA_LOST, (primary.node,)))


def forced_promotions(service: ServiceFacts, units: Sequence[Unit], *given: Condition) -> Advice:
    """Return the promotions that override the record and the scores, with the one that loses least first.

    If the positions do not show each loss, the operator has to compare the replicas.
    """
    table = service.table
    losses = _losses(service)
    known = {number: loss.of_primary for number, loss in losses.items() if not loss.unknown}
    needs_comparison = any(unit.number not in known for unit in units) and (len(units) > 1 or not given)

    def rank(unit: Unit) -> tuple[object, ...]:
        is_stale = table.data_state(service.group, unit.nodeid) is not DataState.CURRENT
        is_last = unit.nodeid == table.replica_record(service.group).primary
        return unit.number not in losses, losses.get(unit.number, ()), is_stale, not is_last

    advice = NO_ADVICE
    for unit in sorted(units, key=rank)[:NAMED_MAX]:
        step = aisctl("service", "promote", service.group.label, unit.node, "--accept-data-loss", risky=True)
        requires = (*given, Condition(Fact.NEWEST, (unit.node,))) if needs_comparison else given
        purpose = _describe_loss(unit, known[unit.number]) if unit.number in known else ""
        advice |= Advice.of(replace(step, requires=requires, purpose=purpose))
    return advice


def _describe_loss(unit: Unit, count: int) -> str:
    if not count:
        return "to give up any writes that only an unavailable server has"
    return f"to give up {count} or more {(REDIS if is_redis(unit) else MARIADB).distance_unit}"


def _losses(service: ServiceFacts) -> dict[int, _Loss]:
    """Return the loss of each replica whose position is known."""
    table = service.table
    is_mariadb = table.chooses_primary(service.group)
    running = (unit for unit in service.present if runs(table, unit) and (is_mariadb or is_redis(unit)))
    states = {unit.number: state for unit in running if (state := reported(table, unit))}
    lacking = mariadb.lacking if is_mariadb else REDIS.distance
    received = [state.received for state in states.values()]
    of_primary = _primarys_positions(service, states)
    losses = {}
    for number, state in states.items():
        counts = {goal: lacking(state.applied, goal) for goal in (*of_primary, *received)}
        most = max(counts[goal] or 0 for goal in (*of_primary, state.received))
        of_any = max(one or 0 for one in counts.values())
        losses[number] = _Loss(list(counts.values()).count(None), most, of_any)
    return losses


def _primarys_positions(service: ServiceFacts, states: dict[int, ServerState]) -> list[str]:
    """Return the known positions, except those that contradict a more reliable one."""
    table = service.table
    is_mariadb = table.chooses_primary(service.group)
    current = table.replica_record(service.group).current
    of_current = [states.get(unit.number) for unit in service.units if unit.nodeid in current]
    # A replica that has diverged has an error before the primary can make it stale.
    sound = [state.received for state in of_current if state and not state.error]
    failed = [state.received for state in of_current if state and state.error]
    running = [state.received for unit in service.active if (state := reported(table, unit))]
    of_all = [one for state in states.values() for one in (state.received, relay_log_of(state.received))]
    stored = [bounds.at_most for unit in service.units if (bounds := stale_position(table, unit))]

    def contradicts(position: str, other: str) -> bool:
        if is_mariadb:
            return mariadb.has_diverged(position, other)
        return REDIS.compare(position, other) is Order.DIVERGED

    found: list[str] = []
    for positions in [last_position(table, service.group), *running], sound, failed, stored, of_all:
        found += [one for one in positions if one and not any(contradicts(one, other) for other in found)]
    return found
