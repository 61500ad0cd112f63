"""The two forms of a queued message: the complete message, or a placeholder.

A complete message is MSG_STORED followed by the payload. A placeholder is only a short head, which a joining
node stores until the content arrives. Both forms are plain bytes, which are compact, cost the garbage
collector nothing, and can be sent and journalled unchanged.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Annotated, Final

from aisexec_ipc.layout import I64, U32, U64, Layout, Nested
from aisexec_ipc.layouts.msg import MSG_MESSAGE, MSG_RECEIVED_RESPONSE, MsgMessage
from aisexec_ipc.structure import NamedTuple


class MsgStored(NamedTuple):
    """The header of a complete queued message. The sender's name and the data follow.

    The layout matches MsgReceivedResponse after its ticket field, so a message can be delivered without
    re-encoding. `copies` is 1 if the message was broadcast to a group; in the response, that field is
    padding.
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
"""The layout of a message's head: serial number, sender's node id, and data size plus the flags below."""

HEAD_SIZE: Final = HEAD.size

ABSENT: Final = 1 << 31
"""Flag in a head's size field: the node that sent the snapshot lacks this message's content."""

COPY: Final = 1 << 30
"""Flag in a head's size field: the message was broadcast to all queues of a group."""

SIZE: Final = COPY - 1

IDENT_SIZE: Final = 12
"""The size in bytes of a message's identity, which is its serial number and its sender's node id."""

STORED_IDENT_AT: Final = MSG_STORED.offset_of("serial")

IDENT: Final = slice(STORED_IDENT_AT, STORED_IDENT_AT + IDENT_SIZE)
"""The bytes of a complete message that identify it."""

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
    """Return a copy of a complete message that is marked as having been broadcast to a group."""
    return stored[:_COPIES_AT] + _U32.pack(1) + stored[_COPIES_AT + _U32.size :]


def content_of(item: bytes) -> bytes:
    """Return `item` if it is a complete message, or b"" if it is only a placeholder."""
    return item if len(item) > HEAD_SIZE else b""


def size_of(item: bytes) -> int:
    """Return the size of a message's data in bytes."""
    return data_size(item) if len(item) > HEAD_SIZE else HEAD.unpack(item)[2] & SIZE


def head_of(item: bytes) -> bytes:
    """Return a message's head: its identity, size and flags, as listed in a snapshot."""
    if len(item) == HEAD_SIZE:
        serial, nodeid, size = HEAD.unpack(item)
        return HEAD.pack(serial, nodeid, size | ABSENT)
    serial, nodeid, size, copies = _stored_head(item)
    return HEAD.pack(serial, nodeid, size | COPY if copies else size)


def cut(chunk: bytes) -> Iterator[bytes]:
    """Split a byte string of concatenated message heads into single heads."""
    return (chunk[at : at + HEAD_SIZE] for at in range(0, len(chunk), HEAD_SIZE))
