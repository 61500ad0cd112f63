"""The IPC messages of the message queue service (SA Forum B.03.01, saMsg).

The client chooses the number of each queue that it opens.  If it stops waiting for QUEUE_OPEN, it closes that
number, so nothing leaks.

If no message is available, the response to GET or SEND_RECEIVE carries a ticket.  The client then sends WAIT
with the ticket on another connection, so that this one stays free for other threads.  A ticket is valid for
one WAIT from the same process.  No message leaves the queue before the WAIT arrives.

The client library checks what only it can: NULL pointers, handles, versions, missing callbacks (INIT),
timeouts that must be positive, that creation attributes are given if and only if CREATE is set, and names
that are empty or too long (INVALID_PARAM).  The daemon checks everything else.  saMsgMetadataSizeGet returns
0, because only data counts towards a queue's capacity.

Variable parts follow their structure without padding.  An error response may end after its header, unless its
structure says otherwise.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from enum import IntEnum, IntFlag
from types import MappingProxyType
from typing import Annotated, Final

from aisexec_ipc.layout import I64, U8, U16, U32, U64, Array, Buffer, Layout, Nested
from aisexec_ipc.layouts.calls import Call, payload
from aisexec_ipc.layouts.headers import RESPONSE_HEADER, WideI32
from aisexec_ipc.layouts.sa import SA_NAME, SaName
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME: Final = "msg"

DATA_MAX: Final = 1_000_000
"""The maximum size of a message in bytes.  The msg section of corosync.conf can lower it."""

ANY_SIZE: Final = 2**64 - 1
"""The `room` value of a caller that accepts a message of any size."""

ANY_NUMBER: Final = 0xFFFFFFFF
"""The `room` value of a caller that accepts any number of notifications."""

PRIORITIES: Final = 4
"""The number of priorities.  Priority 0 is the highest and 3 the lowest."""


class MsgRequest(IntEnum):
    """The request ids.  A response has the id of its request."""

    QUEUE_OPEN = 0
    QUEUE_OPEN_ASYNC = 1
    QUEUE_CLOSE = 2
    STATUS_GET = 3
    RETENTION_TIME_SET = 4
    QUEUE_UNLINK = 5
    GROUP_CREATE = 6
    GROUP_INSERT = 7
    GROUP_REMOVE = 8
    GROUP_DELETE = 9
    GROUP_TRACK = 10
    GROUP_TRACK_STOP = 11
    SEND = 12
    SEND_ASYNC = 13
    SEND_RECEIVE = 14
    GET = 15
    CANCEL = 16
    WAIT = 17
    REPLY = 18
    REPLY_ASYNC = 19
    THRESHOLDS_SET = 20
    THRESHOLDS_GET = 21
    LIMIT_GET = 22
    LIST = 23
    LIST_GROUPS = 24
    BROWSE = 25
    PURGE = 26
    GIVE_UP = 27
    GET_MANY = 28


class MsgNotice(IntEnum):
    """The ids of the notices that the daemon sends without a request."""

    OPENED = 0
    GROUP_CHANGED = 1
    DELIVERED = 2
    RECEIVED = 3
    GROUP_DELETED = 4
    """Libraries before release 1.11.0 skip it. They would report a GROUP_CHANGED with an error as OK."""


DEFAULT_RETENTION: Final = 3600 * 10**9 + 1
"""The retention time, in nanoseconds, of a queue whose creator has chosen none: an hour if it is empty.

