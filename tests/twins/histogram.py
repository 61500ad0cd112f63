"""The plain-Python twin of ipc/_histogram.pyx: a histogram with power-of-two buckets."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

BITS_MAX: Final = 32
"""Numbers with more significant bits than this fall into the last bucket."""


class Histogram:
    """counts[n] is how many numbers had n significant bits, that is, lay between 2**(n-1) and 2**n - 1."""

    __slots__ = ("counts", "total")

    def __init__(self) -> None:
        self.counts = [0] * (BITS_MAX + 1)
        self.total = 0

    def add(self, number: int) -> None:
        """Count a non-negative number."""
        self.total = (self.total + number) % 2**64
        try:
            self.counts[number.bit_length()] += 1
        except IndexError:
            self.counts[BITS_MAX] += 1

    def __len__(self) -> int:
        """Return how many numbers were counted."""
        return sum(self.counts)

    def items(self) -> Iterator[tuple[int, int]]:
        """Yield (exclusive upper limit, count) for each non-empty bucket."""
        return ((1 << bits, count) for bits, count in enumerate(self.counts) if count)
