"""Lets a client retake a lock that it has just released, without any network traffic.

If the Unlock message is still unsent and no request is waiting, the message is cancelled. The other nodes
then see a lock that was held throughout. The request handlers are in `_relocks`.

The client still gets a higher fencing token, from the range reserved with its original grant. That is correct
only if no other lock has been granted since. So this node must know of no later grant, must not be behind in
delivery, and no request may be waiting that an unlock elsewhere could satisfy.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from aisexec.services.base import Context
from aisexec.services.lck.limits import LCK_NUMBERS
from aisexec.services.lck.table import Lock, Table


class Unlocked(NamedTuple):
    """A released lock, with its last fencing token and the encoded Unlock message that may be cancelled."""

    lock: Lock
    number: int
    encoded: bytes


class Relocks:
    """Decides whether the most recently released lock can be retaken locally."""

    def __init__(self, context: Context, table: Table, can_rely_on_grants: Callable[[], bool]) -> None:
        """`can_rely_on_grants` returns True if local clients may be given locks now."""
        self._context = context
        self._table = table
        self._can_rely_on_grants = can_rely_on_grants
        self.last: Unlocked | None = None
        """The most recent release. Only the last multicast can be cancelled."""

    def try_retake(self, last: Unlocked) -> bool:
        """Cancel the Unlock message if the lock can be retaken locally; return True if it was cancelled."""
        table = self._table
        return (
            last.number + 1 < last.lock.number + LCK_NUMBERS
            and table.number == last.lock.number + LCK_NUMBERS - 1
            and not table.waiting
            and self._context.is_up_to_date
            and table.held(last.lock.key) is last.lock
            and self._can_rely_on_grants()
            and self._context.cancel_multicast([last.encoded])
        )
