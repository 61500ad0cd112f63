"""The wire encoding of the message service's messages.

Decoders raise AnomalyError, BadMessageError or ShortBufferError for malformed input.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Annotated, Final

from aisexec.services.base.exchange import Exchange, Origin, State
from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.serials import SERIAL_MAX, Key
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.msg import messages as m
from aisexec.services.data.msg.incarnations import SerialRange
from aisexec.services.data.msg.items import HEAD_SIZE, MSG_STORED, MsgStored
from aisexec.services.data.msg.queue import Opener
from aisexec.services.data.msg.table import age
from aisexec_ipc.layout import I64, U8, U16, U32, U64, Array, Buffer, Layout, Nested, ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError, payload
from aisexec_ipc.layouts.msg import MSG_ATTRIBUTES, MSG_THRESHOLDS, PRIORITIES, MsgAttributes, MsgThresholds
from aisexec_ipc.layouts.sa import NAME_MAX
from aisexec_ipc.structure import NamedTuple

PROTOCOL_VERSION: Final = 3
"""The version of the merge rules."""

OFFERS_BLOCKS: Final = 1 << 32
"""A flag beside the version: the sender has messages, and can compare them by blocks."""

PID_MAX: Final = 2**32 - 1


class Function(IntEnum):
    """The function number in a message's header. OPEN to COMPLETE are the control operations."""

    OPEN = 0
    CLOSE = 1
    RETENTION = 2
    UNLINK = 3
    THRESHOLDS = 4
    PURGE = 5
    EXPIRE = 6
    GROUP_CREATE = 7
    GROUP_INSERT = 8
    GROUP_REMOVE = 9
    GROUP_DELETE = 10
    CANCEL_REPLY = 11
    COMPLETE = 12
    SEND = 13
    REPLY = 14
    TAKEN = 15
    STATE = 16
    CONTENTS = 17
    BLOCKS = 23
    SUPPLIED = 24
    DELAY_STATUS = 25
    DELAYS = 26
    RECALL = 27


def _header(function: Function, size: int) -> ExecHeader:
    return ExecHeader(exec_id(m.SERVICE, function), size)


# Control operations.


class MsgOp(NamedTuple):
    """The layout that all control operations share. Up to two names and a body follow.

    `pack_operation` shows what each operation keeps in `about`, `number`, `nodeid` and `detail`.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    serial: U64
    time: I64
    about: U64
    number: I64
    nodeid: U32
    detail: U32
    name_size: U16
    other_size: U16


MSG_OP = Layout(MsgOp, align=0)


def pack_operation(serial: int, time: int, operation: m.Operation) -> bytes:
    """Encode a control operation. `time` is the sender's wall clock in nanoseconds since 1970."""
    name = other = body = b""
    about = number = nodeid = detail = 0
    match operation:
        case m.Open(name, about, detail, attributes):
            function, body = Function.OPEN, MSG_ATTRIBUTES.pack(attributes)
        case m.Close(about):
            function = Function.CLOSE
        case m.SetRetention(about, number):
            function = Function.RETENTION
        case m.Unlink(name):
            function = Function.UNLINK
        case m.SetThresholds(about, thresholds):
            function, body = Function.THRESHOLDS, MSG_THRESHOLDS.pack(thresholds)
        case m.Purge(name):
            function = Function.PURGE
        case m.Expire(queue, number):
            function, nodeid, about = Function.EXPIRE, queue.nodeid, queue.serial
        case m.GroupCreate(name, detail):
            function = Function.GROUP_CREATE
        case m.GroupInsert(name, other, detail):
            function = Function.GROUP_INSERT
        case m.GroupRemove(name, other, detail):
            function = Function.GROUP_REMOVE
        case m.GroupDelete(name):
            function = Function.GROUP_DELETE
        case m.CancelReply(about):
            function = Function.CANCEL_REPLY
        case m.Complete(about):
            function = Function.COMPLETE
    header = _header(function, MSG_OP.size + len(name) + len(other) + len(body))
    head = MsgOp(header, serial, time, about, number, nodeid, detail, len(name), len(other))
    return MSG_OP.pack(head) + name + other + body


