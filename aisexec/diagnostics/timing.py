"""The statistics that `_timing` collects: durations of token visits and loop iterations, and their causes."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from aisexec_ipc._histogram import Histogram

SAMPLE_AGE_MAX: Final = 0.001
"""The minimum seconds between two readings of the CPU time, each of which costs a system call."""
LONG: Final = 0.001
"""A token visit or loop iteration of at least this many seconds is attributed to a cause."""
TOKENS_KEPT: Final = 100
"""Averages cover this many recent tokens, as with corosync's TOTEM_TOKEN_STATS_MAX."""


class Cause(StrEnum):
    """What took most of the time of a slow token visit or loop iteration."""

    COLLECTION = "collection"
    """A garbage collection ran."""
    NOT_SCHEDULED = "not scheduled"
    """The process was not running: other processes had the CPU, or it waited for the kernel."""
    HANDLER = "slow handler"
    """The daemon's own code was running."""


@dataclass(slots=True)
class TokenStats:
    """The microseconds from the token's arrival until it was forwarded, published under stats.srp.

    A token that is held on purpose on an idle ring is not counted.
    """

    token_hold_us: Histogram = field(default_factory=Histogram)
    token_hold_us_longest: Counter[Cause] = field(default_factory=Counter)


@dataclass(slots=True)
class LoopStats:
    """The microseconds of work between two polls of the sockets, published under stats.loop."""

    gap_us: Histogram = field(default_factory=Histogram)
    gap_us_longest: Counter[Cause] = field(default_factory=Counter)
    frames_per_receive: Histogram = field(default_factory=Histogram)
