"""The IPC messages of the event service (SA Forum B.01.01, saEvt).

One connection corresponds to one event service handle.  The client chooses an unused number for each channel
that it opens.  If it stops waiting for CHANNEL_OPEN, it sends CHANNEL_ABANDON for that number, so nothing
leaks.

The daemon queues events by priority until the client fetches them.  It sends AVAILABLE when there are events,
and again after every EVENTS_TAKE that leaves some in the queue.

The client library checks what only it can: NULL pointers, handles, versions, missing callbacks (INIT),
timeouts, and names longer than their field (INVALID_PARAM).  The daemon checks everything else.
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
"""The maximum size of an event's data in bytes (SA_EVT_DATA_MAX_LEN)."""

PATTERNS_MAX: Final = 1024
"""The maximum number of patterns in an event, and of filters in a subscription."""

PATTERN_BYTES_MAX: Final = 65536
"""The maximum total size of an event's patterns or a subscription's filters."""

EVENT_ID_LOST: Final = 1
"""The id of the notice that the client may have missed events (SA_EVT_EVENTID_LOST)."""

LOST_IN_PARTITION: Final = 0
"""The `publisher_node` of that notice after a merge.  After an overflow, it is the client's own node."""

EVENT_ID_RESERVED_MAX: Final = 1000
"""Ids up to this one are reserved, and are never given to a published event."""

LOST_PATTERN: Final = b"SA_EVT_LOST_EVENT_PATTERN\0"
"""The only pattern of a lost-event notice: SA_EVT_LOST_EVENT with its NUL, as in OpenAIS."""


class EvtRequest(IntEnum):
    """The request ids.  A response has the id of its request."""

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
    """The ids of the notices that the daemon sends without a request."""

    CHANNEL_OPENED = 0
    AVAILABLE = 1


class EvtOpenFlag(IntFlag):
    """The flags for opening a channel (SaEvtChannelOpenFlagsT)."""

    PUBLISHER = 1
    SUBSCRIBER = 2
    CREATE = 4


class EvtPriority(IntEnum):
    """The bounds of an event's priority (SaEvtEventPriorityT).  The values in between are valid too."""

    HIGHEST = 0
    LOWEST = 3


class EvtFilterType(IntEnum):
    """How a filter is compared with a pattern (SaEvtEventFilterTypeT)."""

    PREFIX = 1
    SUFFIX = 2
    EXACT = 3
    PASS_ALL = 4


class EvtOpenRequest(NamedTuple):
    """The CHANNEL_OPEN and CHANNEL_OPEN_ASYNC requests.

    CHANNEL_OPEN is answered with a header when the channel is open, and ignores `invocation`.
    CHANNEL_OPEN_ASYNC is answered at once; unless an argument is invalid, CHANNEL_OPENED with `invocation`
    follows.
    """

    id: WideI32
    size: WideI32
    channel: U64
    invocation: U64
    flags: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class EvtChannelRequest(NamedTuple):
    """The CHANNEL_CLOSE request, answered with a header, and CHANNEL_ABANDON, which has no response."""

    id: WideI32
    size: WideI32
    channel: U64


class EvtUnlinkRequest(NamedTuple):
    """The CHANNEL_UNLINK request.  The response is a header."""

    id: WideI32
    size: WideI32
    name: Annotated[SaName, Nested(SA_NAME)]


class EvtEvent(NamedTuple):
    """An event header, followed by the 32-bit pattern sizes, the publisher's name, the patterns and the data.

    Times are in nanoseconds.  In PUBLISH, the daemon overwrites `publish_time` and `publisher_node`.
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
    """The PUBLISH and PUBLISH_SILENTLY requests, followed by the rest of the event.

    PUBLISH_SILENTLY has no response, so its event must use the connection's next reserved id, and must not be
    retained, which could fail.  PUBLISH may use a reserved id or 0.
    """

    id: WideI32
    size: WideI32
    channel: U64
    event: Annotated[EvtEvent, Nested(EVT_EVENT)]


class EvtPublishResponse(NamedTuple):
    """The response to PUBLISH.  The `reserved` ids after `event_id` are reserved for this connection.

    They replace its previous reserve, unless `reserved` is 0.  The libraries wait for this response or that
    to LIMIT_GET after 256 KiB of events, so that they stay close to the daemon.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    event_id: U64
    reserved: U32


class EvtFilter(NamedTuple):
    """The comparison type and the size of one filter in a SUBSCRIBE request."""

    type: U32
    size: U32


EVT_FILTER = Layout(EvtFilter, align=0)


class EvtSubscribeRequest(NamedTuple):
    """The SUBSCRIBE request, followed by `filters` EvtFilter structures and then the bytes of all filters."""

    id: WideI32
    size: WideI32
    channel: U64
    subscription: U32
    filters: U32


class EvtUnsubscribeRequest(NamedTuple):
    """The UNSUBSCRIBE request.  The response is a header."""

    id: WideI32
    size: WideI32
    channel: U64
    subscription: U32


class EvtClearRequest(NamedTuple):
    """The RETENTION_TIME_CLEAR request.  The response is a header."""

    id: WideI32
    size: WideI32
    channel: U64
    event_id: U64


