"""Values by key as a log of changes, pure: it says what is to be written, and is told when that is done.

    found = recover(stored)                       # aisexec.journal.recovery: what the files held
    journal = Journal(value_of, found.start)
    journal.put(b"ckpt/a", b"...")                # also patch() and delete(); number: journal.mark
    while step := journal.take():                 # one at a time: carry it out, then
        journal.done(None)                        # or why it could not be done
    journal.synced                                # changes up to this number outlive a power cut

What comes while a commit is under way goes with the next one, in its order: after a power cut all changes
up to some number are there, that is `synced` or later, and none behind it.  That number is one at which
take() or end_batch() was called, so changes that belong together are never parted.

The journal knows keys and sizes, but keeps no values.  Whoever owns them changes his copy and tells the
journal at once, before the next take(): what `value_of` gives has to be the state after all changes that
were told.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from aisexec.journal.backlog import Backlog
from aisexec.journal.limits import (
    BACKLOG_BYTES_MAX,
    COMMIT_BYTES_MAX,
    COPY_BYTES_MAX,
    KEY_BYTES_MAX,
    SEGMENT_BYTES_MIN,
    SEGMENT_ROOM,
    VALUE_BYTES_MAX,
)
from aisexec.journal.live_index import Living
from aisexec.journal.records import (
    COMMIT_OVERHEAD,
    FORMAT,
    MAGIC,
    NOWHERE,
    RECORD_OVERHEAD,
    SECTOR,
    VERSION_BITS,
    Kind,
    Record,
    SegmentHeader,
    pack_commit,
    pack_segment_header,
    padded,
    segment_salt,
)
from aisexec.journal.steps import Commit, DropSegments, NewSegment, Step
from aisexec_ipc.layout import Buffer

_PUT: Final = Kind.PUT
_new: Final = tuple.__new__
"""Of a NamedTuple, without its slow constructor."""


class Start(NamedTuple):
    """Where a journal goes on."""

    salt: int = 0
    segments: tuple[int, ...] = ()
    """All that are there, in order."""
    counts: tuple[int, int] = (NOWHERE, NOWHERE)
    """First and last of those that are to be kept until others take their place."""
    continues: bool = False
    """The last one of these can be continued: nothing was damaged."""
    serial: int = 0
    mark: int = 0
    living: Living | None = None


class Copying(NamedTuple):
    """A value that is too long for one commit."""

    key: bytes
    offset: int
    """Up to which it has been copied."""
    segment: int
    """Where that began."""


class Journal:
    """Of one node."""

    def __init__(self, value_of: Callable[[bytes], Buffer | None], start: Start | None = None) -> None:
        """value_of: the value of a key now; None when there is none."""
        start = start or Start()
        self.mark = self.synced = start.mark
        """Numbers of the last change, and of the last one that is on the disk with all before it."""
        self.failure = ""
        """Why nothing can be written; take() gives nothing until retry() is called."""
        self.batch_is_full = False
        """What waits is enough for a commit: end_batch() is wanted as soon as possible."""
        self._value_of = value_of
        self._salt = start.salt
        self._living = start.living or Living()
        self._backlog = Backlog()
        self._under_way: Step | None = None
        self._promised = NOWHERE, start.mark, NOWHERE
        """What holds when the last step is done: its segment, the last change, the oldest segment needed."""
        self._serial = start.serial
        """Of the last commit that was made."""
        self._segments = list(start.segments)
        self._undropped: set[int] = set()
        """Those that could not be removed; with the next new one it is tried again."""
        self._number = max(start.segments, default=NOWHERE)
        """The highest one that there ever was: none comes twice, since old data of it may be on the disk."""
        self._counts = start.counts
        """First and last segment that are read after a power cut."""
        self._first, self._current = start.counts if start.continues else (NOWHERE, NOWHERE)
        """Of the chain of segments that is being written; NOWHERE: the next one stands alone."""
        self._end = self._size = 0
        """Of the current segment: where the next commit goes, and its bytes; both 0 if it cannot go on."""
        self._segment_salt = 0
        self._copying: Copying | None = None

    # Changes.

    def put(self, key: bytes, value: Buffer) -> None:
        """The key has this value now."""
        self._add(_PUT, key, 0, bytes(value))

    def patch(self, key: bytes, offset: int, data: Buffer) -> None:
        """A part of the value has changed; it gets longer if need be, and zeros fill gaps."""
        self._add(Kind.PATCH, key, offset, bytes(data))

    def delete(self, key: bytes) -> None:
        """The key is gone; nothing happens if there is none."""
        if key in self._living:
            self._add(Kind.DELETE, key, 0, b"")

    def _add(self, kind: Kind, key: bytes, offset: int, data: bytes) -> None:
        if len(key) > KEY_BYTES_MAX or offset + len(data) > VALUE_BYTES_MAX:
            raise ValueError(f"a key of {len(key)} bytes, or a value that is too long")
        record, backlog = _new(Record, (kind, key, offset, data)), self._backlog
        self.mark += 1
        self._living.told(record)
        backlog.add(record, RECORD_OVERHEAD + len(key) + len(data))
        self.batch_is_full = backlog.filled >= COMMIT_BYTES_MAX
        if backlog.bytes > BACKLOG_BYTES_MAX:
            self._write_anew()

    def end_batch(self) -> None:
        """The changes so far make sense without those that follow, which go with another commit."""
        self._backlog.close()
        self.batch_is_full = False

    # The disk.

    @property
    def keys(self) -> int:
        """How many there are."""
        return len(self._living)

    @property
    def bytes_living(self) -> int:
        """That all keys and values take on the disk."""
        return self._living.bytes

    @property
    def bytes_waiting(self) -> int:
        """Of changes that are not on their way to the disk yet."""
        return self._backlog.bytes

    def take(self) -> Step | None:
        """The next thing to be done, if one can be done now; done() has to follow."""
        if self._under_way is not None or self.failure:
            return None
        self._under_way = step = self._next()
        return step

    def done(self, error: str | None = None) -> None:
        """What was taken last is on the disk; or why it may not be."""
        step, self._under_way = self._under_way, None
        if isinstance(step, DropSegments):
            if error is None:
                self._segments = [number for number in self._segments if number not in step.numbers]
            else:
                self._undropped.update(step.numbers)
            return
        if isinstance(step, NewSegment):
            self._segments.append(step.number)
            self._undropped.clear()
        if error is not None:
            self.failure = error
            self._write_anew()
        elif step is not None:
            self._reached(step)

    def retry(self) -> None:
        """After a failure: there may be room again."""
        self.failure = ""

    def _reached(self, step: NewSegment | Commit) -> None:
        segment, mark, oldest = self._promised
        if segment == self._current:  # else all is written anew since
            if isinstance(step, NewSegment):
                self._end, self._size = SECTOR, step.size
            else:
                self._end += len(step.data)
        if oldest != NOWHERE:
            self.synced = mark
            self._counts = oldest, segment

    def _write_anew(self) -> None:
        """What was written last may be there or not, or too much waits: a new chain gets all that lives.

        Until that is done the old one counts, up to what was synced.
        """
        self._backlog, self.batch_is_full = Backlog(), False
        self._living.forget_places()
        self._first = self._current = NOWHERE
        self._end = self._size = 0
        self._copying = None

    def _next(self) -> Step | None:
        if self._segments != [self._current] and (unneeded := self._unneeded()):
            return DropSegments(unneeded)
        copies = self._living.to_copy(self._current) is not None
        if self.mark == self.synced and not copies:
            return None
        size = self._backlog.next_bytes
        copy_bytes = _copy_bytes(size)
        room = padded(COMMIT_OVERHEAD + size + copy_bytes + RECORD_OVERHEAD + KEY_BYTES_MAX)
        if self._end + room > self._size:
            return self._new_segment(room)
        return self._commit(copy_bytes if copies else 0)

    def _unneeded(self) -> tuple[int, ...]:
        first, last = self._counts

        def needed(number: int) -> bool:
            return first <= number <= last or (number > last and NOWHERE != self._first <= number)

        return tuple(n for n in self._segments if not needed(n) and n not in self._undropped)

    def _new_segment(self, room: int) -> NewSegment:
        self._number += 1
        number, previous = self._number, self._current
        if previous == NOWHERE:
            self._first = number
        self._current, self._end, self._size = number, 0, 0
        mark, oldest = self.mark - self._backlog.count, self._living.oldest(number)
        self._promised = number, mark, oldest
        salt = self._segment_salt = segment_salt(self._salt, number)
        versions = FORMAT, FORMAT ^ VERSION_BITS
        places = number, previous, self._counts[1]
        header = SegmentHeader(MAGIC, *versions, salt, *places, self._serial, mark, oldest)
        size = max(SEGMENT_BYTES_MIN, SEGMENT_ROOM * self._living.bytes, SECTOR + 2 * room)
        return NewSegment(number, pack_segment_header(header), padded(size))

    def _commit(self, copy_bytes: int) -> Commit:
        backlog, current, salt = self._backlog, self._current, self._segment_salt
        records = backlog.take()
        self.batch_is_full = backlog.filled >= COMMIT_BYTES_MAX
        self._living.written(records, current)
        if (copying := self._copying) and any(r.key == copying.key and r.kind != Kind.PATCH for r in records):
            self._copying = None
        if copy_bytes and not backlog.count:  # else what lives would be ahead of what is written
            records += self._copies(copy_bytes)
        self._serial += 1
        mark, oldest = self.mark - backlog.count, self._living.oldest(current)
        self._promised = current, mark, oldest
        data = pack_commit(salt, False, self._serial, mark, oldest, records)
        confirmation = b""
        if self._end + len(data) + SECTOR <= self._size:
            confirmation = pack_commit(salt, True, self._serial + 1, mark, oldest, ())
        return _new(Commit, (current, self._end, data, confirmation))

    def _copies(self, room: int) -> Iterator[Record]:
        """Of what lives in the oldest segment, so that this can be dropped."""
        while room > 0 and (key := self._living.to_copy(self._current)) is not None:
            value = self._value_of(key)
            if value is None:
                raise LookupError(f"{key!r} has gone, and the journal was not told")
            offset, segment = 0, self._current
            if self._copying is not None and self._copying.key == key:
                _, offset, segment = self._copying
            data = bytes(memoryview(value)[offset : offset + room])
            record = Record(Kind.COPY, key, offset, data)
            room -= record.size
            offset += len(data)
            if offset < len(value):
                self._copying = Copying(key, offset, segment)
            else:
                self._copying = None
                self._living.move(key, segment)
            yield record


def _copy_bytes(changes: int) -> int:
    """What lives is copied at least as fast as changes come."""
    return min(max(COPY_BYTES_MAX, changes), COMMIT_BYTES_MAX)
