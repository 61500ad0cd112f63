"""Finds the watched ranges that may hold some keys, without looking at the others.

All keys of a range begin with its *stem*, which for a prefix is that prefix. So a key needs one lookup for
each length that the stems have.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final, TypeAlias

from aisexec_ipc.kv import TO_THE_END, prefix_end

STEM_BYTES_MAX: Final = 256
"""A longer stem is cut, which limits the lookups for one key and their size."""

Bounds: TypeAlias = tuple[bytes, bytes]
"""The `key` and the `end` of a range."""


def _stem(key: bytes, end: bytes) -> bytes:
    if end == TO_THE_END:
        return b""
    stem = key[:STEM_BYTES_MAX]
    if end != prefix_end(key):
        while not end.startswith(stem):
            stem = stem[:-1]
    return stem


class RangeIndex:
    """A set of ranges."""

    def __init__(self) -> None:
        self._ranges: dict[Bounds, None] = {}
        self._by_stem: dict[bytes, dict[Bounds, None]] = {}
        self._lengths = Counter[int]()
        """The number of ranges for each length of a stem."""

    def add(self, bounds: Bounds) -> None:
        """Add a range that is not in the set."""
        assert bounds not in self._ranges
        stem = _stem(*bounds)
        self._ranges[bounds] = None
        self._by_stem.setdefault(stem, {})[bounds] = None
        self._lengths[len(stem)] += 1

    def remove(self, bounds: Bounds) -> None:
        """Remove a range that is in the set."""
        stem = _stem(*bounds)
        del self._ranges[bounds]
        del self._by_stem[stem][bounds]
        if not self._by_stem[stem]:
            del self._by_stem[stem]
        self._lengths[len(stem)] -= 1
        if not self._lengths[len(stem)]:
            del self._lengths[len(stem)]

    def candidates(self, keys: Sequence[bytes]) -> Iterable[Bounds]:
        """Return once each range that has one of these keys, and maybe others."""
        if len(keys) * len(self._lengths) >= len(self._ranges):
            return self._ranges  # the lookups would cost more than they save
        stems = dict.fromkeys(key[:length] for key in keys for length in self._lengths)
        return [bounds for stem in stems for bounds in self._by_stem.get(stem, ())]
