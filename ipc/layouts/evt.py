"""The event service on the border: ids, structures, and what follows them (SA Forum B.01.01, saEvt).

A connection is what programs call an event service handle.  An open channel is known by a number that the
client chooses, any that is not in use on this connection; a library that gives up waiting for CHANNEL_OPEN
sends CHANNEL_ABANDON for the same number, and nothing is left behind.

Events wait in the executive, the most urgent first, until the program asks for them: AVAILABLE says that
there are some, and is said again after every EVENTS_TAKE that leaves some behind.

What the client library checks, because only it can: pointers that are NULL, handles, versions, callbacks
that are missing (INIT), time-outs, names that are longer than their field (INVALID_PARAM).  Everything else
is decided in the executive.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum, IntFlag
from types import MappingProxyType
from typing import Annotated, Final

from aisexec_ipc.layout import I64, U8, U16, U32, U64, Buffer, Layout, Nested, ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError, Call
from aisexec_ipc.layouts.headers import REQUEST_HEADER, WideI32
from aisexec_ipc.layouts.sa import NAME_MAX, SA_NAME, SaName
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME: Final = "evt"

EVENT_DATA_MAX: Final = 65536
"""Bytes of an event's data (SA_EVT_DATA_MAX_LEN)."""

PATTERNS_MAX: Final = 1024
"""Patterns of an event, and filters of a subscription ..."""

PATTERN_BYTES_MAX: Final = 65536
"""... and the bytes of all of them together."""

EVENT_ID_LOST: Final = 1
"""Events were lost because the program did not take them in time (SA_EVT_EVENTID_LOST)."""

EVENT_ID_RESERVED_MAX: Final = 1000
"""No event that was published has an id up to this one."""

LOST_PATTERN: Final = b"SA_EVT_LOST_EVENT_PATTERN\0"
"""The only pattern of such a notice: SA_EVT_LOST_EVENT with its NUL, as OpenAIS has it."""


class EvtRequest(IntEnum):
    """Ids of requests, and of their responses."""

    CHANNEL_OPEN = 0
    CHANNEL_OPEN_ASYNC = 1
    CHANNEL_CLOSE = 2
    CHANNEL_ABANDON = 3
    CHANNEL_UNLINK = 4
    PUBLISH = 5
    SUBSCRIBE = 6
    UNSUBSCRIBE = 7
    RETENTION_TIME_CLEAR = 8
    EVENTS_TAKE = 9
    PUBLISH_SILENTLY = 10
    LIMIT_GET = 11


class EvtNotice(IntEnum):
    """Ids of what the executive says unasked."""

    CHANNEL_OPENED = 0
    AVAILABLE = 1


class EvtOpenFlag(IntFlag):
    """SaEvtChannelOpenFlagsT."""

    PUBLISHER = 1
    SUBSCRIBER = 2
    CREATE = 4


class EvtPriority(IntEnum):
    """SaEvtEventPriorityT: any number from one to the other."""

    HIGHEST = 0
    LOWEST = 3


class EvtFilterType(IntEnum):
    """SaEvtEventFilterTypeT."""

    PREFIX = 1
    SUFFIX = 2
    EXACT = 3
    PASS_ALL = 4


class EvtOpenRequest(NamedTuple):
    """CHANNEL_OPEN is answered when the channel is open, with a header only.

    CHANNEL_OPEN_ASYNC is answered at once, with an error when an argument is wrong; if it is OK the rest
    comes as CHANNEL_OPENED with the same `invocation`, which the other one ignores.
    """

    id: WideI32
    size: WideI32
    channel: U64
    invocation: U64
    flags: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class EvtChannelRequest(NamedTuple):
    """CHANNEL_CLOSE, answered with a header, and CHANNEL_ABANDON, which is not answered."""

    id: WideI32
    size: WideI32
    channel: U64


class EvtUnlinkRequest(NamedTuple):
    """CHANNEL_UNLINK; answered with a header."""

    id: WideI32
    size: WideI32
    name: Annotated[SaName, Nested(SA_NAME)]


class EvtEvent(NamedTuple):
    """An event; behind it the sizes of its patterns (32 bits each), publisher's name, patterns, data.

    Times are in nanoseconds.  In PUBLISH time and node are ignored: the executive sets them.
    """

    event_id: U64
    publish_time: I64
    retention_time: I64
    publisher_node: U32
    patterns: U32
    pattern_bytes: U32
    data_size: U32
    publisher_size: U16
    priority: U8


EVT_EVENT = Layout(EvtEvent, align=0)


