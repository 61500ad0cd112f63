"""The hello handshake, which delays new assignments until every member has compared the table with reality.

The table that wins a merge may be outdated: the nodes that knew a newer one may have restarted since, leaving
only their guards to know what runs. So each member sends `Hello` after synchronisation. A member that is
unsure sends another once it has reported what it runs.

The ledger judges only absent nodes, so it cannot replace this wait. It does keep the members' leases running
meanwhile. No timeout ends the wait for a member that has a ledger, whatever its amf.conf. Release 1.3.4 may
never answer, so such a member is awaited for as long as the ledger would wait if it were lost. Without
amf.conf it normally has no guard and is silent even when healthy, so that wait never depends on proof.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from functools import partial
from math import inf
from typing import Final

from aisexec.services.amf.cluster.status import NodeStatus
from aisexec.services.amf.messages import LOW_32_BITS, Hello
from aisexec.services.base import Context
from aisexec.services.durable.messages import SERVICE as DURABLE
from aisexec.services.lease_length import SPARE
from aisexec.services.ledger.engine import Ledger
from aisexec.services.timers import Alarm

WAIT_WHILE_LEASES_RUN: Final = SPARE / 2
"""The seconds after which a member without a ledger is allowed to keep what it runs, despite missing hellos.

Release 1.3.4 renews a lease only after `Go`.
"""


class Handshake:
    """Tracks the hellos of the current ring, and calls `on_change` when a `Go` may be due."""

    def __init__(
        self, context: Context, status: NodeStatus, ledger: Ledger, on_change: Callable[[], None]
    ) -> None:
        self._context = context
        self._status = status
        self._ledger = ledger
        self._on_change = on_change
        self._ring = 0
        self._received: set[int] = set()
        self._started_at = 0.0
        self._timeouts: list[Alarm] = []
        self.is_lease_due = False
        """True if a member without a ledger needs `Go` for its lease, although hellos are still awaited."""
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

    def start(self, members: Set[int], without_services: Set[int]) -> None:
        """Begin waiting for a sure hello from each of these members.

        A table that has had no `Go` shows nothing for certain, even if it has never had quorum. So all
        members are awaited then, except that release 1.3.4 may send no hello for such a table.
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
        self._started_at, self.sent_unsure = self._context.now, False
        self._cancel_timeouts()
        for nodeid in sorted(status.awaited - ledger.members):
            if nodeid in without_services:  # it stops whatever an earlier guard has, even in maintenance
                self._set_timeout(ledger.lease_and_stop_time(nodeid), partial(self._presume_idle, nodeid))
            elif not (nodeid in table.nodes and table.runs_without_lease(nodeid)):
                self._set_timeout(ledger.release_time(nodeid), partial(self._clear, nodeid))
        if status.awaited and status.awaited != members:
            self._set_timeout(WAIT_WHILE_LEASES_RUN, self._on_lease_due)

    def make_hello(self, *, unsure: bool, busy: bool) -> Hello:
        """Return the hello that this node is about to send. `busy` means that something runs here."""
        self.sent_unsure = unsure
        return Hello(self._ring, unsure, needs_lease=busy and not unsure)

    def on_hello(self, nodeid: int, hello: Hello) -> None:
        """Record a member's hello, unless it was sent for an earlier ring."""
        if hello.ring == self._status.ring_seq & LOW_32_BITS:
            self._received.add(nodeid)
        if not self._status.awaited or hello.ring != self._ring:
            return
        if not hello.unsure:
            self._clear(nodeid)
        if self._status.awaited and hello.needs_lease and nodeid not in self._ledger.members:
            self._set_timeout(WAIT_WHILE_LEASES_RUN, self._on_lease_due)

    def _set_timeout(self, seconds: float, action: Callable[[], None]) -> None:
        """Call `action` when the wait has lasted for `seconds`."""
        if seconds < inf:
            left = max(0.0, self._started_at + seconds - self._context.now)
            self._timeouts.append(self._context.call_later(left, action))

    def _cancel_timeouts(self) -> None:
        for timeout in self._timeouts:
            timeout.cancel()
        self._timeouts, self.is_lease_due = [], False

    def _on_lease_due(self) -> None:
        self.is_lease_due = True
        self._on_change()

    def _presume_idle(self, nodeid: int) -> None:
        if self._ring == self._status.ring_seq & LOW_32_BITS:
            self._ledger.on_reported({nodeid})  # or it would be a suspect when it stops for its upgrade
        self._clear(nodeid)

    def _clear(self, nodeid: int) -> None:
        self._status.awaited.discard(nodeid)
        if not self._status.awaited:
            self._cancel_timeouts()
            self._on_change()