The odd nanosecond tells it from a chosen hour. A flag could not do that, because each later open is
compared with the flags, also with those in old journals.
"""


class MsgCreationFlag(IntFlag):
    """The flags for creating a queue (SaMsgQueueCreationFlagsT)."""

    PERSISTENT = 1


class MsgOpenFlag(IntFlag):
    """The flags for opening a queue (SaMsgQueueOpenFlagsT)."""

    CREATE = 1
    RECEIVE_CALLBACK = 2
    EMPTY = 4
    DURABLE = 8
    """The queue survives a power failure.  This flag is an aisexec extension."""


class MsgAckFlag(IntFlag):
    """Whether the sender of an asynchronous message wants a DELIVERED notice (SaMsgAckFlagsT)."""

    DELIVERED = 1


class MsgPolicy(IntEnum):
    """Selects the queues of a group that receive a message (SaMsgQueueGroupPolicyT)."""

    ROUND_ROBIN = 1
    LOCAL_ROUND_ROBIN = 2
    LOCAL_BEST_QUEUE = 3
    BROADCAST = 4


class MsgChange(IntEnum):
    """The change of a queue in a tracked group (SaMsgQueueGroupChangesT)."""

    NO_CHANGE = 1
    ADDED = 2
    REMOVED = 3
    STATE_CHANGED = 4


class MsgCapacity(IntEnum):
    """The capacity changes that are published on the event channel `msg` (SaMsgMessageCapacityStatusT)."""

    QUEUE_REACHED = 1
    QUEUE_AVAILABLE = 2
    GROUP_REACHED = 3
    GROUP_AVAILABLE = 4


class MsgLimit(IntEnum):
    """The limits that LIMIT_GET can return (SaMsgLimitIdT)."""

    PRIORITY_AREA_SIZE = 1
    QUEUE_SIZE = 2
    NUM_QUEUES = 3
    NUM_QUEUE_GROUPS = 4
    NUM_QUEUES_PER_GROUP = 5
    MESSAGE_SIZE = 6
    REPLY_SIZE = 7


class MsgAttributes(NamedTuple):
    """Queue creation attributes (SaMsgQueueCreationAttributesT), in bytes per priority and nanoseconds."""

    area_sizes: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]
    retention_time: I64
    creation_flags: U32


class MsgUsage(NamedTuple):
    """A queue's capacity and usage for each priority (SaMsgQueueUsageT).  Sizes are in bytes."""

    area_sizes: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]
    used: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]
    messages: Annotated[tuple[int, ...], Array("I", PRIORITIES)]


class MsgThresholds(NamedTuple):
    """A queue's capacity thresholds in bytes (SaMsgQueueThresholdsT)."""

    reached: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]
    available: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]


class MsgMessage(NamedTuple):
    """A message header (SaMsgMessageT).  The sender's name and then the data follow the enclosing structure.

    `sender_size` is 0 if the sender gave no name.
    """

    type: U32
    version: U32
    data_size: U32
    sender_size: U16
    priority: U8


MSG_ATTRIBUTES = Layout(MsgAttributes, align=0)
MSG_USAGE = Layout(MsgUsage, align=0)
MSG_THRESHOLDS = Layout(MsgThresholds, align=0)
MSG_MESSAGE = Layout(MsgMessage, align=0)


class MsgOpenRequest(NamedTuple):
    """The QUEUE_OPEN and QUEUE_OPEN_ASYNC requests.  The attributes apply only with CREATE.

    QUEUE_OPEN is answered with a header when the queue is open.  QUEUE_OPEN_ASYNC is answered at once; unless
    an argument is invalid, OPENED follows with the result.
    """

    id: WideI32
    size: WideI32
    queue: U64
    attributes: Annotated[MsgAttributes, Nested(MSG_ATTRIBUTES)]
    open_flags: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgQueueRequest(NamedTuple):
    """The QUEUE_CLOSE, CANCEL and THRESHOLDS_GET requests.

    QUEUE_CLOSE, which may be sent while the open is pending, fails waiting calls with INTERRUPT.  CANCEL does
    the same without closing, or returns NOT_EXIST if no call waits.  Both are answered with a header, and
    THRESHOLDS_GET with MsgThresholdsResponse.
    """

    id: WideI32
    size: WideI32
    queue: U64


