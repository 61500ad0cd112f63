"""The rules by which the fitness of nodes moves services.

Fitness is relative. A service leaves a node only for a fitter one, so a fault that all nodes share moves
nothing. However, nodes notice a shared fault at different moments. Whenever one node's fitness changes, the
group's other nodes therefore repeat their checks, and a service moves only between nodes that have reported
the new result. A node that joins may itself have ended the others' failures, as the host that they ping. Its
first result therefore has them repeat their failing checks.

The repetition after a join delays no failover from a lost node. <!-- promise: amf-old-failure --> A node on
which the link of a virtual IP has failed ranks last. In a tie, the checks of the services that run `with` the
service decide, unless those are `optional`. Nothing moves to or from a node in maintenance. A service starts
only after its nodes have reported their first results, except in a failover to a healthy standby.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import takewhile

from aisexec.config.types.cluster import Group, Redundancy, Unit
from aisexec.services.failover.amf.messages import FIT, Fitness, FitnessReport, Shortfall
from aisexec.services.failover.amf.table.dependencies import planned_units, with_dependencies
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY, HistoryEvent, Plan
from aisexec.services.failover.amf.table.role_checks import leader_problem, takeover_change
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.structure import NamedTuple


class Choice(NamedTuple):
    """The inputs of placement for one group."""

    units: Sequence[int]
    before: Plan
    scores: Mapping[int, int] | None


def apply_fitness(table: Table, report: FitnessReport, sender: int, time: int) -> None:
    """Record a node's report. Raise LookupError if the unit does not exist."""
    unit = table.cluster.units[report.unit]
    if unit.nodeid != sender or not table.heeds_checks(unit.group):
        return
    is_first = is_unreported(table, unit)
    before = table.fitness.get(unit.number, FIT)
    fitness = report.fitness
    table.fitness[unit.number] = fitness
    table.rechecking.discard(unit.number)
    if is_first:
        # This includes the sender's own failure, which may date from before the merge.
        units = table.cluster.groups[unit.group].units
        table.rechecking.update(one for one in units if table.fitness.get(one, FIT).rank > FIT.rank)
    if fitness.rank != before.rank:
        others = (table.cluster.units[number] for number in table.cluster.groups[unit.group].units)
        table.rechecking.update(other.number for other in others if other is not unit)
        text = fitness.reason or "the node is fit again"
        table.record(HistoryEvent(time, Entity.UNIT, unit.number, unit.number, text))
    if text := takeover_change(table.cluster.groups[unit.group], before.not_ready, fitness.not_ready):
        table.record(HistoryEvent(time, Entity.UNIT, unit.number, unit.number, text))
    table.mark_group(unit.group)


def forget_fitness(table: Table) -> None:
    """Drop all fitness reports. Snapshots omit them, so each node sends its own again after a merge."""
    table.fitness.clear()
    table.rechecking.clear()


def forget_ignored_fitness(table: Table) -> None:
    """Drop the reports of the groups whose checks a new ring or a new amf.conf ignores."""
    for unit in table.cluster.units:
        if not table.heeds_checks(unit.group):
            table.fitness.pop(unit.number, None)
            table.rechecking.discard(unit.number)


def has_lost_link(table: Table, unit: Unit) -> bool:
    """Return True if the link of one of a unit's virtual IPs is down."""
    return table.fitness.get(unit.number, FIT).shortfall is Shortfall.LINK


def by_leader(table: Table, group: Group, choice: Choice) -> Choice:
    """Narrow the inputs of placement to the nodes on which the group's `leader_check` passes."""
    if group.leader_check is None:
        return choice
    active = {unit for unit, role in table.plan[group.instances[0]].items() if role is ACTIVE}
    kept = _frozen(table, group, active, active)
    kept |= {unit for unit in choice.units if not leader_problem(table, table.cluster.units[unit])}
    return choice._replace(units=[unit for unit in choice.units if unit in kept])


def by_state_disk(table: Table, group: Group, choice: Choice) -> Choice:
    """Give up a promotion that its node cannot store, so that another replica can be chosen."""
    if choice.scores is None:
        return choice
    unable = {unit for unit in choice.units if table.lacks_disk_for_promotion(table.cluster.units[unit])}
    if not unable:
        return choice
    return choice._replace(before=_demoted(choice.before, unable - _frozen(table, group, unable, unable)))


def _demoted(plan: Plan, units: set[int]) -> Plan:
    demoted: Plan = {}
    for instance, roles in plan.items():
        demoted[instance] = {unit: STANDBY if unit in units else role for unit, role in roles.items()}
    return demoted


def by_fitness(table: Table, group: Group, choice: Choice) -> Choice:
    """Narrow the inputs of placement so that only the fittest units become or stay active."""
    units, before, scores = choice
    avoided = avoided_units(table, group, choice)
    if not avoided:
        return choice
    if scores is None:
        return Choice([unit for unit in units if unit not in avoided], before, None)
    # A replica on an unfit node keeps replicating, so that it can take over later.
    demoted = _demoted(before, avoided)
    return Choice(units, demoted, {unit: score for unit, score in scores.items() if unit not in avoided})


