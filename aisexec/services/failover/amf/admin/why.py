"""Explanations for `why`, derived from the table that the scheduler uses.

What absent nodes hold up is the ledger's knowledge, so the caller adds the advice about them.
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.config.types.cluster import Group, Instance, Unit
from aisexec.services.failover.amf.admin.status import current_note
from aisexec.services.failover.amf.admin.why_replicas import data_note, why_not_promoted
from aisexec.services.failover.amf.health.following import following_problem
from aisexec.services.failover.amf.health.ignored_rules import ignored_rules
from aisexec.services.failover.amf.health.replicas import is_standby
from aisexec.services.failover.amf.health.service_facts import see_why
from aisexec.services.failover.amf.health.service_stopped import switch_on
from aisexec.services.failover.amf.health.targets import clear_unit, repair_shortfall
from aisexec.services.failover.amf.messages import FIT, Shortfall
from aisexec.services.failover.amf.names import EntityRef, in_words, units_of
from aisexec.services.failover.amf.table.failures import start_failure
from aisexec.services.failover.amf.table.fitness import assess, shortfalls
from aisexec.services.failover.amf.table.preferences import follower_problems, has_preferences, merit
from aisexec.services.failover.amf.table.records import ACTIVE, Failback, Phase
from aisexec.services.failover.amf.table.role_checks import leader_problem, takeover_doubt
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Admin, Entity, HaState, Presence

ORDINALS = ("first", "second", "third")


def why(
    table: Table, target: EntityRef, now: int, *, awaits_members: bool = False, stalled_sync: str = ""
) -> Iterator[str]:
    """Yield lines that explain the state of an entity. `now` is in nanoseconds since 1970.

    `stalled_sync` is a clause that describes a stalled synchronisation, if there is one.
    """
    cluster = table.cluster
    if stalled_sync:
        yield f"No services start or move: {stalled_sync}."
    else:
        yield from _why_nothing_moves(table, awaits_members=awaits_members)
    if target.entity is Entity.INSTANCE:
        yield from _why_instance(table, cluster.instances[target.number], now)
        return
    if target.entity is Entity.NODE and target.number not in table.present:
        yield "The node is not a member of the cluster."
    elif target.entity is Entity.NODE and table.nodes[target.number].fault:
        yield f"The node has failed and gets no services: {table.nodes[target.number].fault}"
    for unit in units_of(cluster, target):
        config = cluster.units[unit]
        yield f"{cluster.groups[config.group].label} on {config.label}: {_describe_unit(table, config, now)}"


def _why_nothing_moves(table: Table, *, awaits_members: bool) -> Iterator[str]:
    if not table.may_assign and awaits_members:
        yield "No services start until every member has stopped or reported what it runs."
    elif not table.may_assign:
        yield "No services start in this partition: it has no quorum, or another partition may run them."
    elif table.phase is not Phase.WORKING:
        away = [node.name for node in table.cluster.nodes if not table.nodes[node.nodeid].ready]
        yield f"The cluster is starting and is waiting for {', '.join(away) or 'its units'}."
        for name in (node.name for node in table.cluster.nodes if node.nodeid in table.absent_without_lease):
            yield f"{name} may still be running services."
    if 0 in table.maintenance:
        yield "The cluster is in maintenance: no services are started, stopped or moved."


def _why_instance(table: Table, instance: Instance, now: int) -> Iterator[str]:
    def is_absent(unit: Unit) -> bool:
        return not table.hosts(unit) <= table.present

    group = table.cluster.groups[instance.group]
    assignments = table.assignments[instance.number]
    possibly_active = [
        table.cluster.units[unit] for unit, assignment in assignments.items() if assignment.may_be_active
    ]
    state = table.admin_state(Entity.INSTANCE, instance.number)
    active = [table.cluster.units[number] for number in table.actives(instance.number)]
    if all(map(is_absent, active)):
        is_retained = table.retained is None or instance.number in table.retained
        # Unless this holds, another partition may be running the service.
        sees_all = table.may_assign and is_retained and not any(map(is_absent, possibly_active))
        yield f"{instance.label} is not active on any node{'' if sees_all else ' of this partition'}."
        for other in table.missing_dependencies(group):
            yield f"It starts when {other} is running."
        if state is not Admin.UNLOCKED:
            yield f"It is {in_words(state)}."
        lost = [unit.label for unit in possibly_active if is_absent(unit)]
        if lost and table.may_assign:
            names = ", ".join(lost)
            yield f"It may still be running on {names} (node lost); failover waits until it has stopped."
        yield from _why_held_back(table, instance)
        unreported = [node.name for node in table.cluster.nodes if node.nodeid in table.unreported]
        if unreported and table.retained is not None and instance.number not in table.retained:
            yield f"It may be running on {', '.join(unreported)}, which has not yet reported its services."
    yield from why_placed(table, group)
    yield from why_unfit(table, instance)
    for unit in (table.cluster.units[number] for number in group.units if number in table.held_moves):
        yield f"It moves to {unit.label} once that replica follows the primary and is nearly level."
    if not any(unit.nodeid in table.present for unit in active):
        yield from why_not_promoted(table, group)
    for rank, number in enumerate(group.units):
        choice = f"{ORDINALS[rank]} choice" if rank < len(ORDINALS) else f"choice {rank + 1}"
        unit = table.cluster.units[number]
        yield f"{unit.label} ({choice}): {_describe_unit(table, unit, now, instance)}"
    yield from _why_failures(table, group)


def _why_failures(table: Table, group: Group) -> Iterator[str]:
    units = (table.cluster.units[number] for number in group.units if number in table.failures)
    counts = [
        f"{table.failures[unit.number]} on {unit.label}" for unit in units if unit.nodeid in table.present
    ]
    if counts:
        threshold = group.migration_threshold
        timeout = group.failure_timeout
        moves = f"It moves at {threshold} if a node is below that" if threshold else "They do not move it"
        ends = f"expires {timeout:g} s after the last failure" if timeout else "stays until it is cleared"
        yield f"Failures: {', '.join(counts)}. {moves}. A count {ends}."
    for unit in (table.cluster.units[number] for number in group.units):
        if unit.nodeid in table.present and (reason := start_failure(table, unit.number)):
            yield f"{unit.label} is not a working standby ({reason}), so it is tried last."


def _why_held_back(table: Table, instance: Instance) -> Iterator[str]:
    names = {node.nodeid: node.name for node in table.cluster.nodes}
    for nodeid in sorted(table.awaited_leftovers.get(instance.number, ())):
        name = names.get(nodeid, f"node {nodeid}")
        yield f"It waits for {name}, which may still run it under an earlier amf.conf."


def _describe_unit(table: Table, unit: Unit, now: int, instance: Instance | None = None) -> str:
    state = table.units[unit.number]
    assignments = table.unit_assignments[unit.number]
    roles = [assignments[instance.number]] if instance is not None and instance.number in assignments else []
    if instance is None:
        roles = list(assignments.values())
    obstacles = [*table.obstacles(unit), *(shortfalls(table, unit) if unit.nodeid in table.present else ())]
    if table.is_in_maintenance(unit.nodeid):
        obstacles.append("the node is in maintenance")
    if unit.nodeid in table.present and (problem := leader_problem(table, unit)):
        obstacles.append(f"not the leader ({problem})")
    if roles and roles[0].role is not HaState.NONE:
        words = roles[0].role.name.lower()
        text = words if roles[0].done else f"becoming {words}"
        if unit.nodeid and unit.nodeid not in table.present:
            return f"unknown, because {obstacles[0]}; it was {text} when last seen"
        # The assignment says only what the unit once confirmed. Its node may report otherwise by now.
        trouble = table.troubles.get(unit.number)
        if roles[0].done and trouble is not None and (trouble.has_failed or trouble.is_unknown):
            text = "unknown" if trouble.is_unknown else f"should be {words}"
    elif not obstacles and start_failure(table, unit.number):
        # After a failed move, the target has no obstacle, but it must not be said to be able to take over.
        text = "has failed"
    else:
        text = "; ".join(obstacles) or "could take over"
    if not any(assignment.may_be_active for assignment in roles):
        doubt = takeover_doubt(table, unit) if unit.nodeid in table.present else ""
        following = following_problem(table, unit) if is_standby(table, unit) else ""
        for note in filter(None, (data_note(table, unit), following, doubt)):
            text = note if text == "could take over" else f"{text}; {note}"
    note = current_note(table, unit) if roles else state.note
    if note and (state.presence is Presence.TERMINATION_FAILED or note not in text):
        text += f" ({note})"
    return f"{text}, {_ago(now - state.since)}" if state.fault and state.fault in text else text


def _ago(nanoseconds: int) -> str:
    seconds = max(0, round(nanoseconds / 1e9))
    return f"{seconds} s ago" if seconds < 120 else f"{seconds // 60} min ago"


def why_unfit(table: Table, instance: Instance) -> Iterator[str]:
    """Yield lines that explain how the fitness of nodes affects a service, with the operator's next step."""
    units = [table.cluster.units[number] for number in table.cluster.groups[instance.group].units]
    units = [unit for unit in units if unit.nodeid in table.present]
    for unit in units:
        reason = next(shortfalls(table, unit), "")
        if reason and unit.number in table.actives(instance.number) and not assess(table, unit).is_untested:
            is_decided = all(assess(table, one).is_current for one in units)
            until = "because no other node is fitter" if is_decided else "while the nodes check again"
            if table.is_in_maintenance(unit.nodeid):
                until = "during maintenance"
            yield f"It stays on {unit.label} {until}, although: {reason}"
    for shortfall in (Shortfall.CHECK, Shortfall.REQUIRED_CHECK, Shortfall.LINK, Shortfall.NOT_INSTALLED):
        names = [unit.label for unit in units if table.fitness.get(unit.number, FIT).shortfall is shortfall]
        if names:
            yield f"{repair_shortfall(shortfall, *names).text} The cluster notices the repair by itself."


