"""A program that asks for the lock that it has just given back (requests: `_relocks`).

If nobody has heard of that yet, and nobody waits for it, it is as if it had kept it: nothing is said to the
other nodes, which have known since it got the lock first that it is not free.

It gets a higher number all the same, of those that belong to its lock.  So nobody else may have got any lock
since: none was granted that is known here, none is about to be (a request is granted when all nodes have it),
and nobody waits for one that its holder could give back just now.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from aisexec.services.base import Context
from aisexec.services.lck.limits import LCK_NUMBERS
from aisexec.services.lck.table import Lock, Table


class Unlocked(NamedTuple):
    """A lock that was given back.  number: of that time; order: what was said to the other nodes."""

    lock: Lock
    number: int
    order: bytes


class Relocks:
    """What the programs of this node can have again."""

    def __init__(self, context: Context, table: Table, may_have: Callable[[], bool]) -> None:
        """may_have: can programs of this node get locks?"""
        self._context = context
        self._table = table
        self._may_have = may_have
        self.last: Unlocked | None = None
        """What was said before it cannot be taken back."""

    def is_free(self, last: Unlocked) -> bool:
        """Nobody has heard that it was given back, and nobody will."""
        table = self._table
        return (
            last.number + 1 < last.lock.number + LCK_NUMBERS
            and table.number == last.lock.number + LCK_NUMBERS - 1
            and not table.waiting
            and self._context.is_up_to_date
            and table.held(last.lock.key) is last.lock
            and self._may_have()
            and self._context.cancel_multicast([last.order])
        )
