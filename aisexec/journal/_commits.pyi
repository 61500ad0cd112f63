"""Replays the ordinary commits of a segment that is in memory. The plain twin is `Recovery._read`."""

from collections.abc import Callable

from aisexec.journal.records import Record
from aisexec.journal.recovery import Value
from aisexec.journal.segment_reader import SegmentReader

def replay(
    segment: SegmentReader,
    content: bytes,
    entries: dict[bytes, Value] | None,
    patch: Callable[[Record], None],
) -> None:
    """Move `segment` behind its intact commits, and apply them to `entries` unless that is None.

    `patch` gets each record that changes a part of a value. A commit with a malformed record is not taken.
    """
