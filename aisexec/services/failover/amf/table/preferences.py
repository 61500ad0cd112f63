"""Ranks a group's usable units by colocation (`with`), separation (`apart`) and failback.

A follower of a service is another service that must run `with` it. Of two services that are kept apart, one
gives way: it has to leave the node to the other.

placement.py keeps every instance where it is for as long as possible. This module ranks the units for
placement.py, and defines the three preferences for which a healthy service moves. The most urgent is first:

1. Another node can run all the followers that the current node can run, and at least one more.
2. On another node, this service would be in the way of fewer services (see `Merit.obstructs`).
3. A node that is listed earlier in `nodes` has been usable for the whole failback delay.

A move never undoes a more urgent preference, and its target is never a unit that has failed. Services
therefore do not move back and forth.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum
from itertools import product
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.elections import by_election, by_last_primary, by_offset
from aisexec.services.failover.amf.table.failures import by_failures, is_exhausted, start_failure
from aisexec.services.failover.amf.table.fitness import Choice, by_fitness, by_leader, by_state_disk
from aisexec.services.failover.amf.table.held_moves import held_target, note_held, without_move
from aisexec.services.failover.amf.table.last_position import by_backlog
from aisexec.services.failover.amf.table.placement import place
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY, Failback, Plan, swapped_roles
from aisexec.services.failover.amf.table.role_checks import doubt_about_move, leader_problem
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.failover.amf.table.switchovers import by_switchover
from aisexec_ipc.layouts.amf import Admin, Entity, HaState
from aisexec_ipc.structure import NamedTuple

NANOSECONDS: Final = 1_000_000_000


class Reason(Enum):
    """Why a healthy service moves."""

    FOLLOWER = 1
    SEPARATION = 2
    FAILBACK = 3


class Move(NamedTuple):
    """A move from one unit to another that would improve a group's placement."""

    reason: Reason
    source: int
    target: int
    others: frozenset[int] = frozenset()
    """The other groups that cause the move: followers, or groups that the service should stay apart from."""


class Merit(NamedTuple):
    """The advantages and drawbacks of running a group on one node. Each field is a set of group numbers."""

    followers: frozenset[int]
    """The group's followers that could run on the node."""
    obstructs: frozenset[int]
    """The other services that this group would obstruct if it ran on the node.

    There are two cases. Either the other service runs on the node, and this group is the one that should give
    way. Or the other service is the one that should give way, but this node is its only usable one.
    """
    displaces: frozenset[int]
    """The services that would have to leave the node to make way for the group."""


class Decision(NamedTuple):
    """The outcome of planning a group."""

    plan: Plan
    move: Move | None = None
    """The move that `plan` begins, if any."""
    failback_targets: frozenset[int] = frozenset()
    """The units to which the group could fail back, whether or not the failback delay has passed."""
    held: int | None = None
    """The unit that would become the primary if its replica were known to have caught up."""


def has_preferences(table: Table, group: Group) -> bool:
    """Return True if followers, separation or failback influence where a group runs."""
    return bool(table.pulling(group.number)) or _has_soft_rules(table, group)


def is_pinned_by_move(table: Table, group: Group) -> bool:
    """Return True if an operator's move of a group overrules its failback or separation."""
    return _has_soft_rules(table, group)


def _has_soft_rules(table: Table, group: Group) -> bool:
    kept_apart = (one.avoided or table.ties.yielding[one.number] for one in _with_pulling(table, group))
    return table.heeds_checks(group.number) and (group.failback is not None or any(kept_apart))


def _with_pulling(table: Table, group: Group) -> list[Group]:
    return [group, *(table.cluster.groups[number] for number in table.pulling(group.number))]


def _family(table: Table, group: Group) -> list[Group]:
    return [group, *(table.cluster.groups[number] for number in table.ties.followers[group.number])]


