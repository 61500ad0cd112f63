"""Queues changes until they are committed, in batches that reach the disk atomically."""

from __future__ import annotations

from collections import deque

from aisexec.journal.records import Fields


class Backlog:
    """A queue of batches of records. New records go into the last batch, which is open."""

    __slots__ = ("_closed", "_open", "bytes", "count", "filled", "is_provisional")

    def __init__(self, *, is_provisional: bool = False) -> None:
        self._closed: deque[tuple[list[Fields], int, bool]] = deque()
        self._open: list[Fields] = []
        self.filled = 0
        """Size of the open batch in bytes."""
        self.count = self.bytes = 0
        """Number of records, and their size, in all batches."""
        self.is_provisional = is_provisional
        """True if the open batch ends inside a transaction."""

    def add(self, record: Fields, size: int) -> None:
        """Append a record of `size` bytes to the open batch."""
        self._open.append(record)
        self.filled += size
        self.count += 1
        self.bytes += size

    def close(self) -> None:
        """Close the open batch, so that later records start a new one."""
        if self._open:
            self._closed.append((self._open, self.filled, self.is_provisional))
            self._open, self.filled = [], 0

    @property
    def next_bytes(self) -> int:
        """Size of the batch that `take` would return."""
        return self._closed[0][1] if self._closed else self.filled

    @property
    def next_is_provisional(self) -> bool:
        """True if the batch that `take` would return ends inside a transaction."""
        return self._closed[0][2] if self._closed else self.is_provisional

    def take(self) -> list[Fields]:
        """Remove and return the oldest batch, which is empty if nothing is queued."""
        if self._closed:
            records, size, _ = self._closed.popleft()
        else:
            records, size = self._open, self.filled
            self._open, self.filled = [], 0
        self.count -= len(records)
        self.bytes -= size
        return records
