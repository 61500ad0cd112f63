# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Replays the ordinary commits of a segment that is in memory. See _commits.pyi."""

from libc.stdint cimport uint8_t, uint16_t, uint32_t, uint64_t
from libc.string cimport memcpy

from zlib import crc32

from aisexec.journal import records

cdef struct Commit:  # records._CHECKED and records._COMMIT
    uint32_t salt, checksum, size
    uint8_t confirms
    uint8_t padding[3]
    uint64_t serial, lsn, oldest

cdef struct Record:  # records._RECORD
    uint8_t kind, padding
    uint16_t key_size
    uint32_t size
    uint64_t offset

cdef enum:
    PUT = 1, PATCH, DELETE, COPY
    SECTOR = 512, CHECKED_FROM = 8

assert (sizeof(Commit), sizeof(Record), SECTOR) == (records.COMMIT_OVERHEAD, records.RECORD_OVERHEAD, records.SECTOR)


def replay(segment, bytes content not None, dict entries, patch):
    cdef const char *start = content
    cdef size_t at = segment.end, end, size = len(content), salt = segment.header.salt
    cdef Commit commit
    view = memoryview(content)
    while at < size and size - at >= sizeof(Commit):
        memcpy(&commit, start + at, sizeof(Commit))
        if (commit.salt != salt or commit.confirms or commit.serial != segment.serial + 1
                or commit.size > size - at - sizeof(Commit)):
            break
        end = at + sizeof(Commit) + commit.size
        if crc32(view[at + CHECKED_FROM : end]) != commit.checksum:
            break
        if entries is not None and not apply_all(start + at + sizeof(Commit), start + end, entries, patch):
            break
        at = (end + SECTOR - 1) // SECTOR * SECTOR
        segment.end, segment.serial, segment.lsn, segment.oldest = at, commit.serial, commit.lsn, commit.oldest


cdef bint apply_all(const char *at, const char *end, dict entries, patch) except -1:
    """Apply the records of a commit. If one is malformed, apply none and return False."""
    cdef Record record
    cdef const char *checked = at
    cdef uint64_t size
    while <size_t>(end - checked) >= sizeof(Record):
        memcpy(&record, checked, sizeof(Record))
        size = <uint64_t>sizeof(Record) + record.key_size + record.size
        if not PUT <= record.kind <= COPY or size > <uint64_t>(end - checked):
            break
        checked += size
    if checked != end:
        return False
    while at < end:
        memcpy(&record, at, sizeof(Record))
        at += sizeof(Record) + record.key_size
        key, data = (at - record.key_size)[: record.key_size], at[: record.size]
        at += record.size
        if record.kind == DELETE:
            entries.pop(key, None)
        elif record.kind == PUT or (not record.offset and <size_t>len(entries.get(key, b"")) <= record.size):
            entries[key] = data
        else:
            patch((records.Kind.PATCH, key, record.offset, data))
    return True
