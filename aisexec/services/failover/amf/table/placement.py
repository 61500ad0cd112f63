"""Placement: which unit should be active or standby for which instance.

Placement is a pure function of the table, so all nodes compute the same plan. It is sticky: an instance never
moves to balance the load and never fails back by itself. A standby takes over when the active unit is lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from aisexec.config.types.cluster import Group, Instance, Redundancy
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY, Plan
from aisexec_ipc.layouts.amf import HaState


def place(
    group: Group,
    instances: Sequence[Instance],
    units: Sequence[int],
    before: Plan,
    scores: Mapping[int, int] | None = None,
) -> Plan:
    """Return the plan for a group: the intended role of each unit for each instance.

    `instances` are the unlocked instances and `units` the usable units, both in order of preference. `before`
    is the previous plan. `scores` maps each promotable unit to its score, or is None for a group without
    replicas.
    """
    placement = _Placement(group, instances, units, before)
    return _RULES[group.redundancy](placement) if scores is None else _with_replicas(placement, scores)


class _Placement:
    """A plan under construction, with the number of instances that each unit has in each role."""

    def __init__(
        self, group: Group, instances: Sequence[Instance], units: Sequence[int], before: Plan
    ) -> None:
        self.group = group
        self.instances = instances
        self.units = units
        self.rank = {unit: rank for rank, unit in enumerate(units)}
        self.before: Plan = {}
        """The previous plan, without the units that are no longer usable."""
        for instance in instances:
            roles = before.get(instance.number, {})
            self.before[instance.number] = {unit: role for unit, role in roles.items() if unit in self.rank}
        self.plan: Plan = {instance.number: {} for instance in instances}
        self.load = {role: dict.fromkeys(units, 0) for role in (ACTIVE, STANDBY)}

    def add(self, instance: int, unit: int, role: HaState) -> None:
        """Plan a role for a unit."""
        assert unit not in self.plan[instance], "`load` counts one role for each unit and instance"
        self.plan[instance][unit] = role
        self.load[role][unit] += 1

    def has(self, instance: int, role: HaState) -> bool:
        """Return True if some unit is planned to have this role for the instance."""
        return role in self.plan[instance].values()

    def previous(self, instance: int, role: HaState) -> list[int]:
        """Return the usable units that had this role in the previous plan, in order of preference."""
        before = self.before[instance]
        return sorted((unit for unit, had in before.items() if had is role), key=self.rank.__getitem__)

    def all_previous(self, role: HaState) -> set[int]:
        """Return the usable units that had this role for any instance in the previous plan."""
        return {unit for roles in self.before.values() for unit, had in roles.items() if had is role}

    def capacity(self, role: HaState) -> int:
        """Return the maximum number of instances that one unit can have in this role."""
        limit = self.group.max_active if role is ACTIVE else self.group.max_standby
        return limit or len(self.instances)

    def has_room(self, unit: int, role: HaState) -> bool:
        """Return True if the unit can take one more instance in this role."""
        return self.load[role][unit] < self.capacity(role)

    def least_loaded(self, units: Iterable[int], role: HaState) -> int | None:
        """Return the least loaded unit that has room, breaking ties by preference."""
        free = [unit for unit in units if self.has_room(unit, role)]
        return min(free, key=lambda unit: (self.load[role][unit], self.rank[unit]), default=None)

    def ranked_by(self, *predicates: Callable[[int], bool]) -> list[int]:
        """Return all units, sorted by each predicate in turn (matches first) and then by preference."""
        return sorted(
            self.units, key=lambda unit: ([not predicate(unit) for predicate in predicates], self.rank[unit])
        )


def _two_n(placement: _Placement) -> Plan:
    """Place a 2N group: all instances share the same active units and the same standby units."""
    actives = placement.all_previous(ACTIVE)
    standbys = placement.all_previous(STANDBY)
    order = placement.ranked_by(actives.__contains__, standbys.__contains__)
    roles = [ACTIVE] * placement.group.active + [STANDBY] * placement.group.standby
    for instance in placement.instances:
        for unit, role in zip(order, roles, strict=False):
            placement.add(instance.number, unit, role)
    return placement.plan


def _with_replicas(placement: _Placement, scores: Mapping[int, int]) -> Plan:
    """Place a group of replicas: active units stay active, and the highest scores are promoted if needed."""
    several = placement.group.redundancy is Redundancy.N_WAY_ACTIVE
    most = (placement.group.active or len(placement.units)) if several else 1
    for instance in placement.instances:
        active = placement.previous(instance.number, ACTIVE)[:most]
        able = [unit for unit in placement.units if unit in scores and unit not in active]
        best = sorted(able, key=lambda unit: (-scores[unit], placement.rank[unit]))
        active += best[: most - len(active)]
        standbys = set(placement.previous(instance.number, STANDBY))
        others = [unit for unit in placement.ranked_by(standbys.__contains__) if unit not in active]
        for unit in active:
            placement.add(instance.number, unit, ACTIVE)
        for unit in others[: placement.group.standby + most - len(active)]:
            placement.add(instance.number, unit, STANDBY)
    return placement.plan


def _no_redundancy(placement: _Placement) -> Plan:
    """Place a group without redundancy: each unit serves at most one instance."""
    free = list(placement.units)
    for sticky in (True, False):
        for instance in placement.instances:
            if placement.has(instance.number, ACTIVE):
                continue
            wanted = placement.previous(instance.number, ACTIVE) if sticky else free
            unit = next((unit for unit in wanted if unit in free), None)
            if unit is not None:
                free.remove(unit)
                placement.add(instance.number, unit, ACTIVE)
    return placement.plan


def _n_way_active(placement: _Placement) -> Plan:
    """Place an N-way active group: several units are active for each instance."""
    for sticky in (True, False):
        for instance in placement.instances:
            wanted = instance.active or len(placement.units)
            plan = placement.plan[instance.number]
            for _ in range(wanted - len(plan)):
                units = placement.previous(instance.number, ACTIVE) if sticky else placement.units
                chosen = placement.least_loaded((unit for unit in units if unit not in plan), ACTIVE)
                if chosen is not None:
                    placement.add(instance.number, chosen, ACTIVE)
    return placement.plan


def _n_way(placement: _Placement) -> Plan:
    """Place an N-way group: a unit may be active for some instances and standby for others."""
    numbers = [instance.number for instance in placement.instances]
    for number in numbers:
        for unit in placement.previous(number, ACTIVE)[:1]:
            if placement.has_room(unit, ACTIVE):
                placement.add(number, unit, ACTIVE)
    for number in numbers:
        if not placement.has(number, ACTIVE):
            standbys = (
                unit for unit in placement.previous(number, STANDBY) if placement.has_room(unit, ACTIVE)
            )
            chosen = next(standbys, None)
            chosen = placement.least_loaded(placement.units, ACTIVE) if chosen is None else chosen
            if chosen is not None:
                placement.add(number, chosen, ACTIVE)
    for sticky in (True, False):
        for instance in placement.instances:
            plan = placement.plan[instance.number]
            if not placement.has(instance.number, ACTIVE):
                continue
            missing = instance.standby + 1 - len(plan)  # the plan includes the active unit
            for _ in range(missing):
                units = placement.previous(instance.number, STANDBY) if sticky else placement.units
                chosen = placement.least_loaded((unit for unit in units if unit not in plan), STANDBY)
                if chosen is not None:
                    placement.add(instance.number, chosen, STANDBY)
    return placement.plan


def _n_plus_m(placement: _Placement) -> Plan:
    """Place an N+M group: some units are active and others standby, but none is both."""
    instances = [instance.number for instance in placement.instances]
    for number in instances:
        for unit in placement.previous(number, ACTIVE)[:1]:
            if placement.has_room(unit, ACTIVE):
                placement.add(number, unit, ACTIVE)
    for number in instances:  # standbys take over
        if placement.has(number, ACTIVE):
            continue
        for unit in placement.previous(number, STANDBY)[:1]:
            if placement.has_room(unit, ACTIVE):
                placement.add(number, unit, ACTIVE)
    standbys = placement.all_previous(STANDBY)
    most_active, most_standby = _unit_counts(placement)
    order = placement.ranked_by(
        lambda unit: placement.load[ACTIVE][unit] > 0, lambda unit: unit not in standbys
    )
    active = [unit for unit in order if placement.load[ACTIVE][unit]]
    active = order[: max(len(active), most_active)]
    for number in instances:
        if placement.has(number, ACTIVE):
            continue
        while (chosen := placement.least_loaded(active, ACTIVE)) is None and len(active) < len(order):
            active.append(order[len(active)])
        if chosen is not None:
            placement.add(number, chosen, ACTIVE)
    _add_standbys(placement, standbys, most_standby)
    return placement.plan


def _add_standbys(placement: _Placement, standbys: set[int], most: int) -> None:
    """Give each active instance a standby, using no more than `most` of the units that are not active."""
    ranked = placement.ranked_by(standbys.__contains__)
    inactive = [unit for unit in ranked if not placement.load[ACTIVE][unit]]
    free = inactive[:most]
    with_standby = (instance.number for instance in placement.instances if instance.standby)
    wanted = [number for number in with_standby if placement.has(number, ACTIVE)]
    for number in wanted:  # standbys stay
        kept = [unit for unit in placement.previous(number, STANDBY) if unit in free]
        if kept and placement.has_room(kept[0], STANDBY):
            placement.add(number, kept[0], STANDBY)
    for number in wanted:
        if placement.has(number, STANDBY):
            continue
        if (chosen := placement.least_loaded(free, STANDBY)) is not None:
            placement.add(number, chosen, STANDBY)


def _unit_counts(placement: _Placement) -> tuple[int, int]:
    """Return how many units of an N+M group should be active and how many standby.

    If there are too few units for the configured numbers, active units take priority over standbys.
    """
    group = placement.group
    units = len(placement.units)
    instances = len(placement.instances)
    least_active = -(-instances // placement.capacity(ACTIVE)) if instances else 0
    least_standby = -(-instances // placement.capacity(STANDBY)) if instances and group.standby else 0
    active = min(max(group.active or units, least_active), instances)
    standby = max(group.standby, least_standby)
    if units >= active + least_standby:
        return active, min(standby, units - active)
    if units >= least_active + least_standby:
        return units - least_standby, least_standby
    if units >= least_active:
        return least_active, units - least_active
    return units, 0


_RULES: Mapping[Redundancy, Callable[[_Placement], Plan]] = {
    Redundancy.TWO_N: _two_n,
    Redundancy.N_PLUS_M: _n_plus_m,
    Redundancy.N_WAY: _n_way,
    Redundancy.N_WAY_ACTIVE: _n_way_active,
    Redundancy.NONE: _no_redundancy,
}
