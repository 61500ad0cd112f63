"""Describes a service for `aisctl service restart --rolling`, and the services that it moves."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Final

from aisexec.config.types.cluster import Check, Component, Group, Kind, Unit
from aisexec.services.failover.amf.admin.operations import validate_request
from aisexec.services.failover.amf.admin.planned_moves import tie_to_leader
from aisexec.services.failover.amf.health.targets import reachable
from aisexec.services.failover.amf.limits import TROUBLE_DELAY
from aisexec.services.failover.amf.messages import AdminCommand, TroubleCause
from aisexec.services.failover.amf.names import EntityRef
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.preferences import is_pinned_by_move
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY
from aisexec.services.failover.amf.table.state import Table, has_single_active
from aisexec_ipc.layouts.amf import Entity, Operation, Presence
from aisexec_ipc.status.rolling import Follower, RestartPlan, UnitProgress

WithDefaults = Callable[[Unit, Component], Component]
"""Fills in the intervals and timeouts that a step's agent suggests."""

DEFAULT_INTERVAL: Final = Check("").period
"""The seconds for which a service is watched if it has no check, or if this node does not know the agent."""

_WARNINGS: Final = (
    TroubleCause.RESTART_LOOP,
    TroubleCause.ONLY_GROUPS_UNITS,
    TroubleCause.CHECK_STARTS_PROCESSES,
    TroubleCause.MOUNT_IN_THE_WAY,
    TroubleCause.UNRESTORED_BIND,
)
"""The causes of the troubles that say nothing about the program that runs now."""

_FAILED: Final = (Presence.INSTANTIATION_FAILED, Presence.TERMINATION_FAILED)


def restart_plan(table: Table, group: Group, with_defaults: WithDefaults) -> RestartPlan:
    """Return the state of a service's units on the members, or the reason to refuse a rolling restart."""
    units = [table.cluster.units[number] for number in group.units]
    if refusal := _refusal(table, group, units):
        return RestartPlan(refusal)
    dependents = {unit: is_working(table, unit) for unit in _dependent_units(table, group)}
    awaited = (table.cluster.units[unit].group for unit, works in dependents.items() if not works)
    moves = has_single_active(group) and any(map(_is_warm, units))
    return RestartPlan(
        units=tuple(_progress(table, group, unit) for unit in units if unit.nodeid in table.present),
        moves=moves,
        returns=is_pinned_by_move(table, group),
        has_replicas=any(unit.replica for unit in units),
        check_time=_check_time(units, with_defaults),
        start_time=_start_time(units),
        dependents=sum(dependents.values()),
        awaited_dependent=next((table.cluster.groups[number].label for number in awaited), ""),
        followers=() if moves else tuple(followers(table, group)),
    )


def _is_warm(unit: Unit) -> bool:
    return unit.is_sa_aware or unit.replica is not None


def _refusal(table: Table, group: Group, units: list[Unit]) -> str:
    if reason := tie_to_leader(table, group):
        return reason
    for other in table.cluster.groups:
        if other.leader_check and group.number in (*other.beside, *other.needs):
            return (
                f"the cluster does not choose its leader, which {other.label} follows. Restart one node at a"
                f" time with `aisctl service restart {group.label}/NODE`, and the leader last"
            )
    if any(step.kind is Kind.EXTERNAL for unit in units for step in unit.components):
        return "it has components that the cluster does not start, so restart them yourself"
    if group.is_single_copy and not any(map(_is_warm, units)):
        return "it has no warm standby, copies or replicas; restart it without --rolling"
    for unit in units:
        if unit.nodeid in table.present and table.is_in_maintenance(unit.nodeid):
            return f"{unit.node} is in maintenance; see `aisctl maintenance`"
    return ""


def _progress(table: Table, group: Group, unit: Unit) -> UnitProgress:
    state = table.units[unit.number]
    assignments = table.unit_assignments[unit.number]
    plans = () if table.missing_dependencies(group) else group.instances
    planned = {number: role for number in plans if (role := table.plan[number].get(unit.number))}
    confirmed = {number: has.role if has.done else None for number, has in assignments.items()}
    served = [table.cluster.instances[number].name for number, role in planned.items() if role is ACTIVE]
    should_run = bool(served or (planned and unit.replica)) or table.should_instantiate(unit)
    trouble = table.troubles.get(unit.number)
    move = AdminCommand(Operation.SI_SWAP, EntityRef(Entity.INSTANCE, group.instances[0]), unit.nodeid)
    return UnitProgress(
        name=unit.name,
        node=unit.node,
        should_run=should_run,
        active_for=served[0] if served else "",
        is_standby=STANDBY in planned.values(),
        is_changing=planned != confirmed or (should_run and state.presence is not Presence.INSTANTIATED),
        has_failed=bool(state.fault) or state.presence in _FAILED,
        since=state.since,
        last_failure=state.last_failure,
        trouble="" if trouble is None or trouble.cause in _WARNINGS else trouble.reason,
        move_refusal=validate_request(table, move).reason,
    )