def decide(table: Table, group: Group, units: Sequence[int], before: Plan) -> Decision:
    """Plan a group without changing the table. `units` are its usable units; `before` is its last plan."""
    while True:
        decision = _decide_among(table, group, units, before)
        paused = _cannot_take_over(table, decision.plan)
        if paused.isdisjoint(units):
            break
        units = [unit for unit in units if unit not in paused]
    if (held := held_target(table, group, decision.plan)) is None:
        return decision
    source, target = held
    return decision._replace(plan=without_move(decision.plan, source, target), move=None, held=target)


def _cannot_take_over(table: Table, plan: Plan) -> set[int]:
    """Return the standbys that a plan would activate, although their own node is in maintenance."""
    if not table.maintenance or 0 in table.maintenance:
        return set()
    paused = (unit for unit in _active_units(plan) if table.cluster.units[unit].nodeid in table.maintenance)
    return {unit for unit in paused if not table.may_be_active(unit)}


def _active_units(plan: Plan) -> set[int]:
    return {unit for roles in plan.values() for unit, role in roles.items() if role is ACTIVE}


def _decide_among(table: Table, group: Group, units: Sequence[int], before: Plan) -> Decision:
    instances = [table.cluster.instances[number] for number in wanted_instances(table, group)]
    choice = by_election(table, group, Choice(units, before, table.scores(group)))
    choice = by_state_disk(table, group, by_leader(table, group, choice))
    choice = by_offset(table, group, by_switchover(table, group, choice))
    choice = by_last_primary(table, group, choice)
    choice = by_failures(table, by_fitness(table, group, choice))
    units, before, scores = by_backlog(table, group, choice)
    if not has_preferences(table, group):
        return Decision(place(group, instances, units, before, scores))
    roles: dict[int, HaState] = {}
    for planned in before.values():
        roles |= planned
    merits = {unit: merit(table, table.cluster.units[unit]) for unit in units}

    def rank(unit: int) -> tuple[int, ...]:
        followers, obstructs, displaces = merits[unit]
        is_spare = group.failback is None and roles.get(unit) is not STANDBY
        is_last = is_exhausted(table, unit)
        has_failed = table.units[unit].has_failed
        cannot_start = bool(start_failure(table, unit))
        pull = len(followers) if table.pulling(group.number) else 0
        return is_last, -pull, len(obstructs), len(displaces), cannot_start, has_failed, is_spare

    ranked = sorted(units, key=rank)
    sources = [unit for unit in reversed(units) if roles.get(unit) is ACTIVE] if instances else []
    targets = [unit for unit in ranked if roles.get(unit) is not ACTIVE and _may_receive(table, unit)]
    if scores is not None:
        targets = [unit for unit in targets if unit in scores]
    compared = (_compare(table, source, target, merits) for source, target in product(sources, targets))
    moves = list(filter(None, compared))
    due = (move for move in moves if _is_due(table, group, move))
    move = min(due, key=lambda candidate: _urgency(candidate, group), default=None)
    if move is not None:
        before = {instance: swapped_roles(has, move.source, move.target) for instance, has in before.items()}
    if scores is None:
        # A standby without a replica runs nothing, so it can be replaced by a better-ranked unit at no cost.
        before = {instance: _without_standbys(has) for instance, has in before.items()}
    waiting = frozenset(move.target for move in moves if move.reason is Reason.FAILBACK)
    return Decision(place(group, instances, ranked, before, scores), move, waiting)


def _without_standbys(roles: dict[int, HaState]) -> dict[int, HaState]:
    return {unit: role for unit, role in roles.items() if role is ACTIVE}


def wanted_instances(table: Table, group: Group) -> list[int]:
    """Return the instances of a group that are neither disabled nor locked."""
    instances = group.instances if group.enabled else ()
    return [number for number in instances if table.admin_state(Entity.INSTANCE, number) is Admin.UNLOCKED]


