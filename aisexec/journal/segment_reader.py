"""Reads the commits of one segment file, with only a small part of the file in memory."""

from __future__ import annotations

from collections.abc import Generator, Iterator

from aisexec.journal.limits import READ_BYTES
from aisexec.journal.records import (
    COMMIT_OVERHEAD,
    SECTOR,
    CommitHeader,
    Record,
    SegmentHeader,
    claimed_size,
    commit_header,
    is_unfinished,
    padded,
    records,
    segment_header,
)
from aisexec.journal.steps import ReadSegment


class DamageError(Exception):
    """Synced data is corrupt or missing. The message says where."""


class SegmentReader:
    """A cursor in one segment. Its generators yield the reads that they need, and `open` comes first."""

    def __init__(self, number: int, size: int) -> None:
        self._number = number
        self._size = size
        """The size of the file, or the offset of its first I/O error once a read has met that."""
        self._unreadable = ""
        self._start, self._window = 0, b""
        """The part of the file that is in memory, and its offset."""
        self.header: SegmentHeader
        self.end = SECTOR
        """The end of the last intact commit that has been read."""
        self.serial = self.lsn = self.oldest = 0
        """These fields of that commit, or of the header if there is no commit."""

    def _fetch(self, offset: int, size: int, ahead: int = READ_BYTES) -> Iterator[ReadSegment]:
        """Bring these bytes into the window, as far as the file has them."""
        window_end = self._start + len(self._window)
        if offset >= self._start and min(offset + size, self._size) <= window_end:
            return
        kept = self._window[offset - self._start :] if offset >= self._start else b""
        at = offset + len(kept)
        step = ReadSegment(self._number, at, max(0, min(max(size - len(kept), ahead), self._size - at)))
        yield step
        self._start, self._window = offset, kept + step.data
        if len(step.data) < step.size:
            self._size = at + len(step.data)
        if step.error:
            self._unreadable = f"cannot read segment {self._number} at byte {self._size}: {step.error}"

    def open(self) -> Iterator[ReadSegment]:
        """Read the header. Raises DamageError, or FormatError for the format of a newer version."""
        yield from self._fetch(0, SECTOR, ahead=0)
        header = segment_header(self._window)
        if header is None or header.number != self._number:
            raise DamageError(self._unreadable or f"the header of segment {self._number} is damaged")
        self.header, self.serial, self.lsn, self.oldest = header, header.serial, header.lsn, header.oldest

    def commit_at(self, offset: int) -> Generator[ReadSegment, None, CommitHeader | None]:
        """Return the header of the intact commit at `offset`, if there is one."""
        yield from self._fetch(offset, COMMIT_OVERHEAD)
        if size := claimed_size(self._window, offset - self._start, self.header.salt):
            yield from self._fetch(offset, padded(size))
        return commit_header(self._window, offset - self._start, self.header.salt)

    def next_commit(self) -> Generator[ReadSegment, None, Iterator[Record] | None]:
        """Move behind the next commit and return its records. Return None behind the last intact commit."""
        offset = self.end
        found = yield from self.commit_at(offset)
        if found is None or found.confirms or found.serial != self.serial + 1:
            return None
        self.end += padded(COMMIT_OVERHEAD + found.size)
        _, _, self.serial, self.lsn, self.oldest = found
        return records(self._window, offset - self._start, found)

    def check_end(self, serial: int | None) -> Iterator[ReadSegment]:
        """Raise DamageError if a synced commit may be missing behind the last intact one.

        `serial` is the last commit according to the next segment's header, or None if there is no next
        segment.
        """
        if not ((yield from self._ends_cleanly()) if serial is None else self.serial >= serial):
            raise DamageError(self._unreadable or f"segment {self._number} is damaged at byte {self.end}")

    def _ends_cleanly(self) -> Generator[ReadSegment, None, bool]:
        """Return True if the intact commits are followed by nothing, or by a torn write."""
        is_proven = (yield from self.commit_at(self.end)) is not None
        is_proven |= is_unfinished(self._window, self.end - self._start, self.header.salt)
        later = yield from self._later_commit()
        if later is not None and later.serial > self.serial + 1:
            return False
        # The unused sectors of revision 0 have arbitrary content, which looks the same as a lost commit.
        return is_proven or (self.header.revision == 0 and not self._unreadable)

    def _later_commit(self) -> Generator[ReadSegment, None, CommitHeader | None]:
        """Return the header of the first intact commit at or after `end`."""
        at, mark = self.end, self.header.salt.to_bytes(4, "little")
        while at < self._size:
            if at + SECTOR > self._start + len(self._window):
                yield from self._fetch(at, SECTOR)
            if self._window.startswith(mark, at - self._start) and (found := (yield from self.commit_at(at))):
                return found
            at += SECTOR
        return None
