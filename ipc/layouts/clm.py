"""The IPC messages of the cluster membership service (SA Forum B.01.01, saClm)."""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from types import MappingProxyType
from typing import Annotated, Final

from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import U32, U64, Buffer, Chars, Layout, Nested, ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError, Call
from aisexec_ipc.layouts.headers import REQUEST_HEADER, WideI32, WideU32
from aisexec_ipc.layouts.sa import SA_NAME, SaName, Time
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME: Final = "clm"

LOCAL_NODE_ID: Final = 0xFFFFFFFF
"""The node id that stands for the local node (SA_CLM_LOCAL_NODE_ID)."""

ADDRESS_MAX: Final = 64
"""The maximum length of an address in bytes (SA_CLM_MAX_ADDRESS_LENGTH)."""

NOTIFICATIONS_MAX: Final = 768
"""The maximum length of a notification list: all members, and as many nodes that left."""

ANY_NUMBER: Final = 0xFFFFFFFF
"""The `room` value of a caller that accepts any number of notifications."""


class ClmRequest(IntEnum):
    """The request ids.  A response has the id of its request."""

    TRACK = 0
    TRACK_STOP = 1
    NODE_GET = 2
    NODE_GET_ASYNC = 3


class ClmEvent(IntEnum):
    """The ids of the events that the daemon sends to the library."""

    TRACK = 0
    NODE_GET = 1


class ClmAddressFamily(IntEnum):
    """The address family of a node (SaClmNodeAddressFamilyT)."""

    INET = 1
    INET6 = 2


class ClmChange(IntEnum):
    """The change in a node's membership (SaClmClusterChangesT)."""

    NO_CHANGE = 1
    JOINED = 2
    LEFT = 3
    RECONFIGURED = 4


class ClmNode(NamedTuple):
    """A cluster node (SaClmClusterNodeT).  The address is text, and unknown values are 0."""

    boot_timestamp: Time
    initial_view_number: U64
    nodeid: U32
    member: U32
    address_family: U32
    address_length: U32
    address: Annotated[bytes, Chars(ADDRESS_MAX)]
    name: Annotated[SaName, Nested(SA_NAME)]


CLM_NODE = Layout(ClmNode, align=0)


class ClmNotification(NamedTuple):
    """A node and the change in its membership (SaClmClusterNotificationT)."""

    node: Annotated[ClmNode, Nested(CLM_NODE)]
    change: U32


class ClmTrackRequest(NamedTuple):
    """The TRACK request, with SA_TRACK_* flags.

    `room` is the number of notifications that the caller can take.  With 0, they are sent as an event.
    """

    id: WideI32
    size: WideI32
    flags: U32
    room: U32


class ClmTrackResponse(NamedTuple):
    """The response to TRACK, followed by the notifications.  With NO_SPACE, only the member count is set."""

    id: WideI32
    size: WideI32
    error: WideI32
    view_number: U64
    notification_count: U32
    member_count: U32


class ClmTrackStopResponse(NamedTuple):
    """The response to TRACK_STOP.  The library drops TRACK events up to `last_number`."""

    id: WideI32
    size: WideI32
    error: WideI32
    last_number: U64


class ClmNodeGetRequest(NamedTuple):
    id: WideI32
    size: WideI32
    nodeid: WideU32


class ClmNodeGetResponse(NamedTuple):
    id: WideI32
    size: WideI32
    error: WideI32
    node: Annotated[ClmNode, Nested(CLM_NODE)]


class ClmNodeGetAsyncRequest(NamedTuple):
    id: WideI32
    size: WideI32
    invocation: U64
    nodeid: WideU32


class ClmTrackEvent(NamedTuple):
    """The TRACK event, followed by the notifications.  Each client's events are numbered from 1."""

    id: WideI32
    size: WideI32
    error: WideI32
    number: U64
    view_number: U64
    notification_count: U32
    member_count: U32


class ClmNodeGetEvent(NamedTuple):
    """The result of NODE_GET_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    invocation: U64
    node: Annotated[ClmNode, Nested(CLM_NODE)]


CLM_NOTIFICATION = Layout(ClmNotification, align=0)
CLM_TRACK_REQUEST = Layout(ClmTrackRequest, align=0)
CLM_TRACK_RESPONSE = Layout(ClmTrackResponse, align=0)
CLM_TRACK_STOP_RESPONSE = Layout(ClmTrackStopResponse, align=0)
CLM_NODE_GET_REQUEST = Layout(ClmNodeGetRequest, align=0)
CLM_NODE_GET_RESPONSE = Layout(ClmNodeGetResponse, align=0)
CLM_NODE_GET_ASYNC_REQUEST = Layout(ClmNodeGetAsyncRequest, align=0)
CLM_TRACK_EVENT = Layout(ClmTrackEvent, align=0)
CLM_NODE_GET_EVENT = Layout(ClmNodeGetEvent, align=0)

CALLS = MappingProxyType(
    {
        ClmRequest.TRACK: Call(CLM_TRACK_REQUEST, needs_sync=True),
        ClmRequest.TRACK_STOP: Call(REQUEST_HEADER),
        ClmRequest.NODE_GET: Call(CLM_NODE_GET_REQUEST, needs_sync=True),
        ClmRequest.NODE_GET_ASYNC: Call(CLM_NODE_GET_ASYNC_REQUEST, needs_sync=True),
    }
)

NO_NODE = ClmNode(0, 0, 0, 0, 0, 0, b"", SaName(0, b""))
"""The placeholder node in an error response."""


def pack_track_response(
    error: CsError, view_number: int, member_count: int, notifications: Sequence[ClmNotification] = ()
) -> bytes:
    items = _pack(notifications)
    size = CLM_TRACK_RESPONSE.size + len(items)
    head = ClmTrackResponse(
        ClmRequest.TRACK, size, error, view_number, len(notifications), member_count
    )
    return CLM_TRACK_RESPONSE.pack(head) + items


def pack_track_event(
    number: int, view_number: int, member_count: int, notifications: Sequence[ClmNotification]
) -> bytes:
    items = _pack(notifications)
    head = ClmTrackEvent(
        id=ClmEvent.TRACK,
        size=CLM_TRACK_EVENT.size + len(items),
        error=CsError.OK,
        number=number,
        view_number=view_number,
        notification_count=len(notifications),
        member_count=member_count,
    )
    return CLM_TRACK_EVENT.pack(head) + items


def _pack(notifications: Sequence[ClmNotification]) -> bytes:
    return b"".join(map(CLM_NOTIFICATION.pack, notifications))


def unpack_notifications(message: Buffer, offset: int, count: int) -> tuple[ClmNotification, ...]:
    """Decode `count` notifications at `offset`.  Raises BadMessageError or ShortBufferError."""
    if count > NOTIFICATIONS_MAX:
        raise BadMessageError(f"list of {count} notifications, at most {NOTIFICATIONS_MAX} allowed")
    end = offset + count * CLM_NOTIFICATION.size
    if end > len(message):
        raise ShortBufferError(f"{count} notifications end at {end}, message at {len(message)}")
    return tuple(CLM_NOTIFICATION.unpack(message, at) for at in range(offset, end, CLM_NOTIFICATION.size))