def avoided_units(table: Table, group: Group, choice: Choice) -> set[int]:
    """Return the units in `choice.units` that should not be active, because others are fitter."""
    if not table.fitness and not table.ties.has_node_checks:
        return set()
    units = table.cluster.units
    offered = set(choice.units)
    active = offered.intersection(planned_units(group, table.plan, ACTIVE))
    standby = offered.intersection(planned_units(group, table.plan, STANDBY))
    frozen = _frozen(table, group, offered, active)
    promotable = offered if choice.scores is None else offered & choice.scores.keys()
    able = [unit for unit in choice.units if unit in active or unit in promotable - frozen]
    able.sort(key=lambda unit: (unit not in active, unit not in standby))
    states = {unit: assess(table, units[unit]) for unit in able}
    # A node is untested until it has reported the first results of its checks. If no unit is active, wait for
    # those results, but only from the nodes that come before the first fit standby in `able`. Waiting for the
    # nodes after that standby would delay the failover to it.
    ahead = takewhile(lambda unit: not (unit in standby and states[unit].is_fit), able)
    if not active and any(states[unit].is_untested for unit in ahead):
        # No unit is chosen yet, because the first result of an untested node could change the choice.
        return offered - frozen
    tested = [unit for unit in able if unit in active or not states[unit].is_untested]
    tested.sort(key=lambda unit: states[unit].rank)
    needed = tested[: _wanted(group)]
    fittest = (unit for unit in tested if states[unit].rank == states[tested[0]].rank)
    kept = {*needed, *fittest}
    leaving = {unit for unit in active - kept - frozen if states[unit].is_current}
    if leaving and all(states[unit].is_current for unit in needed):
        # A service moves only between nodes whose results are both fresh.
        successors = {unit for unit in kept if states[unit].is_current}
        return offered - (active - leaving) - successors
    return set(able) - active - kept


def _frozen(table: Table, group: Group, offered: set[int], active: set[int]) -> set[int]:
    """Return the offered units whose roles no check may change, because of some maintenance."""
    units = table.cluster.units
    frozen = {unit for unit in offered if table.is_in_maintenance(units[unit].nodeid)}
    frozen |= {unit for unit in active if table.is_left_to_owner(units[unit])}
    if group.number in with_dependencies(table.cluster, table.maintained):
        # A move would stop the service in maintenance that needs this one, and then start it.
        frozen |= active
    return frozen


def _wanted(group: Group) -> int:
    """Return how many active units a group needs. Unfit units are used if too few fit ones exist."""
    has_shared_units = len(group.instances) == 1 or group.redundancy is Redundancy.TWO_N
    return max(1, group.active) if has_shared_units else len(group.instances)


class Assessment(NamedTuple):
    """The fitness of a unit's node for its service and for the services that run `with` it."""

    rank: tuple[tuple[int, int], tuple[int, int]]
    """The node's `Fitness.rank` for the service itself, and then for its followers. Lower is better."""
    is_untested: bool
    """True until the node has reported the first results of its checks."""
    is_current: bool
    """False while the node has yet to report its first results, or the results of a repeated check."""

    @property
    def is_fit(self) -> bool:
        return self.rank == (FIT.rank, FIT.rank) and not self.is_untested


def assess(table: Table, unit: Unit) -> Assessment:
    """Return the assessment of a unit."""
    family = [unit]
    others = [FIT]
    for group in _followers(table, unit):
        own = table.ties.units.get((group.number, unit.nodeid))
        family += [own] if own else []
        # If the follower has no unit on this node, use the worst fitness among the follower's units.
        reports = (table.fitness.get(member, FIT) for member in ((own.number,) if own else group.units))
        others.append(max(reports, key=lambda report: report.rank))
    combined = Fitness(max(report.shortfall for report in others), sum(report.weight for report in others))
    is_untested = any(is_unreported(table, member) for member in family)
    is_current = not is_untested and table.rechecking.isdisjoint(member.number for member in family)
    return Assessment((table.fitness.get(unit.number, FIT).rank, combined.rank), is_untested, is_current)


def is_sound_node(table: Table, unit: Unit) -> bool:
    """Return True unless a link or a node check other than a `drain` fails for a unit or its followers."""
    own = table.fitness.get(unit.number, FIT).undrained
    return own.rank == FIT.rank == assess(table, unit).rank[1]


def is_unreported(table: Table, unit: Unit) -> bool:
    """Return True if the unit's service has node checks whose first results are still to come."""
    has_checks = bool(table.cluster.groups[unit.group].node_checks)
    return has_checks and table.heeds_checks(unit.group) and unit.number not in table.fitness


def shortfalls(table: Table, unit: Unit) -> Iterator[str]:
    """Yield the reasons why a unit's node is unfit for the service or for its followers.

    A reason that bars a service from the node altogether is left out, because `Table.obstacles` yields it.
    """
    beside = (table.ties.units.get((group.number, unit.nodeid)) for group in _followers(table, unit))
    for member in (unit, *filter(None, beside)):
        fitness = table.fitness.get(member.number, FIT)
        of = "" if member is unit else f" (for {table.cluster.groups[member.group].label})"
        if fitness.shortfall is not Shortfall.NONE and not fitness.is_barred:
            yield fitness.reason + of
        elif is_unreported(table, member) and member.nodeid in table.present:
            yield f"its node checks have no result yet{of}"


def _followers(table: Table, unit: Unit) -> Iterator[Group]:
    """Yield the followers of the unit's group (see `Table.pulling`) that are neither disabled nor locked.

    A follower that is tied to an elected leader is left out, because it could not move to a fitter node.
    """
    for number in table.pulling(unit.group):
        group = table.cluster.groups[number]
        if number in table.ties.elected or not group.enabled:
            continue
        if any((Entity.INSTANCE, instance) not in table.admin for instance in group.instances):
            yield group
