"""The two forms of a queued message: complete (MSG_STORED and payload), or a head as a placeholder.

A joining node learns of a message before it receives the content. Both forms are plain bytes, which are
compact and cost the garbage collector nothing. They are also sent and journalled as they are.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Annotated, Final, NamedTuple

from aisexec_ipc.layout import I64, U32, U64, Layout, Nested
from aisexec_ipc.layouts.msg import MSG_MESSAGE, MSG_RECEIVED_RESPONSE, MsgMessage


class MsgStored(NamedTuple):
    """The start of a complete message. The sender's name and the data follow.

    It equals what follows the ticket in a MsgReceivedResponse, so that delivery needs no re-encoding.
    `copies` is padding there; here it is 1 if the message was broadcast to a group.
    """

    sender_id: U64
    sent: I64
    serial: U64
    nodeid: U32
    message: Annotated[MsgMessage, Nested(MSG_MESSAGE)]
    copies: U32


MSG_STORED = Layout(MsgStored, align=0)
assert MSG_RECEIVED_RESPONSE.size - MSG_RECEIVED_RESPONSE.offset_of("sender_id") == MSG_STORED.size

HEAD: Final = struct.Struct("<QII")
"""A message head: the sender's serial number, its node id, and the data size with the flags below."""

HEAD_SIZE: Final = HEAD.size

ABSENT: Final = 1 << 31
"""Flag in a head's size field during synchronisation: the reporting node lacks the content."""

COPY: Final = 1 << 30
"""Flag in a head's size field: the message was broadcast to all queues of a group."""

SIZE: Final = COPY - 1

IDENT_SIZE: Final = 12
"""Bytes of a message's identity (serial number and node id), which both forms contain."""

STORED_IDENT_AT: Final = MSG_STORED.offset_of("serial")

_stored_head = struct.Struct("<16xQI8xI4xI").unpack_from  # of MSG_STORED: serial, nodeid, data_size, copies
_SIZE_AT = MSG_STORED.offset_of("message") + MSG_MESSAGE.offset_of("data_size")
_COPIES_AT = MSG_STORED.offset_of("copies")
_U32 = struct.Struct("<I")
_size_in = _U32.unpack_from


def data_size(stored: bytes) -> int:
    """Return the size of a complete message's data in bytes."""
    size: int = _size_in(stored, _SIZE_AT)[0]
    return size


def as_copy(stored: bytes) -> bytes:
    """Return a complete message marked as broadcast to a group."""
    return stored[:_COPIES_AT] + _U32.pack(1) + stored[_COPIES_AT + _U32.size :]


def content_of(item: bytes) -> bytes:
    """Return the complete message, or b"" for a placeholder."""
    return item if len(item) > HEAD_SIZE else b""


def size_of(item: bytes) -> int:
    """Return the size of a message's data in bytes."""
    return data_size(item) if len(item) > HEAD_SIZE else HEAD.unpack(item)[2] & SIZE


def head_of(item: bytes) -> bytes:
    """Return the head that describes a message in a snapshot."""
    if len(item) == HEAD_SIZE:
        serial, nodeid, size = HEAD.unpack(item)
        return HEAD.pack(serial, nodeid, size | ABSENT)
    serial, nodeid, size, copies = _stored_head(item)
    return HEAD.pack(serial, nodeid, size | COPY if copies else size)


def cut(chunk: bytes) -> Iterator[bytes]:
    """Split concatenated heads."""
    return (chunk[at : at + HEAD_SIZE] for at in range(0, len(chunk), HEAD_SIZE))
