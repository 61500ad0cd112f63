"""Recovers the entries from a journal's files at start-up, and detects damage."""

from __future__ import annotations

from typing import NamedTuple

from aisexec.journal.journal import Start
from aisexec.journal.live_index import LiveIndex
from aisexec.journal.records import (
    COMMIT_OVERHEAD,
    NO_SEGMENT,
    SECTOR,
    CommitHeader,
    Kind,
    Record,
    commit_header,
    is_unfinished,
    later_commit,
    padded,
    records,
    segment_header,
)
from aisexec.journal.steps import Stored

Value = bytes | bytearray


class Recovered(NamedTuple):
    """The result of recovery."""

    entries: dict[bytes, Value]
    damage: str
    """Describes synced data that is corrupt or missing; empty if there is none. `entries` then holds only
    what precedes the damage. A torn last commit is not damage, because it was never acknowledged.
    """
    start: Start
    """The state for a new Journal. After damage that journal is empty, and the owner must put all values
    again.
    """


class DamageError(Exception):
    """Synced data is corrupt or missing. The message says where."""


class Segment:
    """The intact commits of one segment file."""

    def __init__(self, number: int, content: bytes, read_error: str = "") -> None:
        """`read_error` is the I/O error at which `content` ends, if there was one."""
        self._unreadable = read_error and f"cannot read segment {number} at byte {len(content)}: {read_error}"
        header = segment_header(content)
        if header is None or header.number != number:
            raise DamageError(self._unreadable or f"the header of segment {number} is damaged")
        self.header = header
        self.content = content
        self.commits: list[tuple[int, CommitHeader]] = []
        """The offset and header of each commit."""
        self.serial = header.serial
        """Serial number of the last intact commit."""
        self.lsn, self.oldest = header.lsn, header.oldest
        """These fields of the last intact commit, or of the header if there is no commit."""
        self.end = SECTOR
        self._read()

    def _read(self) -> None:
        while (found := commit_header(self.content, self.end, self.header.salt)) is not None:
            if found.confirms or found.serial != self.serial + 1:
                return
            self.commits.append((self.end, found))
            self.end += padded(COMMIT_OVERHEAD + found.size)
            _, _, self.serial, self.lsn, self.oldest = found

    def check_end(self, serial: int | None) -> None:
        """Raise DamageError if a synced commit may be missing at the end of this segment.

        `serial` is the last commit according to the next segment's header, or None if there is no next
        segment.
        """
        if not (self._ends_cleanly() if serial is None else self.serial >= serial):
            number = self.header.number
            raise DamageError(self._unreadable or f"segment {number} is damaged at byte {self.end}")

    def _ends_cleanly(self) -> bool:
        """Return True if the intact commits are followed by nothing, or by a torn write."""
        content, salt = self.content, self.header.salt
        later = later_commit(content, self.end, salt)
        if later is not None and later.serial > self.serial + 1:
            return False
        if commit_header(content, self.end, salt) is not None or is_unfinished(content, self.end, salt):
            return True
        # The unused sectors of revision 0 have arbitrary content, which looks the same as a lost commit.
        return self.header.revision == 0 and not self._unreadable


class Segments:
    """All segments by number. Each is parsed once, on first use."""

    def __init__(self, stored: Stored) -> None:
        self._contents, self._errors = stored.segments, stored.read_errors
        self._read: dict[int, Segment] = {}

    def __getitem__(self, number: int) -> Segment:
        if number not in self._read:
            if number not in self._contents:
                raise DamageError(f"segment {number} is missing")
            self._read[number] = Segment(number, self._contents[number], self._errors.get(number, ""))
        return self._read[number]

    def newest_chain(self) -> list[int]:
        """Return the segment numbers of the newest complete chain, in order. The list is empty if none is."""
        last = max(self._contents)
        while last != NO_SEGMENT:
            chain, oldest = [last], self[last].oldest
            while chain[0] != oldest and (previous := self[chain[0]].header.previous) != NO_SEGMENT:
                chain.insert(0, previous)
            if chain[0] == oldest:
                return chain
            if oldest != NO_SEGMENT:
                raise DamageError(f"segment {oldest} is missing")
            self[last].check_end(None)  # the commit that completed this chain may have been lost
            last = self[chain[0]].header.fallback
        return []


class Contents:
    """The entries that result from replaying a chain of segments."""

    def __init__(self) -> None:
        self.entries: dict[bytes, Value] = {}
        self.live_index = LiveIndex()

    def add(self, segment: Segment) -> None:
        """Replay the next segment of the chain."""
        for offset, header in segment.commits:
            found = list(records(segment.content, offset, header))
            for record in found:
                self._apply(record)
                self.live_index.on_change(record)
            self.live_index.on_written(found, segment.header.number)

    def _apply(self, record: Record) -> None:
        kind, key, offset, data = record
        if kind is Kind.PUT:
            self.entries[key] = data
        elif kind is Kind.DELETE:
            self.entries.pop(key, None)
        else:
            value = self.entries.get(key, b"")
            if not isinstance(value, bytearray):
                self.entries[key] = value = bytearray(value)
            if len(value) < offset:
                value.extend(bytes(offset - len(value)))
            value[offset : offset + len(data)] = data


def recover(stored: Stored) -> Recovered:
    """Replay the newest complete chain. Raises FormatError for the format of a newer version."""
    contents = Contents()
    numbers = tuple(sorted(stored.segments))
    if not numbers:
        return Recovered({}, "", Start(stored.salt))
    segments = Segments(stored)
    try:
        chain = segments.newest_chain()
        for place, number in enumerate(chain, 1):
            contents.add(segments[number])
            following = segments[chain[place]].header.serial if place < len(chain) else None
            segments[number].check_end(following)
    except DamageError as error:
        start = Start(stored.salt, numbers, (numbers[0], numbers[-1]))
        return Recovered(contents.entries, str(error), start)
    if not chain:
        return Recovered({}, "", Start(stored.salt, numbers))
    last = segments[chain[-1]]
    valid = chain[0], chain[-1]
    start = Start(stored.salt, numbers, valid, True, last.serial, last.lsn, contents.live_index)
    return Recovered(contents.entries, "", start)
