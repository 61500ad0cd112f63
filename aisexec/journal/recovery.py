"""Recovers the entries from a journal's files at start-up, and detects damage."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Generator, Iterator, Mapping
from typing import NamedTuple

from aisexec.journal._live_index import LiveIndex
from aisexec.journal.journal import Start
from aisexec.journal.limits import RECORDS_PER_SLICE
from aisexec.journal.records import NO_SEGMENT, Kind, Record
from aisexec.journal.segment_reader import DamageError as DamageError
from aisexec.journal.segment_reader import SegmentReader
from aisexec.journal.steps import Files, ReadSegment

Value = bytes | bytearray

SHARDS = 256

_PUT, _DELETE = Kind.PUT, Kind.DELETE  # a global is faster than an enum attribute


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


class Recovery:
    """Replays the newest complete chain of segments. It needs little more memory than the live values."""

    def __init__(self, sizes: Mapping[int, int], salt: int, newest: int | None = None) -> None:
        """`sizes` and `salt` are those of `Files`. Segments after `newest` are not read."""
        self._sizes, self._salt = sizes, salt
        self._newest = max(sizes, default=NO_SEGMENT) if newest is None else newest
        self._entries: dict[bytes, Value] = {}
        self._segment_of: defaultdict[int, dict[bytes, int]] = defaultdict(dict)
        """The segment in which each value begins. It is sharded, or it would be rehashed with `_entries`."""
        self._work = 0

    def steps(self) -> Generator[ReadSegment | None, None, Recovered]:
        """Yield each read, and None after each slice of work. Raises FormatError for a newer format."""
        sizes = self._sizes
        try:
            chain = yield from self._newest_chain()
            if not chain:
                return Recovered({}, "", Start(self._salt, sizes))
            following = yield from self._open(chain[0])
            for number in (*chain[1:], None):
                last = following
                yield from self._read(last, replays=True)
                if number is not None:
                    following = yield from self._open(number)
                yield from last.check_end(None if number is None else following.header.serial)
        except DamageError as error:
            return Recovered(self._entries, str(error), Start(self._salt, sizes, (min(sizes), max(sizes))))
        index = LiveIndex()
        yield from self._fill_index(index)
        start = Start(self._salt, sizes, (chain[0], chain[-1]), True, last.serial, last.lsn, index)
        return Recovered(self._entries, "", start)

    def _fill_index(self, index: LiveIndex) -> Iterator[None]:
        # Rehashing a dictionary of a million keys takes 50 ms, so the index fills one after the other.
        for count, (key, value) in enumerate(self._entries.items(), 1):
            index.add(key, len(value))
            if count % (2 * RECORDS_PER_SLICE) == 0:
                yield None
        for count, key in enumerate(self._entries, 1):
            index.move(key, self._segment_of[hash(key) % SHARDS].pop(key))
            if count % (2 * RECORDS_PER_SLICE) == 0:
                yield None
        self._segment_of.clear()

    def _open(self, number: int) -> Generator[ReadSegment, None, SegmentReader]:
        if number not in self._sizes:
            raise DamageError(f"segment {number} is missing")
        segment = SegmentReader(number, self._sizes[number])
        yield from segment.open()
        return segment

    def _newest_chain(self) -> Generator[ReadSegment | None, None, list[int]]:
        """Return the segment numbers of the newest complete chain, in order. The list is empty if none is."""
        number = self._newest
        while number != NO_SEGMENT:
            first = last = yield from self._open(number)
            yield from self._read(last, replays=False)
            if last.oldest == NO_SEGMENT:
                yield from last.check_end(None)  # the commit that completed this chain may have been lost
                number = last.header.fallback
                continue
            chain = [number]
            while chain[0] != last.oldest and first.header.previous != NO_SEGMENT:
                chain.insert(0, first.header.previous)
                first = yield from self._open(chain[0])
            if chain[0] != last.oldest:
                raise DamageError(f"segment {last.oldest} is missing")
            return chain
        return []

    def _read(self, segment: SegmentReader, *, replays: bool) -> Iterator[ReadSegment | None]:
        """Move behind the last intact commit of a segment."""
        number = segment.header.number
        while (found := (yield from segment.next_commit())) is not None:
            self._work += 1
            for record in found if replays else ():
                self._apply(record, number)
                self._work += 1
                if self._work >= RECORDS_PER_SLICE:
                    self._work = 0
                    yield None
            if self._work >= RECORDS_PER_SLICE:
                self._work = 0
                yield None

    def _apply(self, record: Record, segment: int) -> None:
        kind, key, offset, data = record
        entries, segment_of = self._entries, self._segment_of[hash(key) % SHARDS]
        if kind is _DELETE:
            entries.pop(key, None)
            segment_of.pop(key, None)
            return
        if kind is _PUT or (not offset and key not in entries):
            entries[key], segment_of[key] = data, segment
            return
        segment_of.setdefault(key, segment)
        value = entries.get(key, b"")
        if not offset and len(data) >= len(value):
            entries[key] = data
            return
        if not isinstance(value, bytearray):
            entries[key] = value = bytearray(value)
        if len(value) < offset:
            value.extend(bytes(offset - len(value)))
        value[offset : offset + len(data)] = data


def recover(files: Files) -> Recovered:
    """Run a whole `Recovery` at once. Raises FormatError for the format of a newer version."""
    return run_at_once(Recovery(files.sizes, files.salt), files)


def run_at_once(recovery: Recovery, files: Files) -> Recovered:
    """Run all steps of a recovery on its files."""
    steps = recovery.steps()
    while True:
        try:
            step = next(steps)
        except StopIteration as end:
            found: Recovered = end.value
            return found
        if step is not None:
            files.fill(step)
