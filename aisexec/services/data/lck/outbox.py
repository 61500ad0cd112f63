"""Sends the lock service's messages, each with the delivery guarantee that it needs."""

from __future__ import annotations

from aisexec.services.base import outbox
from aisexec.services.base.service import Context
from aisexec.services.data.lck.codec import encode
from aisexec.services.data.lck.limits import LCK_UNSENT_BYTES_MAX, LCK_UNSENT_MAX
from aisexec.services.data.lck.messages import (
    ExpireNode,
    ForceRelease,
    Holdings,
    LockRequest,
    Operation,
    Purge,
    RenewLease,
    SetClaim,
)

SAFE = frozenset({LockRequest, ForceRelease, Purge, ExpireNode, SetClaim, RenewLease, Holdings})
"""The messages that need safe delivery.

Each extends a lease, or can cause a grant other than through a holder's own unlock. With agreed delivery, a
node that is partitioned at that moment could hold a lock that no other node knows of.
"""


class Outbox(outbox.Outbox):
    """The queue of this node's outgoing lock messages."""

    def __init__(self, context: Context) -> None:
        super().__init__(context, LCK_UNSENT_MAX, LCK_UNSENT_BYTES_MAX)

    def send(self, message: Operation) -> None:
        """Multicast a message, now or as soon as there is room."""
        self.submit([encode(message)], safe=type(message) in SAFE)
