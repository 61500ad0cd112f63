"""Who gets which work: all small cases, and every unit that can fail in them."""

from __future__ import annotations

from itertools import product

import pytest

from aisexec.services.amf.assign import Plan, assign
from aisexec.services.amf.model import Group, Instance, Redundancy
from aisexec_ipc.layouts.amf import HaState
from tests.conftest import variant

ACTIVE, STANDBY = HaState.ACTIVE, HaState.STANDBY


def group(redundancy: Redundancy, **more: int) -> Group:
    return Group(0, "g", "g", redundancy, (), (), **more)


def instances(count: int, active: int = 1) -> list[Instance]:
    return [Instance(number, f"i{number}", f"i{number}", 0, active=active) for number in range(count)]


def units_with(plan: Plan, role: HaState) -> dict[int, list[int]]:
    """Units by what they have to do in this role."""
    found: dict[int, list[int]] = {}
    for instance, units in plan.items():
        for unit, has in units.items():
            if has is role:
                found.setdefault(unit, []).append(instance)
    return found


def moved(before: Plan, after: Plan, there: list[int]) -> int:
    """Instances that their unit has lost though it is still there."""
    return sum(
        role is ACTIVE and unit in there and after[instance].get(unit) is not ACTIVE
        for instance, units in before.items()
        for unit, role in units.items()
    )


@pytest.mark.parametrize(
    "preferred", [each if max(each) < 4 else variant(each) for each in product(range(1, 6), range(6))]
)
def test_n_plus_m(preferred: tuple[int, int]) -> None:
    """All numbers of units, instances and limits up to 5: then each unit fails, and comes back."""
    for count, limit_active, limit_standby, there in product(range(6), range(1, 6), range(1, 6), range(1, 6)):
        kind = group(
            Redundancy.N_PLUS_M,
            active=preferred[0],
            standby=preferred[1],
            max_active=limit_active,
            max_standby=limit_standby,
        )
        work, units = instances(count), list(range(there))
        plan = assign(kind, work, units, {})
        check_n_plus_m(kind, count, units, plan)
        assert assign(kind, work, units, plan) == plan, "it comes to rest"
        for failed in units:
            left = [unit for unit in units if unit != failed]
            after = assign(kind, work, left, plan)
            check_n_plus_m(kind, count, left, after)
            assert moved(plan, after, left) == 0
            again = assign(kind, work, units, after)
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


def test_the_least_important_has_to_wait() -> None:
    kind = group(Redundancy.N_PLUS_M, max_active=1, max_standby=1)
    plan = assign(kind, instances(3), [0, 1], {})
    assert units_with(plan, ACTIVE) == {0: [0], 1: [1]}


def test_the_standby_takes_over() -> None:
    kind = group(Redundancy.N_PLUS_M, active=2, standby=1)
    plan = assign(kind, instances(2), [0, 1, 2], {})
    assert units_with(plan, STANDBY) == {2: [0, 1]}
    assert units_with(assign(kind, instances(2), [0, 2, 1], plan), ACTIVE) == {0: [0], 1: [1]}
    assert units_with(assign(kind, instances(2), [1, 2], plan), ACTIVE) == {1: [1], 2: [0]}


def test_two_n_is_first_choice_first_and_does_not_go_back() -> None:
    kind = group(Redundancy.TWO_N)
    plan = assign(kind, instances(2), [0, 1, 2], {})
    assert plan == {0: {0: ACTIVE, 1: STANDBY}, 1: {0: ACTIVE, 1: STANDBY}}
    plan = assign(kind, instances(2), [1, 2], plan)
    assert plan[0] == {1: ACTIVE, 2: STANDBY}
    assert assign(kind, instances(2), [0, 1, 2], plan) == plan


def test_no_redundancy_has_one_instance_a_unit() -> None:
    for count, there in product(range(6), range(6)):
        units = list(range(there))
        kind = group(Redundancy.NONE)
        plan = assign(kind, instances(count), units, {})
        active = units_with(plan, ACTIVE)
        assert len(active) == min(count, there)
        assert all(len(some) == 1 for some in active.values())
        for failed in units:
            left = [unit for unit in units if unit != failed]
            assert moved(plan, assign(kind, instances(count), left, plan), left) == 0


def test_n_way_active_has_as_many_as_wanted() -> None:
    for count, copies, there in product(range(1, 5), range(5), range(6)):
        units = list(range(there))
        kind = group(Redundancy.N_WAY_ACTIVE)
        plan = assign(kind, instances(count, copies), units, {})
        assert all(len(has) == min(copies or there, there) for has in plan.values())
        for failed in units:
            left = [unit for unit in units if unit != failed]
            after = assign(kind, instances(count, copies), left, plan)
            assert moved(plan, after, left) == 0
            assert all(len(has) == min(copies or there, there - 1) for has in after.values())


@pytest.mark.parametrize(("there", "count"), list(product(range(1, 5), range(6))))
def test_n_way(there: int, count: int) -> None:
    """Then each unit fails: who was standby takes over, and nothing else moves."""
    kind = group(Redundancy.N_WAY, max_active=5, max_standby=5)
    work, units = instances(count), list(range(there))
    plan = assign(kind, work, units, {})
    assert assign(kind, work, units, plan) == plan, "it comes to rest"
    for roles in plan.values():
        assert sorted(roles.values()) == [ACTIVE, STANDBY][: min(there, 2)]
    loads = [len(units_with(plan, ACTIVE).get(unit, [])) for unit in units]
    assert max(loads) - min(loads) <= 1
    for failed in units:
        left = [unit for unit in units if unit != failed]
        after = assign(kind, work, left, plan)
        assert moved(plan, after, left) == 0
        for number in units_with(plan, ACTIVE).get(failed, []) if left else ():
            standby = next(unit for unit, role in plan[number].items() if role is STANDBY)
            assert after[number][standby] is ACTIVE
