"""Builds the rows of the status listing."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Final

from aisexec.config.types.cluster import Kind, Node, Unit
from aisexec.services.failover.amf.admin.why_replicas import data_note
from aisexec.services.failover.amf.health.following import following_problem
from aisexec.services.failover.amf.health.replicas import replica_problem
from aisexec.services.failover.amf.messages import FIT, TroubleCause
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.table.promotions import is_demoted
from aisexec.services.failover.amf.table.records import ACTIVE, NONE, STANDBY, Assignment, PendingStep
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Admin, Entity, Operational, Presence, Row

_IN_PROGRESS: Final = (Presence.INSTANTIATING, Presence.TERMINATING)
_AILING: Final = (Presence.RESTARTING, Presence.INSTANTIATION_FAILED, Presence.TERMINATION_FAILED)


def status_rows(
    table: Table, *, components: bool = False, lost_since: Mapping[int, int] = MappingProxyType({})
) -> Iterator[Row]:
    """Yield rows for the cluster, its nodes, each instance with its assignments, and all units.

    Component rows are included for unfinished assignments, or for all assignments if `components` is set.
    `lost_since` maps each absent node to the time at which it was lost, or to 0 if that is unknown.

    The row of a finished assignment is marked DISABLED if the unit's node reports that the unit does not run,
    or that the unit's state is unknown. The row's `presence` tells these cases apart: it is UNINSTANTIATED in
    the first and 0 in the second. It is RESTARTING for a primary that is demoted, but keeps its active role.
    """
    cluster = table.cluster
    yield Row(
        Entity.CLUSTER, "cluster", "cluster",
        admin=table.admin_state(Entity.CLUSTER, 0),
        operational=Operational.ENABLED if table.may_assign else Operational.DISABLED,
        presence=table.phase,
        note="maintenance" if 0 in table.maintenance else "",
    )  # fmt: skip
    # A node that amf.conf does not name can be in the table if `Cluster.any_node` is set.
    unnamed = sorted(table.nodes.keys() - {node.nodeid for node in cluster.nodes})
    for node in (*cluster.nodes, *(Node(str(nodeid), nodeid) for nodeid in unnamed)):
        state = table.nodes[node.nodeid]
        is_present = node.nodeid in table.present
        # Tools and scripts match the text of these notes, so it must not change.
        if is_present:
            note = state.fault or ("maintenance" if node.nodeid in table.maintenance else "")
        else:
            note = "other amf.conf" if node.nodeid in table.mismatched else "not there"
        yield Row(
            Entity.NODE, node.name, node.name,
            note=note,
            nodeid=node.nodeid,
            admin=table.admin_state(Entity.NODE, node.nodeid),
            operational=Operational.ENABLED if is_present and not state.fault else Operational.DISABLED,
        )  # fmt: skip
    for instance in cluster.instances:
        group = cluster.groups[instance.group]
        note = "" if group.enabled else "disabled"
        if group.number in table.maintained:
            note = "maintenance"
        yield Row(
            Entity.INSTANCE, instance.name, instance.label, group.name, note,
            admin=table.admin_state(Entity.INSTANCE, instance.number) if group.enabled else Admin.LOCKED,
        )  # fmt: skip
        for number, assignment in table.assignments[instance.number].items():
            unit = cluster.units[number]
            trouble = table.troubles.get(number)
            has_failed = trouble is not None and trouble.has_failed
            is_unknown = trouble is not None and trouble.is_unknown
            is_doubted = assignment.done and (has_failed or is_unknown)
            presence = Presence.UNINSTANTIATED if is_doubted and has_failed else 0
            is_active = assignment.role is ACTIVE and assignment.done
            if is_active and (has_failed or not is_doubted) and is_demoted(table, unit):
                # Redis's agent would wait for a demoted primary, so `crm_mon` has to be able to omit it.
                presence = Presence.RESTARTING
            yield Row(
                Entity.ASSIGNMENT, instance.name, instance.label, unit.name, _note(table, unit, assignment),
                nodeid=unit.nodeid, role=assignment.role, confirmed=assignment.done,
                since=lost_since.get(unit.nodeid, assignment.since),
                operational=Operational.DISABLED if is_doubted else 0,
                presence=presence,
            )  # fmt: skip
            if (components and not is_doubted) or not assignment.done:
                yield from _component_rows(unit, assignment, table.units[number].step)
    for unit in cluster.units:
        one = table.units[unit.number]
        fault = one.fault or _unfitness(table, unit)
        yield Row(
            Entity.UNIT, unit.name, unit.label, cluster.groups[unit.group].name,
            fault or current_note(table, unit),
            nodeid=unit.nodeid,
            admin=table.admin_state(Entity.UNIT, unit.number),
            operational=Operational.DISABLED if fault else Operational.ENABLED,
            presence=one.presence,
            since=one.since,
        )  # fmt: skip


def current_note(table: Table, unit: Unit) -> str:
    """Return a unit's current problem. Failures that are over appear only in the history."""
    state = table.units[unit.number]
    trouble = table.troubles.get(unit.number)
    is_stop_held_up = trouble is not None and trouble.cause is TroubleCause.STOP_HELD_UP
    is_held_up = state.presence is Presence.RESTARTING and is_stop_held_up
    if state.fault or (state.presence in _AILING and not is_held_up):
        return state.note
    return trouble.reason if trouble is not None and unit.nodeid in table.present else ""


def _unfitness(table: Table, unit: Unit) -> str:
    return table.fitness.get(unit.number, FIT).reason if unit.nodeid in table.present else ""


def _note(table: Table, unit: Unit, assignment: Assignment) -> str:
    is_standby_replica = unit.replica is not None and assignment.role is STANDBY and assignment.done
    lacks_score = is_standby_replica and table.score(unit) is None and replica_problem(table, unit)
    is_barred = lacks_score or (is_standby_replica and _data_problem(table, unit))
    unpromotable = "cannot take over now" if is_barred else ""
    return "; ".join(filter(None, (_unfitness(table, unit), unpromotable, current_note(table, unit))))


def _data_problem(table: Table, unit: Unit) -> str:
    return data_note(table, unit) or following_problem(table, unit)


def _component_rows(unit: Unit, assignment: Assignment, step: PendingStep | None) -> Iterator[Row]:
    """Yield a row for each component that AMF runs in a unit. Yield nothing if there is only one."""
    shown = [pair for pair in enumerate(unit.components) if pair[1].kind not in (Kind.CLEANUP, Kind.EXTERNAL)]
    for index, component in shown if len(shown) > 1 else ():
        runs = assignment.role is ACTIVE or (component.standby and assignment.role is not NONE)
        if not assignment.done and step is not None:
            runs = index < step.component  # components start in order and stop in reverse
        presence = Presence.INSTANTIATED if runs else Presence.UNINSTANTIATED
        if not assignment.done and step is not None and index == step.component:
            presence = Presence.TERMINATING if step.stopping else Presence.INSTANTIATING
        yield Row(
            Entity.COMPONENT, component.name, short_name(component.name), unit.name,
            nodeid=unit.nodeid,
            presence=presence,
            since=step.since if step is not None and presence in _IN_PROGRESS else 0,
        )  # fmt: skip
