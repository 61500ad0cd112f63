"""Recovers the entries of a journal for a tool, which has the files in memory and does not write to them."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from aisexec.journal._commits import replay
from aisexec.journal._live_index import LiveIndex
from aisexec.journal.recovery import Recovery, Value, run_at_once
from aisexec.journal.segment_reader import SegmentReader
from aisexec.journal.steps import ReadSegment, Stored


class _OfflineRecovery(Recovery):
    """Takes the intact commits in one step. `Recovery` still decides whether what follows is damage."""

    def __init__(self, files: Stored) -> None:
        super().__init__(files.sizes, files.salt)
        self._files = files

    def _read(self, segment: SegmentReader, *, replays: bool) -> Iterator[ReadSegment | None]:
        if (number := segment.header.number) not in self._files.read_errors:  # only the reader reports those
            patch = partial(self._apply, segment=number)
            replay(segment, self._files.segments[number], self._entries if replays else None, patch)
        return super()._read(segment, replays=replays)

    def _fill_index(self, index: LiveIndex) -> Iterator[None]:
        return iter(())


def read_entries(files: Stored) -> tuple[dict[bytes, Value], str]:
    """Return the `entries` and the `damage` of `recover`. Raises FormatError for a newer format."""
    return run_at_once(_OfflineRecovery(files), files)[:2]
