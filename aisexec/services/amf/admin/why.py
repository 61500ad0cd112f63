"""Explanations for `aisexec-amf why` and `what-if`, derived from the table that the scheduler uses."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from aisexec.services.amf.model import Group, Instance, Unit
from aisexec.services.amf.names import EntityRef, in_words, units_of
from aisexec.services.amf.table.dependencies import colocation_depth
from aisexec.services.amf.table.placement import place
from aisexec.services.amf.table.records import Phase
from aisexec.services.amf.table.state import Table
from aisexec_ipc.layouts.amf import Admin, Entity, HaState, Presence, Row

ORDINALS = ("first", "second", "third")


def why(table: Table, target: EntityRef, now: int) -> Iterator[str]:
    """Yield lines that explain the state of an entity. `now` is in nanoseconds since 1970."""
    cluster = table.cluster
    yield from _why_nothing_moves(table)
    if target.entity is Entity.INSTANCE:
        yield from _why_instance(table, cluster.instances[target.number], now)
        return
    if target.entity is Entity.NODE and target.number not in table.present:
        yield "The node is not a member of the cluster."
    elif target.entity is Entity.NODE and table.nodes[target.number].fault:
        yield f"The node has failed and gets no services: {table.nodes[target.number].fault}"
    for unit in units_of(cluster, target):
        one = cluster.units[unit]
        yield f"{cluster.groups[one.group].label} on {one.label}: {_describe_unit(table, one, now)}"


def gone_hint(node: str) -> str:
    """Return advice for the operator about an absent node that blocks services from starting."""
    return f"{node} may still be running services. If it is powered off, run: aisexec-amf gone {node}"


def _why_nothing_moves(table: Table) -> Iterator[str]:
    if not table.may_assign:
        yield "No services start in this partition: it has no quorum, or another partition may run them."
    elif table.phase is not Phase.WORKING:
        away = [node.name for node in table.cluster.nodes if not table.nodes[node.nodeid].ready]
        yield f"The cluster is starting and is waiting for {', '.join(away) or 'its units'}."
        for name in (node.name for node in table.cluster.nodes if node.nodeid in table.absent_without_lease):
            yield gone_hint(name)
    if 0 in table.maintenance:
        yield "The cluster is in maintenance: no services are started, stopped or moved."


def _why_instance(table: Table, instance: Instance, now: int) -> Iterator[str]:
    group = table.cluster.groups[instance.group]
    assignments = table.assignments[instance.number]
    possibly_active = [table.cluster.units[unit] for unit, one in assignments.items() if one.may_be_active]
    state = table.admin_state(Entity.INSTANCE, instance.number)
    if not table.actives(instance.number):
        yield f"{instance.label} is not active on any node."
        for other in table.missing_dependencies(group):
            yield f"It starts when {other} is running."
        if state is not Admin.UNLOCKED:
            yield f"It is {in_words(state)}."
        lost = [unit.label for unit in possibly_active if unit.nodeid not in table.present]
        if lost:
            names = ", ".join(lost)
            yield f"It may still be running on {names} (node lost); failover waits until it has stopped."
            if (
                any(table.runs_without_lease(unit.nodeid) for unit in possibly_active)
                or table.retained is not None
            ):
                yield f"If the node is powered off, allow the failover with: aisexec-amf gone {names}"
        unreported = [node.name for node in table.cluster.nodes if node.nodeid in table.unreported]
        if unreported and table.retained is not None and instance.number not in table.retained:
            yield f"It may be running on {', '.join(unreported)}, which has not yet reported its services."
    for rank, number in enumerate(group.units):
        choice = f"{ORDINALS[rank]} choice" if rank < len(ORDINALS) else f"choice {rank + 1}"
        unit = table.cluster.units[number]
        yield f"{unit.label} ({choice}): {_describe_unit(table, unit, now, instance)}"


def _describe_unit(table: Table, unit: Unit, now: int, instance: Instance | None = None) -> str:
    state = table.units[unit.number]
    assignments = table.unit_assignments[unit.number]
    roles = [assignments[instance.number]] if instance is not None and instance.number in assignments else []
    if instance is None:
        roles = list(assignments.values())
    obstacles = list(table.obstacles(unit))
    if table.is_in_maintenance(unit.nodeid):
        obstacles.append("the node is in maintenance")
    if roles and roles[0].role is not HaState.NONE:
        words = roles[0].role.name.lower()
        text = words if roles[0].done else f"becoming {words}"
    else:
        text = "; ".join(obstacles) or "could take over"
    if state.presence is Presence.TERMINATION_FAILED or (state.note and state.note not in text):
        text += f" ({state.note})"
    return f"{text}, {_ago(now - state.since)}" if state.fault and state.fault in text else text


def _ago(nanoseconds: int) -> str:
    seconds = max(0, round(nanoseconds / 1e9))
    return f"{seconds} s ago" if seconds < 120 else f"{seconds // 60} min ago"


def what_if(table: Table, lost: Collection[int], after: int, *, may_assign: bool) -> Iterator[Row]:
    """Yield a row for each service that would fail over if the `lost` nodes failed.

    `after` is the failover time in milliseconds. `may_assign` is False if the remaining nodes would lack
    quorum.
    """
    cluster, all_planned = table.cluster, dict(table.plan)
    for group in sorted(cluster.groups, key=lambda group: colocation_depth(cluster, group)):
        planned = _planned(table, group)
        units = [
            number
            for number in group.units
            if may_assign
            and cluster.units[number].nodeid not in lost
            and table.is_in_service(cluster.units[number], all_planned)
        ]
        instances = [cluster.instances[number] for number in planned]
        then = place(group, instances, units, planned, table.scores(group))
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
                    to.label if to is not None else "nobody" if may_assign else "nobody: there is no quorum",
                    nodeid=to.nodeid if to is not None else 0,
                    after=after,
                )


def _planned(table: Table, group: Group) -> dict[int, dict[int, HaState]]:
    return {number: dict(table.plan[number]) for number in group.instances if table.plan[number]}
