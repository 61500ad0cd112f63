"""The plain-Python twin of `runs` in aisexec/net/_datagrams.pyx."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from aisexec.net._datagrams import CALL_BYTES_MAX, SEGMENTS_MAX


def runs(frames: Sequence[bytes]) -> Iterator[Sequence[bytes]]:
    """Split the frames, in order, into groups that each fit in one GSO call."""
    start, count = 0, len(frames)
    while start < count:
        size = len(frames[start])
        most = min(count, start + SEGMENTS_MAX, start + max(1, CALL_BYTES_MAX // max(1, size)))
        end = start + 1
        while end < most and len(frames[end]) == size > 0:
            end += 1
        if end < most and 0 < len(frames[end]) < size:
            end += 1  # a shorter frame ends the group
        yield frames[start:end]
        start = end
