"""Records which thread, greenlet or task holds which locks, across all connections of the process."""

from __future__ import annotations

import threading
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final

from aisexec_ipc._forks import after_fork, notice_fork
from aisexec_ipc.waiting import Waiter
from libais import lck
from libais.lck._owners import current_owner


@dataclass(slots=True, eq=False)
class HeldLock:
    """A lock that its owner has not released.  It may be lost."""

    lock: lck.Lock
    owner: int
    session: object
    has_unfinished_change: bool = False
    """True once a change has got no final answer or has outlasted the lock.  A later one may repeat it."""


recorded: Final[ContextVar[tuple[HeldLock, ...]]] = ContextVar("recorded_locks", default=())
"""The locks of the caller for whom this thread or task makes the running call."""


class HeldLocks:
    """The locks by owner and name.  An owner can hold a shared lock more than once."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Begin without locks, as a forked child does."""
        self._by_owner: dict[int, dict[bytes, list[HeldLock]]] = {}
        self._changing = threading.RLock()
        """Protects `_by_owner`.  It is never held during a blocking call."""

    def add(self, held: HeldLock) -> None:
        """Record a granted lock.  It replaces its owner's lost locks of that name."""
        for earlier in self._by_owner.get(held.owner, {}).get(held.lock.name, ()):
            if earlier.lock.released or earlier.lock._peek_lost():
                self.remove(earlier)
        with self._changing:
            by_name = self._by_owner.setdefault(held.owner, {})
            by_name[held.lock.name] = [*by_name.get(held.lock.name, ()), held]

    def remove(self, held: HeldLock) -> None:
        """Forget a lock.  A second call has no effect."""
        notice_fork()
        with self._changing:
            by_name = self._by_owner.get(held.owner, {})
            if others := [one for one in by_name.get(held.lock.name, ()) if one is not held]:
                by_name[held.lock.name] = others
            else:
                by_name.pop(held.lock.name, None)
            if not by_name:
                self._by_owner.pop(held.owner, None)

    def remove_session(self, session: object) -> None:
        """Forget the locks of a connection that the program has closed."""
        for owner in list(self._by_owner):
            for held in self._of_owner(owner):
                if held.session is session:
                    self.remove(held)

    def has_session(self, session: object) -> bool:
        """Return True if a lock of a connection has not been released.  It may be lost."""
        owners = list(self._by_owner)
        return any(held.session is session for owner in owners for held in self._of_owner(owner))

    def of_caller(self, waiter: Waiter) -> tuple[HeldLock, ...]:
        """Return the locks of the current thread or task, and those that were `recorded` for it."""
        notice_fork()
        if not self._by_owner:
            return recorded.get()
        own = [held for held in self._of_owner(current_owner(waiter)) if not held.lock.released]
        return tuple(dict.fromkeys((*recorded.get(), *own)))

    def _of_owner(self, owner: int) -> list[HeldLock]:
        same_names = list(self._by_owner.get(owner, {}).values())
        return [held for same_name in same_names for held in same_name]


held_locks: Final = HeldLocks()
after_fork(held_locks.reset)
