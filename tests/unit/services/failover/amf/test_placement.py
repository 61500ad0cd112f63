"""Placement in all small configurations, before and after the failure of each unit."""

from __future__ import annotations

from itertools import product

import pytest

from aisexec.config.types.cluster import Group, Instance, Redundancy
from aisexec.services.failover.amf.table.placement import place
from aisexec.services.failover.amf.table.records import Plan
from aisexec_ipc.layouts.amf import HaState
from tests.conftest import variant

ACTIVE, STANDBY = HaState.ACTIVE, HaState.STANDBY


def group(redundancy: Redundancy, **more: int) -> Group:
    return Group(0, "g", "g", redundancy, (), (), **more)


def instances(count: int, active: int = 1) -> list[Instance]:
    return [Instance(number, f"i{number}", f"i{number}", 0, active=active) for number in range(count)]


def units_with(plan: Plan, role: HaState) -> dict[int, list[int]]:
    """Return the instances for which each unit has this role."""
    found: dict[int, list[int]] = {}
    for instance, units in plan.items():
        for unit, has in units.items():
            if has is role:
                found.setdefault(unit, []).append(instance)
    return found


def moved(before: Plan, after: Plan, usable: list[int]) -> int:
    """Count the instances that have moved away from a unit that is still usable."""
    return sum(
        role is ACTIVE and unit in usable and after[instance].get(unit) is not ACTIVE
        for instance, units in before.items()
        for unit, role in units.items()
    )


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    "preferred", [each if max(each) < 4 else variant(each) for each in product(range(1, 6), range(6))]
)
def test_n_plus_m_respects_limits_and_moves_only_failed_work(preferred: tuple[int, int]) -> None:
    """Try up to 5 units, instances and limits, and let each unit fail and return."""
    for count, limit_active, limit_standby, usable in product(
        range(6), range(1, 6), range(1, 6), range(1, 6)
    ):
        kind = group(
            Redundancy.N_PLUS_M,
            active=preferred[0],
            standby=preferred[1],
            max_active=limit_active,
            max_standby=limit_standby,
        )
        work, units = instances(count), list(range(usable))
        plan = place(kind, work, units, {})
        check_n_plus_m(kind, count, units, plan)
        assert place(kind, work, units, plan) == plan, "the plan is stable"
        for failed in units:
            left = [unit for unit in units if unit != failed]
            after = place(kind, work, left, plan)
            check_n_plus_m(kind, count, left, after)
            assert moved(plan, after, left) == 0
            again = place(kind, work, units, after)
            assert moved(after, again, units) == 0


def check_n_plus_m(kind: Group, count: int, units: list[int], plan: Plan) -> None:
    active, standby = units_with(plan, ACTIVE), units_with(plan, STANDBY)
    assert not active.keys() & standby.keys()
    assert all(len(some) <= kind.max_active for some in active.values())
    assert all(len(some) <= kind.max_standby for some in standby.values())
    assert sum(map(len, active.values())) == min(count, kind.max_active * len(units)), "all that fits"
    for has in plan.values():
        assert list(has.values()).count(ACTIVE) <= 1
        assert list(has.values()).count(STANDBY) <= (1 if ACTIVE in has.values() else 0)


def test_least_important_instance_is_left_unassigned() -> None:
    kind = group(Redundancy.N_PLUS_M, max_active=1, max_standby=1)
    plan = place(kind, instances(3), [0, 1], {})
    assert units_with(plan, ACTIVE) == {0: [0], 1: [1]}


def test_standby_takes_over_from_a_lost_unit() -> None:
    kind = group(Redundancy.N_PLUS_M, active=2, standby=1)
    plan = place(kind, instances(2), [0, 1, 2], {})
    assert units_with(plan, STANDBY) == {2: [0, 1]}
    assert units_with(place(kind, instances(2), [0, 2, 1], plan), ACTIVE) == {0: [0], 1: [1]}
    assert units_with(place(kind, instances(2), [1, 2], plan), ACTIVE) == {1: [1], 2: [0]}


def test_two_n_uses_the_preferred_unit_and_does_not_fail_back() -> None:
    kind = group(Redundancy.TWO_N)
    plan = place(kind, instances(2), [0, 1, 2], {})
    assert plan == {0: {0: ACTIVE, 1: STANDBY}, 1: {0: ACTIVE, 1: STANDBY}}
    plan = place(kind, instances(2), [1, 2], plan)
    assert plan[0] == {1: ACTIVE, 2: STANDBY}
    assert place(kind, instances(2), [0, 1, 2], plan) == plan


def test_no_redundancy_gives_each_unit_one_instance() -> None:
    for count, usable in product(range(6), range(6)):
        units = list(range(usable))
        kind = group(Redundancy.NONE)
        plan = place(kind, instances(count), units, {})
        active = units_with(plan, ACTIVE)
        assert len(active) == min(count, usable)
        assert all(len(some) == 1 for some in active.values())
        for failed in units:
            left = [unit for unit in units if unit != failed]
            assert moved(plan, place(kind, instances(count), left, plan), left) == 0


def test_n_way_active_has_the_configured_number_of_active_units() -> None:
    for count, copies, usable in product(range(1, 5), range(5), range(6)):
        units = list(range(usable))
        kind = group(Redundancy.N_WAY_ACTIVE)
        plan = place(kind, instances(count, copies), units, {})
        assert all(len(has) == min(copies or usable, usable) for has in plan.values())
        for failed in units:
            left = [unit for unit in units if unit != failed]
            after = place(kind, instances(count, copies), left, plan)
            assert moved(plan, after, left) == 0
            assert all(len(has) == min(copies or usable, usable - 1) for has in after.values())


@pytest.mark.parametrize(("usable", "count"), list(product(range(1, 5), range(6))))
def test_n_way_balances_and_fails_over_to_the_standby(usable: int, count: int) -> None:
    kind = group(Redundancy.N_WAY, max_active=5, max_standby=5)
    work, units = instances(count), list(range(usable))
    plan = place(kind, work, units, {})
    assert place(kind, work, units, plan) == plan, "the plan is stable"
    for roles in plan.values():
        assert sorted(roles.values()) == [ACTIVE, STANDBY][: min(usable, 2)]
    loads = [len(units_with(plan, ACTIVE).get(unit, [])) for unit in units]
    assert max(loads) - min(loads) <= 1
    for failed in units:
        left = [unit for unit in units if unit != failed]
        after = place(kind, work, left, plan)
        assert moved(plan, after, left) == 0
        for number in units_with(plan, ACTIVE).get(failed, []) if left else ():
            standby = next(unit for unit, role in plan[number].items() if role is STANDBY)
            assert after[number][standby] is ACTIVE
