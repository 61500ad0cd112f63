"""Lets a client retake a lock that it has just released, without any network traffic.

If the Unlock message is still unsent, it is cancelled. To the other nodes, the lock was then held all the
time. The request handlers are in `_relocks`.

The client still gets a higher fencing token, from the range that was reserved with its original grant. This
is correct only if no other lock has been granted since, so three conditions must hold:

* This node knows of no later grant.
* This node has delivered all messages.
* No request is waiting. An unlock on another node could otherwise grant it.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base.service import Context
from aisexec.services.data.lck.limits import LCK_NUMBERS
from aisexec.services.data.lck.table import Lock, Table
from aisexec_ipc.structure import NamedTuple


class Unlocked(NamedTuple):
    """A lock that has just been released, with its last fencing token and its encoded Unlock message."""

    lock: Lock
    number: int
    encoded: bytes


class Relocks:
    """Decides whether the most recently released lock can be retaken locally."""

    def __init__(self, context: Context, table: Table, can_rely_on_grants: Callable[[], bool]) -> None:
        """Create the fast path. `can_rely_on_grants` returns True if local clients may be given locks now."""
        self._context = context
        self._table = table
        self._can_rely_on_grants = can_rely_on_grants
        self.last: Unlocked | None = None
        """The most recently released lock. Earlier ones cannot be retaken: only the last multicast is
        cancellable.
        """

    def try_retake(self, last: Unlocked) -> bool:
        """Cancel the Unlock message if the lock can be retaken locally; return True if it was cancelled."""
        table = self._table
        return (
            last.number + 1 < last.lock.number + LCK_NUMBERS
            and table.range_start == last.lock.number
            and table.number == last.lock.number + LCK_NUMBERS - 1
            and not table.waiting
            and self._context.is_up_to_date
            and table.held(last.lock.key) is last.lock
            and self._can_rely_on_grants()
            and self._context.cancel_multicast([last.encoded])
        )
