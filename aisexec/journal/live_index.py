"""The in-memory index of a journal: its live keys, their sizes, and the segment where each value begins."""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final
from zlib import crc32

from aisexec.journal.limits import UNWRITTEN_KEYS_PER_GROUP
from aisexec.journal.records import NO_SEGMENT, RECORD_OVERHEAD, Fields, Kind

_PUT, _DELETE = Kind.PUT, Kind.DELETE  # a global is faster than an enum attribute

SHARDS: Final = 61
"""The keys are spread over this many dictionaries, because Python enlarges a dictionary in one step.

With a power of two, numbered keys would fill all shards evenly, and enlarge them together.
"""


class LiveIndex:
    """Index of the live keys. Sizes reflect all reported changes; segments reflect only the written ones."""

    def __init__(self) -> None:
        self._sizes: list[dict[bytes, int]] = [{} for _ in range(SHARDS)]
        self._segment_of: list[dict[bytes, int]] = [{} for _ in range(SHARDS)]
        self._keys: defaultdict[int, OrderedDict[bytes, None]] = defaultdict(OrderedDict)
        """The keys of each segment. A plain dictionary would search for its first key after each removal."""
        self._last_abandoned = NO_SEGMENT
        """A key in this segment, or under any lower number, counts as being in no segment."""
        self._unwritten_group = NO_SEGMENT
        """The number under which `abandon_segments` lists the keys that were never written. It counts down.
        """
        self.bytes = 0
        """Space that all live keys and values need in a segment."""

    def __contains__(self, key: bytes) -> bool:
        return key in self._sizes[crc32(key) % SHARDS]

    def __len__(self) -> int:
        return sum(map(len, self._sizes))

    def __iter__(self) -> Iterator[bytes]:
        return chain.from_iterable(self._sizes)

    def add(self, key: bytes, size: int) -> None:
        """Add a key, or replace its size. `move` then gives it its segment."""
        sizes = self._sizes[crc32(key) % SHARDS]
        if key in sizes:
            self.bytes -= RECORD_OVERHEAD + len(key) + sizes[key]
        sizes[key] = size
        self.bytes += RECORD_OVERHEAD + len(key) + size

    def forget(self, key: bytes) -> None:
        """Remove a key, if it is there. Its deletion must have been written."""
        shard = crc32(key) % SHARDS
        size = self._sizes[shard].pop(key, None)
        if size is not None:
            self.bytes -= RECORD_OVERHEAD + len(key) + size
        place = self._segment_of[shard].pop(key, None)
        if place is not None:
            self._leave(place, key)

    def on_change(self, record: Fields) -> None:
        """Update the sizes for a change that is not written yet."""
        kind, key, offset, data = record
        sizes = self._sizes[crc32(key) % SHARDS]
        before = sizes.get(key)
        if before is not None:
            if kind is _PUT and before == len(data):
                return
            self.bytes -= RECORD_OVERHEAD + len(key) + before
        if kind is _DELETE:
            sizes.pop(key, None)
            return
        size = offset + len(data)
        if kind is not _PUT and before is not None:
            size = max(before, size)
        sizes[key] = size
        self.bytes += RECORD_OVERHEAD + len(key) + size

    def on_written(self, records: Iterable[Fields], segment: int) -> None:
        """Update the keys' segments for records that are being written to `segment`."""
        shards = self._segment_of
        for kind, key, _, _ in records:
            places = shards[crc32(key) % SHARDS]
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
        places = self._segment_of[crc32(key) % SHARDS]
        place = places.get(key)
        if place != segment:
            if place is not None:
                self._leave(place, key)
            places[key] = segment
            self._keys[segment][key] = None

    def abandon_segments(self, last: int, dropped: Iterable[bytes]) -> None:
        """Let all values be copied again, because the segments up to `last` no longer count.

        `dropped` are the keys of the changes that will not be written. A failing disk repeats this call, so
        it visits no other key.
        """
        assert last >= self._last_abandoned
        self._last_abandoned = last
        for key in dropped:
            if key not in self:
                self.forget(key)
            elif key not in self._segment_of[crc32(key) % SHARDS]:
                if len(self._keys.get(self._unwritten_group, ())) >= UNWRITTEN_KEYS_PER_GROUP:
                    self._unwritten_group -= 1
                self.move(key, self._unwritten_group)

    def _leave(self, segment: int, key: bytes) -> None:
        keys = self._keys[segment]
        del keys[key]
        if not keys:
            del self._keys[segment]

    def oldest(self, current: int) -> int:
        """Return the oldest segment that holds a live value, or `current` if there is no live value."""
        if not self._keys:
            return current
        oldest = min(self._keys)
        return oldest if oldest > self._last_abandoned else NO_SEGMENT

    def oldest_key(self) -> bytes:
        """Return a key that is in no segment, or else one from the oldest segment. There must be one."""
        return next(iter(self._keys[min(self._keys)]))
