"""The reference for aisexec.journal._live_index, whose stub describes the methods."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.journal.records import NO_SEGMENT, RECORD_OVERHEAD, Fields, Kind


class LiveIndex:
    """Index of the live keys. Sizes reflect all reported changes; segments reflect only the written ones."""

    def __init__(self) -> None:
        self._sizes: dict[bytes, int] = {}
        self._segment_of: dict[bytes, int] = {}
        """In the order in which the keys came to their segments."""
        self._last_abandoned = NO_SEGMENT
        """A key in this segment, or in an earlier one, counts as being in no segment."""

    def __contains__(self, key: bytes) -> bool:
        return key in self._sizes

    def __len__(self) -> int:
        return len(self._sizes)

    def add(self, key: bytes, size: int) -> None:
        self._sizes[key] = size

    def forget(self, key: bytes) -> None:
        self._sizes.pop(key, None)
        self._segment_of.pop(key, None)

    def on_changes(self, changes: Iterable[Fields]) -> None:
        for kind, key, offset, data in changes:
            if kind is Kind.DELETE:
                self._sizes.pop(key, None)
            elif kind is Kind.PUT:
                self._sizes[key] = offset + len(data)
            else:
                self._sizes[key] = max(self._sizes.get(key, 0), offset + len(data))

    def on_written(self, changes: Iterable[Fields], segment: int) -> None:
        for kind, key, _, _ in changes:
            if kind is Kind.DELETE:
                self._segment_of.pop(key, None)
            elif kind is Kind.PUT or key not in self._segment_of:
                self.move(key, segment)

    def move(self, key: bytes, segment: int) -> None:
        if self._segment_of.get(key) != segment:
            self._segment_of.pop(key, None)
            self._segment_of[key] = segment

    def abandon_segments(self, last: int, dropped: Iterable[bytes]) -> None:
        assert last >= self._last_abandoned
        self._last_abandoned = last
        for key in dropped:
            if key not in self:
                self.forget(key)
            elif key not in self._segment_of:
                self.move(key, NO_SEGMENT)

    def segment_of(self, key: bytes) -> int | None:
        return self._segment_of.get(key)

    def oldest(self, current: int) -> int:
        if not self._segment_of:
            return current
        oldest = min(self._segment_of.values())
        return oldest if oldest > self._last_abandoned else NO_SEGMENT

    def oldest_key(self) -> bytes:
        return min(self._segment_of, key=self._segment_of.__getitem__)

    @property
    def bytes(self) -> int:
        return sum(RECORD_OVERHEAD + len(key) + size for key, size in self._sizes.items())
