"""Decides which systemd mount units are exclusive disks, from what each of their nodes has reported.

A node's own report replaces its earlier one. Members pass on the reports of absent nodes, and where two
versions of such a report differ, the disk counts.
"""

from __future__ import annotations

from collections.abc import Iterable, Set
from functools import partial

from aisexec.config.types.disk_users import Disk
from aisexec.config.types.mount_units import SHOW_MOUNT, MountKind, mount_units, parse_mount_kinds
from aisexec.services.base.programs import Command, Ran
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.limits import MOUNT_SOURCES_MAX, PROBE_INTERVAL
from aisexec.services.failover.amf.messages import MountSource, MountSources
from aisexec.services.failover.amf.runner.prober import PROBE_TIMEOUT, UNITS_PER_QUERY


class MountUnits:
    """Examines this node's mount units, and collects the reports of all nodes."""

    def __init__(self, host: Host, status: NodeStatus, stored: Iterable[MountSource]) -> None:
        self._host = host
        self._status = status
        self._reported = {(nodeid, unit): kind for nodeid, unit, kind in stored}
        self.sources: tuple[MountSource, ...] = ()
        """The delivered reports, sorted."""
        self._seen = {unit: kind for (node, unit), kind in self._reported.items() if node == status.nodeid}
        """The latest answers of this node's systemd."""
        self._configured: set[tuple[int, str]] = set()
        self.own: set[str] = set()
        """The mount units that amf.conf has for this node."""
        self._starting: Set[str] = frozenset()
        self._examined: set[str] = set()
        """The units among `_starting` for which systemd has been asked since their start became due."""
        self._due: set[str] = set()
        self._request = self._timer = 0

    def load(self) -> None:
        """Switch to the current definitions, and forget the reports that they do not need."""
        units = self._status.table.cluster.units
        self._configured = {(unit.nodeid, name) for unit in units for name in mount_units([unit])}
        self.own = {name for nodeid, name in self._configured if nodeid == self._status.nodeid}
        self._seen = {name: kind for name, kind in self._seen.items() if name in self.own}
        self._due &= self.own
        self._prune()

    def _prune(self) -> None:
        self._reported = {key: kind for key, kind in self._reported.items() if key in self._configured}
        self.sources = tuple(sorted(MountSource(*key, kind) for key, kind in self._reported.items()))

    def is_harmless(self, disk: Disk) -> bool:
        """Return True for a mount unit that some of its nodes have reported, and none as a disk."""
        kinds = {self._reported.get((nodeid, disk.device)) for nodeid in disk.hosts} - {None}
        return bool(kinds) and MountKind.DISK not in kinds

    def is_pending(self, name: str) -> bool:
        """Return True if an own unit must not start until the members know what it would mount now."""
        is_delivered = self._reported.get((self._status.nodeid, name)) == self._seen.get(name)
        return name in self.own and not (name in self._examined and is_delivered)

    # This node's systemd.

    def read(self) -> None:
        """Examine all own units now and periodically, because their files can change without a reload."""
        dispatcher = self._host.dispatcher
        dispatcher.cancel(self._request)
        dispatcher.cancel(self._timer)
        self._request = 0
        self._due = set(self.own)
        if self.own:
            self._timer = dispatcher.call_later(lambda event: self.read(), PROBE_INTERVAL)
        if self._configured:
            self._host.reports.state(MountSources, self._report)

    def update(self, starting: Set[str]) -> None:
        """Send the next query. `starting` has the own units that are assigned, and not yet mounted."""
        self._starting = starting
        self._examined &= starting
        if self._request or not self._status.is_guard_ready:
            return
        if names := sorted(starting - self._examined or self._due)[:UNITS_PER_QUERY]:
            self._request = self._host.dispatcher.register(partial(self._on_answer, names))
            command = Command((*SHOW_MOUNT, *names), {}, keeps=False, leased=False)
            self._host.programs.run(self._request, "copies=systemd", command, PROBE_TIMEOUT)

    def _on_answer(self, names: list[str], result: Ran) -> None:
        has_failed = result.status or result.timed_out
        kinds = {} if has_failed else parse_mount_kinds(names, result.output, self._seen)
        for name in names:
            # A failing node's systemd often stalls. That says nothing new about what the node has mounted.
            if name in kinds or name in self._starting or name not in self._seen:
                self._seen[name] = kinds.get(name, MountKind.DISK)
        self._request = 0
        self._due.difference_update(names)
        self._examined.update(self._starting & set(names))
        self._host.reports.state(MountSources, self._report)

    # The reports.

    def _report(self) -> MountSources | None:
        here = self._status.nodeid
        present = self._status.table.present
        own = [MountSource(here, name, kind) for name, kind in sorted(self._seen.items())]
        absent = [source for source in self.sources if source.nodeid != here and source.nodeid not in present]
        passed_on = sorted(absent, key=lambda source: source.kind)[:MOUNT_SOURCES_MAX]
        return MountSources((*own, *passed_on)) if (own or absent) and self._status.participates else None

    def on_report(self, sender: int, report: MountSources) -> None:
        """Record a member's own report, and those that it passes on."""
        for nodeid, unit, kind in report.sources:
            if nodeid == sender:
                self._reported[nodeid, unit] = kind
            elif nodeid not in self._status.table.present:
                self._reported[nodeid, unit] = min(kind, self._reported.get((nodeid, unit), kind))
        self._prune()