class MsgNameRequest(NamedTuple):
    """The requests that take only a name: STATUS_GET, QUEUE_UNLINK, PURGE, GROUP_DELETE and GROUP_TRACK_STOP.

    PURGE is answered with the number of discarded messages.  GROUP_TRACK_STOP is answered with the number of
    the group's last GROUP_CHANGED notice, up to which the library drops them.  STATUS_GET is answered with
    MsgStatusResponse, and the others with a header.
    """

    id: WideI32
    size: WideI32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgStatusResponse(NamedTuple):
    """The response to STATUS_GET. `close_time` is nanoseconds since 1970, or 0 if open or never opened."""

    id: WideI32
    size: WideI32
    error: WideI32
    retention_time: I64
    close_time: I64
    usage: Annotated[MsgUsage, Nested(MSG_USAGE)]
    creation_flags: U32


class MsgRetentionRequest(NamedTuple):
    """The RETENTION_TIME_SET request, in nanoseconds.  The response is a header."""

    id: WideI32
    size: WideI32
    queue: U64
    retention_time: I64


class MsgGroupCreateRequest(NamedTuple):
    """The GROUP_CREATE request.  The response is a header."""

    id: WideI32
    size: WideI32
    policy: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgMemberRequest(NamedTuple):
    """The GROUP_INSERT and GROUP_REMOVE requests.  The response is a header."""

    id: WideI32
    size: WideI32
    group: Annotated[SaName, Nested(SA_NAME)]
    queue: Annotated[SaName, Nested(SA_NAME)]


class MsgTrackRequest(NamedTuple):
    """The GROUP_TRACK request, with SA_TRACK_* flags.

    `room` is the number of notifications that the caller can take.  With 0, they are sent as an event.
    """

    id: WideI32
    size: WideI32
    flags: U32
    room: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgTrackResponse(NamedTuple):
    """The GROUP_TRACK response, followed by notifications. With NO_SPACE, only the members are counted."""

    id: WideI32
    size: WideI32
    error: WideI32
    notification_count: U32
    member_count: U32
    policy: U32


class MsgNotification(NamedTuple):
    """A queue and its change in a tracked group (SaMsgQueueGroupNotificationT)."""

    change: U32
    queue: Annotated[SaName, Nested(SA_NAME)]


class MsgSendRequest(NamedTuple):
    """The SEND, SEND_ASYNC and SEND_RECEIVE requests.  `flags` is a MsgAckFlag.

    SEND is answered with a header when the message is in the queue.  SEND_ASYNC is answered after the first
    checks, and DELIVERED follows if the flag is set.  SEND_RECEIVE is answered with a ticket or an error.
    A SEND_ASYNC without the flag is handled and answered as a SEND if its queue may lack room.
    Only SEND_RECEIVE uses `timeout`, in nanoseconds, and `room`, the maximum size of the reply.
    """

    id: WideI32
    size: WideI32
    invocation: U64
    timeout: I64
    room: U64
    flags: U32
    message: Annotated[MsgMessage, Nested(MSG_MESSAGE)]
    destination: Annotated[SaName, Nested(SA_NAME)]


class MsgReplyRequest(NamedTuple):
    """The REPLY and REPLY_ASYNC requests.  They work as SEND and SEND_ASYNC, but address a sender id."""

    id: WideI32
    size: WideI32
    invocation: U64
    sender_id: U64
    flags: U32
    message: Annotated[MsgMessage, Nested(MSG_MESSAGE)]


class MsgGetRequest(NamedTuple):
    """The GET request, answered with MsgReceivedResponse.

    `timeout` is in nanoseconds; with 0 or less, an empty queue gives TIMEOUT at once.  `room` is the maximum
    data size that the caller can take.
    """

    id: WideI32
    size: WideI32
    queue: U64
    timeout: I64
    room: U64


class MsgGetManyRequest(NamedTuple):
    """The GET_MANY request for up to `most` messages that are available at once, possibly none.

    The response is a header, followed by one GET response per message.  A MSG_TIMEOUT may follow the request.
    If no message is available, the daemon may then respond with one GET response that has a ticket, and so
    save the client a GET.
    """

    id: WideI32
    size: WideI32
    queue: U64
    most: U64


