"""Numbers quorate rings with epochs, so that a merge can tell which partition had quorum last.

A ring's sequence number is higher than that of any ring its members were in. Two quorate rings normally share
a member, so the sequence number serves as the epoch. A quorum device breaks this, because it can vote in turn
for partitions that never see each other. With a device, the epoch therefore also grows with the time since
the split, which all nodes measure alike whatever their wall clocks show.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

TICK: Final = 0.1
"""Seconds per epoch increment. A quorum device takes longer than this to move its vote."""

AHEAD_MAX: Final = 2**32 - 2


class NewestQuorum:
    """A node's quorum epoch, shared by its services. The lock service multicasts it to all members."""

    def __init__(self, now: Callable[[], float], has_device: Callable[[], bool]) -> None:
        self._now = now
        self._has_device = has_device
        self._ring_seq = 0
        self._number = 0
        """The epoch of ring `_ring_seq`, set when it gained quorum."""
        self._begin = 0
        """The epoch that a ring would have been given at the time `_since`."""
        self._since = 0.0

    def _next(self) -> int:
        return self._begin + int((self._now() - self._since) / TICK) if self._begin else 0

    def epoch_offset(self, ring_seq: int) -> int:
        """Return the offset to announce for a ring that has gained quorum: its epoch minus `ring_seq`, plus
        1.
        """
        return 1 + (min(max(0, self._next() - ring_seq), AHEAD_MAX) if self._has_device() else 0)

    def on_offset(self, ring_seq: int, ahead: int) -> None:
        """Set the ring's epoch from the offset that was delivered to all members."""
        self._ring_seq, self._number = ring_seq, ring_seq + ahead - 1
        self.observe(self._number)

    def observe(self, number: int) -> None:
        """Record that some ring had the epoch `number`, so that later epochs are not lower."""
        if number > self._next():
            self._begin, self._since = number, self._now()

    def of(self, ring_seq: int) -> int:
        """Return the epoch of the current ring, whose sequence number is `ring_seq`."""
        return self._number if self._ring_seq == ring_seq else ring_seq
