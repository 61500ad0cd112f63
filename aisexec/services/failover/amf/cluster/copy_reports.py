"""Tells the members about this node's probes (runner/copies.py), and delays first starts until all are done.

A node reports before its hello if it has anything to report, and whenever that changes. Silence therefore
means "nothing", except right after a reload. A node that waits to start an added component then sends a
report in any case, and every member answers the first report that it receives.
"""

from __future__ import annotations

from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import CopyReport, Send
from aisexec.services.failover.amf.runner.local_units import LocalUnits


class CopyReports:
    """Keeps `NodeStatus.copies` up to date, and removes components from `Neighbours.unprobed`."""

    def __init__(self, status: NodeStatus, send: Send, local: LocalUnits) -> None:
        self._status = status
        self._send = send
        self._local = local
        self._valid_in = 0, 0
        """The ring and the digest of amf.conf that the reports refer to."""
        self._sent: CopyReport | None = None
        self._needs_answers = False
        """True from a reload until no component waits any more."""

    def on_reload(self) -> None:
        """Make the components that the reload has added wait for a report from every member."""
        self._needs_answers |= self._local.copies.has_added

    def on_report(self, sender: int, report: CopyReport) -> None:
        """Record a member's report, unless it was sent for an earlier ring."""
        self._forget_outdated()
        if report.ring == self._status.ring_seq:
            self._status.copies[sender] = report

    def _forget_outdated(self) -> None:
        status = self._status
        if self._valid_in != (now := (status.ring_seq, status.table.cluster.digest)):
            self._valid_in, self._sent = now, None
            status.copies.clear()

    def send_if_due(self, *, at_once: bool = False) -> None:
        """Send a report if the last one is out of date. Unless `at_once`, that must have been delivered."""
        status, copies = self._status, self._local.copies
        self._forget_outdated()
        may_send = status.synchronised and status.participates
        if not (may_send and (at_once or status.copies.get(status.nodeid) == self._sent)):
            return
        unchecked, found = tuple(sorted(copies.unchecked_groups)), tuple(sorted(copies.found_groups))
        report = CopyReport(status.ring_seq, unchecked, found)
        if report != self._sent and (unchecked or found or status.copies or self._needs_answers):
            self._sent = report
            self._send(report)

    def release(self) -> set[int]:
        """Let the components start whose copies are ruled out on all members. Return their local units."""
        status, local, unprobed = self._status, self._local, self._local.neighbours.unprobed
        self._needs_answers &= bool(unprobed)
        if not unprobed or local.host.mode is not Mode.RUN:
            return set()
        if self._needs_answers and not status.table.present <= status.copies.keys():
            return set()
        blocked = local.copies.unchecked_groups.union(*(one.unchecked for one in status.copies.values()))
        units = {key: local.copies.unit_of(key) for key in unprobed}
        free = {key: unit.number for key, unit in units.items() if unit.group not in blocked}
        unprobed.difference_update(free)
        return set(free.values())
