"""The changes that delivered messages make to the table. Each marks the groups that need scheduling."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from aisexec.config.types.cluster import Kind
from aisexec.services.failover.amf.messages import (
    AssignmentDone,
    ComponentPresence,
    ErrorCleared,
    ErrorReported,
    FailbackDue,
    FailuresCounted,
    RunningUnit,
    StepPending,
    TroubleReport,
    UnitFailed,
    UnitPresence,
    UnitReport,
)
from aisexec.services.failover.amf.names import EntityRef
from aisexec.services.failover.amf.table import stop_causes
from aisexec.services.failover.amf.table.assignments import complete_if_confirmed, confirm, issue, release
from aisexec.services.failover.amf.table.attributes import SCORE_PREFIX, AttributeKey
from aisexec.services.failover.amf.table.dependencies import with_dependencies
from aisexec.services.failover.amf.table.failures import set_failures
from aisexec.services.failover.amf.table.last_position import LAST_POSITION_PREFIX
from aisexec.services.failover.amf.table.preferences import note_failure
from aisexec.services.failover.amf.table.promotions import VIEW_PREFIX
from aisexec.services.failover.amf.table.records import (
    ACTIVE,
    QUIESCED,
    STANDBY,
    Failback,
    HistoryEvent,
    NodeState,
    PendingStep,
    Phase,
    StopCause,
    Trouble,
    UnitState,
    swapped_roles,
)
from aisexec.services.failover.amf.table.restarts import on_restart
from aisexec.services.failover.amf.table.state import Table, is_adoptable
from aisexec_ipc.layouts.amf import Admin, Entity, Presence

# Nodes.


def enter_phase(table: Table, phase: Phase) -> None:
    """Advance cluster startup to at least `phase`. Continue to WORKING once all SA-aware units run."""
    if phase > table.phase:
        table.phase = phase
        table.mark_all_units()
        table.mark_all_groups()
    if table.phase is Phase.STARTING and all(
        table.units[unit.number].presence is Presence.INSTANTIATED or not table.should_instantiate(unit)
        for unit in table.cluster.units
    ):
        enter_phase(table, Phase.WORKING)


def release_node(table: Table, nodeid: int, time: int, reason: str, *, has_failed: bool = True) -> None:
    """Remove the assignments, registrations and transient attributes of a node on which nothing runs."""
    table.leftover_nodes.discard(nodeid)
    table.newcomers -= {nodeid}
    for instance in list(table.awaited_leftovers):
        clear_awaited_leftovers(table, instance, nodeid)
    for number, state in enumerate(table.units):
        registered = [index for index, host in state.registered_on.items() if host == nodeid]
        for component in registered:
            _set_registration(table, ComponentPresence(number, component, registered=False), nodeid, time)
    if nodeid not in table.nodes:
        return
    table.nodes[nodeid] = NodeState()
    if table.cluster.any_node and all(node.nodeid != nodeid for node in table.cluster.nodes):
        # amf.conf does not list this node, and snapshots omit a blank `NodeState`. A table restored from a
        # snapshot would therefore lack the entry, so delete it here too to keep all tables equal.
        del table.nodes[nodeid]
    table.attributes.drop(nodeid)
    for unit in table.cluster.units:
        if unit.nodeid == nodeid:
            release(table, unit, time, reason, has_failed=has_failed)
            table.units[unit.number] = UnitState()
            table.mark_group(unit.group)


def set_node_idle(table: Table, nodeid: int, time: int, reason: str) -> None:
    """Record that nothing runs on a node, and make it ready for assignments."""
    release_node(table, nodeid, time, reason)
    if nodeid in table.nodes or table.cluster.any_node:
        table.nodes[nodeid] = NodeState(ready=True)
    if table.phase is Phase.GATHERING and all(node.ready for node in table.nodes.values()):
        enter_phase(table, Phase.STARTING)


def adopt_running(
    table: Table, nodeid: int, units: Sequence[RunningUnit], time: int, *, retains: bool = False
) -> None:
    """Record that a node runs these units and no others.

    A unit is told to stop if another unit may already be active for its instance.

    While `Table.retained` limits what this partition may run, the node's active instances must be added to
    that set. The node normally does so by sending `Keep`, but not in a ring with a member that has no
    ledger. `retains` is set then, and this function adds them instead.
    """
    at_startup = table.phase is not Phase.WORKING
    was_unleased = nodeid in table.unleased
    to_restart: set[int] = set()
    for assignments in table.assignments:
        to_restart.update(unit for unit, assignment in assignments.items() if assignment.must_restart)
    was_recovering = set(table.recovering)
    urgent = {running.unit for running in units if table.stops_urgently(running.unit)}
    set_node_idle(table, nodeid, time, "daemon restarted")
    if was_unleased:
        table.nodes[nodeid].unleased = True
    for running in units:
        unit = table.cluster.units[running.unit]
        group = table.cluster.groups[unit.group]
        if unit.nodeid == nodeid and is_adoptable(group):
            if unit.number not in was_recovering:  # the restart of a daemon is no failure of its services
                table.recovering.discard(unit.number)
            _adopt_unit(table, group.instances[0], running, nodeid, time, at_startup=at_startup)
            adopted = table.assignments[group.instances[0]][unit.number]
            adopted.must_restart = unit.number in to_restart
            if unit.number in urgent:
                stop_causes.record(table, unit, adopted, StopCause.URGENT)
            is_active = table.plan[group.instances[0]].get(unit.number) is ACTIVE
            if retains and table.retained is not None and is_active and not running.standby:
                table.retained |= {group.instances[0]}


def set_node_stuck(table: Table, nodeid: int, units: Iterable[RunningUnit], time: int) -> None:
    """Record that a node has stopped all but these units, and can start nothing until they have stopped."""
    stuck = [table.cluster.units[running.unit] for running in units]
    had_leftovers = nodeid in table.leftover_nodes
    waiting = [instance for instance, nodes in table.awaited_leftovers.items() if nodeid in nodes]
    set_node_idle(table, nodeid, time, "stopped by the guard")
    set_node_fault(table, nodeid, "it cannot stop a service", is_stuck=True)
    # The node's leftovers may be stuck too, and have reports of their own.
    if had_leftovers:
        table.leftover_nodes.add(nodeid)
    for instance in waiting:
        table.awaited_leftovers.setdefault(instance, set()).add(nodeid)
    for unit in stuck:
        if unit.nodeid == nodeid:
            for instance in table.cluster.groups[unit.group].instances:
                _stop_conflicting(table, instance, unit.number)


def _adopt_unit(
    table: Table, instance: int, running: RunningUnit, nodeid: int, time: int, *, at_startup: bool
) -> None:
    unit, standby, complete = running
    conflicts = table.conflicts(instance, unit)
    # If two nodes report the same instance, the first report normally wins and the later unit is stopped.
    # During cluster startup, however, no node has acted on the reports yet. A later unit whose components all
    # run then wins over earlier units that are only partly running (their assignments are not `done`).
    displaces = at_startup and not any(table.assignments[instance][other].done for other in conflicts)
    if displaces and complete and not standby:
        while conflicts:
            _stop_conflicting(table, instance, conflicts.pop())
    if not standby and (instance in table.awaited_leftovers or conflicts):
        _stop_conflicting(table, instance, unit, StopCause.URGENT if conflicts else StopCause.PLANNED)
        return
    table.plan[instance][unit] = role = STANDBY if standby else ACTIVE
    issue(table, instance, unit, role)
    if complete:
        confirm(table, unit, instance, table.last_serial, nodeid, time)


def _stop_conflicting(table: Table, instance: int, unit: int, cause: StopCause = StopCause.URGENT) -> None:
    """Tell a unit to stop, and keep other units from becoming active until it has stopped."""
    table.plan[instance].pop(unit, None)
    issue(table, instance, unit, QUIESCED)
    table.assignments[instance][unit].may_be_active = True
    stop_causes.record(table, table.cluster.units[unit], table.assignments[instance][unit], cause)


def clear_awaited_leftovers(table: Table, instance: int, nodeid: int) -> None:
    """Record that a node no longer runs the instance in any unit that a reload has removed."""
    if instance not in table.awaited_leftovers:
        return
    table.awaited_leftovers[instance].discard(nodeid)
    if not table.awaited_leftovers[instance]:
        del table.awaited_leftovers[instance]
    table.mark_group(table.cluster.instances[instance].group)


def set_node_stopping(table: Table, nodeid: int) -> None:
    """Mark a member as shutting down.

    The node's services move away as if the node were locked. Unlike a lock, the mark is cleared when a new
    ring forms.
    """
    table.stopping |= {nodeid}
    table.mark_all_groups()


def announce_shutdown(table: Table, nodeid: int, *, takes_quorum: bool) -> None:
    """Record a member's shutdown. All services stop while any such shutdown takes quorum away."""
    was_losing_quorum = table.is_losing_quorum
    table.shutdowns[nodeid] = takes_quorum
    if table.is_losing_quorum != was_losing_quorum:
        table.mark_all_units()
        table.mark_all_groups()


