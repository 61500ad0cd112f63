"""Persistence of durable queues: write changes to the journal, and delay answers until they are committed.

Replication and commit of the journal are the job of aisexec.services.durable.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import ClassVar, Final, NamedTuple

from aisexec.journal.recovery import Value
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.data.msg.items import IDENT_SIZE, STORED_IDENT_AT, content_of
from aisexec.services.data.msg.queue import Area, Queue
from aisexec.services.data.msg.records import (
    PREFIX,
    MessageKey,
    head_key,
    message_key,
    pack_head,
    parse_key,
    take_queues,
)
from aisexec.services.data.msg.rollback import roll_back
from aisexec.services.data.msg.table import Table
from aisexec.services.durable.engine import Durable
from aisexec.services.durable.owner import Loading
from aisexec.services.durable.persistence import UNDECIDED, BasePersistence
from aisexec_ipc.layout import Buffer

IDENT: Final = slice(STORED_IDENT_AT, STORED_IDENT_AT + IDENT_SIZE)

Answer = Callable[[bool], None]
"""A callback that answers a client. Its argument is True if the change was, or may have been, lost."""


class Waiting(NamedTuple):
    """An answer that is delayed until the journal position `position` is committed."""

    position: int
    serial: int
    """Serial number of the local operation that made the change."""
    answer: Answer


class Items:
    """A queue of messages with access by index in constant time, which compaction needs and a deque lacks."""

    __slots__ = ("_items", "_removed")

    def __init__(self, items: Iterable[bytes]) -> None:
        self._items = list(items)
        self._removed = 0

    def __len__(self) -> int:
        return len(self._items) - self._removed

    def __iter__(self) -> Iterator[bytes]:
        return islice(self._items, self._removed, None)

    def __getitem__(self, index: int) -> bytes:
        return self._items[self._removed + index]

    def __setitem__(self, index: int, item: bytes) -> None:
        self._items[self._removed + index] = item

    def append(self, item: bytes) -> None:
        self._items.append(item)

    def popleft(self) -> None:
        self._items[self._removed] = b""
        self._removed += 1
        if 2 * self._removed > len(self._items):
            del self._items[: self._removed]
            self._removed = 0


class WrittenArea:
    """The messages of one queue and priority, as last written to the journal."""

    __slots__ = ("first", "items", "queue_position")

    def __init__(self, first: int = 0, items: Iterable[bytes] = (), queue_position: int = 0) -> None:
        self.first = first
        """Journal record number of the first message."""
        self.items = Items(items)
        self.queue_position = queue_position
        """Position of the first message in the queue."""


@dataclass(slots=True)
class WrittenQueue:
    """A queue's attributes and messages, as last written to the journal."""

    head: bytes
    areas: list[WrittenArea]