def unpack_stamp(message: bytes) -> tuple[int, int]:
    """Return the serial number and time of a control operation."""
    head = MSG_OP.unpack(message)
    return head.serial, head.time


def unpack_operation(function: Function, message: bytes) -> m.Operation:
    """Decode a control operation."""
    head = MSG_OP.unpack(message)
    match function:
        case Function.CLOSE:
            return m.Close(head.about)
        case Function.RETENTION:
            return m.SetRetention(head.about, head.number)
        case Function.THRESHOLDS:
            return m.SetThresholds(head.about, MSG_THRESHOLDS.unpack(message, MSG_OP.size))
        case Function.EXPIRE:
            return m.Expire(Key(head.nodeid, head.about), head.number)
        case Function.CANCEL_REPLY:
            return m.CancelReply(head.about)
        case Function.COMPLETE:
            return m.Complete(head.about)
    return _unpack_named(function, head, message)


def _unpack_named(function: Function, head: MsgOp, message: bytes) -> m.Operation:
    between = MSG_OP.size + head.name_size
    end = between + head.other_size
    if max(head.name_size, head.other_size) > NAME_MAX or end > len(message):
        sizes = f"{head.name_size} and {head.other_size} bytes"
        raise AnomalyError(f"{function.name} has names that are too long or truncated ({sizes})")
    name, other = message[MSG_OP.size : between], message[between:end]
    match function:
        case Function.OPEN:
            if head.about > PID_MAX:
                raise AnomalyError(f"OPEN with the invalid process id {head.about}")
            return m.Open(name, head.about, head.detail, MSG_ATTRIBUTES.unpack(message, between))
        case Function.UNLINK:
            return m.Unlink(name)
        case Function.PURGE:
            return m.Purge(name)
        case Function.GROUP_CREATE:
            return m.GroupCreate(name, head.detail)
        case Function.GROUP_INSERT:
            return m.GroupInsert(name, other, head.detail)
        case Function.GROUP_REMOVE:
            return m.GroupRemove(name, other, head.detail)
    assert function is Function.GROUP_DELETE, f"{function.name} is not a control operation"
    return m.GroupDelete(name)


# SEND and REPLY.


class MsgSend(NamedTuple):
    """The header of SEND and REPLY. The sender's name, the data and the destination's name follow."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    reply_room: U64
    messages_max: U32
    destination_size: U16
    stored: Annotated[MsgStored, Nested(MSG_STORED)]


MSG_SEND = Layout(MsgSend, align=0)
_STORED_AT: Final = MSG_SEND.offset_of("stored")
_pack_send, _unpack_send = MSG_SEND.struct.pack, MSG_SEND.struct.unpack_from


def pack_send(
    function: Function,
    destination: bytes,
    messages_max: int,
    reply_room: int,
    head: Sequence[int],
    tail: Buffer,
) -> tuple[bytes, Buffer, bytes]:
    """Encode a Send or Reply as parts to multicast, without copying the data.

    `head` is the flattened MsgStored without `copies`; `tail` is the sender's name and the data.
    """
    ident, size = exec_id(m.SERVICE, function), MSG_SEND.size + len(tail) + len(destination)
    return _pack_send(ident, size, reply_room, messages_max, len(destination), *head, 0), tail, destination


def unpack_send(nodeid: int, message: bytes) -> m.Send:
    """Decode a Send that was delivered from `nodeid`."""
    _, _, room, limit, name_size, sender_id, _, serial, sender, _, _, size, sender_size, priority, _ = (
        _unpack_send(message)
    )
    end = len(message) - name_size
    if sender != nodeid or priority >= PRIORITIES or MSG_SEND.size + sender_size + size != end:
        raise AnomalyError(f"malformed SEND: {size} bytes of data, priority {priority}, from node {sender}")
    return m.Send(serial, message[end:], priority, size, message[_STORED_AT:end], limit, sender_id, room)


def unpack_reply(message: bytes) -> m.Reply:
    return m.Reply(MSG_STORED.unpack(message, _STORED_AT), message[_STORED_AT + MSG_STORED.size :])


# TAKEN and CONTENTS.


class MsgTaken(NamedTuple):
    """The header of a TAKEN message. One MsgTakenFrom follows for each queue."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    serial: U64
    epoch_seq: U64
    epoch_nodeid: U32


