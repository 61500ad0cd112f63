"""What a journal wants done to its disk, one at a time, and what a disk gives back at the start."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple


class NewSegment(NamedTuple):
    """Make a file that is there whole after a power cut, or not at all."""

    number: int
    header: bytes
    """Its first bytes; zeros, or what an older segment held, follow."""
    size: int
    """All of it is to be written, so that later commits change no metadata."""


class Commit(NamedTuple):
    """Write into a segment, and sync it."""

    segment: int
    offset: int
    data: bytes
    confirmation: bytes
    """To be written behind the data when that has been synced, and not synced itself: who reads the file
    later knows by it that the data had been there.  The next commit takes its place."""


class DropSegments(NamedTuple):
    """Remove files; those that are not there do not matter."""

    numbers: tuple[int, ...]


Step = NewSegment | Commit | DropSegments


class Stored(NamedTuple):
    """A journal's files as they are found at the start.  What is read has been synced before."""

    segments: Mapping[int, bytes]
    """By number."""
    salt: int = 0
    """Random: data of users cannot be taken for ours."""


EMPTY = Stored({})
