"""The hello handshake, which delays new assignments until each member has checked the table.

The table that wins a merge might be stale: the nodes with a newer table might have lost it in a daemon
restart, while their guards kept the services running. Each member therefore sends `Hello` after
synchronisation. The hello is "sure" if the table shows everything that might be active on the member.
Otherwise it is "unsure", and the member sends a sure one after it has reported its services.

The ledger cannot replace this wait, because its decisions cover absent nodes and not members. The members
keep renewing their leases during the wait, as far as the ledger allows. The wait has no timeout, even for a
member with a different amf.conf.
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
        """True if this node's latest hello was unsure, so that it must send another."""

    @property
    def is_waiting(self) -> bool:
        """True while at least one awaited member has not sent a sure hello."""
        return bool(self._status.awaited)

    @property
    def has_all_hellos(self) -> bool:
        """True if every participating member has sent a hello in this ring, sure or not."""
        return self._status.table.present <= self._received

    def on_new_ring(self) -> None:
        """Forget the hellos of the previous ring."""
        self._received.clear()

    def start(self, members: Set[int]) -> None:
        """Begin waiting for a sure hello from each of `members`.

        If the coordinator's `Go` has not allowed assignments in the current table, that table might lack
        running services. This node then also waits for every other member of the ring, even if the caller has
        passed no `members` because it knows of no earlier ring with quorum.
        """
        status = self._status
        table = status.table
        ledger = self._ledger
        if status.participates and table.cluster.units:
            members = {*members, *(status.awaited & (table.present | table.mismatched))}
            # A member that is shutting down repeats `ShutdownAnnounced` and `NodeStopping` before its hello.
            # An earlier `Go` could move services back to it, or start them just before quorum is lost.
            members = {*members, *((table.present | table.mismatched) & {*table.stopping, *table.shutdowns})}
            if not table.may_assign:
                members = {*members, *(table.present & ledger.members), *table.mismatched}
        # A member without a quorum provider runs services regardless of other partitions, so waiting for its
        # hello would gain nothing. Leave such members out. They can be recognised because a node runs the
        # durable state service if and only if it has a provider.
        status.awaited = set(members & self._context.members_with(DURABLE))
        self._ring = status.ring_seq & LOW_32_BITS
        self.sent_unsure = False

    def make_hello(self, *, unsure: bool) -> Hello:
        """Return the hello that this node is about to send."""
        self.sent_unsure = unsure
        return Hello(self._ring, unsure)

    def on_hello(self, nodeid: int, hello: Hello) -> None:
        """Record a member's hello, unless it was sent for an earlier ring."""
        if hello.ring == self._status.ring_seq & LOW_32_BITS:
            self._received.add(nodeid)
        if hello.ring == self._ring and not hello.unsure:
            self._status.awaited.discard(nodeid)
