"""Records which thread, greenlet or task holds which locks, across all handles of the process.

A task or `to_thread` call copies its creator's context, and so inherits the locks of the `with` blocks in
which it was started.
"""

from __future__ import annotations

import threading
import weakref
from collections.abc import Iterable, Iterator
from contextvars import ContextVar
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple

from aisexec_ipc._collector import assign
from aisexec_ipc._forks import after_fork, notice_fork
from aisexec_ipc.waiting import Waiter
from libais._common.owners import current_owner

if TYPE_CHECKING:
    from libais.lck import Lock


class Holding(NamedTuple):
    """The locks that one owner had on one handle at one moment."""

    locks: tuple[Lock, ...]
    group: Group | None = None
    """None if the caller does not own the locks."""

    @property
    def has_lost(self) -> bool:
        """True if one of the locks has been reported as lost."""
        may_have_lost = self.group is None or self.group.may_have_lost
        return may_have_lost and any(lock._lost for lock in self.locks)


class Group:
    """The locks that one owner has on one handle.  Only these locks keep it alive."""

    __slots__ = ("__weakref__", "_holding", "_locks", "by_name", "may_have_lost")

    def __init__(self) -> None:
        self.by_name: dict[bytes, tuple[Lock, ...]] = {}
        """An owner can hold a shared lock more than once."""
        self.may_have_lost = False
        """Set before a lock is lost, and never cleared, because a running call may still have that lock."""
        self._locks: dict[Lock, None] = {}
        self._holding: list[Holding] = []
        """Caches `holding`.  A change replaces the list, so that an overtaken reader fills the old one."""

    def add(self, lock: Lock) -> None:
        """Add a lock."""
        self.by_name[lock.name] = (*self.by_name.get(lock.name, ()), lock)
        self._locks[lock] = None
        self._holding = []

    def discard(self, lock: Lock) -> None:
        """Remove a lock.  A second call finishes an interrupted one."""
        self._locks.pop(lock, None)
        self._holding = []
        if others := [one for one in self.by_name.get(lock.name, ()) if one is not lock]:
            self.by_name[lock.name] = tuple(others)
        else:
            self.by_name.pop(lock.name, None)

    @property
    def holding(self) -> Holding:
        """The locks as they are now."""
        if not (cache := self._holding):
            cache.append(Holding(tuple(self._locks.copy()), self))
        return cache[0]


recorded: Final[ContextVar[tuple[Holding, ...]]] = ContextVar("recorded_locks", default=())
"""The locks of the caller for whom this thread or task makes the running call."""


class Blocks(NamedTuple):
    """The `with` blocks of some locks of one `Group`."""

    group_id: int
    blocks: tuple[list[Lock], ...]
    """Each list has its lock until the release."""


entered: Final[ContextVar[tuple[Blocks, ...]]] = ContextVar("entered_locks", default=())
"""The blocks in which this code runs, or was started, with the innermost group last."""


