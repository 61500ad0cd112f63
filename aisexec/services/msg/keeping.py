"""Durable queues: what outlives a power cut, and who waits until it does (aisexec.services.durable)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import ClassVar, Final, NamedTuple

from aisexec.services.base import Context
from aisexec.services.durable.engine import Durable
from aisexec.services.msg.items import IDENT_SIZE, STORED_IDENT_AT, content_of
from aisexec.services.msg.queue import Area, Queue
from aisexec.services.msg.records import (
    PREFIX,
    MessageKey,
    head_key,
    load_queues,
    message_key,
    pack_head,
    parse_key,
)
from aisexec.services.msg.table import Table
from aisexec.services.serials import Key
from aisexec_ipc.layout import Buffer

UNDECIDED: Final = 2**63
"""Position of a change that may not stay."""

IDENT: Final = slice(STORED_IDENT_AT, STORED_IDENT_AT + IDENT_SIZE)

Answer = Callable[[bool], None]
"""Its argument: what was done is lost, or nobody can know."""


class Waiting(NamedTuple):
    """An answer that is given when a change is there for good."""

    position: int
    serial: int
    """Of this node's operation."""
    answer: Answer


class WrittenArea:
    """What the journal has of one priority."""

    __slots__ = ("first", "items", "place")

    def __init__(self, first: int = 0, items: Iterable[bytes] = (), place: int = 0) -> None:
        self.first = first
        """Number of the first message, ..."""
        self.items = deque(items)
        self.place = place
        """... and its place in the queue."""


class WrittenQueue:
    """What it has of a queue."""

    __slots__ = ("areas", "head")

    def __init__(self, head: bytes, areas: list[WrittenArea]) -> None:
        self.head = head
        self.areas = areas


