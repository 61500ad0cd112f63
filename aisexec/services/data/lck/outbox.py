"""Sends the lock service's messages, each with the delivery guarantee that it needs."""

from __future__ import annotations

from aisexec.services.base import outbox
from aisexec.services.base.messages import LEVEL_2_1_0
from aisexec.services.base.service import Context
from aisexec.services.data.lck.codec import encode
from aisexec.services.data.lck.limits import LCK_UNSENT_BYTES_MAX, LCK_UNSENT_MAX
from aisexec.services.data.lck.messages import (
    CloseIdle,
    ExpireNode,
    ForceRelease,
    Holdings,
    LockRequest,
    OpenAndRequest,
    Operation,
    Purge,
    RenewLease,
    SetClaim,
)

SAFE = frozenset(
    {LockRequest, OpenAndRequest, ForceRelease, Purge, ExpireNode, SetClaim, RenewLease, Holdings}
)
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

    def try_send(self, message: OpenAndRequest | CloseIdle) -> bool:
        """Multicast a combined message now. If this returns False, send its parts instead.

        It is never queued here, because it could then wait for a ring that has an older member.
        """
        context = self._context
        if self.closed or self._unsent or context.protocol_level < LEVEL_2_1_0:
            return False
        return context.multicast([encode(message)], safe=type(message) in SAFE)
