"""This node's report of the services that it holds (rule REPORT in docs/internals/ledger.md).

While an absent node might still be running services, a partition is restricted to the services that its
members report as held. The table cannot replace these reports, because the table that won a merge might be
outdated.
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import Keep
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

    def record(self) -> None:
        """Remember the instances that are assigned active to this node and that this partition may run.

        A new ring or a `Go` can withdraw the partition's permission (`Table.permits`), so this is called just
        before either takes effect. An instance that is already remembered stays so while it is assigned.
        """
        table, here, assigned = self._status.table, self._status.nodeid, set()
        for number in self._local.runners:
            if here not in table.hosts(table.cluster.units[number]):
                continue
            for instance, one in table.unit_assignments[number].items():
                name = table.cluster.instances[instance].name
                if one.may_be_active and (name in self._assigned or table.permits(instance)):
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
        status, table = self._status, self._status.table
        assigned = (one.number for one in table.cluster.instances if one.name in self._assigned)
        active = () if is_void else self._active()
        missing = {*assigned, *active} - (table.retained or set())
        sent = self._reports.sent(self)
        if missing.difference(sent.instances if isinstance(sent, Keep) else ()):
            self._reports.send(self, Keep(status.ring_seq, tuple(sorted(missing))))

    def _active(self) -> Iterator[int]:
        """Yield the instances that are active here under the guard's lease.

        That includes instances that the guard has kept running while this node's daemon restarted.
        """
        for unit in self._local.neighbours.units.values():
            claim = unit.claim if unit.running and is_adoptable(unit.group) else None
            if claim is not None and not (claim.standby or unit.lacks_proof or unit.takes_over_stray):
                yield unit.group.instances[0]