def why_placed(table: Table, group: Group) -> Iterator[str]:
    """Yield the reasons why a service does or does not move by itself, with the operator's next step."""
    if not group.enabled:
        yield f"It is disabled. {switch_on(table, group, group.label, 'to start it').text}"
        return
    units = [table.cluster.units[number] for number in group.units]
    for unit in units:
        state = table.units[unit.number]
        if state.has_failed and not _is_planned(table, unit):
            yield f"It has failed on {unit.label} and avoids that node. {clear_unit(table, unit).text}"
        if state.failback is not Failback.NONE:
            yield f"It fails back to {unit.label} once that node has been usable for {group.failback:g} s."
    if group.optional:
        yield "It is optional: if it cannot run, the services that it runs with stay where they are."
    yield from ignored_rules(table, [group])
    if has_preferences(table, group):
        for unit in units:
            yield from _why_unit(table, group, unit)


def _is_planned(table: Table, unit: Unit) -> bool:
    instances = table.cluster.groups[unit.group].instances
    return any(table.plan[instance].get(unit.number) is ACTIVE for instance in instances)


def _why_unit(table: Table, group: Group, unit: Unit) -> Iterator[str]:
    is_planned = _is_planned(table, unit)
    if not (is_planned or table.is_in_service(unit)):
        return
    for follower, problem in follower_problems(table, unit):
        if problem and (table.pulling(group.number) or not is_planned):
            effect = "No usable node is better" if is_planned else f"It avoids {unit.label}"
            what = f"{follower.label} runs with it and cannot run on {unit.label} ({problem})"
            yield f"{what}. {effect}; {see_why(follower.label).clause}"
    names = ", ".join(table.cluster.groups[one].label for one in sorted(merit(table, unit).obstructs))
    is_chosen = table.units[unit.number].is_chosen
    if names and not is_planned:
        yield f"It avoids {unit.label}, to stay apart from {names}."
    elif names and not is_chosen:
        yield f"It should stay apart from {names}, but no other node is better than {unit.label}."
    if is_chosen and (names or (group.failback is not None and unit.number != group.units[0])):
        text = f"An operator has moved it to {unit.label}, which overrules failback and prefer_apart"
        yield f"{text}. A move to another node undoes that."
