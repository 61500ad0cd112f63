"""Serial numbers that identify a node's operations, and are never reused."""

from __future__ import annotations

from typing import Final

from aisexec_ipc.structure import NamedTuple

SERIAL_MAX: Final = 1 << 62
"""Upper bound for a plausible serial number. Serial numbers are microseconds since 1970."""

MICROSECOND: Final = 1000
"""Nanoseconds in a microsecond."""


class Key(NamedTuple):
    """A cluster-wide unique id: the originating node and one of its serial numbers."""

    nodeid: int
    serial: int


def next_serial(last: int, wall_time: int) -> int:
    """Return a serial number above `last`. It follows the wall clock, so it also grows across restarts."""
    return max(last + 1, wall_time // MICROSECOND)
