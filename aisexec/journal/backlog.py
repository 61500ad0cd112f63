"""Changes that wait for a commit, in batches of which a disk has all or nothing."""

from __future__ import annotations

from collections import deque

from aisexec.journal.records import Record


class Backlog:
    """The last batch is open."""

    __slots__ = ("_closed", "_open", "bytes", "count", "filled")

    def __init__(self) -> None:
        self._closed: deque[tuple[list[Record], int]] = deque()
        self._open: list[Record] = []
        self.filled = 0
        """Bytes of the open batch."""
        self.count = self.bytes = 0
        """Of all batches."""

    def add(self, record: Record, size: int) -> None:
        """size: its bytes."""
        self._open.append(record)
        self.filled += size
        self.count += 1
        self.bytes += size

    def close(self) -> None:
        """What comes from now on goes into another batch."""
        if self._open:
            self._closed.append((self._open, self.filled))
            self._open, self.filled = [], 0

    @property
    def next_bytes(self) -> int:
        """Of the batch that `take` would give."""
        return self._closed[0][1] if self._closed else self.filled

    def take(self) -> list[Record]:
        """The first batch; an empty one if nothing waits."""
        if self._closed:
            records, size = self._closed.popleft()
        else:
            records, size = self._open, self.filled
            self._open, self.filled = [], 0
        self.count -= len(records)
        self.bytes -= size
        return records
