"""Records when each service was available, and when it ran on too many nodes."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple

MOMENT: Final = 0.2
"""Overlaps of up to this many seconds during a handover do not count as running twice."""


class Span(NamedTuple):
    """An interval of virtual time."""

    begin: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.begin


class Change(NamedTuple):
    """The state of a service from the time `at` on."""

    at: float
    reached: frozenset[int]
    """The nodes on which users can reach the service."""
    held: frozenset[int]
    """The nodes on which any part of the service runs."""


@dataclass
class Timeline:
    """The state changes of one service."""

    copies: int
    """The number of nodes on which the service may run at once; 0 means unlimited."""
    changes: list[Change] = field(default_factory=list)

    def note(self, at: float, reached: frozenset[int], held: frozenset[int]) -> None:
        """Record the service's current state, if it has changed."""
        if not self.changes or self.changes[-1][1:] != (reached, held):
            self.changes.append(Change(at, reached, held))

    @property
    def is_available(self) -> bool:
        """True if the service is available now."""
        return bool(self.changes and self.changes[-1].reached)

    def where(self, at: float) -> frozenset[int]:
        """Return the nodes on which the service was available at the given time."""
        return next((one.reached for one in reversed(self.changes) if one.at <= at), frozenset())

    def downtime(self, since: float, until: float) -> list[Span]:
        """Return the intervals in which the service was unavailable."""
        return list(_joined(self._spans(since, until, lambda one: not one.reached)))

    def twice(self, since: float, until: float) -> list[Span]:
        """Return the intervals in which the service ran on more nodes than allowed."""
        if not self.copies:
            return []
        spans = _joined(self._spans(since, until, lambda one: len(one.held) > self.copies))
        return [span for span in spans if span.seconds > MOMENT]

    def _spans(self, since: float, until: float, which: object) -> Iterator[Span]:
        for place, change in enumerate(self.changes):
            end = self.changes[place + 1].at if place + 1 < len(self.changes) else until
            begin, end = max(change.at, since), min(end, until)
            if end > begin and which(change):  # type: ignore[operator]
                yield Span(begin, end)


def _joined(spans: Iterator[Span]) -> Iterator[Span]:
    last: Span | None = None
    for span in spans:
        if last is not None and span.begin <= last.end:
            last = Span(last.begin, span.end)
            continue
        if last is not None:
            yield last
        last = span
    if last is not None:
        yield last