class Keeping:
    """Of one node.  Owner of durable state."""

    prefix: ClassVar[bytes] = PREFIX

    def __init__(self, context: Context, table: Table, service: Durable, serve: Callable[[], None]) -> None:
        """serve: readers who wait for messages."""
        self._context = context
        self._table = table
        self._service = service
        self._serve = serve
        self._written: dict[Key, WrittenQueue] = {}
        self._compared: set[Key] = set()
        """Queues that have kept their places since the journal was told all of them."""
        self._waiting: deque[Waiting] = deque()
        self.changes = 0
        """To durable queues, as far as they are carried out here."""
        service.join(self)

    # What programs may do.

    def is_durable(self, name: bytes) -> bool:
        """By the configuration."""
        patterns = self._context.map.text("msg.durable").replace(",", " ").split()
        shown = name.decode("utf-8", "surrogateescape")
        return any(fnmatchcase(shown, pattern) for pattern in patterns)

    @property
    def goes_on(self) -> bool:
        """At this place in the order of messages, changes count."""
        return self._service.goes_on

    def may_change(self) -> bool:
        """Programs of this node, now?"""
        if self._service.goes_on:
            return self._service.takes_changes
        self._service.want()
        return False

    @property
    def sources(self) -> frozenset[int]:
        """When nodes meet, what these have counts; empty: what all have."""
        return self._service.sources

    # Changes, in the total order.

    def changed(self, queue: Queue) -> None:
        """It is durable, or was."""
        self.changes += 1
        if self._table.breaking:
            return
        if self._service.journal is not None:
            self._write(queue)
        self._service.changed()

    def wait(self, serial: int, answer: Answer) -> None:
        """Until all that has been done is there for good."""
        decided = self._service.goes_on and not self._table.breaking
        position = self._service.position if decided else UNDECIDED
        if position <= self._service.stored:
            answer(False)
        else:
            self._waiting.append(Waiting(position, serial, answer))

    def stop(self) -> None:
        """The ring breaks: the nodes have to agree on what stays."""
        self._waiting = deque(entry._replace(position=UNDECIDED) for entry in self._waiting)
        self._compared.clear()

    def give_up(self, saw: Callable[[int, int], bool]) -> None:
        """What this node had does not count.  saw: have those whose state does carried out an operation?"""
        waiting, self._waiting = self._waiting, deque()
        for entry in waiting:
            if saw(self._context.nodeid, entry.serial):
                self._waiting.append(entry)
            else:
                entry.answer(True)  # they may have heard of it, and forgotten that with their power

    # Owner.

    @property
    def wants(self) -> bool:
        """See Owner."""
        return bool(self._context.map.text("msg.durable")) or any(self._durable())

    def _durable(self) -> Iterator[Queue]:
        return (queue for queue in self._table.queues.values() if queue.durable and queue.linked)

    @property
    def whole(self) -> bool:
        """See Owner."""
        if not self._table.absent:
            return True
        return all(
            content_of(item) for queue in self._durable() for area in queue.areas for item in area.messages
        )

    def complete(self) -> None:
        """Messages that were on their way are here."""
        self._service.progress()

    def load(self, entries: Mapping[bytes, Buffer]) -> None:
        """See Owner."""
        for queue, firsts in load_queues(entries):
            areas = [
                WrittenArea(first, area.messages) for first, area in zip(firsts, queue.areas, strict=True)
            ]
            self._written[queue.key] = WrittenQueue(pack_head(queue), areas)
            self._table.load(queue)

    def value_of(self, key: bytes) -> Buffer | None:
        """See Owner."""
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
        """See Owner: nothing is put off."""

    def waited(self, since: float) -> None:
        """See Owner."""
        for queue in self._durable():
            queue.closed_at += self._context.now - max(since, queue.closed_at)

    def went_on(self) -> None:
        """See Owner."""
        position = self._service.position
        self._waiting = deque(
            entry._replace(position=position) if entry.position == UNDECIDED else entry
            for entry in self._waiting
        )
        self._serve()

    def stored(self) -> None:
        """See Owner."""
        waiting = self._waiting
        while waiting and waiting[0].position <= self._service.stored:
            waiting.popleft().answer(False)

    def compare(self) -> Iterator[None]:
        """See Owner."""
        there = {queue.key: queue for queue in self._durable()}
        for key in self._written.keys() - there.keys():
            self._forget(key)
            yield
        for queue in there.values():
            self._write(queue)
            yield

    # The journal.

    def _write(self, queue: Queue) -> None:
        """What has changed of it."""
        journal = self._service.journal
        assert journal is not None
        if not (queue.durable and queue.linked and queue.key in self._table.queues):
            self._forget(queue.key)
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
        """Messages keep their places: some have gone at the front, some have come behind."""
        journal = self._service.journal
        assert journal is not None
        while written.items and written.place < area.first:
            written.items.popleft()
            journal.delete(message_key(queue, priority, written.first))
            written.first += 1
            written.place += 1
        if not written.items:
            written.place = area.first
        for index in range(len(written.items) - len(area.messages), 0):
            number = written.first + len(written.items)
            written.items.append(area.messages[index])
            journal.put(message_key(queue, priority, number), area.messages[index])

    def _compare(self, queue: Key, priority: int, area: Area, written: WrittenArea) -> WrittenArea:
        """After nodes have met, any messages may be there, in any places."""
        journal = self._service.journal
        assert journal is not None
        first, old, new = written.first, written.items, area.messages
        while old and not (new and old[0][IDENT] == new[0][IDENT]):
            old.popleft()
            journal.delete(message_key(queue, priority, first))
            first += 1
        known = [item[IDENT] for item in old]
        result = WrittenArea(first, new, area.first)
        for index, item in enumerate(new):
            if index >= len(known) or known[index] != item[IDENT]:
                journal.put(message_key(queue, priority, first + index), item)
        for number in range(first + len(new), first + len(known)):
            journal.delete(message_key(queue, priority, number))
        return result

    def _forget(self, key: Key) -> None:
        journal, written = self._service.journal, self._written.pop(key, None)
        assert journal is not None
        self._compared.discard(key)
        if written is not None:
            for priority, area in enumerate(written.areas):
                for number in range(area.first, area.first + len(area.items)):
                    journal.delete(message_key(key, priority, number))
            journal.delete(head_key(key))
