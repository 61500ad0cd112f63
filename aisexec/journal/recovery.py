"""Reading a journal's files after a start: what they hold, or where they are damaged."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from aisexec.journal.journal import Start
from aisexec.journal.live_index import Living
from aisexec.journal.records import (
    COMMIT_OVERHEAD,
    NOWHERE,
    SECTOR,
    CommitHeader,
    Kind,
    Record,
    commit_header,
    later_commit,
    padded,
    records,
    segment_header,
)
from aisexec.journal.steps import Stored

Value = bytes | bytearray


class Recovered(NamedTuple):
    """What was found."""

    entries: dict[bytes, Value]
    """Values by key."""
    damage: str
    """Not empty: something that had been on the disk is spoilt or missing, and `entries` are what could be
    read in front of it.  A torn end is no damage: nobody was told that it was there."""
    start: Start
    """For a Journal.  After damage it begins anew, and has to be told all that there is to be."""


class DamageError(Exception):
    """Says where."""


class Segment:
    """One file, as far as it is whole."""

    def __init__(self, number: int, content: bytes) -> None:
        header = segment_header(content)
        if header is None or header.number != number:
            raise DamageError(f"the beginning of segment {number} is damaged")
        self.header = header
        self.content = content
        self.commits: list[tuple[int, CommitHeader]] = []
        """With their places."""
        self.serial = header.serial
        """Of the last one."""
        self.mark, self.oldest = header.mark, header.oldest
        """As it says."""
        self.end = SECTOR
        self._read()

    def _read(self) -> None:
        while (found := commit_header(self.content, self.end, self.header.salt)) is not None:
            if found.confirms or found.serial != self.serial + 1:
                return
            self.commits.append((self.end, found))
            self.end += padded(COMMIT_OVERHEAD + found.size)
            _, _, self.serial, self.mark, self.oldest = found

    def check_end(self, serial: int | None) -> None:
        """serial: of the commit that was the last one when a next segment was made; None: there is none.

        Raises DamageError if something is missing that had been synced.
        """
        if serial is None:
            later = later_commit(self.content, self.end, self.header.salt)
            serial = later.serial - 1 if later is not None else self.serial
        if self.serial < serial:
            raise DamageError(f"segment {self.header.number} is damaged at byte {self.end}")


class Segments:
    """All of them; each is read once."""

    def __init__(self, contents: Mapping[int, bytes]) -> None:
        self._contents = contents
        self._read: dict[int, Segment] = {}

    def __getitem__(self, number: int) -> Segment:
        if number not in self._read:
            if number not in self._contents:
                raise DamageError(f"segment {number} is missing")
            self._read[number] = Segment(number, self._contents[number])
        return self._read[number]

    def newest_chain(self) -> list[int]:
        """Numbers of the last segments that hold everything together, in order; none if nothing was there."""
        last = max(self._contents)
        while last != NOWHERE:
            chain, oldest = [last], self[last].oldest
            while chain[0] != oldest and (previous := self[chain[0]].header.previous) != NOWHERE:
                chain.insert(0, previous)
            if chain[0] == oldest:
                return chain
            if oldest != NOWHERE:
                raise DamageError(f"segment {oldest} is missing")
            last = self[chain[0]].header.instead
        return []


class Contents:
    """What the records of a chain add up to."""

    def __init__(self) -> None:
        self.entries: dict[bytes, Value] = {}
        self.living = Living()

    def add(self, segment: Segment) -> None:
        """The next one."""
        for offset, header in segment.commits:
            found = list(records(segment.content, offset, header))
            for record in found:
                self._apply(record)
                self.living.told(record)
            self.living.written(found, segment.header.number)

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
    """Raises FormatError if a newer version has written it."""
    contents = Contents()
    numbers = tuple(sorted(stored.segments))
    if not numbers:
        return Recovered({}, "", Start(stored.salt))
    segments = Segments(stored.segments)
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
    start = Start(stored.salt, numbers, (chain[0], chain[-1]), True, last.serial, last.mark, contents.living)
    return Recovered(contents.entries, "", start)
