"""What message services of different nodes say to each other (service 22; corosync drops it unread)."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from aisexec.services.base import AnomalyError
from aisexec.services.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.serials import Key
from aisexec_ipc.layout import I64, U16, U32, U64, Array, Layout, Nested
from aisexec_ipc.layouts.msg import (
    MSG_ATTRIBUTES,
    MSG_MESSAGE,
    MSG_RECEIVED_RESPONSE,
    PRIORITIES,
    MsgAttributes,
    MsgMessage,
)
from aisexec_ipc.layouts.sa import NAME_MAX

SERVICE: Final = 22


class Function(IntEnum):
    """Of executive messages."""

    OPEN = 0
    CLOSE = 1
    RETENTION = 2
    UNLINK = 3
    THRESHOLDS = 4
    PURGE = 5
    EXPIRE = 6
    """A queue was closed for longer than its retention time."""
    GROUP_CREATE = 7
    GROUP_INSERT = 8
    GROUP_REMOVE = 9
    GROUP_DELETE = 10
    GIVE_UP = 11
    """Nobody waits for this reply any more."""
    COMPLETE = 12
    """The sender lacks no messages any more."""
    SEND = 13
    REPLY = 14
    TAKEN = 15
    """Messages that programs of a node have got."""
    STATE = 16
    CONTENTS = 17
    """Messages for nodes that lack them."""


class MsgOp(NamedTuple):
    """All up to COMPLETE; one or two names follow, then what the function alone has.

    time: nanoseconds since 1970 by the sender's clock.  serial: of the operation.
    about: OPEN: of the process; others: serial of the queue's being open, or the number that they are about.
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


class MsgStored(NamedTuple):
    """A message as nodes keep it; the sender's name follows, then the data.

    It is what follows the ticket in ipc.layouts.msg.MsgReceivedResponse, byte for byte, but for `copies`,
    which is padding there: 1 when all queues of a group have got it.
    """

    sender_id: U64
    sent: I64
    serial: U64
    nodeid: U32
    message: Annotated[MsgMessage, Nested(MSG_MESSAGE)]
    copies: U32


MSG_STORED = Layout(MsgStored, align=0)


class MsgSend(NamedTuple):
    """SEND, and REPLY, whose `stored.sender_id` is of who gets it.  The destination's name comes last.

    room: bytes of the longest reply, for who waits for one.  most: messages that the sender's node lets a
    queue have.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    room: U64
    most: U32
    destination_size: U16
    stored: Annotated[MsgStored, Nested(MSG_STORED)]


class MsgTaken(NamedTuple):
    """TAKEN; MsgTakenFrom follow.  It counts for those who are in the same epoch."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    serial: U64
    epoch_seq: U64
    epoch_nodeid: U32


class MsgTakenFrom(NamedTuple):
    """upto: of each priority, the place behind the last message that was taken."""

    queue_serial: U64
    upto: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]
    queue_nodeid: U32


MSG_OP = Layout(MsgOp, align=0)
MSG_SEND = Layout(MsgSend, align=0)
MSG_TAKEN = Layout(MsgTaken, align=0)
MSG_TAKEN_FROM = Layout(MsgTakenFrom, align=0)

STORED_AT: Final = MSG_SEND.offset_of("stored")
assert MSG_RECEIVED_RESPONSE.size - MSG_RECEIVED_RESPONSE.offset_of("sender_id") == MSG_STORED.size

COPIES_AT: Final = MSG_STORED.offset_of("copies")
COPIES: Final = struct.pack("<I", 1)

_SIZE_AT = MSG_STORED.offset_of("message") + MSG_MESSAGE.offset_of("data_size")
_size_in = struct.Struct("<I").unpack_from


def data_size(stored: bytes) -> int:
    """Bytes of a message's data."""
    size: int = _size_in(stored, _SIZE_AT)[0]
    return size


def pack_op(
    function: Function,
    serial: int,
    time: int,
    *,
    name: bytes = b"",
    other: bytes = b"",
    about: int = 0,
    number: int = 0,
    nodeid: int = 0,
    detail: int = 0,
    body: bytes = b"",
) -> bytes:
    """One of those up to COMPLETE."""
    size = MSG_OP.size + len(name) + len(other) + len(body)
    header = ExecHeader(exec_id(SERVICE, function), size)
    op = MsgOp(header, serial, time, about, number, nodeid, detail, len(name), len(other))
    return MSG_OP.pack(op) + name + other + body


def names_in(message: bytes, op: MsgOp) -> tuple[bytes, bytes]:
    """One, or two; AnomalyError when they cannot be such."""
    at, between = MSG_OP.size, MSG_OP.size + op.name_size
    end = between + op.other_size
    if max(op.name_size, op.other_size) > NAME_MAX or end > len(message):
        raise AnomalyError(f"names of {op.name_size} and {op.other_size} bytes")
    return message[at:between], message[between:end]


def attributes_in(message: bytes, op: MsgOp) -> MsgAttributes:
    """The body of an OPEN."""
    return MSG_ATTRIBUTES.unpack(message, MSG_OP.size + op.name_size)


class Taken(NamedTuple):
    """From one queue."""

    queue: Key
    upto: tuple[int, ...]


class Epoch(NamedTuple):
    """Nodes with the same have the same queues with the same messages in the same places."""

    ring_seq: int
    nodeid: int
    """0 in normal operation; while nodes meet, the lowest of those who have come along together."""


def pack_taken(serial: int, epoch: Epoch, taken: Sequence[Taken]) -> bytes:
    """TAKEN."""
    size = MSG_TAKEN.size + MSG_TAKEN_FROM.size * len(taken)
    header = ExecHeader(exec_id(SERVICE, Function.TAKEN), size)
    items = (MSG_TAKEN_FROM.pack(MsgTakenFrom(one.queue.serial, one.upto, one.queue.nodeid)) for one in taken)
    return MSG_TAKEN.pack(MsgTaken(header, serial, *epoch)) + b"".join(items)


def unpack_taken(message: bytes) -> Iterator[Taken]:
    """What follows the head; AnomalyError when it ends in the middle of one."""
    if (len(message) - MSG_TAKEN.size) % MSG_TAKEN_FROM.size:
        raise AnomalyError(f"messages taken, in {len(message)} bytes")
    for at in range(MSG_TAKEN.size, len(message), MSG_TAKEN_FROM.size):
        item = MSG_TAKEN_FROM.unpack(message, at)
        yield Taken(Key(item.queue_nodeid, item.queue_serial), item.upto)
