"""Checks the invariants of AMF's table and of each node's inventory.

A simulated node looks at them periodically and with each snapshot, and records those that are broken. The
daemon asserts none of them, because that would take a pass over all services.

The checker also reports the broken invariants of fencing, which `cluster.fence_invariants` records.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from aisexec.config.types.resources import resource_key
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.failover.amf.names import service_of
from aisexec.services.failover.amf.runner.inventory import Inventory, Origin, Record, State, UnitRecords
from aisexec.services.failover.amf.runner.prober import can_be_probed
from aisexec.services.failover.amf.runner.unit_state import LocalUnit, Neighbours
from aisexec.services.failover.amf.table.records import ACTIVE, NONE, Assignment
from aisexec.services.failover.amf.table.state import Table, has_single_active
from aisexec_ipc.layouts.amf import Admin
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, Snapshot, Violation

PROPERTY = "failover invariants"

BROKEN = "amf invariants"
"""The `service` of a snapshot that has a result of `broken_invariants` or `broken_fence_invariants`."""


def check(history: History) -> None:
    """Report the first record of a broken invariant."""
    if history.corrupted:
        return
    for record in history.records:
        if isinstance(record, Snapshot) and record.service == BROKEN:
            problems = "; ".join(record.content[:4])
            raise Violation(PROPERTY, f"on {name(record.incarnation)}, {problems}", (record,))


def broken_invariants(engine: Amf) -> tuple[str, ...]:
    """Describe each invariant that an engine's table or inventory breaks."""
    return (*_in_table(engine.table), *sorted(_in_inventory(engine.local.neighbours)))


# The table.


def _in_table(table: Table) -> Iterator[str]:
    yield from _in_assignments(table)
    if not all(table.awaited_leftovers.values()):
        yield "an instance waits for the leftovers of no node"
    if not table.all_have_ledger and table.leftover_nodes:
        yield "the table has leftovers, although a member has no ledger"
    if not all(table.heeds_checks(table.cluster.units[unit].group) for unit in table.fitness):
        yield "the table has fitness reports of a service whose checks are ignored"
    if Admin.UNLOCKED in table.admin.values():
        yield "the table stores the default administrative state"
    if table.present & table.mismatched:
        yield "a member is both present and mismatched"
    if any(node.is_stuck and not node.fault for node in table.nodes.values()):
        yield "a stuck node has no fault"


def _in_assignments(table: Table) -> Iterator[str]:
    serials: list[int] = []
    for instance in table.cluster.instances:
        group = table.cluster.groups[instance.group]
        assignments = table.assignments[instance.number]
        if not set(group.units).issuperset([*assignments, *table.plan[instance.number]]):
            yield f"{instance.label} is planned for or assigned to a unit of another group"
        # A reload that reduces a service to one copy would break this for a while. No plan does that.
        roles = [assignment.role for assignment in assignments.values()]
        if has_single_active(group) and roles.count(ACTIVE) > 1:
            yield f"{instance.label} is assigned ACTIVE twice"
        for unit, assignment in assignments.items():
            serials.append(assignment.serial)
            if table.unit_assignments[unit].get(instance.number) is not assignment:
                yield f"an assignment of {instance.label} is missing from the index by unit"
            for problem in _in_assignment(assignment):
                yield f"an assignment of {instance.label} {problem}"
    if sum(map(len, table.unit_assignments)) > len(serials):
        yield "the index by unit has an assignment that has been removed"
    if len(set(serials)) < len(serials):
        yield "two assignments have the same serial"
    if max(serials, default=0) > table.last_serial:
        yield "an assignment has a serial that is yet to be issued"


def _in_assignment(assignment: Assignment) -> Iterator[str]:
    if assignment.role is ACTIVE and not assignment.may_be_active:
        yield "is ACTIVE without may_be_active"
    if not assignment.done:
        return
    if assignment.role is not ACTIVE and assignment.may_be_active:
        yield "keeps may_be_active after its stop"
    if assignment.role is NONE:
        yield "is kept after its removal"
    if assignment.unconfirmed:
        yield "is done, but awaits a confirmation"


# The inventory.


def _in_inventory(neighbours: Neighbours) -> Iterator[str]:
    inventory = neighbours.inventory
    units = {*neighbours.owners, *inventory.occupied}
    records: list[Record] = []
    for unit in units:
        own = {*unit.configured.values(), *unit.running.values(), *unit.unowned}
        records += own
        for record in own:
            for problem in _in_record(record, neighbours.owners.get(unit)):
                yield f"{record.component.name} {problem}"
    for index, (actual, expected) in _indexes(inventory, units, records).items():
        if actual != expected:
            yield f"the inventory's index '{index}' differs from its records"


def _in_record(record: Record, owner: LocalUnit | None) -> Iterator[str]:
    step = record.component
    is_stopped = record.state is State.STOPPED
    is_owned = record.policy.is_owned
    is_listed_as_running = record.unit.running.get(step.name) is record
    if is_listed_as_running != (is_owned and not is_stopped):
        yield "is listed wrongly among its unit's running steps"
    if (record in record.unit.unowned) != (not is_owned and not is_stopped):
        yield "is listed wrongly among its unit's unowned steps"
    if is_stopped:
        if record.origin is not Origin.LATE_STRAY:
            yield "keeps its origin after its stop"
        if step is not record.configured and step != record.configured:
            yield "keeps an earlier definition after its stop"
        return
    if record.key != (record.remembered.key if record.remembered else resource_key(step)):
        yield "has the key of another resource"
    if record.state is State.STARTING and not (owner and owner.is_starting(step)):
        yield "is starting, but no task starts it"
    if is_owned and record.state in (State.STOPPING, State.STUCK) and not (owner and owner.is_stopping(step)):
        yield "is stopping, but no task stops it"


def _indexes(
    inventory: Inventory, units: Iterable[UnitRecords], records: list[Record]
) -> dict[str, tuple[object, object]]:
    """Return the contents of each index, and what a scan of all records gives instead."""
    live = [record for record in records if record.state is not State.STOPPED]
    holders = [record for record in live if record.policy.occupies]
    occupied = {unit for unit in units if unit.running or unit.held or unit.has_unowned_work}
    orphans = {(service_of(record.component.name), record) for record in live if record.is_orphan}
    probed = {record for record in records if record.configured and can_be_probed(record.configured)}
    return {
        "counts": (inventory._counts, Counter((record.origin, record.state) for record in live)),
        "holders": (_pairs(inventory._holders), {(record.key, record) for record in holders}),
        "occupied": (inventory.occupied.keys(), occupied),
        "leftovers": (inventory.leftovers.keys(), {record for record in live if record.is_leftover}),
        "orphans": (_pairs(inventory.orphans), orphans),
        "unowned": (inventory.unowned.keys(), {record for record in live if not record.policy.is_owned}),
        "stuck": (inventory.stuck.keys(), {record for record in live if record.state is State.STUCK}),
        "probed": (set(inventory.probed), probed),
    }


def _pairs(index: Mapping[Any, Iterable[Record]]) -> set[tuple[object, Record]]:
    return {(key, record) for key, records in index.items() for record in records}
