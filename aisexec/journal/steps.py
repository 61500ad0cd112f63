"""The interface between a journal and its disk: the steps to perform, and the files found at start-up."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

from aisexec.journal.records import SECTOR


class NewSegment(NamedTuple):
    """Create a segment file atomically: after a power cut it is either complete or absent."""

    number: int
    header: bytes
    """The first bytes of the file, in whole sectors."""
    size: int
    """Size of the file. All of it must be written now, so that later commits change no metadata."""
    blank: bytes = bytes(SECTOR)
    """The content of every sector after the header."""


class Commit(NamedTuple):
    """Write data into a segment and sync it."""

    segment: int
    offset: int
    data: bytes
    confirmation: bytes
    """Written after `data` once that is synced, but not synced itself. It tells recovery that the data had
    been on disk. The next commit overwrites it.
    """


class DropSegments(NamedTuple):
    """Delete segment files. Missing files are ignored."""

    numbers: tuple[int, ...]


Step = NewSegment | Commit | DropSegments


class Stored(NamedTuple):
    """The journal's files as found at start-up. Their contents were synced before they were read."""

    segments: Mapping[int, bytes]
    """The contents of each segment, by number."""
    salt: int = 0
    """A random seed for the salts of new segments, so that user data cannot be mistaken for a commit."""
    read_errors: Mapping[int, str] = MappingProxyType({})
    """The I/O error of each segment that could not be read to its end. `segments` has the part before it."""


EMPTY = Stored({})
