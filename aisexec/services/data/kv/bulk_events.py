"""The events of a revision that deletes many keys. Each is built only when it is read, in a later turn."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import chain, repeat
from typing import Any

from aisexec.services.data.kv.entries import Chunk
from aisexec_ipc.kv import TO_THE_END, Entry, Event, is_in_range
from aisexec_ipc.structure import NamedTuple


class Deletions(NamedTuple):
    """The entries that one operation has deleted, in their order. No chunk is empty."""

    revision: int
    chunks: list[Chunk]
    has_previous: bool = True

    @property
    def total(self) -> int:
        """The number of keys."""
        return sum(len(chunk.keys) for chunk in self.chunks)

    def events(self, step: int = 1) -> Iterator[Event]:
        """Yield the events, backwards if `step` is -1."""
        for chunk in self.chunks[::step]:
            fields = zip(chunk.keys[::step], *map(repeat, (b"", 0, self.revision, 0, 0)), strict=False)
            previous = chunk.read()[::step] if self.has_previous else repeat(None)
            pairs = zip(map(tuple.__new__, repeat(Entry), fields), previous, strict=False)
            yield from map(tuple.__new__, repeat(Event), pairs)

    def within(self, key: bytes, end: bytes) -> Deletions:
        """Return those in a range."""
        end, is_open = end or key + b"\0", end == TO_THE_END
        first = max(0, bisect_right(self.chunks, key, key=_first_key) - 1)
        chunks = self.chunks[first : None if is_open else bisect_left(self.chunks, end, key=_first_key)]
        for place in {0, len(chunks) - 1} if chunks else ():
            keys = chunks[place].keys
            start, stop = bisect_left(keys, key), len(keys) if is_open else bisect_left(keys, end)
            if stop - start < len(keys):
                chunks[place] = Chunk(chunks[place].read(start, stop))
        return self._replace(chunks=[chunk for chunk in chunks if chunk.keys])

    def split_at(self, keys: list[bytes]) -> Iterator[Event | Deletions]:
        """Yield the same deletions in their order, with a single event for each of these sorted keys."""
        run: list[Chunk] = []
        for chunk in self.chunks:
            start, own = 0, chunk.keys
            for key in keys[bisect_left(keys, own[0]) : bisect_right(keys, own[-1])]:
                place = bisect_left(own, key)
                if own[place] == key:
                    if start < place:
                        run.append(Chunk(chunk.read(start, place)))
                    if run:
                        yield self._replace(chunks=run)
                    yield from self._replace(chunks=[Chunk(chunk.read(place, place + 1))]).events()
                    run, start = [], place + 1
            if start < len(own):
                run.append(Chunk(chunk.read(start, len(own))) if start else chunk)
        if run:
            yield self._replace(chunks=run)


def _first_key(chunk: Chunk) -> bytes:
    return chunk.keys[0]


class BulkEvents(Sequence[Event]):
    """The events of one revision, as single ones and as deletions of many keys."""

    def __init__(self, parts: list[Event | Deletions], origin: BulkEvents | None = None) -> None:
        self.parts = parts
        self._origin = origin
        """The events from which these were selected. `History` frees no chunk while those are in use."""
        self._count = sum(one.total if isinstance(one, Deletions) else 1 for one in parts)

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
        parts: list[Event | Deletions] = [
            one._replace(has_previous=False) if isinstance(one, Deletions) else Event(one.entry, None)
            for one in self.parts
        ]
        return BulkEvents(parts, self)

    def bounds(self) -> tuple[bytes, bytes]:
        """Return the lowest and the highest key. There must be an event."""
        keys = [one.entry.key for one in self.parts if not isinstance(one, Deletions)]
        keys += (chunk.keys[place] for chunk in self.chunks() for place in (0, -1))
        return min(keys), max(keys)

    def chunks(self) -> list[Chunk]:
        """Return the chunks of all deletions."""
        return [chunk for one in self.parts if isinstance(one, Deletions) for chunk in one.chunks]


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
    return BulkEvents(parts, events)
