"""Why things are as they are, for people: from the same table from which they follow."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from aisexec.services.amf.assign import assign
from aisexec.services.amf.model import Group, Instance, Unit
from aisexec.services.amf.names import Named, units_of
from aisexec.services.amf.relations import depth
from aisexec.services.amf.table import Phase, Table
from aisexec_ipc.layouts.amf import Entity, HaState, Presence, Row

ORDINALS = ("first", "second", "third")


def why(table: Table, named: Named, now: int) -> Iterator[str]:
    """Lines about an entity: each rule that has decided, with its values.  now: nanoseconds since 1970."""
    cluster = table.cluster
    yield from _why_nothing_moves(table)
    if named.entity is Entity.INSTANCE:
        yield from _why_instance(table, cluster.instances[named.number], now)
        return
    if named.entity is Entity.NODE and named.number not in table.present:
        yield "The node is not there."
    elif named.entity is Entity.NODE and table.nodes[named.number].fault:
        yield f"The node gets no work: {table.nodes[named.number].fault}"
    for unit in units_of(cluster, named):
        one = cluster.units[unit]
        yield f"{cluster.groups[one.group].label} on {one.label}: {_place(table, one, now)}"


def _why_nothing_moves(table: Table) -> Iterator[str]:
    if not table.decides:
        yield "This part of the cluster starts nothing: it has no quorum, or others may do the same."
    elif table.phase is not Phase.WORKING:
        away = [node.name for node in table.cluster.nodes if not table.nodes[node.nodeid].ready]
        yield f"The cluster is starting, and waits for {', '.join(away) or 'its units'}."
        for name in (node.name for node in table.cluster.nodes if node.nodeid in table.unheard):
            yield f"{name} may still run something. If it is off, say so: aisexec-amf gone {name}"
    if 0 in table.maintenance:
        yield "Maintenance is on: nothing is started, ended or moved."


def _why_instance(table: Table, instance: Instance, now: int) -> Iterator[str]:
    group = table.cluster.groups[instance.group]
    given = table.given[instance.number]
    hot = [table.cluster.units[unit] for unit, one in given.items() if one.hot]
    state = table.state(Entity.INSTANCE, instance.number)
    if not table.actives(instance.number):
        yield f"Nobody is active for {instance.label}."
        for other in table.waits_for(group):
            yield f"It is started when {other} runs."
        if state.value != 1:
            yield f"It is {state.name.lower().replace('_', ' ')}."
        lost = [unit.label for unit in hot if unit.nodeid not in table.present]
        if lost:
            names = ", ".join(lost)
            yield f"It may still run on {names}, which was lost: that has to be over first."
            if any(table.runs_without_lease(unit.nodeid) for unit in hot) or table.kept is not None:
                yield f"If the node is off, others take over when you say so: aisexec-amf gone {names}"
        silent = [node.name for node in table.cluster.nodes if node.nodeid in table.silent]
        if silent and table.kept is not None and instance.number not in table.kept:
            yield f"It may run on {', '.join(silent)}, which has not said yet what does."
    for place, number in enumerate(group.units):
        choice = f"{ORDINALS[place]} choice" if place < len(ORDINALS) else f"choice {place + 1}"
        unit = table.cluster.units[number]
        yield f"{unit.label} ({choice}): {_place(table, unit, now, instance)}"


def _place(table: Table, unit: Unit, now: int, instance: Instance | None = None) -> str:
    state = table.units[unit.number]
    given = table.given_to[unit.number]
    roles = [given[instance.number]] if instance is not None and instance.number in given else []
    if instance is None:
        roles = list(given.values())
    obstacles = list(table.obstacles(unit))
    if table.is_held(unit.nodeid):
        obstacles.append("maintenance is on there")
    if roles and roles[0].role is not HaState.NONE:
        words = roles[0].role.name.lower()
        text = words if roles[0].done else f"is to be {words}"
    else:
        text = "; ".join(obstacles) or "could take over"
    if state.presence is Presence.TERMINATION_FAILED or (state.note and state.note not in text):
        text += f" ({state.note})"
    return f"{text}, {_ago(now - state.since)}" if state.fault and state.fault in text else text


def _ago(nanoseconds: int) -> str:
    seconds = max(0, round(nanoseconds / 1e9))
    return f"{seconds} s ago" if seconds < 120 else f"{seconds // 60} min ago"


def what_if(table: Table, lost: Collection[int], after: int, *, decides: bool) -> Iterator[Row]:
    """Who takes over when these nodes die.

    after: milliseconds until then.  decides: the others have quorum; else all ends.
    """
    cluster, all_planned = table.cluster, dict(table.plan)
    for group in sorted(cluster.groups, key=lambda group: depth(cluster, group)):
        planned = _planned(table, group)
        units = [
            number
            for number in group.units
            if decides
            and cluster.units[number].nodeid not in lost
            and table.in_service(cluster.units[number], all_planned)
        ]
        instances = [cluster.instances[number] for number in planned]
        then = assign(group, instances, units, planned, table.scores(group))
        all_planned |= then
        for number, plan in planned.items():
            gone = [unit for unit, role in plan.items() if role is HaState.ACTIVE and unit not in units]
            active = [unit for unit, role in then[number].items() if role is HaState.ACTIVE]
            new = [unit for unit in active if plan.get(unit) is not HaState.ACTIVE]
            for unit in gone:
                to = cluster.units[new.pop(0)] if new else None
                yield Row(
                    Entity.INSTANCE,
                    cluster.instances[number].name,
                    cluster.instances[number].label,
                    cluster.units[unit].label,
                    to.label if to is not None else "nobody" if decides else "nobody: there is no quorum",
                    nodeid=to.nodeid if to is not None else 0,
                    after=after,
                )


def _planned(table: Table, group: Group) -> dict[int, dict[int, HaState]]:
    return {number: dict(table.plan[number]) for number in group.instances if table.plan[number]}
