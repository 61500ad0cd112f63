"""Collapse a repeating event into its last occurrence, with a count and the time of the first."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, TypeVar

GAP: Final = 3600.0
"""After this many seconds without a repeat, an event starts a new series."""

OFTEN: Final = 3
"""A series is collapsed once it has this many events."""

DAY: Final = 86400.0

T = TypeVar("T")


class Times(NamedTuple):
    """How often an event has occurred, and since when."""

    number: int
    since: float
    """Unix time of the first occurrence."""

    def words(self, now: float) -> str:
        """Return the suffix ", N times since ...", or "" for a single occurrence."""
        if self.number == 1:
            return ""
        form = "%H:%M" if now - self.since < DAY else "%Y-%m-%d %H:%M"
        return f", {self.number} times since {time.strftime(form, time.localtime(self.since))}"


def collapse_repeats(
    items: Iterable[T], text: Callable[[T], str], clock: Callable[[T], float]
) -> list[tuple[T, Times]]:
    """Collapse repeats in the chronologically ordered `items`.

    Two items are repeats if their `text` differs only in numbers. Items with an empty text are never
    collapsed.
    """
    found: list[list[T]] = []
    runs: dict[str, list[T]] = {}
    for item in items:
        kind = re.sub(r"\d+", "0", text(item))
        run = runs.get(kind) if kind else None
        if run is None or clock(item) - clock(run[-1]) > GAP:
            run = []
            found.append(run)
            if kind:
                runs[kind] = run
        run.append(item)
    collapsed = []
    for run in found:
        often = len(run) >= OFTEN
        once = [(item, Times(1, clock(item))) for item in run]
        collapsed += [(run[-1], Times(len(run), clock(run[0])))] if often else once
    return sorted(collapsed, key=lambda one: clock(one[0]))