class EvtPublishRequest(NamedTuple):
    """PUBLISH; the rest of the event follows.

    PUBLISH_SILENTLY is not answered, so its event must have the next of the ids that are reserved for this
    connection, and no retention time, for which there may be no room.  PUBLISH may use one, or leave it 0.
    """

    id: WideI32
    size: WideI32
    channel: U64
    event: Annotated[EvtEvent, Nested(EVT_EVENT)]


class EvtPublishResponse(NamedTuple):
    """The event is on its way to all nodes; so many ids behind its own are reserved for this connection."""

    id: WideI32
    size: WideI32
    error: WideI32
    event_id: U64
    reserved: U32


class EvtFilter(NamedTuple):
    """Bytes that the pattern in the same place is compared with, and how."""

    type: U32
    size: U32


EVT_FILTER = Layout(EvtFilter, align=0)


class EvtSubscribeRequest(NamedTuple):
    """SUBSCRIBE; `filters` structures EvtFilter follow, then the bytes of all of them."""

    id: WideI32
    size: WideI32
    channel: U64
    subscription: U32
    filters: U32


class EvtUnsubscribeRequest(NamedTuple):
    """UNSUBSCRIBE; answered with a header."""

    id: WideI32
    size: WideI32
    channel: U64
    subscription: U32


class EvtClearRequest(NamedTuple):
    """RETENTION_TIME_CLEAR; answered with a header."""

    id: WideI32
    size: WideI32
    channel: U64
    event_id: U64


class EvtTakeRequest(NamedTuple):
    """EVENTS_TAKE: at most so many events, and no more bytes unless the first one alone has more.

    Who unsubscribes while it has events of that subscription drops them.  Events that others could want then
    come alone: of a channel with several subscriptions, and retained ones, for later subscriptions.
    """

    id: WideI32
    size: WideI32
    events: U32
    bytes: U32


class EvtTakeResponse(NamedTuple):
    """`events` times a structure EvtDelivery, the event behind it, and zeros up to a multiple of 8."""

    id: WideI32
    size: WideI32
    error: WideI32
    events: U32


class EvtLimitResponse(NamedTuple):
    """LIMIT_GET: how many channels programs of this node may create.  The other limits are constants."""

    id: WideI32
    size: WideI32
    error: WideI32
    channels: U64


class EvtDelivery(NamedTuple):
    """For which subscription on which open channel; `size` counts the event that follows."""

    channel: U64
    subscription: U32
    size: U32


