"""Queues changes until they are committed, in batches that reach the disk atomically."""

from __future__ import annotations

from collections import deque

from aisexec.journal.long_changes import Deletions, LongChange
from aisexec.journal.records import Fields


class Backlog:
    """A queue of batches of records. New records go into the last batch, which is open."""

    __slots__ = ("_closed", "_open", "bytes", "count", "filled", "is_provisional")

    def __init__(self, *, is_provisional: bool = False) -> None:
        self._closed: deque[tuple[list[Fields], LongChange | None, int, bool]] = deque()
        """The records of each batch, the long change that follows them, its size, and if it is provisional.
        """
        self._open: list[Fields] = []
        self.filled = 0
        """Size of the open batch in bytes."""
        self.count = self.bytes = 0
        """Number of records and long changes, and their size, in all batches."""
        self.is_provisional = is_provisional
        """True if the open batch ends inside a transaction."""

    def add(self, record: Fields, size: int) -> None:
        """Append a record of `size` bytes to the open batch."""
        self._open.append(record)
        self.filled += size
        self.count += 1
        self.bytes += size

    def add_long(self, change: LongChange) -> None:
        """End the open batch with a long change. It counts only together with a later batch."""
        self.filled += change.size
        self.count += 1
        self.bytes += change.size
        self._close(change, is_provisional=True)

    def close(self, *, is_consistent: bool = True) -> None:
        """Close the open batch, so that later records start a new one."""
        if self._open:
            self._close(None, is_provisional=self.is_provisional or not is_consistent)

    def _close(self, last: LongChange | None, *, is_provisional: bool) -> None:
        self._closed.append((self._open, last, self.filled, is_provisional))
        self._open, self.filled = [], 0

    @property
    def next_bytes(self) -> int:
        """Size of the batch that `take` would return."""
        return self._closed[0][2] if self._closed else self.filled

    @property
    def next_is_provisional(self) -> bool:
        """True if the batch that `take` would return ends inside a transaction."""
        return self._closed[0][3] if self._closed else self.is_provisional

    def changed_keys(self) -> set[bytes] | None:
        """Return the keys of all batches, or None if `Deletions` make them too many."""
        keys = {record[1] for record in self._open}
        for records, last, _, _ in self._closed:
            if isinstance(last, Deletions):
                return None
            keys.update(record[1] for record in records)
            if last is not None:
                keys.add(last.key)
        return keys

    def take(self) -> tuple[list[Fields], LongChange | None]:
        """Remove and return the oldest batch, which is empty if nothing is queued."""
        if self._closed:
            records, last, size, _ = self._closed.popleft()
        else:
            records, last, size = self._open, None, self.filled
            self._open, self.filled = [], 0
        self.count -= len(records) + (last is not None)
        self.bytes -= size
        return records, last