class MsgWaitRequest(NamedTuple):
    """The WAIT and GIVE_UP requests for a ticket.

    WAIT is answered when a message arrives or the timeout expires.  GIVE_UP cancels the ticket, and fails a
    pending WAIT with INTERRUPT.  It is answered with a header, with NOT_EXIST if WAIT has already been
    answered, possibly with a message.
    """

    id: WideI32
    size: WideI32
    ticket: U64


class MsgReceivedResponse(NamedTuple):
    """A received message, followed by the sender's name and the data; or a `ticket` if there is none yet.

    The structure is complete even on an error.  With NO_SPACE, nothing follows, `message.data_size` is the
    room needed, and the message stays first in its queue.
    sender_id: the address for REPLY, or 0.
    sent: nanoseconds since the epoch by the sender's node.
    nodeid, serial: the message's id, which is the same if it is delivered again.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    ticket: U64
    sender_id: U64
    sent: I64
    serial: U64
    nodeid: U32
    message: Annotated[MsgMessage, Nested(MSG_MESSAGE)]


class MsgThresholdsRequest(NamedTuple):
    """The THRESHOLDS_SET request.  The response is a header."""

    id: WideI32
    size: WideI32
    queue: U64
    thresholds: Annotated[MsgThresholds, Nested(MSG_THRESHOLDS)]


class MsgThresholdsResponse(NamedTuple):
    """The response to THRESHOLDS_GET. Defaults are the area sizes for `reached` and 0 for `available`."""

    id: WideI32
    size: WideI32
    error: WideI32
    thresholds: Annotated[MsgThresholds, Nested(MSG_THRESHOLDS)]


class MsgLimitRequest(NamedTuple):
    """The LIMIT_GET request.  `limit` is a MsgLimit."""

    id: WideI32
    size: WideI32
    limit: U32


class MsgNumberResponse(NamedTuple):
    """The response to LIMIT_GET, PURGE and GROUP_TRACK_STOP."""

    id: WideI32
    size: WideI32
    error: WideI32
    number: U64


class MsgListRequest(NamedTuple):
    """The LIST and LIST_GROUPS requests for the next entries, after the `skip` that the client has.

    A Listing follows it.
    """

    id: WideI32
    size: WideI32
    skip: U32


class MsgListResponse(NamedTuple):
    """A page of a list, followed by `listed` structures.  A count of 0 ends the list.

    The structures are MsgListed for LIST, MsgMember for LIST_GROUPS, and MsgBrowsed for BROWSE.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    listed: U32


class MsgListed(NamedTuple):
    """A queue in the response to LIST.  See also MsgStatusResponse.

    oldest: when the oldest pending message was sent, or 0 if the queue is empty.
    nodeid, pid: the reader, or 0.
    waiting: the number of GET calls on this node that wait for a message.
    """

    retention_time: I64
    close_time: I64
    oldest: I64
    usage: Annotated[MsgUsage, Nested(MSG_USAGE)]
    creation_flags: U32
    nodeid: U32
    pid: U32
    waiting: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgMember(NamedTuple):
    """A group and one of its queues in a LIST_GROUPS response. An empty group has an empty queue name."""

    policy: U32
    group: Annotated[SaName, Nested(SA_NAME)]
    queue: Annotated[SaName, Nested(SA_NAME)]


class MsgBrowseRequest(NamedTuple):
    """The BROWSE request for a queue's next messages in delivery order, after the `skip` that the client has.

    The messages stay in the queue.  `data_bytes` limits the data returned for each.  A Listing follows it.
    """

    id: WideI32
    size: WideI32
    skip: U32
    data_bytes: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgBrowsed(NamedTuple):
    """A message in the response to BROWSE, followed by the sender's name and `shown` bytes of its data."""

    sender_id: U64
    sent: I64
    serial: U64
    nodeid: U32
    shown: U32
    message: Annotated[MsgMessage, Nested(MSG_MESSAGE)]


