"""Maps component service instances (CSIs) to components, and builds the details of CSI set callbacks."""

from __future__ import annotations

from aisexec.config.types.cluster import Component, Instance, Part, Unit
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import CsiFlag, HaState, Transition
from aisexec_ipc.structure import NamedTuple

NO_INSTANCE = -1
"""The instance number given to a CSI after a reload has removed its service instance."""


class Csi(NamedTuple):
    """A component service instance together with the component that serves it."""

    component: Component
    instance: int
    part: Part


def component_for(unit: Unit, part: Part) -> Component | None:
    """Return the unit's component that serves a CSI, or None.

    If the CSI lists its members, the component must be one of them. Otherwise it is matched by the CSI's type
    or, failing that, by the CSI's name.
    """
    components = unit.components
    if part.members:
        return next((one for one in components if one.name in part.members), None)
    typed = (one for one in components if part.type in (one.types or (short_name(one.name),)))
    named = (one for one in components if short_name(one.name) == short_name(part.name))
    return next(typed, None) or next(named, None)


def csis_of(unit: Unit, instance: Instance) -> list[Csi]:
    """Return an instance's CSIs with their components, sorted so that dependencies come first."""
    found = []
    for part in instance.parts:
        if (component := component_for(unit, part)) is not None:
            found.append(Csi(component, instance.number, part))
    names = {csi.part.name for csi in found}
    ordered: list[Csi] = []
    while found:
        done = {csi.part.name for csi in ordered}
        ready = [csi for csi in found if not (set(csi.part.needs) & names) - done]
        ordered += ready or found  # CSIs in a dependency cycle keep their configured order
        found = [csi for csi in found if csi not in ordered]
    return ordered


class RoleDetails(NamedTuple):
    """The details that accompany a new role in the CSI set callback."""

    flags: CsiFlag
    transition: int
    rank: int
    active: str
    """The name of the component that is or was active for the CSI."""


def describe_change(table: Table, unit: Unit, csi: Csi, role: HaState, *, is_new: bool) -> RoleDetails:
    """Return the callback details for giving a CSI a new role."""
    cluster = table.cluster
    assignments = {} if csi.instance == NO_INSTANCE else table.assignments[csi.instance]
    others = [n for n, one in assignments.items() if one.role is HaState.ACTIVE and n != unit.number]
    transition = 0
    active = others[0] if others else None
    if role is HaState.ACTIVE:
        previous = table.previous_active.get(csi.instance)
        if others:
            transition = Transition.STILL_ACTIVE
        elif previous is None:
            transition = Transition.NEW_ASSIGN
        else:
            transition = Transition.QUIESCED if previous.quiesced else Transition.NOT_QUIESCED
            active = previous.unit
    component = component_for(cluster.units[active], csi.part) if active is not None else None
    standbys = [number for number, one in assignments.items() if one.role is HaState.STANDBY]
    rank = standbys.index(unit.number) + 1 if role is HaState.STANDBY and unit.number in standbys else 0
    flags = CsiFlag.ADD_ONE if is_new else CsiFlag.TARGET_ONE
    return RoleDetails(flags, transition, rank, component.name if component is not None else "")
