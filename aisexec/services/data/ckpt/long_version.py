"""Keeps a version of a long section for its readers. A copy of the whole section would stall the daemon.

A large read thus returns the version with which it began, and delays no writer. It keeps only the sections
that it reads, unless their ids exceed a megabyte, with 32 bytes added for each.
"""

from __future__ import annotations

from typing import Final

from aisexec_ipc.layout import Buffer

PAGE_BYTES: Final = 64 * 1024
"""The unit in which old data is saved."""


class LongVersion:
    """Data that is written in place, and the old content of the pages that have been written since."""

    __slots__ = ("__weakref__", "_saved", "_size", "data")

    def __init__(self, data: Buffer) -> None:
        self.data = data
        self._size = len(data)
        self._saved: dict[int, bytes] = {}

    def __len__(self) -> int:
        return self._size

    def is_same_as(self, data: Buffer) -> bool:
        """Return True if this is the present version of `data`."""
        return data is self.data and len(data) == self._size and not self._saved

    def save(self, offset: int, size: int) -> None:
        """Save a range that is about to be written."""
        for start in self._pages(offset, size):
            self._saved[start] = self._page(start)

    def read(self, offset: int, size: int) -> bytes:
        """Return up to `size` bytes of this version."""
        if not self._saved:
            return bytes(memoryview(self.data)[offset : min(offset + size, self._size)])
        skipped = offset % PAGE_BYTES
        return b"".join(map(self._page, self._pages(offset, size)))[skipped : skipped + size]

    def _pages(self, offset: int, size: int) -> range:
        return range(offset - offset % PAGE_BYTES, min(offset + size, self._size), PAGE_BYTES)

    def _page(self, start: int) -> bytes:
        return self._saved.get(start) or bytes(self.data[start : min(start + PAGE_BYTES, self._size)])
