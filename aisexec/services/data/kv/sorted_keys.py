"""The keys of the store in their order. A change moves only one chunk, however many keys there are."""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator, Set
from itertools import chain, filterfalse
from typing import Final

from aisexec_ipc.kv import TO_THE_END

CHUNK_KEYS_MAX: Final = 1024


class SortedKeys:
    """Invariant: `_fences[n]` is above all keys of chunk n, and not above any key of the next one."""

    def __init__(self, ordered: Iterable[bytes] = ()) -> None:
        keys, step = list(ordered), CHUNK_KEYS_MAX // 2
        self._chunks = [keys[at : at + step] for at in range(0, len(keys), step)] or [[]]
        self._fences = keys[step::step]
        self._count = len(keys)

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[bytes]:
        return chain.from_iterable(self._chunks)

    def add(self, key: bytes) -> None:
        """Insert a key that is absent."""
        number = bisect_right(self._fences, key)
        chunk = self._chunks[number]
        insort(chunk, key)
        self._count += 1
        if len(chunk) > CHUNK_KEYS_MAX:
            half = len(chunk) // 2
            self._chunks[number : number + 1] = chunk[:half], chunk[half:]
            self._fences.insert(number, chunk[half])

    def _spans(self, key: bytes, end: bytes) -> Iterator[tuple[int, int, int]]:
        """Yield the number of each chunk that a range touches, and the bounds of the range in it."""
        chunks, end, is_open = self._chunks, end or key + b"\0", end == TO_THE_END
        if is_open or key < end:
            first = bisect_right(self._fences, key)
            last = len(chunks) - 1 if is_open else bisect_left(self._fences, end)
            for number in range(first, last + 1):
                chunk = chunks[number]
                stop = len(chunk) if is_open or number < last else bisect_left(chunk, end)
                yield number, bisect_left(chunk, key) if number == first else 0, stop

    def count(self, key: bytes, end: bytes) -> int:
        """Return the number of keys in a range."""
        return sum(stop - start for _, start, stop in self._spans(key, end))

    def read(self, key: bytes, end: bytes, limit: int = 0) -> list[bytes]:
        """Return the first `limit` keys of a range, or all of them."""
        keys: list[bytes] = []
        for number, start, stop in self._spans(key, end):
            keys += self._chunks[number][start:stop]
            if 0 < limit <= len(keys):
                return keys[:limit]
        return keys

    def take(self, key: bytes, end: bytes, only: Set[bytes] | None = None) -> Iterator[list[bytes]]:
        """Remove the keys of a range, or those among `only`, and yield them. The caller has to take all."""
        chunks, spans = self._chunks, list(self._spans(key, end))
        for number, start, stop in spans:
            chunk = chunks[number]
            keys = chunk[start:stop] if only is None else list(filter(only.__contains__, chunk[start:stop]))
            if only is None:
                del chunk[start:stop]
            elif keys:
                chunk[start:stop] = filterfalse(only.__contains__, chunk[start:stop])
            self._count -= len(keys)
            yield keys
        for number, _, _ in reversed(spans):
            if not chunks[number] and self._fences:
                del chunks[number], self._fences[max(number - 1, 0)]

    def remove(self, key: bytes) -> list[bytes]:
        """Remove one key, and return it in a list if it was present."""
        return list(chain.from_iterable(self.take(key, b"")))
