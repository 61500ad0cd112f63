"""Explains why no replica is promoted."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.health.replicas import BARRED, NO_DISK, is_barred
from aisexec.services.failover.amf.table.records import ACTIVE, Phase
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.status.advice import Act, Advice, act

DATA_NOTES: Final[Mapping[DataState, str]] = {
    DataState.STALE: "its data is out of date",
    DataState.UNKNOWN: "its data may be out of date",
}


def data_note(table: Table, unit: Unit) -> str:
    """Return why the data of a member's replica bars it from promotion, or an empty string."""
    group = table.cluster.groups[unit.group]
    if unit.nodeid in table.present and is_barred(table, unit):
        return BARRED
    if table.lacks_disk_for_promotion(unit):
        return NO_DISK
    is_known = unit.nodeid in table.present and bool(table.record_statuses(group))
    return DATA_NOTES.get(table.data_state(group, unit.nodeid), "") if is_known else ""


def why_not_promoted(table: Table, group: Group) -> Iterator[str]:
    """Yield lines about the data of a group that has no confirmed primary."""
    statuses = table.record_statuses(group)
    if not table.guards_replicas(group) or not statuses:
        return
    record = table.replica_record(group)
    label = group.label
    units = [table.cluster.units[number] for number in group.units]
    behind = {nodeid for nodeid, status in statuses.items() if status.stored < record.version}
    assignments = table.assignments[group.instances[0]].values()
    if behind and any(assignment.role is ACTIVE for assignment in assignments):
        advice = Advice.of(act(Act.REPAIR_DISK, *(_names(table, {nodeid}) for nodeid in sorted(behind))))
        yield f"Its promotion is not yet stored on {_names(table, behind)}. {advice.text}"
    if not table.is_record_certain(group):
        awaited = record.contenders - table.present
        if not awaited and not table.may_assign:
            return
        awaited = awaited or table.nodes_of(group) - table.present
        problem = f"{_names(table, awaited)} may have newer data"
    elif any(unit.nodeid in record.current and table.is_in_service(unit) for unit in units):
        is_due = table.may_assign and table.phase is Phase.WORKING and not table.has_primary(group)
        if is_due and not table.chooses_primary(group):  # the service's health explains an election
            # A node with a full or hung state disk is not chosen, whatever its agent offers.
            unable = {unit.nodeid for unit in units if table.lacks_disk_for_promotion(unit)}
            if current := _names(table, record.current & table.present - unable):
                yield f"The agent has not yet offered {current} for promotion."
        return
    else:
        awaited = record.current
        problem = f"only {_names(table, awaited)} has the current data"
    if not awaited:
        return
    yield f"No replica of {label} is promoted, because {problem}. Declaring a node gone does not change that."
    if absent := [node.name for node in table.cluster.nodes if node.nodeid in awaited - table.present]:
        yield Advice.of(act(Act.BRING_BACK, *absent, purpose="to lose no data")).text


def _names(table: Table, nodes: Set[int]) -> str:
    names = {node.nodeid: node.name for node in table.cluster.nodes}
    return ", ".join(names.get(nodeid, f"node {nodeid}") for nodeid in sorted(nodes))
