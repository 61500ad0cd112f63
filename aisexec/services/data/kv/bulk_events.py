"""The events of a revision that deletes many keys. Each is built only when it is read, in a later turn."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import chain, repeat
from typing import Any, NamedTuple

from aisexec_ipc.kv import TO_THE_END, Entry, Event, is_in_range


class Deletions(NamedTuple):
    """The keys that one operation has deleted, in their order, and their entries unless they are unwanted."""

    revision: int
    keys: list[bytes]
    previous: list[Entry] | None

    def events(self, step: int = 1) -> Iterator[Event]:
        """Yield the events, backwards if `step` is -1."""
        fields = zip(self.keys[::step], *map(repeat, (b"", 0, self.revision, 0, 0)), strict=False)
        previous = repeat(None) if self.previous is None else self.previous[::step]
        pairs = zip(map(tuple.__new__, repeat(Entry), fields), previous, strict=False)
        return map(tuple.__new__, repeat(Event), pairs)

    def within(self, key: bytes, end: bytes) -> Deletions:
        """Return those in a range."""
        keys, previous = self.keys, self.previous
        first = bisect_left(keys, key)
        last = len(keys) if end == TO_THE_END else bisect_left(keys, end or key + b"\0")
        if last - first == len(keys):
            return self
        return Deletions(self.revision, keys[first:last], previous and previous[first:last])


class BulkEvents(Sequence[Event]):
    """The events of one revision, as single ones and as deletions of many keys."""

    def __init__(self, parts: list[Event | Deletions]) -> None:
        self.parts = parts
        self._count = sum(len(one.keys) if isinstance(one, Deletions) else 1 for one in parts)

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Event]:
        parts = self.parts
        return chain.from_iterable(one.events() if isinstance(one, Deletions) else (one,) for one in parts)

    def __reversed__(self) -> Iterator[Event]:
        parts = reversed(self.parts)
        return chain.from_iterable(one.events(-1) if isinstance(one, Deletions) else (one,) for one in parts)

    def __getitem__(self, place: Any) -> Any:
        """Build all events, which is slow."""
        return list(self)[place]

    def without_previous(self) -> BulkEvents:
        """Return the same events without the entries from before."""
        return BulkEvents([one._replace(previous=None) for one in self.parts])


def within(events: Sequence[Event], key: bytes, end: bytes) -> Sequence[Event]:
    """Return the events in a range."""
    if not isinstance(events, BulkEvents):
        return [one for one in events if is_in_range(one.entry.key, key, end)]
    parts: list[Event | Deletions] = []
    for one in events.parts:
        if isinstance(one, Deletions):
            parts.append(one.within(key, end))
        elif is_in_range(one.entry.key, key, end):
            parts.append(one)
    return BulkEvents(parts)
