"""What operators do to services, nodes and units: checked where it is asked for, done on all nodes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from aisexec.services.amf.names import Named, units_of
from aisexec.services.amf.table import Table
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import NO_OP, Admin, Entity, HaState, Operation

_CHANGES: Mapping[Operation, tuple[frozenset[Admin], Admin]] = {
    Operation.UNLOCK: (frozenset({Admin.LOCKED, Admin.SHUTTING_DOWN}), Admin.UNLOCKED),
    Operation.LOCK: (frozenset({Admin.UNLOCKED, Admin.SHUTTING_DOWN}), Admin.LOCKED),
    Operation.LOCK_INSTANTIATION: (frozenset({Admin.LOCKED}), Admin.LOCKED_INSTANTIATION),
    Operation.UNLOCK_INSTANTIATION: (frozenset({Admin.LOCKED_INSTANTIATION}), Admin.LOCKED),
    Operation.SHUTDOWN: (frozenset({Admin.UNLOCKED}), Admin.SHUTTING_DOWN),
}
"""From which states to which."""


class Verdict(NamedTuple):
    """Whether an operation is possible."""

    error: CsError
    why: str = ""


OK = Verdict(CsError.OK)


def check_request(table: Table, operation: Operation, named: Named, nodeid: int) -> Verdict:
    """Where it is asked for: more than all nodes check, since older ones would carry that out."""
    verdict = check(table, operation, named, nodeid)
    if verdict.error is not CsError.OK or operation is not Operation.SI_SWAP:
        return verdict
    units = (table.cluster.units[unit] for unit in table.actives(named.number))
    lost = next((unit.node for unit in units if unit.nodeid and unit.nodeid not in table.present), "")
    why = f"it may run on {lost}, which is lost. If that is off, say so: aisexec-amf gone {lost}"
    return Verdict(CsError.BAD_OPERATION, why) if lost else OK


def check(table: Table, operation: Operation, named: Named, nodeid: int) -> Verdict:
    """nodeid: for SI_SWAP, 0 for none."""
    if operation in _CHANGES:
        state = table.state(*named)
        sources, target = _CHANGES[operation]
        if state is target:
            return Verdict(NO_OP, f"it is {_words(state)}")
        if state not in sources:
            return Verdict(CsError.BAD_OPERATION, f"it is {_words(state)}")
    elif operation is Operation.SI_SWAP:
        return _check_swap(table, named, nodeid)
    elif operation is Operation.REPAIRED:
        nodes = [named.number] if named.entity is Entity.NODE else []
        faults = [table.units[unit].fault for unit in units_of(table.cluster, named)]
        faults += [table.nodes[nodeid].fault for nodeid in nodes]
        return OK if any(faults) else Verdict(NO_OP, "nothing of it has failed")
    elif operation in (Operation.MAINTENANCE_ON, Operation.MAINTENANCE_OFF):
        if named.entity not in (Entity.CLUSTER, Entity.NODE):
            return Verdict(CsError.INVALID_PARAM, "maintenance is for nodes, or the cluster")
        if (named.number in table.maintenance) is (operation is Operation.MAINTENANCE_ON):
            return Verdict(NO_OP, "it is so already")
    return OK


def _check_swap(table: Table, named: Named, nodeid: int) -> Verdict:
    if named.entity is not Entity.INSTANCE:
        return Verdict(CsError.INVALID_PARAM, "only services can be moved")
    active, target = _places(table, named.number, nodeid)
    if active is None:
        return Verdict(CsError.BAD_OPERATION, "it is active nowhere")
    if target is None:
        return Verdict(CsError.BAD_OPERATION, "there is no other node for it")
    if target == active:
        return Verdict(NO_OP, "it is there")
    under_way = [unit for unit, given in table.given[named.number].items() if not given.done]
    if any(table.is_held(table.cluster.units[unit].nodeid) for unit in (active, target, *under_way)):
        return Verdict(CsError.BAD_OPERATION, "maintenance is on there")
    if under_way:
        return Verdict(CsError.TRY_AGAIN, "something is under way")
    why = next(table.obstacles(table.cluster.units[target]), "")
    scores = table.scores(table.cluster.groups[table.cluster.units[target].group])
    if scores is not None and target not in scores:
        why = why or "its replica there cannot take over now"
    return Verdict(CsError.BAD_OPERATION, why) if why else OK


def _places(table: Table, instance: int, nodeid: int) -> tuple[int | None, int | None]:
    """Units from which and to which it goes."""
    plan, cluster = table.plan[instance], table.cluster
    active = next((unit for unit, role in plan.items() if role is HaState.ACTIVE), None)
    units = cluster.groups[cluster.instances[instance].group].units
    if nodeid:
        return active, next((unit for unit in units if cluster.units[unit].nodeid == nodeid), None)
    standby = next((unit for unit, role in plan.items() if role is HaState.STANDBY), None)
    if standby is not None:
        return active, standby
    free = (unit for unit in units if unit not in plan and table.in_service(cluster.units[unit]))
    return active, next(free, None)


def carry_out(table: Table, operation: Operation, named: Named, nodeid: int, time: int) -> bool:
    """All nodes do the same; False when it is not possible any more."""
    if check(table, operation, named, nodeid).error is not CsError.OK:
        return False
    if operation in _CHANGES or operation in (Operation.MAINTENANCE_ON, Operation.MAINTENANCE_OFF):
        table.ordered_at = max(table.ordered_at + 1, time)
    if operation in _CHANGES:
        table.set_state(named.entity, named.number, _CHANGES[operation][1])
    elif operation is Operation.SI_SWAP:
        active, target = _places(table, named.number, nodeid)
        assert active is not None
        assert target is not None
        table.exchange(active, target)
    elif operation is Operation.SG_ADJUST:
        for unit in units_of(table.cluster, named):
            table.adjust(table.cluster.units[unit].group)
    elif operation is Operation.REPAIRED:
        for unit in units_of(table.cluster, named):
            table.repaired(unit)
        if named.entity is Entity.NODE:
            table.node_failed(named.number, "")
    elif operation is Operation.MAINTENANCE_ON:
        table.hold(table.maintenance | {named.number})
    elif operation is Operation.MAINTENANCE_OFF:
        table.hold(table.maintenance - {named.number})
    return True


def _words(state: Admin) -> str:
    return state.name.lower().replace("_", " ")
