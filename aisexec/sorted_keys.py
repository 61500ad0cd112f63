"""A sorted set of strings in which insertion and removal stay cheap at any size."""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from typing import Final

CHUNK_MAX: Final = 2048
"""The maximum number of strings in a chunk. A larger chunk is split in two."""


class SortedKeys:
    """Distinct strings in sorted, non-empty chunks, indexed by the last string of each chunk."""

    __slots__ = ("_chunks", "_count", "_lasts")

    def __init__(self) -> None:
        self._chunks: list[list[str]] = []
        self._lasts: list[str] = []
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def add(self, key: str) -> None:
        """Add a key, which must not be present yet."""
        self._count += 1
        if not self._chunks:
            self._chunks.append([key])
            self._lasts.append(key)
            return
        index = min(bisect_left(self._lasts, key), len(self._lasts) - 1)
        chunk = self._chunks[index]
        insort(chunk, key)
        self._lasts[index] = chunk[-1]
        if len(chunk) > CHUNK_MAX:
            middle = len(chunk) // 2
            self._chunks.insert(index, chunk[:middle])
            self._lasts.insert(index, chunk[middle - 1])
            del chunk[:middle]

    def remove(self, key: str) -> None:
        """Remove a key, which must be present."""
        index = bisect_left(self._lasts, key)
        chunk = self._chunks[index]
        del chunk[bisect_left(chunk, key)]
        self._count -= 1
        if chunk:
            self._lasts[index] = chunk[-1]
        else:
            del self._chunks[index], self._lasts[index]

    def following(self, key: str) -> str | None:
        """Return the first key after `key`, which need not be present, or None if there is none."""
        index = bisect_right(self._lasts, key)
        if index == len(self._lasts):
            return None
        chunk = self._chunks[index]
        return chunk[bisect_right(chunk, key)]

    def between(self, first: str, end: str) -> list[str]:
        """Return all keys from `first` up to but not including `end`."""
        found: list[str] = []
        for index in range(bisect_left(self._lasts, first), len(self._lasts)):
            chunk = self._chunks[index]
            stop = bisect_left(chunk, end)
            found += chunk[bisect_left(chunk, first) : stop]
            if stop < len(chunk):
                break
        return found