class MsgOpenedNotice(NamedTuple):
    """The OPENED notice, with the result of QUEUE_OPEN_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    queue: U64


class MsgGroupChangedNotice(NamedTuple):
    """The GROUP_CHANGED notice, followed by MsgNotification entries. `number` counts from 1 per client.

    GROUP_DELETED has the same layout, with the error NOT_EXIST and no entries.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    number: U64
    notification_count: U32
    member_count: U32
    policy: U32
    group: Annotated[SaName, Nested(SA_NAME)]


class MsgDeliveredNotice(NamedTuple):
    """The DELIVERED notice, with the result of SEND_ASYNC or REPLY_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    invocation: U64


class MsgReceivedNotice(NamedTuple):
    """The RECEIVED notice, sent for each message in a queue that was opened with RECEIVE_CALLBACK."""

    id: WideI32
    size: WideI32
    error: WideI32
    queue: U64


MSG_OPEN_REQUEST = Layout(MsgOpenRequest, align=0)
MSG_QUEUE_REQUEST = Layout(MsgQueueRequest, align=0)
MSG_NAME_REQUEST = Layout(MsgNameRequest, align=0)
MSG_STATUS_RESPONSE = Layout(MsgStatusResponse, align=0)
MSG_RETENTION_REQUEST = Layout(MsgRetentionRequest, align=0)
MSG_GROUP_CREATE_REQUEST = Layout(MsgGroupCreateRequest, align=0)
MSG_MEMBER_REQUEST = Layout(MsgMemberRequest, align=0)
MSG_TRACK_REQUEST = Layout(MsgTrackRequest, align=0)
MSG_TRACK_RESPONSE = Layout(MsgTrackResponse, align=0)
MSG_NOTIFICATION = Layout(MsgNotification, align=0)
MSG_SEND_REQUEST = Layout(MsgSendRequest, align=0)
MSG_REPLY_REQUEST = Layout(MsgReplyRequest, align=0)
MSG_GET_REQUEST = Layout(MsgGetRequest, align=0)
MSG_GET_MANY_REQUEST = Layout(MsgGetManyRequest, align=0)
MSG_WAIT_REQUEST = Layout(MsgWaitRequest, align=0)
MSG_RECEIVED_RESPONSE = Layout(MsgReceivedResponse, align=0)
MSG_THRESHOLDS_REQUEST = Layout(MsgThresholdsRequest, align=0)
MSG_THRESHOLDS_RESPONSE = Layout(MsgThresholdsResponse, align=0)
MSG_LIMIT_REQUEST = Layout(MsgLimitRequest, align=0)
MSG_NUMBER_RESPONSE = Layout(MsgNumberResponse, align=0)
MSG_LIST_REQUEST = Layout(MsgListRequest, align=0)
MSG_LIST_RESPONSE = Layout(MsgListResponse, align=0)
MSG_LISTED = Layout(MsgListed, align=0)
MSG_MEMBER = Layout(MsgMember, align=0)
MSG_BROWSE_REQUEST = Layout(MsgBrowseRequest, align=0)
MSG_BROWSED = Layout(MsgBrowsed, align=0)
MSG_OPENED_NOTICE = Layout(MsgOpenedNotice, align=0)
MSG_GROUP_CHANGED_NOTICE = Layout(MsgGroupChangedNotice, align=0)
MSG_DELIVERED_NOTICE = Layout(MsgDeliveredNotice, align=0)
MSG_RECEIVED_NOTICE = Layout(MsgReceivedNotice, align=0)

MSG_TIMEOUT: Final = struct.Struct("<q")
"""The nanoseconds for which a GET_MANY may wait."""

CALLS = MappingProxyType(
    {
        MsgRequest.QUEUE_OPEN: Call(MSG_OPEN_REQUEST),
        MsgRequest.QUEUE_OPEN_ASYNC: Call(MSG_OPEN_REQUEST),
        MsgRequest.QUEUE_CLOSE: Call(MSG_QUEUE_REQUEST),
        MsgRequest.STATUS_GET: Call(MSG_NAME_REQUEST),
        MsgRequest.RETENTION_TIME_SET: Call(MSG_RETENTION_REQUEST),
        MsgRequest.QUEUE_UNLINK: Call(MSG_NAME_REQUEST),
        MsgRequest.GROUP_CREATE: Call(MSG_GROUP_CREATE_REQUEST),
        MsgRequest.GROUP_INSERT: Call(MSG_MEMBER_REQUEST),
        MsgRequest.GROUP_REMOVE: Call(MSG_MEMBER_REQUEST),
        MsgRequest.GROUP_DELETE: Call(MSG_NAME_REQUEST),
        MsgRequest.GROUP_TRACK: Call(MSG_TRACK_REQUEST),
        MsgRequest.GROUP_TRACK_STOP: Call(MSG_NAME_REQUEST),
        MsgRequest.SEND: Call(MSG_SEND_REQUEST),
        MsgRequest.SEND_ASYNC: Call(MSG_SEND_REQUEST),
        MsgRequest.SEND_RECEIVE: Call(MSG_SEND_REQUEST),
        MsgRequest.GET: Call(MSG_GET_REQUEST),
        MsgRequest.GET_MANY: Call(MSG_GET_MANY_REQUEST),
        MsgRequest.CANCEL: Call(MSG_QUEUE_REQUEST),
        MsgRequest.WAIT: Call(MSG_WAIT_REQUEST),
        MsgRequest.REPLY: Call(MSG_REPLY_REQUEST),
        MsgRequest.REPLY_ASYNC: Call(MSG_REPLY_REQUEST),
        MsgRequest.THRESHOLDS_SET: Call(MSG_THRESHOLDS_REQUEST),
        MsgRequest.THRESHOLDS_GET: Call(MSG_QUEUE_REQUEST),
        MsgRequest.LIMIT_GET: Call(MSG_LIMIT_REQUEST),
        MsgRequest.LIST: Call(MSG_LIST_REQUEST),
        MsgRequest.LIST_GROUPS: Call(MSG_LIST_REQUEST),
        MsgRequest.BROWSE: Call(MSG_BROWSE_REQUEST),
        MsgRequest.PURGE: Call(MSG_NAME_REQUEST),
        MsgRequest.GIVE_UP: Call(MSG_WAIT_REQUEST),
    }
)


def parts_of(message: Buffer, offset: int, head: MsgMessage) -> tuple[bytes, bytes]:
    """Return the sender's name and the data at `offset`.  Raises BadMessageError if they are truncated."""
    data_at = offset + head.sender_size
    return payload(message, offset, head.sender_size), payload(message, data_at, head.data_size)


def split_responses(response: Buffer) -> Iterator[bytes]:
    """Split a GET_MANY response into its GET responses.  Raises BadMessageError if one is truncated."""
    offset = RESPONSE_HEADER.size
    while offset < len(response):
        size = max(RESPONSE_HEADER.unpack(response, offset).size, RESPONSE_HEADER.size)
        yield payload(response, offset, size)
        offset += size


def unpack_browsed(response: Buffer) -> Iterator[tuple[MsgBrowsed, bytes, bytes]]:
    """Decode the response to BROWSE into (header, sender's name, shown data) for each message."""
    offset = MSG_LIST_RESPONSE.size
    for _ in range(MSG_LIST_RESPONSE.unpack(response).listed):
        head = MSG_BROWSED.unpack(response, offset)
        offset += MSG_BROWSED.size
        yield (
            head,
            payload(response, offset, head.message.sender_size),
            payload(response, offset + head.message.sender_size, head.shown),
        )
        offset += head.message.sender_size + head.shown