class MsgTakenFrom(NamedTuple):
    """The wire layout of a `Removal`, which tells how far one queue has been read."""

    queue_serial: U64
    upto: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]
    queue_nodeid: U32


class MsgContents(NamedTuple):
    """The header of a CONTENTS message. One MsgContent follows for each queued message."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_seq: U64


class MsgContent(NamedTuple):
    """The wire layout of a `Content`. It is followed by the queued message, which has `size` bytes."""

    queue_serial: U64
    position: U64
    queue_nodeid: U32
    priority: U32
    size: U32


MSG_TAKEN = Layout(MsgTaken, align=0)
MSG_TAKEN_FROM = Layout(MsgTakenFrom, align=0)
MSG_CONTENTS = Layout(MsgContents, align=0)
MSG_CONTENT = Layout(MsgContent, align=0)


def pack_taken(taken: m.Taken) -> bytes:
    body = b"".join(
        MSG_TAKEN_FROM.pack(MsgTakenFrom(queue.serial, upto, queue.nodeid)) for queue, upto in taken.removals
    )
    header = _header(Function.TAKEN, MSG_TAKEN.size + len(body))
    return MSG_TAKEN.pack(MsgTaken(header, taken.serial, *taken.epoch)) + body


def unpack_taken(message: bytes) -> m.Taken:
    """Decode a TAKEN message. Its removals are decoded and checked lazily."""
    head = MSG_TAKEN.unpack(message)
    return m.Taken(head.serial, m.Epoch(head.epoch_seq, head.epoch_nodeid), _removals(message))


def _removals(message: bytes) -> Iterator[m.Removal]:
    if (len(message) - MSG_TAKEN.size) % MSG_TAKEN_FROM.size:
        raise AnomalyError(f"truncated TAKEN of {len(message)} bytes")
    for at in range(MSG_TAKEN.size, len(message), MSG_TAKEN_FROM.size):
        item = MSG_TAKEN_FROM.unpack(message, at)
        yield m.Removal(Key(item.queue_nodeid, item.queue_serial), item.upto)


def pack_contents(contents: m.Contents) -> bytes:
    pack = MSG_CONTENT.struct.pack
    body = b"".join(
        pack(queue.serial, position, queue.nodeid, priority, len(stored)) + stored
        for queue, priority, position, stored in contents.contents
    )
    return _pack_for_ring(Function.CONTENTS, contents.ring_seq, body)


def unpack_contents(message: bytes) -> m.Contents:
    """Decode a CONTENTS message. The queued messages in it are decoded and checked lazily."""
    return m.Contents(MSG_CONTENTS.unpack(message).ring_seq, _contents(message))


def _contents(message: bytes) -> Iterator[m.Content]:
    at = MSG_CONTENTS.size
    while at < len(message):
        head = MSG_CONTENT.unpack(message, at)
        at += MSG_CONTENT.size
        if head.size < MSG_STORED.size or head.priority >= PRIORITIES:
            raise BadMessageError(f"CONTENTS has an invalid size {head.size} or priority {head.priority}")
        queue = Key(head.queue_nodeid, head.queue_serial)
        yield m.Content(queue, head.priority, head.position, payload(message, at, head.size))
        at += head.size


# RECALL, SUPPLIED, BLOCKS, DELAY_STATUS and DELAYS. All begin as CONTENTS does.

_DELAY_STATUS = struct.Struct("<??Q")
DELAY_STATUS_SIZE: Final = MSG_CONTENTS.size + _DELAY_STATUS.size
_RECALL = struct.Struct("<Q")
RECALL_SIZE: Final = MSG_CONTENTS.size + _RECALL.size


def _pack_for_ring(function: Function, ring_seq: int, body: bytes) -> bytes:
    return MSG_CONTENTS.pack(MsgContents(_header(function, MSG_CONTENTS.size + len(body)), ring_seq)) + body


def pack_recall(ring_seq: int, upto: int) -> bytes:
    return _pack_for_ring(Function.RECALL, ring_seq, _RECALL.pack(upto))


def unpack_recall(message: bytes) -> tuple[int, int]:
    """Return the ring's sequence number, and the serial number up to which changes are recalled."""
    (upto,) = _RECALL.unpack_from(message, MSG_CONTENTS.size)
    return MSG_CONTENTS.unpack(message).ring_seq, upto


