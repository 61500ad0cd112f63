"""The lock resources that a handle keeps open, because opening and closing one each cost a message."""

from __future__ import annotations

import threading
from typing import Protocol

from libais.limits import IDLE_LOCK_NAMES_MAX, LOCK_NAMES_CLOSED_AT_ONCE


class Borrower(Protocol):
    """A lock.  Its `_resource` is 0 while it has none."""

    name: bytes
    _resource: int


class IdleResources:
    """The numbers of open resources that serve no lock, by name, with the least recently used first.

    A resource changes its place in a single assignment, so an interruption neither loses nor duplicates it.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        """It is never held during a blocking call."""
        self._numbers: dict[bytes, tuple[int, ...]] = {}
        self._count = 0
        self.retired: dict[int, bytes] = {}
        """The names of the resources that the handle must close, by number.  Some may not be open."""

    def lend(self, lock: Borrower) -> bool:
        """Move a resource for its name to `lock`.  Return False if there is none."""
        name = lock.name
        with self._lock:
            if numbers := self._numbers.get(name, ()):
                self._numbers[name], self._count, lock._resource = numbers[:-1], self._count - 1, numbers[-1]
            if len(numbers) == 1:
                del self._numbers[name]
        return bool(numbers)

    def reclaim(self, lock: Borrower) -> None:
        """Take the resource of `lock`, if it has one."""
        with self._lock:
            if lock._resource:
                numbers = (*self._numbers.get(lock.name, ()), lock._resource)
                self._numbers[lock.name], self._count, lock._resource = numbers, self._count + 1, 0

    def retire(self, name: bytes) -> None:
        """Move the resources for `name` to `retired`."""
        with self._lock:
            while name in self._numbers:
                self._retire_last(name)

    def retire_from(self, lock: Borrower) -> None:
        """Move the resource of `lock` to `retired`."""
        with self._lock:
            self.retired[lock._resource], lock._resource = lock.name, 0

    @property
    def is_full(self) -> bool:
        """True if a new name needs `make_room`."""
        return self._count >= IDLE_LOCK_NAMES_MAX

    def make_room(self) -> None:
        """At the limit, move the least recently used resources to `retired`."""
        if self.is_full:
            self.retire_surplus(IDLE_LOCK_NAMES_MAX - LOCK_NAMES_CLOSED_AT_ONCE)

    def retire_surplus(self, keep: int) -> None:
        """Move all but the `keep` most recently used resources to `retired`."""
        with self._lock:
            while self._count > keep:
                self._retire_last(next(iter(self._numbers)))

    def _retire_last(self, name: bytes) -> None:
        if numbers := self._numbers[name]:
            self._numbers[name], self._count, self.retired[numbers[-1]] = numbers[:-1], self._count - 1, name
        if len(numbers) <= 1:
            del self._numbers[name]
