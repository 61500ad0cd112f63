"""The in-memory index of a journal: its live keys, their sizes, and the segment where each value begins.

tests/twins/live_index.py is the reference.
"""

from collections.abc import Iterable
from typing import Final, TypeAlias, final

from aisexec.journal.records import Fields

_Key: TypeAlias = bytes

@final
class LiveIndex:
    """Index of the live keys. Sizes reflect all reported changes; segments reflect only the written ones."""

    bytes: Final[int]
    """Space that all live keys and values need in a segment."""

    def __init__(self) -> None: ...
    def __contains__(self, key: _Key, /) -> bool: ...
    def __len__(self) -> int: ...
    def add(self, key: _Key, size: int) -> None:
        """Add a key, or replace its size. `move` then gives it its segment."""

    def forget(self, key: _Key) -> None:
        """Remove a key, if it is there. Its deletion must have been written."""

    def on_changes(self, changes: Iterable[Fields]) -> None:
        """Update the sizes for changes that are not written yet."""

    def on_written(self, changes: Iterable[Fields], segment: int) -> None:
        """Update the keys' segments for changes that are being written to `segment`."""

    def move(self, key: _Key, segment: int) -> None:
        """Note that the key's whole value can be read from `segment` onwards."""

    def abandon_segments(self, last: int, dropped: Iterable[_Key]) -> None:
        """Let all values be copied again, because the segments up to `last` no longer count.

        `dropped` are the keys of the changes that will not be written. A failing disk repeats this call, so
        it visits no other key.
        """

    def segment_of(self, key: _Key) -> int | None:
        """Return the segment that was last noted for a key, even an abandoned one. Only tests need it."""

    def oldest(self, current: int) -> int:
        """Return the oldest segment that holds a live value, or `current` if there is no live value."""

    def oldest_key(self) -> _Key:
        """Return a key that is in no segment, or else one from the oldest segment. There must be one."""