def _dependent_units(table: Table, group: Group) -> list[int]:
    """Return the possibly active units that a move or a restart of the group can interrupt."""
    ties = table.ties
    others = reachable(
        table, group, lambda other: (*ties.dependents.get(other.number, ()), *ties.followers[other.number])
    )
    assigned = (table.assignments[number] for other in others for number in other.instances)
    return [unit for assignments in assigned for unit, has in assignments.items() if has.may_be_active]


def _check_time(units: list[Unit], with_defaults: WithDefaults) -> float:
    """Return the longest time in which a check finds a hung program: its interval plus its timeout."""
    times = []
    for unit in units:
        for step in unit.components:
            checks = filter(None, (with_defaults(unit, step).check, *step.healthchecks))
            times += [(check.period or DEFAULT_INTERVAL) + check.duration for check in checks]
    return max(times, default=DEFAULT_INTERVAL) + 2 * TROUBLE_DELAY


def _start_time(units: list[Unit]) -> float:
    """Return the longest start timeout of a step whose start does not wait for its check."""
    steps = (step for unit in units for step in unit.components if step.check_only_reports)
    return max((step.times.instantiate for step in steps), default=0.0)


def followers(table: Table, copies: Group) -> Iterator[Follower]:
    """Yield the services that run `with` a copy, except those that the move of another one takes along."""
    # `Ties.followers` leaves out optional services and the followers of copies.
    direct: dict[int, list[int]] = defaultdict(list)
    for group in table.cluster.groups:
        for number in group.beside:
            direct[number].append(group.number)

    def followers_of(leader: Group) -> Iterator[Group]:
        return reachable(table, leader, lambda other: direct[other.number])

    movable = {group.number: group for group in followers_of(copies) if has_single_active(group)}
    needed = set(with_dependencies(table.cluster, [copies.number]))
    for group in movable.values():
        if not movable.keys().isdisjoint(group.beside):
            continue
        family = [group, *followers_of(group)]
        is_needed = any(member.number in needed for member in family)
        refusal = f"its move would stop all copies of {copies.label}" if is_needed else ""
        for instance in group.instances:
            for number, role in table.plan[instance].items():
                if role is ACTIVE:
                    yield _describe(table, instance, table.cluster.units[number], family, refusal)


def is_working(table: Table, unit: int) -> bool:
    """Return True if a unit runs, and has confirmed its roles."""
    is_interrupted = unit in table.troubles and table.troubles[unit].has_failed
    is_confirmed = all(has.done for has in table.unit_assignments[unit].values())
    return is_confirmed and not is_interrupted and table.units[unit].presence is Presence.INSTANTIATED


def _describe(table: Table, instance: int, source: Unit, family: list[Group], refusal: str) -> Follower:
    cluster = table.cluster
    group = cluster.groups[source.group]
    moving = [member for member in family if table.occupies(member, source.nodeid)]
    units = (table.ties.units[member.number, source.nodeid].number for member in moving)
    targets = (cluster.units[number] for number in group.units if number != source.number)
    return Follower(
        name=cluster.instances[instance].name,
        label=cluster.instances[instance].label,
        node=source.node,
        is_working=all(table.may_be_active(unit) and is_working(table, unit) for unit in units),
        returns=is_pinned_by_move(table, group),
        move_refusals={one.node: refusal or _move_refusal(table, instance, moving, one) for one in targets},
    )


def _move_refusal(table: Table, instance: int, moving: list[Group], target: Unit) -> str:
    """Return why a move would be refused, or would stop or displace another service."""
    for member in moving:
        unit = table.ties.units.get((member.number, target.nodeid))
        if unit is None or any(table.own_obstacles(unit)):
            return f"{member.label} cannot run there"
        # Two copies of one service would only change places.
        for number in (member.number, *table.ties.excluded[member.number]):
            if table.occupies(other := table.cluster.groups[number], target.nodeid):
                return f"{other.label} runs there"
    move = AdminCommand(Operation.SI_SWAP, EntityRef(Entity.INSTANCE, instance), target.nodeid)
    return validate_request(table, move).reason
