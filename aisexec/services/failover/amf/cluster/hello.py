"""The hello handshake, which delays new assignments until every member has compared the table with reality.

The table that wins a merge may be outdated: the nodes that knew a newer one may have restarted since, leaving
only their guards to know what runs. So each member sends `Hello` after synchronisation. A member that is
unsure sends another once it has reported what it runs.

The ledger judges only absent nodes, so it cannot replace this wait. It does keep the members' leases running
meanwhile. No timeout ends the wait for a member, whatever its amf.conf.
"""

from __future__ import annotations

from collections.abc import Set

from aisexec.services.base.service import Context
from aisexec.services.durable.messages import SERVICE as DURABLE
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import LOW_32_BITS, Hello
from aisexec.services.ledger.engine import Ledger


class Handshake:
    """Tracks the hellos of the current ring."""

    def __init__(self, context: Context, status: NodeStatus, ledger: Ledger) -> None:
        self._context = context
        self._status = status
        self._ledger = ledger
        self._ring = 0
        self._received: set[int] = set()
        self.sent_unsure = False
        """True if this node's latest hello was unsure, so that it owes another."""

    @property
    def is_waiting(self) -> bool:
        """True while a member's sure hello is awaited."""
        return bool(self._status.awaited)

    @property
    def has_all_hellos(self) -> bool:
        """True if every participating member has sent a hello in this ring, sure or not."""
        return self._status.table.present <= self._received

    def on_new_ring(self) -> None:
        """Forget the hellos of the previous ring."""
        self._received.clear()

    def start(self, members: Set[int]) -> None:
        """Begin waiting for a sure hello from each of these members.

        A table that has had no `Go` shows nothing for certain, even if it has never had quorum. So all
        members are awaited then.
        """
        status, table, ledger = self._status, self._status.table, self._ledger
        if status.participates and table.cluster.units:
            members = {*members, *(status.awaited & (table.present | table.mismatched))}
            if not table.may_assign:
                members = {*members, *(table.present & ledger.members), *table.mismatched}
        # A node has the durable state service exactly if it has a quorum provider. Without one, its
        # partition runs services regardless of the others, so its hello is not worth waiting for.
        status.awaited = set(members & self._context.members_with(DURABLE))
        self._ring = status.ring_seq & LOW_32_BITS
        self.sent_unsure = False

    def make_hello(self, *, unsure: bool, busy: bool) -> Hello:
        """Return the hello that this node is about to send. `busy` means that something runs here."""
        self.sent_unsure = unsure
        return Hello(self._ring, unsure, needs_lease=busy and not unsure)

    def on_hello(self, nodeid: int, hello: Hello) -> None:
        """Record a member's hello, unless it was sent for an earlier ring."""
        if hello.ring == self._status.ring_seq & LOW_32_BITS:
            self._received.add(nodeid)
        if hello.ring == self._ring and not hello.unsure:
            self._status.awaited.discard(nodeid)
