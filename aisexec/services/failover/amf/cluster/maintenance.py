"""The end of maintenance, and the persistence of administrative state.

Services on a node in maintenance run without a lease, so other nodes must not take them over after a timeout.
When a command ends maintenance, the node might be lost before the command reaches it. The other nodes
therefore treat the node as "unleased" until it sends `LeaseConfirmed` itself.

`aisctl maintenance on` is refused if other nodes might take over. That is so if this node has no quorum,
<!-- promise: amf-maintenance-needs-quorum --> or if the absent nodes could reach quorum on their own, as one
of two nodes can with a quorum device. <!-- promise: amf-maintenance-needs-cover --> It is also refused while
the cluster waits for a lost node; with two_node, only if that node could fence this one.

In maintenance, a failed stop is still retried, and a step that has not yet passed its first check has no
start timeout. A service that is removed from amf.conf stops when the maintenance ends.
"""

from __future__ import annotations

from aisexec.services.base.service import Context
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import AdminState, LeaseConfirmed
from aisexec.services.failover.amf.reports import Reports
from aisexec.services.failover.amf.table.admin_state import (
    ADMIN_STATE_BYTES_MAX,
    ADMIN_STATE_FILE,
    has_news,
    maintenance_by_file,
    pack_admin_state,
)
from aisexec.services.failover.amf.table.events import lease_confirmation
from aisexec.totem.types import LOG_WARNING


class Maintenance:
    """Confirms this node's lease after maintenance, and keeps its administrative state file up to date."""

    def __init__(self, context: Context, status: NodeStatus, reports: Reports) -> None:
        self._context = context
        self._status = status
        self._reports = reports
        self._persisted: object = None
        self.is_stored_as_on = False
        """True if the state file says that this node is in maintenance.

        After a restart or a merge, the table might not say so yet.
        """
        self.stored_groups: frozenset[str] = frozenset()
        """The same for single services: the names of the groups that are in maintenance."""

    def read(self) -> bool:
        """Read the state file, and return True if this node is in maintenance.

        If the file and the table disagree, the newer setting decides. The table is not changed.
        """
        stored = self._context.machine.load(ADMIN_STATE_FILE)
        table = self._status.table
        nodeid = self._status.nodeid
        self.is_stored_as_on, self.stored_groups = maintenance_by_file(table, stored, nodeid)
        return self.is_stored_as_on

    def confirm_lease(self) -> None:
        """Send `LeaseConfirmed` if the table marks this node as unleased.

        The caller must ensure that the guard already enforces a lease.
        """
        table = self._status.table
        nodeid = self._status.nodeid
        if nodeid in table.unleased & table.present and not table.is_in_maintenance(nodeid):
            self._reports.send(LeaseConfirmed, lease_confirmation(table, self._status.ring_seq, nodeid))

    def send_newer_admin_state(self) -> None:
        """Multicast this node's state file if it has newer settings than the table.

        That can happen after a restart or a partition.
        """
        content = self._context.machine.load(ADMIN_STATE_FILE)
        if has_news(self._status.table, content):
            self._reports.post(AdminState, lambda: AdminState(content))

    @property
    def _version(self) -> object:
        """A value that changes whenever the state file may have to change."""
        table = self._status.table
        return table.admin_time, table.admin_stamps, table.maintained, table.unleased, table.cluster.digest

    def persist(self) -> None:
        """Write the administrative state and the unleased nodes to the state file."""
        machine = self._context.machine
        self._persisted = self._version
        content = pack_admin_state(self._status.table, machine.load(ADMIN_STATE_FILE))
        if problem := machine.store(ADMIN_STATE_FILE, content):
            text = f"Cannot write {ADMIN_STATE_FILE}: {problem}; locks and maintenance are not saved here"
            self._context.log(LOG_WARNING, text)
        if len(content) > (limit := ADMIN_STATE_BYTES_MAX):
            text = f"{ADMIN_STATE_FILE} exceeds {limit} bytes, so a restart of all nodes would lose the locks"
            self._context.log(LOG_WARNING, f"{text} and maintenance; remove stopped services from amf.conf")
        self.read()

    def persist_if_changed(self) -> None:
        """Update the state file if the table has changed, unless the file has newer settings."""
        table = self._status.table
        # The file stores each node's maintenance setting under the node's name. A table without services may
        # lack those names, so writing such a table would erase the settings from the file.
        if table.cluster.units and table.admin_time and self._persisted != self._version:
            self._persisted = self._version
            content = self._context.machine.load(ADMIN_STATE_FILE)
            if not has_news(table, content) and content != pack_admin_state(table):
                self.persist()
