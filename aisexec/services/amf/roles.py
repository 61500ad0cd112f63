"""Which component of a unit does what, and what it is told of that."""

from __future__ import annotations

from typing import NamedTuple

from aisexec.services.amf.model import Component, Instance, Part, Unit
from aisexec.services.amf.table import Table
from aisexec_ipc.layouts.amf import CsiFlag, HaState, Transition

NO_INSTANCE = -1
"""Of a task that a reload has removed."""


class Task(NamedTuple):
    """A component service instance, given to a component."""

    component: Component
    instance: int
    part: Part


def short(name: str) -> str:
    """Of a DN, its own name."""
    return name.partition(",")[0].rpartition("=")[2]


def component_for(unit: Unit, part: Part) -> Component | None:
    """By name where the members are listed, then by type, then by its own name."""
    components = unit.components
    if part.members:
        return next((one for one in components if one.name in part.members), None)
    typed = (one for one in components if part.type in (one.types or (short(one.name),)))
    named = (one for one in components if short(one.name) == short(part.name))
    return next(typed, None) or next(named, None)


def tasks(unit: Unit, instance: Instance) -> list[Task]:
    """Those of an instance, each behind those that it needs."""
    found = [
        Task(component, instance.number, part)
        for part in instance.parts
        if (component := component_for(unit, part)) is not None
    ]
    names = {task.part.name for task in found}
    ordered: list[Task] = []
    while found:
        done = {task.part.name for task in ordered}
        ready = [task for task in found if not (set(task.part.needs) & names) - done]
        ordered += ready or found  # who needs each other in a circle is taken as written
        found = [task for task in found if task not in ordered]
    return ordered


class Change(NamedTuple):
    """What a component is told beside its new role."""

    flags: CsiFlag
    transition: int
    rank: int
    active: str
    """Name of the component that is, or was, active."""


def change(table: Table, unit: Unit, task: Task, role: HaState, *, is_new: bool) -> Change:
    """For an order that has not been carried out."""
    cluster, given = table.cluster, {} if task.instance == NO_INSTANCE else table.given[task.instance]
    others = [number for number, one in given.items() if one.role is HaState.ACTIVE and number != unit.number]
    transition, active = 0, others[0] if others else None
    if role is HaState.ACTIVE:
        former = table.former.get(task.instance)
        if others:
            transition = Transition.STILL_ACTIVE
        elif former is None:
            transition = Transition.NEW_ASSIGN
        else:
            transition = Transition.QUIESCED if former.quiesced else Transition.NOT_QUIESCED
            active = former.unit
    component = component_for(cluster.units[active], task.part) if active is not None else None
    standbys = [number for number, one in given.items() if one.role is HaState.STANDBY]
    rank = standbys.index(unit.number) + 1 if role is HaState.STANDBY and unit.number in standbys else 0
    flags = CsiFlag.ADD_ONE if is_new else CsiFlag.TARGET_ONE
    return Change(flags, transition, rank, component.name if component is not None else "")
