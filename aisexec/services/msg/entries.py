"""What nodes tell each other of their queues when they meet: everything but what is in the messages."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import chain, islice
from typing import Annotated, Final, NamedTuple

from aisexec.services.base import AnomalyError
from aisexec.services.msg.items import HEAD_SIZE, head_of
from aisexec.services.msg.queue import Opener, Queue
from aisexec.services.msg.seen import Seen, hull
from aisexec.services.msg.table import Table, age
from aisexec.services.serials import SERIAL_MAX, Key
from aisexec_ipc.layout import I64, U8, U16, U32, U64, Layout, Nested, ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.layouts.msg import (
    MSG_ATTRIBUTES,
    MSG_THRESHOLDS,
    PRIORITIES,
    MsgAttributes,
    MsgThresholds,
)
from aisexec_ipc.layouts.sa import NAME_MAX, TIME_END

HEADS_MAX: Final = 1024
"""Messages that one entry names."""


class Kind(IntEnum):
    """What an entry is about."""

    SEEN = 0
    QUEUE = 1
    MESSAGES = 2
    GROUP = 3
    MEMBER = 4
    ASKED = 5
    UNLINKED = 6
    END = 7
    """There are no more."""
    MOVED = 8
    """The queue has become one with another."""
    REFUSED = 9
    """There was no room for this message; others may have got it while the ring broke."""


TELLS_LIVES: Final = 1
"""What nodes say of themselves that tell each life of a node apart, MOVED and REFUSED, and for whom removals
of messages are operations that they have seen.  Others say 0: while one of them is there nobody does."""

FOLLOWS_UNIONS: Final = 2
"""And those, from version 1.3.3, for which queues are the same that any part knows to have become one; and
for which a durable one lasts as long as it was made for, whatever it becomes one with."""

SHARES_STORED: Final = 3
"""And those, from version 1.3.4, that know what Side.has_read and Gathering._sort do."""


class EntryHead(NamedTuple):
    """Begins each; `size` counts what follows it."""

    kind: U16
    priority: U16
    size: U32
    nodeid: U32
    detail: U32
    serial: U64


ENTRY = Layout(EntryHead, align=0)


class QueueEntry(NamedTuple):
    """A queue; its name follows.

    idle: nanoseconds since it was closed.  linked: it has its name.
    """

    attributes: Annotated[MsgAttributes, Nested(MSG_ATTRIBUTES)]
    thresholds: Annotated[MsgThresholds, Nested(MSG_THRESHOLDS)]
    opened: U64
    open_time: I64
    close_time: I64
    idle: I64
    changed_serial: U64
    changed_nodeid: U32
    opener: U32
    pid: U32
    linked: U8
    reached: U8
    """1 when it is short of room, with DURABLE."""


DURABLE: Final = 2
"""Versions before 1.1 do not know it."""

QUEUE_ENTRY = Layout(QueueEntry, align=0)
_KEY = struct.Struct("<QI")


class Entry(NamedTuple):
    """key: SEEN: the newest operation of a life of that node; ASKED: who waits, and the sender id; else of
    the queue or group, or of the operation that inserted a member.  priority: also a group's policy.  detail:
    of a group, whose turn it is; of a SEEN, whether that life has ended."""

    kind: Kind
    key: Key
    body: bytes
    priority: int = 0
    detail: int = 0


def _pack(kind: Kind, key: Key, body: bytes = b"", priority: int = 0, detail: int = 0) -> bytes:
    return ENTRY.pack(EntryHead(kind, priority, len(body), key.nodeid, detail, key.serial)) + body


def entries(table: Table, now: float, *, lives: bool) -> Iterator[bytes]:
    """All that a node knows, one after the other.  now: on the clock of Queue.closed_at.  lives: see
    TELLS_LIVES."""
    for nodeid, some in table.lives.items():
        for seen in some if lives else (hull(some),):
            ended = lives and seen != table.seen.get(nodeid)
            yield _pack(Kind.SEEN, Key(nodeid, seen.last), struct.pack("<Q", seen.first), detail=ended)
    for key, other in table.moved.items() if lives else ():
        yield _pack(Kind.MOVED, key, _KEY.pack(other.serial, other.nodeid))
    for key in table.refused if lives else ():
        yield _pack(Kind.REFUSED, key)
    for queue in table.queues.values():
        yield _pack(Kind.QUEUE, queue.key, pack_queue(queue, now, queue.changed) + queue.name)
        for priority, area in enumerate(queue.areas):
            heads = map(head_of, chain(area.lost, area.messages))
            while chunk := b"".join(islice(heads, HEADS_MAX)):
                yield _pack(Kind.MESSAGES, queue.key, chunk, priority)
    for group in table.groups.values():
        yield _pack(Kind.GROUP, group.key, group.name, group.policy, group.next)
        for inserted, queue in group.members.values():
            yield _pack(Kind.MEMBER, inserted, _KEY.pack(queue.key.serial, queue.key.nodeid) + group.name)
    for key in table.unlinked:
        yield _pack(Kind.UNLINKED, key)
    for sender_id, asked in table.asked.items():
        yield _pack(Kind.ASKED, Key(asked.nodeid, sender_id), struct.pack("<Q", asked.room))
    yield _pack(Kind.END, Key(0, 0))


def is_complete(heard: Sequence[Entry]) -> bool:
    """Has a node said all?"""
    return bool(heard) and heard[-1].kind == Kind.END


def pack_queue(queue: Queue, now: float | None, changed: Key) -> bytes:
    """A QUEUE without its name.  now: None for what is true of it whoever uses it."""
    opener = (None if now is None else queue.opener) or Opener(Key(0, 0), 0, 0)
    idle = 0.0 if now is None or queue.opener is not None else now - queue.closed_at
    entry = QueueEntry(
        attributes=MsgAttributes(tuple(area.size for area in queue.areas), queue.retention, queue.flags),
        thresholds=queue.thresholds,
        opened=opener.key.serial,
        open_time=opener.time,
        close_time=0 if now is None else queue.close_time,
        idle=min(max(0, int(idle * 1e9)), TIME_END),
        changed_serial=changed.serial,
        changed_nodeid=changed.nodeid,
        opener=opener.key.nodeid,
        pid=opener.pid,
        linked=queue.linked,
        reached=(queue.reached and now is not None) | DURABLE * queue.durable,
    )
    return QUEUE_ENTRY.pack(entry)


def unpack_entries(body: bytes) -> Iterator[Entry]:
    """Those in a part; AnomalyError when they contradict themselves."""
    at = 0
    try:
        while at < len(body):
            head = ENTRY.unpack(body, at)
            at += ENTRY.size
            content = payload(body, at, head.size)
            at += head.size
            entry = Entry(Kind(head.kind), Key(head.nodeid, head.serial), content, head.priority, head.detail)
            _check(entry)
            yield entry
    except (BadMessageError, ShortBufferError, ValueError) as error:
        raise AnomalyError(f"queues: {error}") from None


_SIZES: dict[Kind, int] = {
    Kind.QUEUE: QUEUE_ENTRY.size,
    Kind.MEMBER: _KEY.size,
    Kind.ASKED: 8,
    Kind.SEEN: 8,
    Kind.GROUP: 0,
    Kind.MOVED: _KEY.size,
}
"""What is in front of a name."""


def _check(entry: Entry) -> None:
    name_size = len(entry.body) - _SIZES.get(entry.kind, len(entry.body))
    fits = entry.kind != Kind.MESSAGES or (entry.priority < PRIORITIES and len(entry.body) % HEAD_SIZE == 0)
    if entry.kind == Kind.SEEN and entry.key.serial > SERIAL_MAX:
        raise BadMessageError(f"serial number {entry.key.serial}")
    if not 0 <= name_size <= NAME_MAX or not fits:
        raise BadMessageError(f"entry of kind {entry.kind} with {len(entry.body)} bytes")
    if entry.kind == Kind.MOVED and age(moved_to(entry)) >= age(entry.key):
        raise BadMessageError(f"queue {entry.key} that has become one with a younger one")


def queue_in(entry: Entry) -> tuple[QueueEntry, bytes]:
    """A QUEUE, and its name."""
    return QUEUE_ENTRY.unpack(entry.body), entry.body[QUEUE_ENTRY.size :]


def member_in(entry: Entry) -> tuple[Key, bytes]:
    """The queue and the group's name of a MEMBER."""
    serial, nodeid = _KEY.unpack_from(entry.body)
    return Key(nodeid, serial), entry.body[_KEY.size :]


def moved_to(entry: Entry) -> Key:
    """Of a MOVED."""
    serial, nodeid = _KEY.unpack_from(entry.body)
    return Key(nodeid, serial)


def room_in(entry: Entry) -> int:
    """Of an ASKED."""
    return int.from_bytes(entry.body, "little")


def seen_in(entry: Entry) -> Seen:
    """Of a SEEN."""
    return Seen(int.from_bytes(entry.body, "little"), entry.key.serial)