def pack_supplied(supplied: m.Supplied) -> bytes:
    return _pack_for_ring(Function.SUPPLIED, *supplied)


def unpack_supplied(message: bytes) -> m.Supplied:
    return m.Supplied(MSG_CONTENTS.unpack(message).ring_seq, message[MSG_CONTENTS.size :])


def pack_block_list(listed: m.BlockList) -> bytes:
    return _pack_for_ring(Function.BLOCKS, listed.ring_seq, bytes([listed.is_last]) + b"".join(listed.ids))


def unpack_block_list(message: bytes) -> m.BlockList:
    """Decode a BLOCKS message. A damaged id matches no block, so that its messages are listed singly."""
    body = message[MSG_CONTENTS.size :]
    return m.BlockList(MSG_CONTENTS.unpack(message).ring_seq, body[:1] != b"\0", _block_ids(body[1:]))


def pack_delay_status(status: m.DelayStatus) -> bytes:
    return _pack_for_ring(Function.DELAY_STATUS, status.ring_seq, _DELAY_STATUS.pack(*status[1:]))


def unpack_delay_status(message: bytes) -> m.DelayStatus:
    fields = _DELAY_STATUS.unpack_from(message, MSG_CONTENTS.size)
    return m.DelayStatus(MSG_CONTENTS.unpack(message).ring_seq, *fields)


def pack_delays(ring_seq: int, entry: m.DelaysEntry | m.EndEntry) -> bytes:
    """Encode a part of the transfer of delays. An EndEntry is the last part."""
    return _pack_for_ring(Function.DELAYS, ring_seq, pack_entry(entry))


def unpack_delays(message: bytes) -> tuple[int, Iterator[m.Entry]]:
    """Return the ring and the entries of a DELAYS message. The entries are decoded and checked lazily."""
    return MSG_CONTENTS.unpack(message).ring_seq, unpack_entries(message[MSG_CONTENTS.size :])


def _block_ids(packed: bytes) -> list[bytes]:
    return [packed[at : at + m.BLOCK_ID_SIZE] for at in range(0, len(packed), m.BLOCK_ID_SIZE)]


# STATE. The header is defined in aisexec.services.base.exchange. This service uses its `quorate_ring` field
# for the protocol version, and its `latest` field for the sender's wall clock.


def state_head(ring_seq: int, wall_time: int, origin: Origin, *, offers_blocks: bool = False) -> State:
    """Return the header for this node's STATE messages."""
    return State(ring_seq, PROTOCOL_VERSION | OFFERS_BLOCKS * offers_blocks, wall_time, origin)


def all_offer_blocks(exchange: Exchange[m.Entry]) -> bool:
    """Return whether the members may have blocks in common."""
    return all(state.quorate_ring & OFFERS_BLOCKS for state in exchange.announcements.values())


def newest_wall_time(exchange: Exchange[m.Entry]) -> int:
    """Return the latest wall-clock time that a member has announced in its STATE messages."""
    return exchange.latest


class Kind(IntEnum):
    """The type number of a snapshot entry."""

    APPLIED = 0
    QUEUE = 1
    HEADS = 2
    GROUP = 3
    MEMBER = 4
    AWAITED = 5
    UNLINKED = 6
    END = 7
    MOVED = 8
    REFUSED = 9
    DELAYS = 10
    MOVES = 11
    LEFT_OPEN = 12