class Persistence(BasePersistence):
    """Writes changes of durable queues to the journal. Implements the durable service's `Owner`."""

    prefix: ClassVar[bytes] = PREFIX
    setting: ClassVar[str] = "msg.durable"
    counted: ClassVar[str] = "messages"

    def __init__(self, context: Context, table: Table, service: Durable, serve: Callable[[], None]) -> None:
        """Join the durable service. `serve` is called to resume readers when durable state is writable."""
        super().__init__(context, service)
        self._table = table
        self._serve = serve
        self.install_queues: Callable[[Sequence[Queue]], None] = partial(roll_back, table)
        """Makes the queues of the journal the table's durable queues."""
        self._is_copy = False
        """True from a merge that replaces the durable queues until they are complete, and being written."""
        self._written: dict[Key, WrittenQueue] = {}
        self._compared: set[Key] = set()
        """The queues compared with the journal since the last ring change. They are written incrementally."""
        self._waiting: deque[Waiting] = deque()
        self.changes = 0
        """Counts the changes to durable queues that this node has applied."""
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
        if self._service.journal is not None:
            self._write(queue)
            if other is not None:
                self._write(other)
        self._service.changed()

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
        self._compared.clear()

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
        return all(
            content_of(item) for queue in self._durable() for area in queue.areas for item in area.messages
        )

    @property
    def count(self) -> int:
        """The number of messages in durable queues."""
        return sum(len(area.messages) for queue in self._durable() for area in queue.areas)

    def load(self, entries: dict[bytes, Value]) -> Loading:
        """Implements `Owner.load`."""
        queues, written = [], {}
        for found in take_queues(entries):
            if found is None:
                yield
                continue
            queue, firsts = found
            areas = [
                WrittenArea(first, area.messages) for first, area in zip(firsts, queue.areas, strict=True)
            ]
            written[queue.key] = WrittenQueue(pack_head(queue), areas)
            queues.append(queue)

        def install() -> None:
            self._written = written
            self._compared.clear()
            self._is_copy = False
            self.install_queues(queues)
            self._fail_unless(lambda nodeid, serial: False)

        return install

    def value_of(self, key: bytes) -> Buffer | None:
        """Return the current value of a journal key, or None if the key was deleted."""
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

    def compare(self) -> Iterator[None]:
        """Bring the journal up to date with the queues, one queue in each step."""
        self._is_copy = False
        there = {queue.key: queue for queue in self._durable()}
        for key in self._written.keys() - there.keys():
            self._delete(key)
            yield
        for queue in there.values():
            self._write(queue)
            yield

    # Writing the journal.

    def _write(self, queue: Queue) -> None:
        """Journal the difference between a queue and its last written state."""
        journal = self._service.journal
        assert journal is not None
        if not (queue.durable and queue.linked and queue.key in self._table.queues):
            self._delete(queue.key)
            return
        head, written = pack_head(queue), self._written.get(queue.key)
        if written is None:
            written = self._written[queue.key] = WrittenQueue(b"", [WrittenArea() for _ in queue.areas])
        if head != written.head:
            written.head = head
            journal.put(head_key(queue.key), head)
        if queue.key not in self._compared:
            self._compared.add(queue.key)
            for priority, area in enumerate(queue.areas):
                written.areas[priority] = self._compare(queue.key, priority, area, written.areas[priority])
            return
        for priority, area in enumerate(queue.areas):
            self._write_area(queue.key, priority, area, written.areas[priority])

    def _write_area(self, queue: Key, priority: int, area: Area, written: WrittenArea) -> None:
        """Write a priority area's changes to the journal: those removed, replaced and appended."""
        journal = self._service.journal
        assert journal is not None
        while written.items and written.queue_position < area.first:
            written.items.popleft()
            journal.delete(message_key(queue, priority, written.first))
            written.first += 1
            written.queue_position += 1
        if not written.items:
            written.queue_position = area.first
        for position in sorted(area.replaced):
            index = position - area.first
            if 0 <= index < len(written.items):
                written.items[index] = area.messages[index]
                journal.put(message_key(queue, priority, written.first + index), area.messages[index])
        area.replaced.clear()
        for index in range(len(written.items) - len(area.messages), 0):
            number = written.first + len(written.items)
            written.items.append(area.messages[index])
            journal.put(message_key(queue, priority, number), area.messages[index])

    def _compare(self, queue: Key, priority: int, area: Area, written: WrittenArea) -> WrittenArea:
        """Write a priority area to the journal after a merge, which may have changed it at any position."""
        journal = self._service.journal
        assert journal is not None
        first, old, new = written.first, written.items, area.messages
        while old and not (new and old[0][IDENT] == new[0][IDENT]):
            old.popleft()
            journal.delete(message_key(queue, priority, first))
            first += 1
        known = list(old)
        area.replaced.clear()
        result = WrittenArea(first, new, area.first)
        for index, item in enumerate(new):
            if index >= len(known) or known[index] != item:
                journal.put(message_key(queue, priority, first + index), item)
        for number in range(first + len(new), first + len(known)):
            journal.delete(message_key(queue, priority, number))
        return result

    def _delete(self, key: Key) -> None:
        journal, written = self._service.journal, self._written.pop(key, None)
        assert journal is not None
        self._compared.discard(key)
        if written is not None:
            for priority, area in enumerate(written.areas):
                for number in range(area.first, area.first + len(area.items)):
                    journal.delete(message_key(key, priority, number))
            journal.delete(head_key(key))
