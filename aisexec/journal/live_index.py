"""The in-memory index of a journal: its live keys, their sizes, and the segment where each value begins."""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Iterable, Iterator

from aisexec.journal.records import NO_SEGMENT, RECORD_OVERHEAD, Fields, Kind

_PUT, _DELETE = Kind.PUT, Kind.DELETE  # a global is faster than an enum attribute


class LiveIndex:
    """Index of the live keys. Sizes reflect all reported changes; segments reflect only the written ones."""

    def __init__(self) -> None:
        self._sizes: dict[bytes, int] = {}
        self._segment_of: dict[bytes, int] = {}
        self._keys: defaultdict[int, OrderedDict[bytes, None]] = defaultdict(OrderedDict)
        """The keys of each segment. A plain dictionary would search for its first key after each removal."""
        self.bytes = 0
        """Space that all live keys and values need in a segment."""

    def __contains__(self, key: bytes) -> bool:
        return key in self._sizes

    def __len__(self) -> int:
        return len(self._sizes)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._sizes)

    def add(self, key: bytes, size: int) -> None:
        """Add a key, or replace its size. `move` then gives it its segment."""
        if key in self._sizes:
            self.bytes -= RECORD_OVERHEAD + len(key) + self._sizes[key]
        self._sizes[key] = size
        self.bytes += RECORD_OVERHEAD + len(key) + size

    def forget(self, key: bytes) -> None:
        """Remove a key, if it is there. Its deletion must have been written."""
        size = self._sizes.pop(key, None)
        if size is not None:
            self.bytes -= RECORD_OVERHEAD + len(key) + size
        place = self._segment_of.pop(key, None)
        if place is not None:
            self._leave(place, key)

    def on_change(self, record: Fields) -> None:
        """Update the sizes for a change that is not written yet."""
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

    def on_written(self, records: Iterable[Fields], segment: int) -> None:
        """Update the keys' segments for records that are being written to `segment`."""
        places = self._segment_of
        for kind, key, _, _ in records:
            place = places.get(key)
            if kind is _DELETE:
                if place is not None:
                    del places[key]
                    self._leave(place, key)
            elif place is None:
                places[key], self._keys[segment][key] = segment, None
            elif place != segment and kind is _PUT:
                self.move(key, segment)

    def move(self, key: bytes, segment: int) -> None:
        """Note that the key's whole value can be read from `segment` onwards."""
        place = self._segment_of.get(key)
        if place != segment:
            if place is not None:
                self._leave(place, key)
            self._segment_of[key] = segment
            self._keys[segment][key] = None

    def forget_segments(self) -> None:
        """Mark every key as being in no segment, so that all values are copied again."""
        self._segment_of = dict.fromkeys(self._sizes, NO_SEGMENT)
        self._keys.clear()
        if self._sizes:
            self._keys[NO_SEGMENT] = OrderedDict.fromkeys(self._sizes)

    def _leave(self, segment: int, key: bytes) -> None:
        keys = self._keys[segment]
        del keys[key]
        if not keys:
            del self._keys[segment]

    def oldest(self, current: int) -> int:
        """Return the oldest segment that holds a live value, or `current` if there is no live value."""
        return min(self._keys) if self._keys else current

    def to_copy(self, current: int) -> bytes | None:
        """Return a key from the oldest segment, or None if that is the current segment."""
        oldest = self.oldest(current)
        return next(iter(self._keys[oldest])) if oldest != current else None
