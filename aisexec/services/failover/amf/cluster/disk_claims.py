"""Lets one member at a time mount a disk that several services name.

The table places each service by itself, so it may assign two of them to different nodes. Each member
therefore reports which of these disks it has or wants. A node that has the disk keeps it, and among the
others the order of delivery decides. A reload or a new ring discards all reports.

Two nodes must not each be first for a disk that the other needs as well. So all queues have the nodes in the
same order, and a service claims no further disk while another node has mounted one of its disks.

Two services that have each mounted a disk that the other needs, as after an edit, wait until an operator
stops one of them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from aisexec.config.types.cluster import Group
from aisexec.config.types.disk_users import Disk
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.messages import DiskClaim, DiskClaims
from aisexec_ipc.structure import NamedTuple


class Claimant(NamedTuple):
    """A node that has or wants a disk. `service` is empty if the node's report is still to come."""

    nodeid: int
    service: str = ""
    is_mounted: bool = False


class SharedDisks:
    """The members' claims in one ring and under one amf.conf."""

    def __init__(self, host: Host, status: NodeStatus, users: Mapping[Disk, Sequence[Group]]) -> None:
        self._reports = host.reports
        self._status = status
        self.users = {disk: groups for disk, groups in users.items() if len(groups) > 1}
        """The disks that several services name. A claim refers to one by its position."""
        self._queues: dict[Disk, dict[int, Claimant]] = {disk: {} for disk in self.users}
        """The claimants of each disk by node, in the order in which the nodes have last added a claim."""
        self._reported: set[int] = set()

    def report(self, claims: Sequence[DiskClaim]) -> None:
        """Send this node's claims if they have changed."""
        self._reports.send(DiskClaims, DiskClaims(self._status.ring_seq, tuple(claims)))

    def on_report(self, sender: int, report: DiskClaims) -> None:
        """Replace a member's claims. If one of them is new, the member goes to the end of all queues."""
        if report.ring != self._status.ring_seq:
            return
        groups = self._status.table.cluster.groups
        claims = {disk: Claimant(sender, groups[group].label, has) for disk, group, has in report.claims}
        queues = [(position, self._queues[disk]) for position, disk in enumerate(self.users)]
        has_new = any(position in claims and sender not in queue for position, queue in queues)
        for position, queue in queues:
            if has_new or position not in claims:
                queue.pop(sender, None)
            if position in claims:
                queue[sender] = claims[position]
        self._reported.add(sender)

    def holders(self, disk: Disk) -> list[Claimant]:
        """Return the members that have reported the disk as mounted."""
        return [claimant for claimant in self._queues.get(disk, {}).values() if claimant.is_mounted]

    def ahead(self, disk: Disk) -> Claimant | None:
        """Return the node for which a mount on this one has to wait, or None if the mount may begin."""
        if disk not in self.users:
            return None
        queue = self._queues[disk]
        holders = self.holders(disk)
        nodeid = self._status.nodeid
        for claimant in (*(holders or list(queue.values())[:1]), *self._unreported(disk)):
            if claimant.nodeid != nodeid:
                return claimant
        # A report in flight may withdraw the claim that the queue still shows.
        is_current = self._reports.in_flight(DiskClaims) is None
        return None if nodeid in queue and is_current else Claimant(nodeid)

    def _unreported(self, disk: Disk) -> Iterator[Claimant]:
        """Yield the nodes whose report is due, and the absent ones that may run one of the services."""
        table = self._status.table
        for nodeid in sorted(disk.hosts - self._reported):
            if nodeid in table.present:
                yield Claimant(nodeid)
                continue
            for group in self.users[disk]:
                unit = table.ties.units.get((group.number, nodeid))
                if unit and any(role.may_be_active for role in table.unit_assignments[unit.number].values()):
                    yield Claimant(nodeid, group.label)
