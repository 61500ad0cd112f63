"""The IPC messages of the cmap service.

A key is a length, which excludes the NUL, and 256 zero-padded bytes.  A value is a type and its bytes in host
order.  The daemon adds a terminating NUL to a string when it stores it.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from enum import IntEnum, IntFlag
from types import MappingProxyType
from typing import Annotated, Protocol

from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import I32, U8, U16, U64, Buffer, Chars, Layout
from aisexec_ipc.layouts.calls import BadMessageError, Call, payload
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME = "cmap"

KEY_SIZE = 256
# The daemon's limits.  KEY_MAX leaves room for the NUL that client libraries append.
KEY_MAX = 255
KEY_MIN = 3
VALUE_MAX = 16384

KeyName = Annotated[bytes, Chars(KEY_SIZE)]


class CmapRequest(IntEnum):
    """The ids of the requests that the library sends to the daemon."""

    SET = 0
    DELETE = 1
    GET = 2
    ADJUST_INT = 3
    ITER_INIT = 4
    ITER_NEXT = 5
    ITER_FINALIZE = 6
    TRACK_ADD = 7
    TRACK_DELETE = 8
    SET_CURRENT_MAP = 9


class CmapResponse(IntEnum):
    """The response ids.  The library ignores them."""

    SET = 0
    DELETE = 1
    GET = 2
    ADJUST_INT = 3
    ITER_INIT = 4
    ITER_NEXT = 5
    ITER_FINALIZE = 6
    TRACK_ADD = 7
    TRACK_DELETE = 8
    SET_CURRENT_MAP = 10


class CmapEvent(IntEnum):
    """The ids of the events that the daemon sends to the library."""

    NOTIFY = 9


class ValueType(IntEnum):
    """The type of a cmap value (cmap_value_types_t)."""

    I8 = 1
    U8 = 2
    I16 = 3
    U16 = 4
    I32 = 5
    U32 = 6
    I64 = 7
    U64 = 8
    FLOAT = 9
    DOUBLE = 10
    STRING = 11
    BINARY = 12


NUMBER_FORMATS: Mapping[ValueType, str] = MappingProxyType(
    {
        ValueType.I8: "<b",
        ValueType.U8: "<B",
        ValueType.I16: "<h",
        ValueType.U16: "<H",
        ValueType.I32: "<i",
        ValueType.U32: "<I",
        ValueType.I64: "<q",
        ValueType.U64: "<Q",
        ValueType.FLOAT: "<f",
        ValueType.DOUBLE: "<d",
    }
)
"""The `struct` format of each numeric type.  The daemon accepts only values of exactly that size."""


class TrackEvent(IntFlag):
    """The changes that a track reports (CMAP_TRACK_*).  A notification has exactly one of the first three."""

    DELETE = 1
    MODIFY = 2
    ADD = 4
    PREFIX = 8


class Map(IntEnum):
    """The map that a connection accesses (cmap_map_t)."""

    ICMAP = 0
    STATS = 1


# --- requests --------------------------------------------------------------------------------------


class SetRequest(NamedTuple):
    """The SET request, followed by `value_len` bytes."""

    id: I32
    size: I32
    key_length: U16
    key: KeyName
    value_len: U64
    type: U8


class KeyRequest(NamedTuple):
    """The DELETE and ITER_INIT requests.  For ITER_INIT, the key is a prefix and may be empty."""

    id: I32
    size: I32
    key_length: U16
    key: KeyName


class GetRequest(NamedTuple):
    """The GET request.  `value_len` is the caller's buffer size; 0 requests only the type and length."""

    id: I32
    size: I32
    key_length: U16
    key: KeyName
    value_len: U64


class AdjustIntRequest(NamedTuple):
    id: I32
    size: I32
    key_length: U16
    key: KeyName
    step: I32


class HandleRequest(NamedTuple):
    """The ITER_NEXT, ITER_FINALIZE and TRACK_DELETE requests, with the handle that the daemon assigned."""

    id: I32
    size: I32
    handle: U64


class TrackAddRequest(NamedTuple):
    """The TRACK_ADD request.  `track_inst_handle` is the library's id, returned in every notification."""

    id: I32
    size: I32
    key_length: U16
    key: KeyName
    track_type: I32
    track_inst_handle: U64


class SetCurrentMapRequest(NamedTuple):
    id: I32
    size: I32
    map: I32


SET_REQUEST = Layout(SetRequest, align=8)
KEY_REQUEST = Layout(KeyRequest, align=8)
GET_REQUEST = Layout(GetRequest, align=8)
ADJUST_INT_REQUEST = Layout(AdjustIntRequest, align=8)
HANDLE_REQUEST = Layout(HandleRequest, align=8)
TRACK_ADD_REQUEST = Layout(TrackAddRequest, align=8)
SET_CURRENT_MAP_REQUEST = Layout(SetCurrentMapRequest, align=8)


