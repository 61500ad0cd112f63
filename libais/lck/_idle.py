"""The lock resources that a handle keeps open, because opening one costs a round trip on the ring."""

from __future__ import annotations

import threading


class IdleResources:
    """The numbers of open resources that serve no lock, by name, with the least recently used first."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        """It is never held during a blocking call."""
        self._numbers: dict[bytes | None, list[int]] = {}
        """No list is empty."""
        self._count = 0

    def take(self, name: bytes | None) -> int | None:
        """Remove and return a resource for `name`, or return None if there is none."""
        with self._lock:
            return self._take(name)

    def put(self, name: bytes | None, number: int) -> None:
        """Add a resource.  Its name is None if it must not be used, because it may not be open."""
        with self._lock:
            self._numbers.setdefault(name, []).append(number)
            self._count += 1

    def take_surplus(self, keep: int) -> int | None:
        """Remove and return the least recently used resource, or return None if at most `keep` are idle."""
        with self._lock:
            return self._take(next(iter(self._numbers))) if self._count > keep else None

    def _take(self, name: bytes | None) -> int | None:
        numbers = self._numbers.get(name)
        if numbers is None:
            return None
        if len(numbers) == 1:
            del self._numbers[name]
        self._count -= 1
        return numbers.pop()
