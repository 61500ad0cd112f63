"""Runs garbage collections right after the token has been forwarded.

A collection stops the process for a time that grows with the number of objects. Objects from start-up are
therefore frozen, and later ones are collected in small steps, when the token is farthest away. Python's own
thresholds remain as a fallback for a node that has no token for a long time.
"""

from __future__ import annotations

import gc
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, Literal

from aisexec_ipc._histogram import Histogram

YOUNG: Final = 2_000
"""The young generation is collected after this many net allocations."""
MIDDLE_EVERY: Final = 16
"""Every this many young collections, the middle generation is collected too."""
FULL_EVERY: Final = 16
"""Every this many middle collections, all generations are collected, subject to FULL_SHARE."""
FULL_SHARE: Final = 0.002
"""Full collections may take at most this share of the time."""
FALLBACK_THRESHOLDS: Final = (50_000, 50, 50)
"""Python's own thresholds, which trigger a collection only if no token has come for a long time."""

Phase = Literal["start", "stop"]


@dataclass(slots=True)
class GarbageStats:
    """Statistics of all garbage collections since start-up."""

    collections: int = 0
    full: int = 0
    not_after_token: int = 0
    """The number of collections that Python's own thresholds triggered."""
    objects: int = 0
    """The number of unreachable objects that were collected."""
    us: int = 0
    """The total time of all collections in microseconds."""
    longest_us: int = 0
    us_each: Histogram = field(default_factory=Histogram)


class Garbage:
    """Schedules garbage collections in Python's place between `start` and `stop`."""

    def __init__(self, clock: Callable[[], float] = time.perf_counter) -> None:
        self.stats = GarbageStats()
        self.seconds = 0.0
        """The total seconds spent in collections so far."""
        self._clock = clock
        self._began = 0.0
        self._ours = False
        self._young = 0
        self._middle = 0
        self._full_took = 0.0
        self._full_ended = 0.0
        self._thresholds = gc.get_threshold()
        self._running = False

    def start(self) -> None:
        """Freeze all existing objects and take over the scheduling. Call this at the end of start-up."""
        gc.collect()
        gc.freeze()
        self._thresholds = gc.get_threshold()
        gc.set_threshold(*FALLBACK_THRESHOLDS)
        gc.callbacks.append(self._collection)
        self._full_ended = self._clock()
        self._running = True

    def stop(self) -> None:
        """Restore Python's own garbage collection."""
        if self._running:
            self._running = False
            gc.callbacks.remove(self._collection)
            gc.set_threshold(*self._thresholds)
            gc.unfreeze()

    def token_passed(self) -> None:
        """Collect if enough objects have accumulated; the token has just left, so no node is waiting."""
        if self._running and gc.get_count()[0] >= YOUNG:
            self._collect()

    def _collect(self) -> None:
        self._young += 1
        generation = 0
        if self._young >= MIDDLE_EVERY:
            self._young = 0
            self._middle += 1
            generation = 1
            if self._middle >= FULL_EVERY and self._full_is_due():
                self._middle = 0
                generation = 2
        self._ours = True
        try:
            gc.collect(generation)
        finally:
            self._ours = False

    def _full_is_due(self) -> bool:
        return self._clock() - self._full_ended >= self._full_took / FULL_SHARE

    def _collection(self, phase: Phase, info: dict[str, int]) -> None:
        now = self._clock()
        if phase == "start":
            self._began = now
            return
        took = now - self._began
        self.seconds += took
        stats, us = self.stats, int(took * 1e6)
        stats.collections += 1
        stats.objects += info["collected"]
        stats.us += us
        stats.longest_us = max(stats.longest_us, us)
        stats.us_each.add(us)
        if not self._ours:
            stats.not_after_token += 1
        if info["generation"] == 2:
            stats.full += 1
            self._full_took, self._full_ended = took, now
