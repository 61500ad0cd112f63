"""The backup format: a single segment with all values, which a node can also use as its journal."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from aisexec.journal.limits import COMMIT_BYTES_MAX
from aisexec.journal.offline import read_entries
from aisexec.journal.records import (
    FORMAT,
    MAGIC,
    NO_SEGMENT,
    RECORD_OVERHEAD,
    SECTOR,
    VERSION_BITS,
    Fields,
    Kind,
    SegmentHeader,
    commit_header,
    pack_commit,
    pack_confirmation,
    pack_segment_header,
    segment_salt,
)
from aisexec.journal.recovery import Value
from aisexec.journal.segment_reader import DamageError, SegmentReader
from aisexec.journal.steps import ReadSegment, Stored

NUMBER: Final = 1
"""The segment number of every backup."""


def pack_backup(entries: Mapping[bytes, Value], salt: int) -> Iterator[bytes]:
    """Yield the chunks of a backup file. `salt` must be random."""
    salt = segment_salt(salt, NUMBER)
    versions = FORMAT, FORMAT ^ VERSION_BITS
    header = SegmentHeader(MAGIC, *versions, salt, NUMBER, NO_SEGMENT, NO_SEGMENT, 0, 0, NUMBER)
    yield pack_segment_header(header)
    serial = lsn = 0
    for batch in _batches(entries):
        serial, lsn = serial + 1, lsn + len(batch)
        yield pack_commit(salt, serial, lsn, NUMBER, batch)
    yield pack_confirmation(salt, serial + 1, lsn, NUMBER)


def _batches(entries: Mapping[bytes, Value]) -> Iterator[list[Fields]]:
    batch: list[Fields] = []
    size, put = 0, Kind.PUT
    for key, value in entries.items():
        added = RECORD_OVERHEAD + len(key) + len(value)
        if batch and size + added > COMMIT_BYTES_MAX:
            yield batch
            batch, size = [], 0
        batch.append((put, key, 0, bytes(value)))
        size += added
    if batch:
        yield batch


def unpack_backup(content: bytes) -> dict[bytes, Value]:
    """Return the entries of a backup. Raises DamageError, or FormatError for the format of a newer version.
    """
    files, segment = Stored({NUMBER: content}), SegmentReader(NUMBER, len(content))
    for step in _read_to_the_end(segment):
        files.fill(step)
    end = commit_header(content, segment.end, segment.header.salt)
    if end is None or not end.confirms or len(content) != segment.end + SECTOR:
        raise DamageError(f"it is damaged or truncated at byte {segment.end} of {len(content)}")
    return read_entries(files)[0]


def _read_to_the_end(segment: SegmentReader) -> Iterator[ReadSegment]:
    yield from segment.open()
    while (yield from segment.next_commit()) is not None:
        pass
