"""The recent events of the key-value store, from which old revisions are read and watches catch up."""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, takewhile
from operator import attrgetter
from typing import Final
from weakref import ref

from aisexec.services.data.kv.bulk_events import BulkEvents
from aisexec.services.data.kv.entries import Chunk
from aisexec_ipc.kv import HISTORY_BYTES_MAX, HISTORY_EVENTS_MAX, ITEMS_MAX, Event

NEVER_COMPACTED: Final = -1


def size_of(event: Event) -> int:
    """Return the bytes that an event keeps in memory, without overhead."""
    entry, previous = event
    return len(entry.key) + len(entry.value) + (0 if previous is None else len(previous.value))


@dataclass(slots=True)
class _Revision:
    number: int
    events: Sequence[Event]
    size: int
    earlier: int
    """The number of all events that were added before these."""


class History:
    """Invariant: it has all events from the revision `compacted` on, in order."""

    def __init__(self) -> None:
        self._revisions: deque[_Revision] = deque()
        self.compacted = NEVER_COMPACTED
        self._bytes = self._added = 0
        self._dropped: deque[tuple[ref[BulkEvents], list[Chunk]]] = deque()
        """The chunks of large deletions. Freeing them all in one turn would hold up the token."""

    def __len__(self) -> int:
        return self._added - self._revisions[0].earlier if self._revisions else 0

    def __iter__(self) -> Iterator[Event]:
        return chain.from_iterable(one.events for one in self._revisions)

    def extend(self, number: int, events: Sequence[Event], size: int) -> None:
        """Add events of the revision `number`, for which `size_of` sums to `size`.

        The oldest revisions make room, but the newest one stays whatever its size.
        """
        own = self._revisions
        if own and own[-1].number == number:
            assert isinstance(own[-1].events, list)  # only a transfer adds events one by one
            own[-1].events += events
            own[-1].size += size
        else:
            own.append(_Revision(number, events, size, self._added))
        self._added += len(events)
        self._bytes += size
        earlier_min = self._added - HISTORY_EVENTS_MAX
        while len(own) > 1 and (own[0].earlier < earlier_min or self._bytes > HISTORY_BYTES_MAX):
            self.compact(own[0].number + 1)
        if self._dropped and self._dropped[0][0]() is None:
            self._free_some()

    def _free_some(self) -> None:
        """Free as many keys as one call can add."""
        chunks, freed = self._dropped[0][1], 0
        while chunks and freed < ITEMS_MAX:
            freed += len(chunks.pop().keys)
        if not chunks:
            self._dropped.popleft()

    def compact(self, revision: int) -> None:
        """Drop the events before a revision."""
        own, self.compacted = self._revisions, revision
        while own and own[0].number < revision:
            oldest = own.popleft()
            self._bytes -= oldest.size
            if type(oldest.events) is BulkEvents:
                self._dropped.append((ref(oldest.events), oldest.events.chunks()))

    def count_since(self, revision: int) -> int:
        """Return the number of events from a revision on."""
        own = self._revisions
        place = bisect_left(own, revision, key=attrgetter("number"))
        return self._added - own[place].earlier if place < len(own) else 0

    def revisions_since(self, revision: int) -> list[tuple[int, Sequence[Event]]]:
        """Return each revision from this one on, with its events."""
        newer = takewhile(lambda one: one.number >= revision, reversed(self._revisions))
        return [(one.number, one.events) for one in newer][::-1]

    def since(self, revision: int) -> Sequence[Event]:
        """Return the events from a revision on. They are few, or else those of a single revision."""
        found = [events for _, events in self.revisions_since(revision)]
        return found[0] if len(found) == 1 else list(chain.from_iterable(found))
