"""Layout of a journal's segments (docs/internals/journal.md)."""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator
from enum import IntEnum
from struct import Struct
from typing import Final, NamedTuple

FORMAT: Final = 1
"""Version of all that is declared here."""

SECTOR: Final = 512
"""Commits begin at multiples of it: a torn one cannot spoil what was synced before."""

VERSION_BITS: Final = 0xFFFF
MAGIC: Final = b"AISEXECJ"
NOWHERE: Final = 0
"""Number of no segment."""


class SegmentHeader(NamedTuple):
    """The first sector of a file."""

    magic: bytes
    version: int
    inverted: int
    """The version with all bits changed: these three fields are the same in all versions."""
    salt: int
    number: int
    previous: int
    """Segment that this one continues, or NOWHERE."""
    instead: int
    """Last segment that counts until this chain holds everything; NOWHERE: there was nothing."""
    serial: int
    """Of the last commit in front of this segment: the previous one counts up to there."""
    mark: int
    """Number of the last change in front of it."""
    oldest: int
    """As in a commit."""


class CommitHeader(NamedTuple):
    """In front of the records of a commit."""

    size: int
    """Bytes of the records."""
    confirms: bool
    """It only says that the commit in front of it was synced."""
    serial: int
    """Commits are counted from 1, and one is made when the one before it has been synced."""
    mark: int
    """Number of the last change in it."""
    oldest: int
    """Segment with which reading has to begin; NOWHERE: not everything that lives has been copied yet."""


class Kind(IntEnum):
    """What a record does to the value of its key."""

    PUT = 1
    PATCH = 2
    DELETE = 3
    COPY = 4
    """As PATCH, of what was there before: no change."""


class Record(NamedTuple):
    """One change, or a part of what lives."""

    kind: Kind
    key: bytes
    offset: int
    data: bytes

    @property
    def size(self) -> int:
        """In a segment."""
        return _RECORD.size + len(self.key) + len(self.data)


_SEGMENT = Struct("<8sHHIQQQQQQ")
_CHECKED = Struct("<II")  # salt, CRC-32 of what follows
_COMMIT = Struct("<I?3xQQQ")
_RECORD = Struct("<BxHIQ")  # kind, bytes of the key, of the data, offset
_CRC = Struct("<I")
_SALT = Struct("<QQ")

COMMIT_OVERHEAD: Final = _CHECKED.size + _COMMIT.size
RECORD_OVERHEAD: Final = _RECORD.size


class FormatError(Exception):
    """A segment of a newer version."""


def padded(size: int) -> int:
    """Bytes with those up to the next sector."""
    return -(-size // SECTOR) * SECTOR


def pack_segment_header(header: SegmentHeader) -> bytes:
    """A sector."""
    packed = _SEGMENT.pack(*header)
    return (packed + _CRC.pack(zlib.crc32(packed))).ljust(SECTOR, b"\0")


def segment_header(content: bytes) -> SegmentHeader | None:
    """None when it is damaged.  Raises FormatError."""
    if len(content) < SECTOR:
        return None
    packed = content[: _SEGMENT.size]
    header = SegmentHeader(*_SEGMENT.unpack(packed))
    if header.magic == MAGIC and header.version ^ header.inverted == VERSION_BITS and header.version > FORMAT:
        raise FormatError(f"format {header.version}, and this version knows formats up to {FORMAT}")
    (checksum,) = _CRC.unpack_from(content, _SEGMENT.size)
    return header if header.magic == MAGIC and checksum == zlib.crc32(packed) else None


def segment_salt(seed: int, number: int) -> int:
    """In front of each commit of a segment; never 0, which is what an empty sector begins with."""
    return zlib.crc32(_SALT.pack(seed, number)) or 1


def pack_commit(
    salt: int, confirms: bool, serial: int, mark: int, oldest: int, records: Iterable[Record]
) -> bytes:
    """Whole sectors; see CommitHeader."""
    parts: list[bytes] = []
    for kind, key, offset, data in records:
        parts += _RECORD.pack(kind, len(key), len(data), offset), key, data
    body = b"".join(parts)
    head = _COMMIT.pack(len(body), confirms, serial, mark, oldest)
    checked = _CHECKED.pack(salt, zlib.crc32(body, zlib.crc32(head)))
    return b"".join((checked, head, body, bytes(-(COMMIT_OVERHEAD + len(body)) % SECTOR)))


def commit_header(content: bytes, offset: int, salt: int) -> CommitHeader | None:
    """None when no whole commit begins there."""
    if offset + COMMIT_OVERHEAD > len(content):
        return None
    found, checksum = _CHECKED.unpack_from(content, offset)
    if found != salt:
        return None
    header = CommitHeader(*_COMMIT.unpack_from(content, offset + _CHECKED.size))
    end = offset + COMMIT_OVERHEAD + header.size
    if end > len(content) or zlib.crc32(memoryview(content)[offset + _CHECKED.size : end]) != checksum:
        return None
    return header


def records(content: bytes, offset: int, header: CommitHeader) -> Iterator[Record]:
    """Of the commit that begins at `offset`."""
    at = offset + COMMIT_OVERHEAD
    end = at + header.size
    while at < end:
        kind, key_size, size, where = _RECORD.unpack_from(content, at)
        at += _RECORD.size
        key, at = content[at : at + key_size], at + key_size
        data, at = content[at : at + size], at + size
        yield Record(Kind(kind), key, where, data)


def later_commit(content: bytes, offset: int, salt: int) -> CommitHeader | None:
    """The first whole commit that begins at `offset` or behind it."""
    for at in range(padded(offset), len(content), SECTOR):
        if (header := commit_header(content, at, salt)) is not None:
            return header
    return None