def set_node_fault(table: Table, nodeid: int, reason: str, *, is_stuck: bool = False) -> None:
    """Mark a node as failed, so that it gets no assignments. An empty `reason` clears the mark."""
    if nodeid in table.nodes:
        table.nodes[nodeid].fault = reason
        table.nodes[nodeid].is_stuck = is_stuck
        table.mark_all_groups()


def retain_active(table: Table) -> None:
    """Restrict this partition to the instances that the table shows as possibly active on its members.

    Normally each member reports its own instances with `Keep`. A member that has no ledger sends no
    `Keep`, so a ring with such a member uses this function instead.
    """
    if table.retained is not None:
        return
    active = []
    for instance, assignments in enumerate(table.assignments):
        for unit, assignment in assignments.items():
            if assignment.may_be_active and table.hosts(table.cluster.units[unit]) <= table.present:
                active.append(instance)
    table.retained = frozenset(active)


def retain(table: Table, instances: Iterable[int]) -> None:
    """If `Table.retained` restricts this partition, allow it to run these instances as well."""
    groups = {table.cluster.instances[number].group for number in instances}
    if table.retained is not None:
        table.retained = table.retained.union(instances)
        for group in sorted(groups):
            table.mark_group(group)
            table.dirty_units.update(table.cluster.groups[group].units)