def _may_receive(table: Table, unit: int) -> bool:
    return _is_reachable(table, unit) and not (table.units[unit].has_failed or is_exhausted(table, unit))


def _is_reachable(table: Table, unit: int) -> bool:
    nodeid = table.cluster.units[unit].nodeid
    return nodeid in table.present and not table.is_in_maintenance(nodeid)


def _compare(table: Table, source: int, target: int, merits: dict[int, Merit]) -> Move | None:
    """Return the move from `source` to `target` if there is a reason for it."""
    here, there = merits[source], merits[target]
    group = table.cluster.groups[table.cluster.units[source].group]
    if there.followers > here.followers and table.pulling(group.number):
        return Move(Reason.FOLLOWER, source, target, there.followers - here.followers)
    if not there.followers >= here.followers or table.units[source].is_chosen:
        return None
    if len(there.obstructs) < len(here.obstructs):
        return Move(Reason.SEPARATION, source, target, here.obstructs - there.obstructs)
    is_preferred = group.failback is not None and group.units.index(target) < group.units.index(source)
    is_harmless = len(there.obstructs) == len(here.obstructs)
    return Move(Reason.FAILBACK, source, target) if is_preferred and is_harmless else None


def _is_due(table: Table, group: Group, move: Move) -> bool:
    """Return True if a move may begin now. A move never interrupts a start, a stop or maintenance."""
    if group.number in with_dependencies(table.cluster, table.maintained):
        return False
    is_for_follower = move.reason is Reason.FOLLOWER
    if is_for_follower and table.is_restarting(group.number) and table.recovering.isdisjoint(group.units):
        return False  # the move would make the stop of a planned restart urgent
    # A move for a follower that cannot run where it is counts as a failover.
    doubt = start_failure(table, move.target) or doubt_about_move(table, table.cluster.units[move.target])
    if doubt and not is_for_follower:
        return False
    has_delay = move.reason is Reason.FAILBACK and group.failback
    if has_delay and table.units[move.target].failback is not Failback.DUE:
        return False
    return _is_reachable(table, move.source) and table.is_confirmed(group)


def _urgency(move: Move, group: Group) -> tuple[int, int]:
    return move.reason.value, group.units.index(move.target) if move.reason is Reason.FAILBACK else 0


def merit(table: Table, unit: Unit) -> Merit:
    """Return the advantages and drawbacks of making a unit active."""
    group = table.cluster.groups[unit.group]
    groups = table.cluster.groups
    obstructs: set[int] = set()
    displaces: set[int] = set()
    for member in _with_pulling(table, group):
        obstructs.update(
            avoided for avoided in member.avoided if table.occupies(groups[avoided], unit.nodeid)
        )
        for other in table.ties.yielding[member.number]:
            if _usable_nodes(table, groups[other]) == [unit.nodeid]:
                obstructs.add(other)
            elif table.occupies(groups[other], unit.nodeid):
                displaces.add(other)
    able = frozenset(follower.number for follower, problem in follower_problems(table, unit) if not problem)
    return Merit(able, frozenset(obstructs), frozenset(displaces))


def _usable_nodes(table: Table, group: Group) -> list[int]:
    units = (table.cluster.units[number] for number in group.units if wanted_instances(table, group))
    return [unit.nodeid for unit in units if not _own_problem(table, unit, counts_failures=True)]


