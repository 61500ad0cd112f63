"""The recent events of the key-value store, from which old revisions are read and watches catch up."""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final

from aisexec_ipc.kv import HISTORY_BYTES_MAX, HISTORY_EVENTS_MAX, Event

NEVER_COMPACTED: Final = -1


def size_of(event: Event) -> int:
    """Return the bytes that an event keeps in memory, without overhead."""
    entry, previous = event
    return len(entry.key) + len(entry.value) + (0 if previous is None else len(previous.value))


class History:
    """Invariant: it has all events from the revision `compacted` on, in order."""

    def __init__(self) -> None:
        self.events: deque[Event] = deque()
        self.compacted = NEVER_COMPACTED
        self._bytes = 0

    def extend(self, events: Iterable[Event]) -> None:
        """Add events. The oldest revisions make room, but the newest one stays whatever its size."""
        own = self.events
        for event in events:
            own.append(event)
            self._bytes += size_of(event)
        while len(own) > HISTORY_EVENTS_MAX or self._bytes > HISTORY_BYTES_MAX:
            if own[0].entry.mod_revision == own[-1].entry.mod_revision:
                break
            self.compact(own[0].entry.mod_revision + 1)

    def compact(self, revision: int) -> None:
        """Drop the events before a revision."""
        events, self.compacted = self.events, revision
        while events and events[0].entry.mod_revision < revision:
            self._bytes -= size_of(events.popleft())

    def count_since(self, revision: int) -> int:
        """Return the number of events from a revision on."""
        return len(self.events) - bisect_left(self.events, revision, key=lambda one: one.entry.mod_revision)

    def newest_since(self, revision: int) -> Iterator[Event]:
        """Yield the events from a revision on, the newest first."""
        for event in reversed(self.events):
            if event.entry.mod_revision < revision:
                return
            yield event
