from collections.abc import Iterator

BITS_MAX: int
"""The index of the last bucket, which also counts all larger numbers."""

class Histogram:
    """A histogram with power-of-two buckets, cheap enough for hot paths.

    counts[n] is how many numbers had n significant bits, that is, were in 2**(n-1) .. 2**n - 1.
    """

    @property
    def counts(self) -> list[int]: ...
    @property
    def total(self) -> int:
        """The sum of all numbers, modulo 2**64."""

    def add(self, number: int) -> None:
        """Count a non-negative number.  Raises OverflowError if it exceeds 64 bits."""
    def __len__(self) -> int:
        """Return how many numbers were counted."""
    def items(self) -> Iterator[tuple[int, int]]:
        """Yield (exclusive upper bound, count) for each non-empty bucket."""
