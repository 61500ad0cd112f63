"""Who gets which work: a pure function of what nodes keep together, so that all come to the same.

What can stay stays: nothing moves to make the distribution better, and nothing moves back by itself.  Who is
standby for work that has lost its unit takes it over.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from aisexec.services.amf.model import Group, Instance, Redundancy
from aisexec_ipc.layouts.amf import HaState

Plan = dict[int, dict[int, HaState]]
"""For each instance the units that are active and standby for it, both by number."""

ACTIVE, STANDBY = HaState.ACTIVE, HaState.STANDBY


def assign(
    group: Group,
    instances: Sequence[Instance],
    units: Sequence[int],
    before: Plan,
    scores: Mapping[int, int] | None = None,
) -> Plan:
    """instances: those that are wanted, the most important first.  units: those in service, first choice
    first.  before: the plan until now, which may name units that are out of service.  scores: who may become
    active, and how well; None: everybody."""
    work = _Distribution(group, instances, units, before)
    return _RULES[group.redundancy](work) if scores is None else _with_replicas(work, scores)


class _Distribution:
    """A plan in the making."""

    def __init__(
        self, group: Group, instances: Sequence[Instance], units: Sequence[int], before: Plan
    ) -> None:
        self.group = group
        self.instances = instances
        self.units = units
        self.rank = {unit: rank for rank, unit in enumerate(units)}
        self.before: Plan = {
            instance.number: {
                unit: role for unit, role in before.get(instance.number, {}).items() if unit in self.rank
            }
            for instance in instances
        }
        self.plan: Plan = {instance.number: {} for instance in instances}
        self.load = {role: dict.fromkeys(units, 0) for role in (ACTIVE, STANDBY)}

    def give(self, instance: int, unit: int, role: HaState) -> None:
        """It is free for that."""
        self.plan[instance][unit] = role
        self.load[role][unit] += 1

    def has(self, instance: int, role: HaState) -> bool:
        """Is somebody to be this for it?"""
        return role in self.plan[instance].values()

    def were(self, instance: int, role: HaState) -> list[int]:
        """Units that had this role, first choice first."""
        before = self.before[instance]
        return sorted((unit for unit, had in before.items() if had is role), key=self.rank.__getitem__)

    def most(self, role: HaState) -> int:
        """Instances that a unit can have in this role."""
        limit = self.group.max_active if role is ACTIVE else self.group.max_standby
        return limit or len(self.instances)

    def room(self, unit: int, role: HaState) -> bool:
        """One more?"""
        return self.load[role][unit] < self.most(role)

    def least(self, units: Iterable[int], role: HaState) -> int | None:
        """Who has the fewest, and room; first choice first."""
        free = [unit for unit in units if self.room(unit, role)]
        return min(free, key=lambda unit: (self.load[role][unit], self.rank[unit]), default=None)

    def in_turn(self, *wishes: Callable[[int], bool]) -> list[int]:
        """All units: those that meet the first wish, then the second, and so on."""
        return sorted(self.units, key=lambda unit: ([not wish(unit) for wish in wishes], self.rank[unit]))


def _two_n(work: _Distribution) -> Plan:
    """One unit is active for everything, another standby; or so many of each as are wanted."""
    had = {role: {unit for one in work.before for unit in work.were(one, role)} for role in work.load}
    order = work.in_turn(had[ACTIVE].__contains__, had[STANDBY].__contains__)
    roles = [ACTIVE] * work.group.active + [STANDBY] * work.group.standby
    for instance in work.instances:
        for unit, role in zip(order, roles, strict=False):
            work.give(instance.number, unit, role)
    return work.plan


def _with_replicas(work: _Distribution, scores: Mapping[int, int]) -> Plan:
    """One unit is active, or several, the others stand by, and of them the best takes over."""
    several = work.group.redundancy is Redundancy.N_WAY_ACTIVE
    most = (work.group.active or len(work.units)) if several else 1
    for instance in work.instances:
        active = work.were(instance.number, ACTIVE)[:most]
        able = [unit for unit in work.units if unit in scores and unit not in active]
        best = sorted(able, key=lambda unit: (-scores[unit], work.rank[unit]))
        active += best[: most - len(active)]
        standing = set(work.were(instance.number, STANDBY))
        others = [unit for unit in work.in_turn(standing.__contains__) if unit not in active]
        for unit in active:
            work.give(instance.number, unit, ACTIVE)
        for unit in others[: work.group.standby + most - len(active)]:
            work.give(instance.number, unit, STANDBY)
    return work.plan


def _no_redundancy(work: _Distribution) -> Plan:
    """One unit, one instance."""
    free = list(work.units)
    for kept in (True, False):
        for instance in work.instances:
            if work.has(instance.number, ACTIVE):
                continue
            wanted = work.were(instance.number, ACTIVE) if kept else free
            unit = next((unit for unit in wanted if unit in free), None)
            if unit is not None:
                free.remove(unit)
                work.give(instance.number, unit, ACTIVE)
    return work.plan


def _n_way_active(work: _Distribution) -> Plan:
    """Several units are active for the same."""
    for kept in (True, False):
        for instance in work.instances:
            wanted = instance.active or len(work.units)
            plan = work.plan[instance.number]
            for _ in range(wanted - len(plan)):
                units = work.were(instance.number, ACTIVE) if kept else work.units
                chosen = work.least((unit for unit in units if unit not in plan), ACTIVE)
                if chosen is not None:
                    work.give(instance.number, chosen, ACTIVE)
    return work.plan


def _n_way(work: _Distribution) -> Plan:
    """Units are active for some and standby for others, and of those who are standby the first takes over."""
    numbers = [instance.number for instance in work.instances]
    for number in numbers:
        for unit in work.were(number, ACTIVE)[:1]:
            if work.room(unit, ACTIVE):
                work.give(number, unit, ACTIVE)
    for number in numbers:
        if not work.has(number, ACTIVE):
            standing = (unit for unit in work.were(number, STANDBY) if work.room(unit, ACTIVE))
            chosen = next(standing, None)
            chosen = work.least(work.units, ACTIVE) if chosen is None else chosen
            if chosen is not None:
                work.give(number, chosen, ACTIVE)
    for kept in (True, False):
        for instance in work.instances:
            plan = work.plan[instance.number]
            for _ in range(instance.standby + 1 - len(plan) if work.has(instance.number, ACTIVE) else 0):
                units = work.were(instance.number, STANDBY) if kept else work.units
                chosen = work.least((unit for unit in units if unit not in plan), STANDBY)
                if chosen is not None:
                    work.give(instance.number, chosen, STANDBY)
    return work.plan


def _n_plus_m(work: _Distribution) -> Plan:
    """Some units are active, others standby, none both."""
    instances = [instance.number for instance in work.instances]
    for number in instances:
        for unit in work.were(number, ACTIVE)[:1]:
            if work.room(unit, ACTIVE):
                work.give(number, unit, ACTIVE)
    for number in instances:  # who is standby takes over
        for unit in () if work.has(number, ACTIVE) else work.were(number, STANDBY)[:1]:
            if work.room(unit, ACTIVE):
                work.give(number, unit, ACTIVE)
    standing = {unit for number in instances for unit in work.were(number, STANDBY)}
    most_active, most_standby = _numbers(work)
    order = work.in_turn(lambda unit: work.load[ACTIVE][unit] > 0, lambda unit: unit not in standing)
    active = [unit for unit in order if work.load[ACTIVE][unit]]
    active = order[: max(len(active), most_active)]
    for number in instances:
        if work.has(number, ACTIVE):
            continue
        while (chosen := work.least(active, ACTIVE)) is None and len(active) < len(order):
            active.append(order[len(active)])
        if chosen is not None:
            work.give(number, chosen, ACTIVE)
    _stand_by(work, standing, most_standby)
    return work.plan


def _stand_by(work: _Distribution, standing: set[int], most: int) -> None:
    """For what is active, by units that are not."""
    free = [unit for unit in work.in_turn(standing.__contains__) if not work.load[ACTIVE][unit]][:most]
    wanted = [
        instance.number
        for instance in work.instances
        if instance.standby and work.has(instance.number, ACTIVE)
    ]
    for number in wanted:
        for unit in [unit for unit in work.were(number, STANDBY) if unit in free][:1]:
            if work.room(unit, STANDBY):
                work.give(number, unit, STANDBY)
    for number in wanted:
        if not work.has(number, STANDBY) and (chosen := work.least(free, STANDBY)) is not None:
            work.give(number, chosen, STANDBY)


def _numbers(work: _Distribution) -> tuple[int, int]:
    """How many units are to be active and standby, with those that there are.

    What is preferred, as far as everything can be active, then standby, with it.
    """
    group, units, instances = work.group, len(work.units), len(work.instances)
    least_active = -(-instances // work.most(ACTIVE)) if instances else 0
    least_standby = -(-instances // work.most(STANDBY)) if instances and group.standby else 0
    active = min(max(group.active or units, least_active), instances)
    standby = max(group.standby, least_standby)
    if units >= active + least_standby:
        return active, min(standby, units - active)
    if units >= least_active + least_standby:
        return units - least_standby, least_standby
    if units >= least_active:
        return least_active, units - least_active
    return units, 0


_RULES: Mapping[Redundancy, Callable[[_Distribution], Plan]] = {
    Redundancy.TWO_N: _two_n,
    Redundancy.N_PLUS_M: _n_plus_m,
    Redundancy.N_WAY: _n_way,
    Redundancy.N_WAY_ACTIVE: _n_way_active,
    Redundancy.NONE: _no_redundancy,
}