def lift_retention(table: Table) -> None:
    """Allow this partition to run all instances again, by removing the restriction `Table.retained`."""
    if table.retained is not None:
        table.mark_all_units()
    table.retained = None
    table.mark_all_groups()


# Units.


def apply_report(table: Table, report: UnitReport, sender: int, time: int) -> None:
    """Apply a node's report about a unit. Raise LookupError if the unit or component does not exist."""
    match report:
        case AssignmentDone(unit, instance, serial):
            confirm(table, unit, instance, serial, sender, time)
        case StepPending(unit, _, component, stopping):
            table.units[unit].step = PendingStep(component, stopping, time)
        case UnitPresence():
            _set_presence(table, report, time)
        case ComponentPresence():
            _set_registration(table, report, sender, time)
        case UnitFailed():
            _fail_unit(table, report, time)
            if report.node_failed:
                set_node_fault(table, sender, report.reason)
        case ErrorReported() | ErrorCleared():
            _apply_error(table, report, time)
        case TroubleReport(unit, reason) if table.cluster.units[unit].nodeid == sender:
            table.troubles.pop(unit, None)
            table.findings.pop(unit, None)
            if report.cause.is_finding:
                table.findings[unit] = report
            elif reason:
                trouble = Trouble(reason, report.has_failed, report.is_unknown, time, report.cause)
                table.troubles[unit] = trouble
        case FailuresCounted(unit, failures, start_failure):
            table.mark_group(table.cluster.units[unit].group)
            set_failures(table, unit, failures, start_failure)
        case FailbackDue(unit) if table.units[unit].failback is Failback.WAITING:
            table.units[unit].failback = Failback.DUE
            table.mark_group(table.cluster.units[unit].group)


def _set_presence(table: Table, report: UnitPresence, time: int) -> None:
    unit, presence, note, *_ = report
    state = table.units[unit]
    if note:
        table.record(HistoryEvent(time, Entity.UNIT, unit, unit, note))
        state.last_failure = "" if report.is_planned_restart else note
    if presence is not state.presence or note:
        state.presence = presence
        state.since = time
        state.note = note or state.note
        table.mark_group(table.cluster.units[unit].group)
        enter_phase(table, table.phase)
    has_failed = bool(note) and not report.is_planned_restart
    stop_causes.on_presence(table, table.cluster.units[unit], presence, has_failed=has_failed)
    if presence is Presence.RESTARTING:
        on_restart(table, table.cluster.units[unit])
    if presence is Presence.TERMINATION_FAILED:
        # The services further up the chain, and their replicas, may be waiting for this stop.
        for number in sorted(with_dependencies(table.cluster, [table.cluster.units[unit].group])):
            table.mark_group(number)


def _set_registration(table: Table, report: ComponentPresence, nodeid: int, time: int) -> None:
    unit = table.cluster.units[report.unit]
    state = table.units[report.unit]
    if report.registered:
        state.registered_on[report.component] = nodeid
    elif state.registered_on.get(report.component) == nodeid:
        del state.registered_on[report.component]
    complete = len(state.registered_on) == len(unit.components)
    state.presence = Presence.INSTANTIATED if complete else Presence.UNINSTANTIATED
    state.since = time
    for instance, assignment in list(table.unit_assignments[unit.number].items()):
        assignment.unconfirmed &= table.hosts(unit)
        complete_if_confirmed(table, unit.number, instance, assignment, time)
    table.dirty_units.add(unit.number)
    table.mark_group(unit.group)
    enter_phase(table, table.phase)


