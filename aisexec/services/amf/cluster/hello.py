"""The hello handshake, which delays new assignments until every member has compared the table with reality.

The table that wins a merge may be outdated: the nodes that knew a newer one may have restarted since, leaving
only their guards to know what runs. So each member sends `Hello` after synchronisation. A member that is
unsure sends another once it has reported what it runs.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Final

from aisexec.services.amf.cluster.status import NodeStatus
from aisexec.services.amf.messages import LOW_32_BITS, Hello
from aisexec.services.base import Context
from aisexec.services.durable.messages import SERVICE as DURABLE
from aisexec.services.lease_length import SPARE, STOPPING
from aisexec.services.ledger.engine import Ledger
from aisexec.services.timers import Alarm

WAIT_WHILE_LEASES_RUN: Final = SPARE / 2
"""The longest wait for hellos, in seconds, if waiting longer would let a member's lease expire.

A guard that holds services is already running, so its node can answer much sooner than this.
"""


class Handshake:
    """Tracks the hellos of the current ring, and calls `on_complete` when the wait for them is over."""

    def __init__(
        self, context: Context, status: NodeStatus, ledger: Ledger, on_complete: Callable[[], None]
    ) -> None:
        self._context = context
        self._status = status
        self._ledger = ledger
        self._on_complete = on_complete
        self._ring = 0
        self._awaited: set[int] = set()
        self._received: set[int] = set()
        self._started_at = 0.0
        self._timeout: Alarm | None = None
        self.sent_unsure = False
        """True if this node's latest hello was unsure, so that it owes another."""

    @property
    def is_waiting(self) -> bool:
        """True while a member's sure hello is outstanding and the timeout has not expired."""
        return bool(self._awaited)

    @property
    def has_all_hellos(self) -> bool:
        """True if every participating member has sent a hello in this ring, sure or not."""
        return self._status.table.present <= self._received

    def on_new_ring(self) -> None:
        """Forget the hellos of the previous ring."""
        self._received.clear()

    def start(self, members: Set[int]) -> None:
        """Begin waiting for a sure hello from each of these members."""
        # A node has the durable state service exactly if it has a quorum provider. Without one, its
        # partition runs services regardless of the others, so its hello is not worth waiting for.
        self._awaited = set(members & self._context.members_with(DURABLE))
        self._ring = self._status.ring_seq & LOW_32_BITS
        self._started_at, self.sent_unsure = self._context.now, False
        full_wait = self._ledger.lease + STOPPING
        self._set_timeout(full_wait if self._awaited == members else WAIT_WHILE_LEASES_RUN)

    def make_hello(self, *, unsure: bool, busy: bool) -> Hello:
        """Return the hello that this node is about to send. `busy` means that something runs here."""
        self.sent_unsure = unsure
        return Hello(self._ring, unsure, needs_lease=busy and not unsure)

    def on_hello(self, nodeid: int, hello: Hello) -> None:
        """Record a member's hello, unless it was sent for an earlier ring."""
        if hello.ring == self._status.ring_seq & LOW_32_BITS:
            self._received.add(nodeid)
        if not self._awaited or hello.ring != self._ring:
            return
        if not hello.unsure:
            self._awaited.discard(nodeid)
        if not self._awaited:
            self._complete()
        elif hello.needs_lease:
            self._set_timeout(WAIT_WHILE_LEASES_RUN)

    def _set_timeout(self, seconds: float) -> None:
        """End the wait `seconds` after it started."""
        if self._timeout is not None:
            self._timeout.cancel()
        left = max(0.0, self._started_at + seconds - self._context.now)
        self._timeout = self._context.call_later(left, self._complete) if self._awaited else None

    def _complete(self) -> None:
        self._awaited.clear()
        self._set_timeout(0.0)
        self._on_complete()
