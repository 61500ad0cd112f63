"""What lives in a journal: its keys, their sizes, and in which segment the value of each begins."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from aisexec.journal.records import NOWHERE, RECORD_OVERHEAD, Kind, Record

_PUT, _DELETE = Kind.PUT, Kind.DELETE  # quicker than in their class


class Living:
    """Sizes follow what was told, places what was written."""

    def __init__(self) -> None:
        self._sizes: dict[bytes, int] = {}
        self._place: dict[bytes, int] = {}
        self._keys: dict[int, dict[bytes, None]] = {}
        """By segment; a dictionary keeps their order."""
        self.bytes = 0
        """That all of it takes in a segment."""

    def __contains__(self, key: bytes) -> bool:
        return key in self._sizes

    def __len__(self) -> int:
        return len(self._sizes)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._sizes)

    def told(self, record: Record) -> None:
        """Of a change, which waits to be written."""
        kind, key, offset, data = record
        before = self._sizes.get(key)
        if before is not None:
            if kind is _PUT and before == len(data):
                return
            self.bytes -= RECORD_OVERHEAD + len(key) + before
        if kind is _DELETE:
            self._sizes.pop(key, None)
            return
        size = offset + len(data)
        if kind is not _PUT and before is not None:
            size = max(before, size)
        self._sizes[key] = size
        self.bytes += RECORD_OVERHEAD + len(key) + size

    def written(self, records: Iterable[Record], segment: int) -> None:
        """Or about to be."""
        places = self._place
        for kind, key, _, _ in records:
            place = places.get(key)
            if kind is _DELETE:
                if place is not None:
                    del places[key]
                    self._leave(place, key)
            elif place != segment and (kind is _PUT or place is None):
                self.move(key, segment)

    def move(self, key: bytes, segment: int) -> None:
        """The whole value is there."""
        place = self._place.get(key)
        if place != segment:
            if place is not None:
                self._leave(place, key)
            self._place[key] = segment
            self._keys.setdefault(segment, {})[key] = None

    def forget_places(self) -> None:
        """None of it is to be relied on."""
        self._place = dict.fromkeys(self._sizes, NOWHERE)
        self._keys = {NOWHERE: dict.fromkeys(self._sizes)} if self._sizes else {}

    def _leave(self, segment: int, key: bytes) -> None:
        keys = self._keys[segment]
        del keys[key]
        if not keys:
            del self._keys[segment]

    def oldest(self, current: int) -> int:
        """The first segment that is needed; the current one if there is no other."""
        return min(self._keys, default=current)

    def to_copy(self, current: int) -> bytes | None:
        """A key of the oldest segment, if that is not the current one."""
        oldest = self.oldest(current)
        return next(iter(self._keys[oldest])) if oldest != current else None