# --- responses and the event -----------------------------------------------------------------------


class GetResponse(NamedTuple):
    """The response to GET, followed by the value, padded with zeros to the requested size."""

    id: I32
    size: I32
    error: I32
    value_len: U64
    type: U8


class HandleResponse(NamedTuple):
    """A response with a handle: the daemon's for ITER_INIT and TRACK_ADD, the library's for TRACK_DELETE."""

    id: I32
    size: I32
    error: I32
    handle: U64


class IterNextResponse(NamedTuple):
    id: I32
    size: I32
    error: I32
    key_length: U16
    key: KeyName
    value_len: U64
    type: U8


class NotifyEvent(NamedTuple):
    """The NOTIFY event, followed by the new and the old value. A missing value has type and length 0."""

    id: I32
    size: I32
    error: I32
    track_inst_handle: U64
    key_length: U16
    key: KeyName
    event: I32
    new_value_type: U8
    old_value_type: U8
    new_value_len: U64
    old_value_len: U64


GET_RESPONSE = Layout(GetResponse, align=8)
HANDLE_RESPONSE = Layout(HandleResponse, align=8)
ITER_NEXT_RESPONSE = Layout(IterNextResponse, align=8)
NOTIFY_EVENT = Layout(NotifyEvent, align=8)


CALLS = MappingProxyType(
    {
        CmapRequest.SET: Call(SET_REQUEST),
        CmapRequest.DELETE: Call(KEY_REQUEST),
        CmapRequest.GET: Call(GET_REQUEST),
        CmapRequest.ADJUST_INT: Call(ADJUST_INT_REQUEST),
        CmapRequest.ITER_INIT: Call(KEY_REQUEST),
        CmapRequest.ITER_NEXT: Call(HANDLE_REQUEST),
        CmapRequest.ITER_FINALIZE: Call(HANDLE_REQUEST),
        CmapRequest.TRACK_ADD: Call(TRACK_ADD_REQUEST),
        CmapRequest.TRACK_DELETE: Call(HANDLE_REQUEST),
        CmapRequest.SET_CURRENT_MAP: Call(SET_CURRENT_MAP_REQUEST),
    }
)


class _Named(Protocol):
    @property
    def key_length(self) -> int: ...
    @property
    def key(self) -> bytes: ...


def key_name(message: _Named) -> bytes:
    """Return the key in a message.  Raises BadMessageError if its length exceeds 256."""
    if message.key_length > KEY_SIZE:
        raise BadMessageError(f"key of {message.key_length} bytes, at most {KEY_SIZE} fit")
    return message.key[: message.key_length]


class StoredValue(NamedTuple):
    """A value in a notification: its `ValueType` and bytes, or 0 and b"" if there is no value."""

    type: int
    data: bytes


class Notification(NamedTuple):
    """A decoded notification of a key change."""

    track_inst_handle: int
    key: bytes
    event: int
    new: StoredValue
    old: StoredValue


def pack_notification(notification: Notification) -> bytes:
    """Encode the NOTIFY event."""
    handle, key, event, new, old = notification
    head = NotifyEvent(
        id=CmapEvent.NOTIFY,
        size=NOTIFY_EVENT.size + len(new.data) + len(old.data),
        error=CsError.OK,
        track_inst_handle=handle,
        key_length=len(key),
        key=key,
        event=event,
        new_value_type=new.type,
        old_value_type=old.type,
        new_value_len=len(new.data),
        old_value_len=len(old.data),
    )
    return NOTIFY_EVENT.pack(head) + new.data + old.data


HANDLE = struct.Struct("<Q")


def split_notification(notification: Notification) -> tuple[bytes, bytes]:
    """Encode a notification as the bytes before and after the track's handle, which all tracks share."""
    packed = pack_notification(notification)
    start = NOTIFY_EVENT.offset_of("track_inst_handle")
    return packed[:start], packed[start + HANDLE.size :]


def unpack_notification(message: Buffer) -> Notification:
    """Decode the NOTIFY event.  Raises BadMessageError or ShortBufferError."""
    head = NOTIFY_EVENT.unpack(message)
    new = payload(message, NOTIFY_EVENT.size, head.new_value_len)
    old = payload(message, NOTIFY_EVENT.size + head.new_value_len, head.old_value_len)
    return Notification(
        head.track_inst_handle,
        key_name(head),
        head.event,
        StoredValue(head.new_value_type, new),
        StoredValue(head.old_value_type, old),
    )