class EvtTakeRequest(NamedTuple):
    """The EVENTS_TAKE request for at most `events` events and `bytes` bytes.  The first event may be larger.

    A client that unsubscribes drops the events that it has fetched for that subscription.  So events that
    another subscription could want are returned one at a time: retained events, and those of a channel with
    several subscriptions.
    """

    id: WideI32
    size: WideI32
    events: U32
    bytes: U32


class EvtTakeResponse(NamedTuple):
    """The response to EVENTS_TAKE, followed by `events` pairs of EvtDelivery and event, padded to 8 bytes."""

    id: WideI32
    size: WideI32
    error: WideI32
    events: U32


class EvtLimitResponse(NamedTuple):
    """The response to LIMIT_GET, with this node's limit on channels.  The other limits are constants."""

    id: WideI32
    size: WideI32
    error: WideI32
    channels: U64


class EvtDelivery(NamedTuple):
    """The channel and subscription that an event is delivered for.  The event of `size` bytes follows."""

    channel: U64
    subscription: U32
    size: U32


class EvtOpenedNotice(NamedTuple):
    """The CHANNEL_OPENED notice, with the result of CHANNEL_OPEN_ASYNC."""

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
    """Return whether an event's sizes and counts are within the limits for publishing."""
    return (
        head.patterns <= PATTERNS_MAX
        and head.pattern_bytes <= PATTERN_BYTES_MAX
        and head.data_size <= EVENT_DATA_MAX
        and head.publisher_size <= NAME_MAX
    )


def event_size(head: EvtEvent) -> int:
    """Return the total size of an event, including its header."""
    return EVT_EVENT.size + 4 * head.patterns + head.publisher_size + head.pattern_bytes + head.data_size


def pack_event_tail(patterns: Sequence[bytes], publisher: bytes, data: Buffer) -> bytes:
    """Encode the part of an event that follows its header."""
    sizes = struct.pack(f"<{len(patterns)}I", *map(len, patterns))
    return b"".join((sizes, publisher, *patterns, data))


def check_patterns(tail: Buffer, head: EvtEvent) -> tuple[int, ...]:
    """Return the pattern sizes at the start of `tail`.  Raises BadMessageError if they contradict `head`."""
    try:
        sizes = struct.unpack_from(f"<{head.patterns}I", tail)
    except struct.error:
        raise ShortBufferError(f"{head.patterns} patterns in {len(tail)} bytes") from None
    if sum(sizes) != head.pattern_bytes:
        raise BadMessageError(f"patterns of {sum(sizes)} bytes, their event says {head.pattern_bytes}")
    return sizes


def unpack_patterns(event: Buffer, head: EvtEvent) -> list[bytes]:
    """Decode the patterns of the event at the start of the buffer.  Raises the errors of `check_patterns`."""
    start = EVT_EVENT.size
    sizes = check_patterns(memoryview(event)[start:], head)
    return list(_cut(event, start + 4 * head.patterns + head.publisher_size, sizes))


def unpack_publisher(event: Buffer, head: EvtEvent) -> bytes:
    """Return the publisher's name of the event at the start of the buffer."""
    start = EVT_EVENT.size + 4 * head.patterns
    return bytes(event[start : start + head.publisher_size])


def unpack_data(event: Buffer, head: EvtEvent) -> bytes:
    """Return the data of the event at the start of the buffer."""
    end = event_size(head)
    return bytes(event[end - head.data_size : end])


def pack_filters(filters: Sequence[tuple[int, bytes]]) -> bytes:
    """Encode the filters of a SUBSCRIBE request from (type, bytes) pairs."""
    heads = (EVT_FILTER.pack(EvtFilter(kind, len(pattern))) for kind, pattern in filters)
    return b"".join((*heads, *(pattern for _, pattern in filters)))


def are_filters_within_limits(count: int, request_size: int) -> bool:
    """Return whether a SUBSCRIBE request of this size, with `count` filters, is within the limits."""
    pattern_bytes = request_size - EVT_SUBSCRIBE_REQUEST.size - count * EVT_FILTER.size
    return count <= PATTERNS_MAX and pattern_bytes <= PATTERN_BYTES_MAX


def unpack_filters(request: Buffer, count: int) -> list[tuple[int, bytes]]:
    """Decode the filters of a SUBSCRIBE request.  Raises BadMessageError if they contradict its size."""
    assert count <= PATTERNS_MAX, "the caller checks are_filters_within_limits"
    start = EVT_SUBSCRIBE_REQUEST.size
    heads = [EVT_FILTER.unpack(request, start + n * EVT_FILTER.size) for n in range(count)]
    start += count * EVT_FILTER.size
    if start + sum(head.size for head in heads) != len(request):
        raise BadMessageError(f"{count} filters that do not fill a request of {len(request)} bytes")
    patterns = _cut(request, start, [head.size for head in heads])
    return [(head.type, pattern) for head, pattern in zip(heads, patterns, strict=True)]


def unpack_taken(response: Buffer) -> Iterator[tuple[EvtDelivery, memoryview]]:
    """Decode the response to EVENTS_TAKE into pairs of delivery and event."""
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