class EvtOpenedNotice(NamedTuple):
    """CHANNEL_OPENED: what came of CHANNEL_OPEN_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    channel: U64
    invocation: U64


EVT_OPEN_REQUEST = Layout(EvtOpenRequest, align=0)
EVT_CHANNEL_REQUEST = Layout(EvtChannelRequest, align=0)
EVT_UNLINK_REQUEST = Layout(EvtUnlinkRequest, align=0)
EVT_PUBLISH_REQUEST = Layout(EvtPublishRequest, align=0)
EVT_PUBLISH_RESPONSE = Layout(EvtPublishResponse, align=0)
EVT_SUBSCRIBE_REQUEST = Layout(EvtSubscribeRequest, align=0)
EVT_UNSUBSCRIBE_REQUEST = Layout(EvtUnsubscribeRequest, align=0)
EVT_CLEAR_REQUEST = Layout(EvtClearRequest, align=0)
EVT_TAKE_REQUEST = Layout(EvtTakeRequest, align=0)
EVT_TAKE_RESPONSE = Layout(EvtTakeResponse, align=0)
EVT_LIMIT_RESPONSE = Layout(EvtLimitResponse, align=0)
EVT_DELIVERY = Layout(EvtDelivery, align=0)
EVT_OPENED_NOTICE = Layout(EvtOpenedNotice, align=0)


CALLS = MappingProxyType(
    {
        EvtRequest.CHANNEL_OPEN: Call(EVT_OPEN_REQUEST, flow_control=True),
        EvtRequest.CHANNEL_OPEN_ASYNC: Call(EVT_OPEN_REQUEST, flow_control=True),
        EvtRequest.CHANNEL_CLOSE: Call(EVT_CHANNEL_REQUEST),
        EvtRequest.CHANNEL_ABANDON: Call(EVT_CHANNEL_REQUEST, answered=False),
        EvtRequest.CHANNEL_UNLINK: Call(EVT_UNLINK_REQUEST, flow_control=True),
        EvtRequest.PUBLISH: Call(EVT_PUBLISH_REQUEST, flow_control=True),
        EvtRequest.SUBSCRIBE: Call(EVT_SUBSCRIBE_REQUEST),
        EvtRequest.UNSUBSCRIBE: Call(EVT_UNSUBSCRIBE_REQUEST),
        EvtRequest.RETENTION_TIME_CLEAR: Call(EVT_CLEAR_REQUEST, flow_control=True),
        EvtRequest.EVENTS_TAKE: Call(EVT_TAKE_REQUEST),
        EvtRequest.PUBLISH_SILENTLY: Call(EVT_PUBLISH_REQUEST, flow_control=True, answered=False),
        EvtRequest.LIMIT_GET: Call(REQUEST_HEADER),
    }
)


def is_within_limits(head: EvtEvent) -> bool:
    """Are its sizes and numbers such that it may be published?"""
    return (
        head.patterns <= PATTERNS_MAX
        and head.pattern_bytes <= PATTERN_BYTES_MAX
        and head.data_size <= EVENT_DATA_MAX
        and head.publisher_size <= NAME_MAX
    )


def event_size(head: EvtEvent) -> int:
    """Bytes of an event with all that follows its head."""
    return EVT_EVENT.size + 4 * head.patterns + head.publisher_size + head.pattern_bytes + head.data_size


def pack_event_tail(patterns: Sequence[bytes], publisher: bytes, data: Buffer) -> bytes:
    """What follows the head."""
    sizes = struct.pack(f"<{len(patterns)}I", *map(len, patterns))
    return b"".join((sizes, publisher, *patterns, data))


def check_patterns(tail: Buffer, head: EvtEvent) -> tuple[int, ...]:
    """The sizes of the patterns at the beginning of what follows a head; BadMessageError when these
    contradict one another."""
    try:
        sizes = struct.unpack_from(f"<{head.patterns}I", tail)
    except struct.error:
        raise ShortBufferError(f"{head.patterns} patterns in {len(tail)} bytes") from None
    if sum(sizes) != head.pattern_bytes:
        raise BadMessageError(f"patterns of {sum(sizes)} bytes, their event says {head.pattern_bytes}")
    return sizes


def unpack_patterns(event: Buffer, head: EvtEvent) -> list[bytes]:
    """The patterns of an event that begins the buffer; errors as `check_patterns`."""
    start = EVT_EVENT.size
    sizes = check_patterns(memoryview(event)[start:], head)
    return list(_cut(event, start + 4 * head.patterns + head.publisher_size, sizes))


def unpack_publisher(event: Buffer, head: EvtEvent) -> bytes:
    """The publisher's name of an event that begins the buffer."""
    start = EVT_EVENT.size + 4 * head.patterns
    return bytes(event[start : start + head.publisher_size])


def unpack_data(event: Buffer, head: EvtEvent) -> bytes:
    """The data of an event that begins the buffer."""
    end = event_size(head)
    return bytes(event[end - head.data_size : end])


def pack_filters(filters: Sequence[tuple[int, bytes]]) -> bytes:
    """What follows SUBSCRIBE: types and bytes to compare with."""
    heads = (EVT_FILTER.pack(EvtFilter(kind, len(pattern))) for kind, pattern in filters)
    return b"".join((*heads, *(pattern for _, pattern in filters)))


def unpack_filters(request: Buffer, count: int) -> list[tuple[int, bytes]]:
    """The filters of a SUBSCRIBE; BadMessageError when they contradict its size."""
    start = EVT_SUBSCRIBE_REQUEST.size
    if count > PATTERNS_MAX:
        raise BadMessageError(f"{count} filters, limit {PATTERNS_MAX}")
    heads = [EVT_FILTER.unpack(request, start + n * EVT_FILTER.size) for n in range(count)]
    start += count * EVT_FILTER.size
    if start + sum(head.size for head in heads) != len(request):
        raise BadMessageError(f"{count} filters that do not fill a request of {len(request)} bytes")
    patterns = _cut(request, start, [head.size for head in heads])
    return [(head.type, pattern) for head, pattern in zip(heads, patterns, strict=True)]


def unpack_taken(response: Buffer) -> Iterator[tuple[EvtDelivery, memoryview]]:
    """The deliveries in the answer to EVENTS_TAKE, each with its event."""
    view = memoryview(response)
    offset = EVT_TAKE_RESPONSE.size
    for _ in range(EVT_TAKE_RESPONSE.unpack(response).events):
        delivery = EVT_DELIVERY.unpack(view, offset)
        offset += EVT_DELIVERY.size
        if offset + delivery.size > len(view):
            raise ShortBufferError(f"event of {delivery.size} bytes at {offset} of {len(view)}")
        yield delivery, view[offset : offset + delivery.size]
        offset += -(-delivery.size // 8) * 8


def _cut(buffer: Buffer, start: int, sizes: Sequence[int]) -> Iterator[bytes]:
    for size in sizes:
        yield bytes(buffer[start : start + size])
        start += size