def _fail_unit(table: Table, report: UnitFailed, time: int) -> None:
    unit = table.cluster.units[report.unit]
    state = table.units[report.unit]
    reason = report.reason
    assignments = table.unit_assignments[unit.number].values()
    if all(assignment.serial > report.serial for assignment in assignments):
        # The report ends the assignments up to its `serial`, and none is left. Either the report is a
        # duplicate, or the unit had no assignment.
        return
    note_failure(table, unit, time)
    release(table, unit, time, reason, report.serial)
    state.presence = Presence.UNINSTANTIATED
    state.since = time
    state.note = state.last_failure = reason
    state.fault = "" if report.auto_repair else reason
    state.step = None
    table.record(HistoryEvent(time, Entity.UNIT, unit.number, unit.number, f"failed: {reason}"))
    table.failovers += 1
    table.mark_group(unit.group)


def _apply_error(table: Table, report: ErrorReported | ErrorCleared, time: int) -> None:
    """Set or clear a unit's fault.

    An error report sets the fault only if the component is external, which means that AMF does not start it.
    For any other component, the runner on the unit's node handles the error.
    """
    unit = table.cluster.units[report.unit]
    state = table.units[report.unit]
    component = unit.components[report.component]
    if isinstance(report, ErrorCleared):
        repair_unit(table, unit.number)
    elif component.kind is Kind.EXTERNAL:
        state.fault = state.note = state.last_failure = f"{component.name}: {report.reason}"
        state.since = time
        table.record(HistoryEvent(time, Entity.UNIT, unit.number, unit.number, state.fault))
        table.mark_group(unit.group)
        table.dirty_units.add(unit.number)


def repair_unit(table: Table, unit: int) -> None:
    """Clear a unit's fault, so that it can be assigned work again."""
    table.units[unit].fault = ""
    table.dirty_units.add(unit)
    table.mark_group(table.cluster.units[unit].group)


def put_attribute(table: Table, key: AttributeKey, value: str | None, time: int, *, if_newer: bool) -> None:
    """Set or delete a node attribute. If it may be a promotion score, reschedule the node's replicas."""
    if key.name.startswith((VIEW_PREFIX, LAST_POSITION_PREFIX)):
        table.mark_units(unit.number for unit in table.ties.replicas)
    may_be_score = not key.persistent or key.name.startswith(SCORE_PREFIX)
    if table.attributes.put(key, value, time, if_newer=if_newer) and may_be_score:
        for unit in table.ties.replicas:
            if unit.nodeid == key.nodeid:
                table.mark_group(unit.group)


# Administrative commands.


def set_admin_state(table: Table, target: EntityRef, state: Admin) -> None:
    """Lock, unlock or shut down an entity."""
    if state is Admin.UNLOCKED:
        table.admin.pop((target.entity, target.number), None)
    else:
        table.admin[target.entity, target.number] = state
    table.mark_all_units()
    table.mark_all_groups()


def set_maintenance(table: Table, nodes: set[int], *, restored: bool = False) -> None:
    """Set the nodes that are in maintenance to `nodes`.

    A node that leaves maintenance may still run services without a lease, so it is marked `unleased` until it
    confirms that its lease is enforced again.

    During cluster startup it is unknown what the absent nodes run, so they are marked too. `restored` turns
    that off: `nodes` then comes from a state file, which has its own list of `unleased` nodes.
    """
    unknown = not restored and table.phase is Phase.GATHERING
    if table.maintenance - nodes:
        for nodeid, node in table.nodes.items():
            may_run_services = node.ready or nodeid in table.present or unknown
            node.unleased |= table.is_in_maintenance(nodeid) and may_run_services
    table.maintenance = nodes
    table.mark_all_units()
    table.mark_all_groups()


def set_maintained(table: Table, groups: Iterable[int]) -> None:
    """Set the groups that are in maintenance by themselves."""
    table.maintained = frozenset(groups)
    table.mark_all_units()
    table.mark_all_groups()


def swap_units(table: Table, first: int, other: int) -> None:
    """Exchange the planned roles of two units of a group."""
    group = table.cluster.groups[table.cluster.units[first].group]
    for instance in group.instances:
        table.plan[instance] = swapped_roles(table.plan[instance], first, other)
    table.mark_group(group.number)


def clear_plan(table: Table, group: int) -> None:
    """Discard a group's plan, so that its instances return to their preferred units."""
    for instance in table.cluster.groups[group].instances:
        table.plan[instance] = {}
    table.mark_group(group)