class HeldLocks:
    """The locks that have been granted and not released, including lost ones."""

    def __init__(self) -> None:
        self._blocks: dict[Lock, list[Lock]] = {}
        """The lists of `entered` that are not empty."""
        self.reset()

    def reset(self) -> None:
        """Begin without locks, as a forked child does."""
        while self._blocks:
            self._blocks.popitem()[1].clear()
        self.by_owner: dict[int, dict[int, weakref.ref[Group]]] = {}
        """The locks by owner and by the `id` of their handle.

        The references are weak, so that a handle that the program has dropped is still closed.
        """
        self.may_have_lost = False
        """False only if none of the locks has been reported as lost."""
        self._waiters: dict[type, Waiter] = {}
        """One of each kind that has acquired a lock.  The kind decides whether greenlets are owners."""
        self._changing = threading.RLock()
        """Protects the fields above.  It is never held during a blocking call."""

    def add(self, lock: Lock, waiter: Waiter) -> None:
        """Record a granted lock.  It replaces its owner's lost locks of that name."""
        notice_fork()
        owner, name = lock._owner, lock.name
        for group in self._groups(owner) if owner in self.by_owner else ():
            for earlier in group.by_name.get(name, ()):
                if earlier._peek_lost():
                    self.remove(earlier)
        with self._changing:
            if type(waiter) not in self._waiters:
                self._waiters = {**self._waiters, type(waiter): waiter}
            if not self.by_owner:
                self.may_have_lost = False
            group = lock._group = self._group_of(lock) or Group()
            group.add(lock)
            self.by_owner.setdefault(owner, {})[id(lock._handle)] = weakref.ref(group)
            if lock._lost:
                self.may_have_lost = group.may_have_lost = True

    def enter(self, lock: Lock) -> None:
        """Let the caller, and the tasks that it starts from now on, count as holders until `remove`."""
        notice_fork()
        with self._changing:
            if (group := self._group_of(lock)) is None or lock not in group._locks:
                return  # it is released, or the parent process's
            block = self._blocks.setdefault(lock, [lock])
        by_group = {key: tuple(filter(None, blocks)) for key, blocks in entered.get()}
        by_group[id(group)] = (*by_group.pop(id(group), ()), block)
        assign(entered, tuple([Blocks(key, blocks) for key, blocks in by_group.items() if blocks]))

    def remove(self, lock: Lock) -> None:
        """Forget a lock.  A second call has no effect."""
        notice_fork()
        with self._changing:
            if lock in self._blocks:
                self._blocks[lock].clear()
                del self._blocks[lock]
            if lock._group is not None:
                lock._group.discard(lock)
            self._prune(lock._owner, id(lock._handle))

    def set_lost(self, lock: Lock) -> None:
        """Mark a lock as lost, whether it is recorded or not."""
        if lock._group is not None:
            lock._group.may_have_lost = True
        lock._lost = self.may_have_lost = True
        if lock._group is not None:  # another thread may have added the lock meanwhile
            lock._group.may_have_lost = True

    def _group_of(self, lock: Lock) -> Group | None:
        reference = self.by_owner.get(lock._owner, {}).get(id(lock._handle))
        return None if reference is None else reference()

    def _prune(self, owner: int, handle: int) -> None:
        """Forget the owner's group on this handle if it is empty, or has been collected."""
        with self._changing:
            by_handle = self.by_owner.get(owner, {})
            reference = by_handle.get(handle)
            if reference is None or (group := reference()) is None or not group.by_name:
                by_handle.pop(handle, None)
            if not by_handle:
                self.by_owner.pop(owner, None)
            if not self.by_owner:
                self.may_have_lost = False

    def _groups(self, owner: int) -> list[Group]:
        groups = []
        for handle, reference in self.by_owner.get(owner, {}).copy().items():
            if (group := reference()) is None:
                self._prune(owner, handle)
            else:
                groups.append(group)
        return groups

    def is_holder(self, owner: int) -> bool:
        """Return True if the owner has a lock."""
        return bool(self._groups(owner))

    def of_caller(self) -> tuple[Holding, ...]:
        """Return the locks that the current thread or task owns, has `entered`, or has had `recorded`."""
        notice_fork()
        holdings = recorded.get()
        may_inherit = self._blocks and not holdings  # the recorded locks include the inherited ones
        for waiter in self._waiters.values() if self.by_owner else ():
            for group in self._groups(current_owner(waiter)):
                holdings += (group.holding,)
        return holdings + _inherited(holdings) if may_inherit else holdings


def _inherited(owned: tuple[Holding, ...]) -> tuple[Holding, ...]:
    """Return the `entered` locks, except those that the caller has acquired itself, or acquired again."""
    nearer: dict[int, Iterable[bytes]] = {id(group): group.by_name for _, group in owned if group is not None}
    holdings: tuple[Holding, ...] = ()
    for key, blocks in reversed(entered.get()):
        if key not in nearer:  # an owner's change must not cost more with each lock
            locks = {lock.name: lock for block in blocks for lock in block}
            if names := set(locks).difference(*nearer.values()):
                holdings += (Holding(tuple([locks[name] for name in names])),)
            nearer[key] = locks
    return holdings


def locks_in(holdings: tuple[Holding, ...]) -> Iterator[Lock]:
    """Yield the locks of all holdings.  A lock may occur in several."""
    return chain.from_iterable(holding.locks for holding in holdings)


held_locks: Final = HeldLocks()
after_fork(held_locks.reset)