class EntryHead(NamedTuple):
    """The start of every snapshot entry. A body of `size` bytes follows.

    `pack_entry` shows what each kind keeps in the other fields.
    """

    kind: U16
    priority: U16
    size: U32
    nodeid: U32
    detail: U32
    serial: U64


class QueueBody(NamedTuple):
    """The layout of a QueueEntry, in snapshots and in the journal. The queue's name follows."""

    attributes: Annotated[MsgAttributes, Nested(MSG_ATTRIBUTES)]
    thresholds: Annotated[MsgThresholds, Nested(MSG_THRESHOLDS)]
    open_serial: U64
    open_time: I64
    close_time: I64
    idle: I64
    changed_serial: U64
    changed_nodeid: U32
    opener_nodeid: U32
    """The node of the client that has the queue open, or 0 if the queue is closed."""
    pid: U32
    linked: U8
    flags: U8


ENTRY = Layout(EntryHead, align=0)
QUEUE_BODY = Layout(QueueBody, align=0)
_REACHED, _DURABLE = 1, 2
_KEY = struct.Struct("<QI")
_U64 = struct.Struct("<Q")

_FIXED_SIZES: Final = {
    Kind.QUEUE: QUEUE_BODY.size,
    Kind.MEMBER: _KEY.size,
    Kind.AWAITED: _U64.size,
    Kind.APPLIED: _U64.size,
    Kind.GROUP: 0,
    Kind.MOVED: _KEY.size,
    Kind.MOVES: _U64.size,
}
"""For each kind of snapshot entry, the size of the fixed part of its body. A name may follow that part."""


def pack_queue(entry: m.QueueEntry) -> bytes:
    """Encode a queue without its key."""
    opener = entry.opener or Opener(Key(0, 0), 0, 0)
    body = QueueBody(
        attributes=entry.attributes,
        thresholds=entry.thresholds,
        open_serial=opener.key.serial,
        open_time=opener.time,
        close_time=entry.close_time,
        idle=entry.idle,
        changed_serial=entry.changed.serial,
        changed_nodeid=entry.changed.nodeid,
        opener_nodeid=opener.key.nodeid,
        pid=opener.pid,
        linked=entry.linked,
        flags=_REACHED * entry.reached | _DURABLE * entry.durable,
    )
    return QUEUE_BODY.pack(body) + entry.name


def unpack_queue(key: Key, packed: bytes) -> m.QueueEntry:
    body = QUEUE_BODY.unpack(packed)
    opener = Opener(Key(body.opener_nodeid, body.open_serial), body.pid, body.open_time)
    return m.QueueEntry(
        key=key,
        name=packed[QUEUE_BODY.size :],
        attributes=body.attributes,
        thresholds=body.thresholds,
        changed=Key(body.changed_nodeid, body.changed_serial),
        linked=bool(body.linked),
        durable=bool(body.flags & _DURABLE),
        reached=bool(body.flags & ~_DURABLE),
        opener=opener if body.opener_nodeid else None,
        close_time=body.close_time,
        idle=body.idle,
    )


