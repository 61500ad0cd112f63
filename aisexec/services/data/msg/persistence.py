"""Persistence of durable queues: write changes to the journal, and delay answers until they are committed.

Replication and commit of the journal are the job of aisexec.services.durable.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import ClassVar, Final

from aisexec.journal.recovery import Value
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.data.msg.limits import MSG_SCANNED_MAX, MSG_WRITTEN_MAX
from aisexec.services.data.msg.queue import DELAYED, Queue
from aisexec.services.data.msg.records import (
    CLOCK,
    PREFIX,
    SERVICE_PREFIX,
    TIMES,
    MessageKey,
    head_key,
    pack_head,
    parse_key,
    parse_times_key,
    take_queues,
)
from aisexec.services.data.msg.rollback import roll_back
from aisexec.services.data.msg.table import Table
from aisexec.services.data.msg.time_keeper import TimeKeeper
from aisexec.services.data.msg.written import WrittenArea
from aisexec.services.data.msg.written_times import JournalClock, WrittenQueue, WrittenTimes
from aisexec.services.durable.engine import Durable
from aisexec.services.durable.owner import Loading
from aisexec.services.durable.persistence import UNDECIDED, BasePersistence
from aisexec.services.durable.writer import Writer
from aisexec_ipc.layout import Buffer
from aisexec_ipc.structure import NamedTuple

QUEUE_COST: Final = 8
"""Comparing an empty queue takes about as long as writing this many records."""

Answer = Callable[[bool], None]
"""A callback that answers a client. Its argument is True if the change was, or may have been, lost."""


class Waiting(NamedTuple):
    """An answer that is delayed until the journal position `position` is committed."""

    position: int
    serial: int
    """Serial number of the local operation that made the change."""
    answer: Answer


class Persistence(BasePersistence):
    """Writes changes of durable queues to the journal. Implements the durable service's `Owner`."""

    prefix: ClassVar[bytes] = SERVICE_PREFIX
    setting: ClassVar[str] = "msg.durable"
    counted: ClassVar[str] = "messages"

    def __init__(self, context: Context, table: Table, service: Durable, serve: Callable[[], None]) -> None:
        """Join the durable service. `serve` is called to resume readers when durable state is writable."""
        super().__init__(context, service)
        self._table = table
        self._serve = serve
        self.install_queues: Callable[[Sequence[Queue]], None] = partial(roll_back, table)
        """Makes the queues of the journal the table's durable queues."""
        self.time_out: Callable[[int], None] = lambda serial: None
        """Tells the client of a local operation that its commit is overdue."""
        self._is_copy = False
        """True from a merge that replaces the durable queues until they are complete, and being written."""
        self._written: dict[Key, WrittenQueue] = {}
        self._unused_number = 0
        """No deleted queue has used this record number or a higher one. A merge can restore such a queue."""
        self._compared: set[Key] | None = None
        """The queues that `compare` has finished, or None if it has finished all. It writes the others."""
        self._waiting: deque[Waiting] = deque()
        self.changes = 0
        """Counts the changes to durable queues that this node has applied."""
        self.time_keeper = TimeKeeper(context, self._matching_journal, self._written_times)
        service.join(self)

    # Admission of changes.

    def blocks(self, queue: Queue | None) -> bool:
        """Return whether `queue` is durable and may not change now."""
        return queue is not None and queue.durable and not self._service.is_writable

    def may_change(self) -> bool:
        """Return True if local clients may change durable queues now.

        If durable state is not writable, also ask the durable service to activate it.
        """
        if self._service.is_writable:
            return self._service.accepts_changes
        self._service.want()
        return False

    @property
    def sources(self) -> frozenset[int]:
        """The nodes whose durable queues win a merge. If it is empty, the queues of all nodes are merged."""
        return self._service.sources

    # Changes, applied in the total order.

    def changed(self, queue: Queue, other: Queue | None = None) -> None:
        """Journal a change to a queue that is or was durable. A change to `other` is in the same commit."""
        self.changes += 1
        if not self._table.synchronised:
            return
        if (journal := self._service.journal) is not None:
            self._write(journal, queue)
            if other is not None:
                self._write(journal, other)
        self._service.changed()

    def area_changed(self, queue: Queue, priority: int, *, is_awaited: bool) -> None:
        """Like `changed`, if only the messages of one priority have changed. See also `Durable.changed`."""
        journal = self._service.journal
        written = self._written.get(queue.key)
        if journal is None or written is None or self._compared is not None or not self._table.synchronised:
            self.changed(queue)
            return
        self.changes += 1
        written.areas[priority].write_changes(journal, queue.areas[priority])
        if priority == DELAYED:
            self._write_times(journal, queue, written)
        self._service.changed(is_awaited)

    def hurry(self) -> None:
        """Begin to commit now. Every node calls this for an operation that will `wait` without a change."""
        self._service.hurry()

    def flush_before_exit(self) -> None:
        """Let the daemon's exit wait until the changes made so far are on the local disk."""
        if (journal := self._matching_journal()) is not None:
            journal.flush_before_exit()

    def wait(self, serial: int, answer: Answer) -> None:
        """Call `answer` as soon as all changes made so far are committed."""
        decided = self._service.is_writable and self._table.synchronised
        position = self._service.position if decided else UNDECIDED
        if position <= self._service.stored:
            answer(False)
        else:
            self._waiting.append(Waiting(position, serial, answer))

    def stop(self) -> None:
        """Handle a ring change: the outcome of uncommitted changes is now unknown until the merge."""
        self._waiting = deque(entry._replace(position=UNDECIDED) for entry in self._waiting)
        self._compared = set()

    def on_replaced(self, applied: Callable[[int, int], bool]) -> None:
        """Handle a merge that has replaced the durable queues: fail the operations that it has discarded.

        `applied` returns True if a partition with up-to-date durable state has applied an operation.
        """
        self._is_copy = True
        self._fail_unless(applied)

    def _fail_unless(self, applied: Callable[[int, int], bool]) -> None:
        waiting, self._waiting = self._waiting, deque()
        for entry in waiting:
            if applied(self._context.nodeid, entry.serial):
                self._waiting.append(entry)
            else:
                # the outcome is unknown: the other nodes may have applied the change and then lost power
                entry.answer(True)

    # The durable service's Owner interface.

    @property
    def needs_journal(self) -> bool:
        """True if durable queues exist or are configured."""
        return self.is_configured or any(self._durable())

    def _durable(self) -> Iterator[Queue]:
        return (queue for queue in self._table.queues.values() if queue.durable and queue.linked)

    @property
    def is_complete(self) -> bool:
        """True if this node has the contents of all messages in durable queues."""
        # While durable state is writable a source is present, and lacks the lost messages too.
        may_lack_source = self._is_copy and not self._service.is_writable
        if may_lack_source and any(area.lost for queue in self._durable() for area in queue.areas):
            return False
        if not self._table.absent:
            return True
        return not any(area.absent for queue in self._durable() for area in queue.areas)

    @property
    def count(self) -> int:
        """The number of messages in durable queues."""
        return sum(len(area.messages) for queue in self._durable() for area in queue.areas)

    def load(self, entries: dict[bytes, Value]) -> Loading:
        """Implements `Owner.load`."""
        queues, written = [], {}
        pages: defaultdict[Key, dict[int, bytes]] = defaultdict(dict)
        clock = JournalClock(self._context)
        if CLOCK in entries:
            clock.restore(bytes(entries[CLOCK]))
        for found in take_queues(entries, pages):
            if found is None:
                yield
                continue
            queue, firsts = found
            areas = self._new_areas(queue, firsts)
            for area, copy in zip(queue.areas, areas, strict=True):
                for start in range(0, len(area.messages), MSG_SCANNED_MAX):
                    if start:
                        yield
                    copy.items.extend(area.messages.between(start, start + MSG_SCANNED_MAX))
            times = WrittenTimes(queue.key, areas[DELAYED], queue.due, clock)
            yield from times.load(pages.pop(queue.key, {}) if clock.stored else {})
            written[queue.key] = WrittenQueue(pack_head(queue), areas, times)
            queues.append(queue)

        def install() -> None:
            self._written = written
            self.time_keeper.clock = clock
            self._compared = set()
            self._is_copy = False
            self.install_queues(queues)
            self._fail_unless(lambda nodeid, serial: False)

        return install

    def value_of(self, key: bytes) -> Buffer | None:
        """Return the current value of a journal key, or None if the key was deleted."""
        if not key.startswith(PREFIX):
            return self._time_of(key)
        parsed = parse_key(key)
        if not isinstance(parsed, MessageKey):
            written = self._written.get(parsed)
            return None if written is None else written.head
        written = self._written.get(parsed.queue)
        if written is None:
            return None
        area = written.areas[parsed.priority]
        index = parsed.number - area.first
        return area.items[index] if 0 <= index < len(area.items) else None

    def _time_of(self, key: bytes) -> bytes | None:
        if not key.startswith(TIMES):
            return self.time_keeper.clock.stored if key == CLOCK else None
        queue, number = parse_times_key(key)
        written = self._written.get(queue)
        page = None if written is None else written.times.pages.get(number)
        return None if page is None else bytes(page)

    def finish_batch(self) -> None:
        """Do nothing: changes to queues are journalled at once, not in batches."""

    def pause_retention(self, since: float) -> None:
        """Extend the retention timers by the time for which the queues were unavailable, from `since`."""
        for queue in self._durable():
            queue.closed_at += self._context.now - max(since, queue.closed_at)

    def on_resumed(self) -> None:
        """Resume after durable state is writable again: assign positions to waiting changes, and serve
        readers.
        """
        position = self._service.position
        self._waiting = deque(
            entry._replace(position=position) if entry.position == UNDECIDED else entry
            for entry in self._waiting
        )
        self._serve()

    def on_committed(self) -> None:
        """Send the answers whose changes are now committed."""
        waiting = self._waiting
        while waiting and waiting[0].position <= self._service.stored:
            waiting.popleft().answer(False)

    def on_commit_overdue(self) -> None:
        """Implements `Owner.on_commit_overdue`. The entries stay, as some also release a read or a job."""
        for entry in tuple(self._waiting):
            self.time_out(entry.serial)

    def compare(self) -> Iterator[None]:
        """Bring the journal up to date in short steps. The queues may change between the steps."""
        journal, work = self._service.journal, 0
        assert journal is not None
        self._is_copy = False
        self._compared = compared = set[Key]()
        while keys := {*self._written, *(queue.key for queue in self._durable())} - compared:
            for key in sorted(keys):
                for more in self._compare_queue(journal, key, compared):
                    work += more
                    if work >= MSG_WRITTEN_MAX:
                        work = 0
                        yield
        self._compared = None
        self.time_keeper.resume()

    def _compare_queue(self, journal: Writer, key: Key, compared: set[Key]) -> Iterator[int]:
        """Write the differences of one queue, and yield the work of each step."""
        queue = self._table.queues.get(key)
        if queue is not None and self._is_stored(queue):
            stored = self._write_head(journal, queue)
            yield from stored.times.drop_outdated(journal, queue.due)
            pairs = list(zip(queue.areas, stored.areas, strict=True))
            for area, written in pairs:
                yield from written.begin_comparing(area)
            end = sum(area.end for area in queue.areas)
            while self._is_stored(queue):
                # A step also pays for the messages added since the last one, or senders could outrun it.
                before, end = end, sum(area.end for area in queue.areas)
                most, work = MSG_WRITTEN_MAX + 2 * (end - before), 0
                for area, written in pairs:
                    work += written.compare_some(journal, area, most - work)
                self._write_times(journal, queue, stored)
                if work < most:
                    self._write_head(journal, queue)
                    compared.add(key)
                    yield work + QUEUE_COST
                    return
                yield work
        yield from self._delete(journal, key)

    # Writing the journal.

    def _is_stored(self, queue: Queue) -> bool:
        return queue.durable and queue.linked and queue.key in self._table.queues

    def _write(self, journal: Writer, queue: Queue) -> None:
        """Journal the changes to a queue since it was last written."""
        if self._compared is not None and queue.key not in self._compared:
            return
        if self._is_stored(queue):
            stored = self._write_head(journal, queue)
            for area, written in zip(queue.areas, stored.areas, strict=True):
                written.write_changes(journal, area)
            self._write_times(journal, queue, stored)
        else:
            for _ in self._delete(journal, queue.key):
                pass

    def _write_head(self, journal: Writer, queue: Queue) -> WrittenQueue:
        head, written = pack_head(queue), self._written.get(queue.key)
        if written is None:
            areas = self._new_areas(queue, [self._unused_number] * len(queue.areas))
            times = WrittenTimes(queue.key, areas[DELAYED], queue.due, self.time_keeper.clock)
            written = self._written[queue.key] = WrittenQueue(b"", areas, times)
        if head != written.head:
            written.head = head
            journal.put(head_key(queue.key), head)
        return written

    def _new_areas(self, queue: Queue, firsts: Sequence[int]) -> list[WrittenArea]:
        free = self._context.slices.free
        return [WrittenArea(queue.key, priority, first, free) for priority, first in enumerate(firsts)]

    def _delete(self, journal: Writer, key: Key) -> Iterator[int]:
        if key in self._written:
            for area in self._written[key].areas:
                while area.items:
                    work = area.delete_first(journal, len(area.items), MSG_WRITTEN_MAX)
                    self._written[key].times.trim(journal)
                    yield work
                self._unused_number = max(self._unused_number, area.first)
            del self._written[key]
            journal.delete(head_key(key))
            yield QUEUE_COST

    # The times of delayed jobs.

    def on_times_received(self, queue: Queue) -> None:
        """Write a queue's times in the background. They have followed a merge."""
        if (written := self._written.get(queue.key)) is not None:
            written.times.unchecked = 0
            self.time_keeper.resume()

    def _write_times(self, journal: Writer, queue: Queue, written: WrittenQueue) -> None:
        written.times.update(journal, queue.due)
        if written.times.pages:
            self.time_keeper.watch()

    def _written_times(self) -> Iterator[WrittenTimes]:
        return (written.times for written in self._written.values())

    def _matching_journal(self) -> Writer | None:
        return self._service.journal if self._compared is None else None