def follower_problems(table: Table, unit: Unit, *, is_retry: bool = False) -> Iterator[tuple[Group, str]]:
    """Yield each follower that should run, with the reason why it could not run on the node of `unit`.

    The reason is "" if the follower could run there. An earlier failure of the follower on that node normally
    counts as a reason. It is ignored if `is_retry` is set. It is also ignored if the unit's group is already
    planned on that node, because the follower is then retried there anyway.
    """
    group = table.cluster.groups[unit.group]
    ties = table.ties
    nodeid = unit.nodeid
    counts_failures = not (is_retry or table.occupies(group, nodeid))
    is_there = {group.number: True}

    def problem_of(other: Group) -> str:
        own = ties.units.get((other.number, nodeid))
        if own is None:
            return "the node is not among its nodes"
        return _own_problem(table, own, counts_failures=counts_failures) or next(table.separations(own), "")

    def could_be_there(number: int) -> bool:
        if number in is_there:
            return is_there[number]
        # A follower must run `with` both `group` and `other`, so these two need the same node. If `other` is
        # earlier in `Ties.order`, or never moves for followers, it chooses the node and must already be
        # planned there. Otherwise `other` will join `group`, so it only has to be able to run there.
        other = table.cluster.groups[number]
        if ties.order[number] < ties.order[group.number] or not ties.followers[number]:
            return table.occupies(other, nodeid)
        return bool(wanted_instances(table, other)) and not problem_of(other)

    for follower in _family(table, group)[1:]:
        missing = (
            table.cluster.groups[leader].label for leader in follower.beside if not could_be_there(leader)
        )
        problem = problem_of(follower) or next((f"{leader} cannot run there" for leader in missing), "")
        is_wanted = bool(wanted_instances(table, follower))
        is_there[follower.number] = is_wanted and not problem
        if is_wanted:
            yield follower, problem


def _own_problem(table: Table, unit: Unit, *, counts_failures: bool) -> str:
    has_failed = counts_failures and table.units[unit.number].has_failed
    otherwise = "it has failed there before" if has_failed else leader_problem(table, unit)
    return next(table.own_obstacles(unit), otherwise)


# Changes to the table.


def apply_decision(table: Table, group: Group, decision: Decision) -> None:
    """Start and cancel failback delays, and clear `is_chosen` on units that will not be active."""
    note_held(table, group, decision.held)
    active = _active_units(decision.plan)
    for number in group.units:
        state = table.units[number]
        state.is_chosen &= number in active
        if not group.failback or number not in decision.failback_targets - active:
            state.failback = Failback.NONE
        elif state.failback is Failback.NONE:
            state.failback = Failback.WAITING


def note_failure(table: Table, unit: Unit, time: int) -> None:
    """Remember that a unit has failed. Call this while the unit still has its assignments.

    If the unit had been active for at least `repairs.period` seconds before it failed, the service itself is
    evidently able to run. The service's earlier failures on other nodes are then forgotten, so that each node
    gets one more try.
    """
    group = table.cluster.groups[unit.group]
    long_ago = time - group.repairs.period * NANOSECONDS
    assignments = table.unit_assignments[unit.number].values()
    if any(
        assignment.role is ACTIVE and assignment.done and assignment.since <= long_ago
        for assignment in assignments
    ):
        for number in group.units:
            table.units[number].has_failed = False
    # `has_failed` is read only for groups that run `with` another group or that have preferences, so it stays
    # False in all other groups.
    table.units[unit.number].has_failed = _remembers_failures(table, group)


def _remembers_failures(table: Table, group: Group) -> bool:
    return (table.all_have_ledger and bool(group.beside)) or has_preferences(table, group)


def note_operator_move(table: Table, unit: Unit) -> None:
    """Record that an operator has moved a service to `unit`.

    The move overrules failback and `prefer_apart`. Earlier failures of the service and its followers on the
    unit's node are forgotten.
    """
    group = table.cluster.groups[unit.group]
    table.units[unit.number].is_chosen = is_pinned_by_move(table, group)
    for member in _family(table, group):
        if (own := table.ties.units.get((member.number, unit.nodeid))) is not None:
            table.units[own.number].has_failed = False


def forget_ignored_preferences(table: Table) -> None:
    """Clear the preference state of the groups that have no preferences without the ledger."""
    for group in table.cluster.groups:
        if not (table.all_have_ledger or has_preferences(table, group)):
            for number in group.units:
                state = table.units[number]
                state.has_failed = False
                state.is_chosen = False
                state.failback = Failback.NONE