def pack_entry(entry: m.Entry) -> bytes:
    """Encode a snapshot entry."""
    key, body, priority, detail = Key(0, 0), b"", 0, 0
    match entry:
        case m.AppliedEntry(nodeid, serials, ended):
            kind, key, body, detail = Kind.APPLIED, Key(nodeid, serials.last), _U64.pack(serials.first), ended
        case m.MovedEntry(key, into):
            kind, body = Kind.MOVED, _KEY.pack(into.serial, into.nodeid)
        case m.RefusedEntry(key):
            kind = Kind.REFUSED
        case m.QueueEntry(key):
            kind, body = Kind.QUEUE, pack_queue(entry)
        case m.HeadsEntry(key, priority, body):
            kind = Kind.HEADS
        case m.SharedEntry(key, priority, ids):
            kind, body, detail = Kind.HEADS, b"".join(ids), 1
        case m.DelaysEntry(key, body):
            kind = Kind.DELAYS
        case m.MovesEntry(ring_seq, number):
            kind, key, body = Kind.MOVES, Key(0, ring_seq), _U64.pack(number)
        case m.GroupEntry(key, body, priority, detail):
            kind = Kind.GROUP
        case m.MemberEntry(key, queue, group):
            kind, body = Kind.MEMBER, _KEY.pack(queue.serial, queue.nodeid) + group
        case m.UnlinkedEntry(key):
            kind = Kind.UNLINKED
        case m.LeftOpenEntry(key, detail):
            kind = Kind.LEFT_OPEN
        case m.AwaitedEntry(sender_id, nodeid, room):
            kind, key, body = Kind.AWAITED, Key(nodeid, sender_id), _U64.pack(room)
        case m.EndEntry():
            kind = Kind.END
    return ENTRY.pack(EntryHead(kind, priority, len(body), key.nodeid, detail, key.serial)) + body


def unpack_entries(packed: bytes) -> Iterator[m.Entry]:
    """Yield the snapshot entries of a STATE message. Raises AnomalyError at a malformed one."""
    at = 0
    try:
        while at < len(packed):
            head = ENTRY.unpack(packed, at)
            at += ENTRY.size
            yield _unpack_entry(head, payload(packed, at, head.size))
            at += head.size
    except (BadMessageError, ShortBufferError, ValueError) as error:
        raise AnomalyError(f"malformed queue snapshot: {error}") from None


def _unpack_entry(head: EntryHead, body: bytes) -> m.Entry:
    kind, key = Kind(head.kind), Key(head.nodeid, head.serial)
    name_size = len(body) - _FIXED_SIZES.get(kind, len(body))
    bad_heads = kind is Kind.HEADS and (head.priority >= PRIORITIES or len(body) % HEAD_SIZE)
    bad_delays = kind is Kind.DELAYS and len(body) % m.DELAY.size
    if not 0 <= name_size <= NAME_MAX or bad_heads or bad_delays:
        raise BadMessageError(f"{kind.name} entry has an invalid size ({len(body)} bytes) or priority")
    match kind:
        case Kind.APPLIED:
            if key.serial > SERIAL_MAX:
                raise BadMessageError(f"serial number {key.serial} is too large")
            serials = SerialRange(int.from_bytes(body, "little"), key.serial)
            return m.AppliedEntry(key.nodeid, serials, bool(head.detail))
        case Kind.MOVED:
            if age(_key_in(body)) >= age(key):
                raise BadMessageError(f"invalid redirect of queue {key}: the target must be an older queue")
            return m.MovedEntry(key, _key_in(body))
        case Kind.REFUSED:
            return m.RefusedEntry(key)
        case Kind.QUEUE:
            return unpack_queue(key, body)
        case Kind.HEADS if head.detail:
            return m.SharedEntry(key, head.priority, _block_ids(body))
        case Kind.HEADS:
            return m.HeadsEntry(key, head.priority, body)
        case Kind.DELAYS:
            return m.DelaysEntry(key, body)
        case Kind.MOVES:
            return m.MovesEntry(key.serial, _U64.unpack_from(body)[0])
        case Kind.GROUP:
            return m.GroupEntry(key, body, head.priority, head.detail)
        case Kind.MEMBER:
            return m.MemberEntry(key, _key_in(body), body[_KEY.size :])
        case Kind.UNLINKED:
            return m.UnlinkedEntry(key)
        case Kind.LEFT_OPEN:
            return m.LeftOpenEntry(key, head.detail)
        case Kind.AWAITED:
            return m.AwaitedEntry(key.serial, key.nodeid, int.from_bytes(body, "little"))
        case Kind.END:
            return m.EndEntry()


def _key_in(body: bytes) -> Key:
    serial, nodeid = _KEY.unpack_from(body)
    return Key(nodeid, serial)
