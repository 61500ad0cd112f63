"""This node's report of the services that it holds (rule REPORT in docs/internals/ledger.md).

While an absent node might still be running services, a partition is restricted to the services that its
members report as held. The table cannot replace these reports, because the table that won a merge might be
stale.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import is_

from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import Keep
from aisexec.services.failover.amf.runner.inventory import UnitRecords
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.table.state import is_adoptable


class Holdings:
    """Tracks and reports the instances that are active on this node, or were assigned to it during a term."""

    def __init__(self, status: NodeStatus, local: LocalUnits) -> None:
        self._status = status
        self._reports = local.reports
        self._local = local
        self._assigned: set[str] = set()
        """The names of the instances that were assigned to this node during a term.

        Invariant: no other partition can have taken these instances over, because none has seen this node
        give them up, and this node's lease has not expired since they were assigned.
        """
        self._report_inputs: tuple[object, ...] = ()
        self._uncovered: set[UnitRecords] = set()
        """The local units that would need a new report if they became active, given `_report_inputs`."""

    def record(self) -> None:
        """Remember the instances that are assigned active to this node and that this partition may run.

        A new ring or a `Go` can withdraw the partition's permission (`Table.permits`), so this is called just
        before either takes effect. An instance that is already remembered stays so while it is assigned.
        """
        table = self._status.table
        here = self._status.nodeid
        assigned = set()
        for number in self._local.runners:
            if here not in table.hosts(table.cluster.units[number]):
                continue
            for instance, assignment in table.unit_assignments[number].items():
                name = table.cluster.instances[instance].name
                if assignment.may_be_active and (name in self._assigned or table.permits(instance)):
                    assigned.add(name)
        self._assigned = assigned

    def forget(self) -> None:
        """Give up all assignments, because other nodes may have taken them over."""
        self._assigned = set()

    def report(self, *, is_void: bool) -> None:
        """Send `Keep` for the held instances that have not been reported in this ring.

        This node holds the instances that `record` has remembered, and normally also those that are active
        here. `is_void` leaves out the second kind. It means that this node's assignments have become invalid,
        for example because its lease has expired, so an instance might be active only because it has failed
        to stop.
        """
        status = self._status
        table = status.table
        sent = self._reports.sent(self)
        occupied = self._local.inventory.occupied.keys()
        inputs = table, table.retained, sent, self._assigned  # each is replaced when it changes
        is_unchanged = bool(self._report_inputs) and all(map(is_, inputs, self._report_inputs))
        if is_unchanged and (is_void or not list(self._active(occupied & self._uncovered))):
            return
        retained = table.retained or frozenset()
        covered = retained.union(sent.instances if isinstance(sent, Keep) else ())
        units = self._local.neighbours.units.values()
        self._uncovered = {unit.records for unit in units if not covered.issuperset(unit.group.instances)}
        assigned = (
            instance.number for instance in table.cluster.instances if instance.name in self._assigned
        )
        held = {*assigned, *(() if is_void else self._active(unit.records for unit in units))}
        self._report_inputs = inputs if held <= covered else ()
        if not held <= covered:
            self._reports.send(self, Keep(status.ring_seq, tuple(sorted(held - retained))))

    def _active(self, units: Iterable[UnitRecords]) -> Iterator[int]:
        """Yield the instances that are active in these units under the guard's lease.

        That includes instances that the guard has kept running while this node's daemon restarted.
        """
        for unit in map(self._local.neighbours.owners.__getitem__, units):
            claim = unit.claim if unit.running and is_adoptable(unit.group) else None
            if claim is not None and not (claim.standby or unit.lacks_proof or unit.takes_over_boot_stray):
                yield unit.group.instances[0]
