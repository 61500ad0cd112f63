"""The message service on the border between programs and executive (SA Forum B.03.01, saMsg).

Programs choose the numbers of the queues that they open: so who gives up waiting for QUEUE_OPEN closes it by
its number, and nothing is left behind.

Calls that wait.  GET and SEND_RECEIVE are answered with a ticket when there is nothing yet.  Who has it asks
for the outcome with WAIT on another connection, so that this one stays free for other threads.  It is for
the process that asked, and for one WAIT.  No message is taken from a queue before the WAIT is there.

What the client library checks, because only it can: pointers that are NULL, handles, versions, callbacks that
are missing (INIT), time-outs of 0 or less where a program may not give them, creation attributes without the
flag CREATE and the reverse (INVALID_PARAM), names that are empty or longer than their field (INVALID_PARAM).
Everything else is decided in the executive.  saMsgMetadataSizeGet says 0: only data counts.

Variable parts follow the structure without any gap.  Responses that carry an error may end behind their
header, except where a structure says otherwise.
"""

from __future__ import annotations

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
"""Bytes of the longest message; section msg of corosync.conf can say less."""

ANY_SIZE: Final = 2**64 - 1
"""Room of a caller who takes what comes."""

ANY_NUMBER: Final = 0xFFFFFFFF
"""The same, of notifications."""

PRIORITIES: Final = 4
"""From 0, the highest, to 3."""


class MsgRequest(IntEnum):
    """Ids of requests, and of their responses."""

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
    """Ids of what the executive says unasked."""

    OPENED = 0
    GROUP_CHANGED = 1
    DELIVERED = 2
    RECEIVED = 3


class MsgCreationFlag(IntFlag):
    """SaMsgQueueCreationFlagsT."""

    PERSISTENT = 1


class MsgOpenFlag(IntFlag):
    """SaMsgQueueOpenFlagsT."""

    CREATE = 1
    RECEIVE_CALLBACK = 2
    EMPTY = 4
    DURABLE = 8
    """Ours: it is to outlive a power cut."""


class MsgAckFlag(IntFlag):
    """SaMsgAckFlagsT."""

    DELIVERED = 1


class MsgPolicy(IntEnum):
    """SaMsgQueueGroupPolicyT: which queue of a group gets a message."""

    ROUND_ROBIN = 1
    LOCAL_ROUND_ROBIN = 2
    LOCAL_BEST_QUEUE = 3
    BROADCAST = 4


class MsgChange(IntEnum):
    """SaMsgQueueGroupChangesT."""

    NO_CHANGE = 1
    ADDED = 2
    REMOVED = 3
    STATE_CHANGED = 4


class MsgCapacity(IntEnum):
    """SaMsgMessageCapacityStatusT: what is published on the event channel `msg`."""

    QUEUE_REACHED = 1
    QUEUE_AVAILABLE = 2
    GROUP_REACHED = 3
    GROUP_AVAILABLE = 4


class MsgLimit(IntEnum):
    """SaMsgLimitIdT."""

    PRIORITY_AREA_SIZE = 1
    QUEUE_SIZE = 2
    NUM_QUEUES = 3
    NUM_QUEUE_GROUPS = 4
    NUM_QUEUES_PER_GROUP = 5
    MESSAGE_SIZE = 6
    REPLY_SIZE = 7


class MsgAttributes(NamedTuple):
    """SaMsgQueueCreationAttributesT: bytes for each priority, and nanoseconds."""

    area_sizes: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]
    retention_time: I64
    creation_flags: U32


class MsgUsage(NamedTuple):
    """SaMsgQueueUsageT of all priorities; sizes in bytes."""

    area_sizes: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]
    used: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]
    messages: Annotated[tuple[int, ...], Array("I", PRIORITIES)]


class MsgThresholds(NamedTuple):
    """SaMsgQueueThresholdsT, in bytes."""

    reached: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]
    available: Annotated[tuple[int, ...], Array("Q", PRIORITIES)]


class MsgMessage(NamedTuple):
    """SaMsgMessageT; the sender's name follows what it is in, then the data.

    sender_size: 0 when the sender gave no name.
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
    """QUEUE_OPEN; answered with a header when it is open.  The attributes are ignored without CREATE.

    QUEUE_OPEN_ASYNC is answered at once, with an error when an argument is wrong; OPENED tells the rest.
    """

    id: WideI32
    size: WideI32
    queue: U64
    attributes: Annotated[MsgAttributes, Nested(MSG_ATTRIBUTES)]
    open_flags: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgQueueRequest(NamedTuple):
    """QUEUE_CLOSE, also while it is being opened: calls that wait for a message end with INTERRUPT.

    CANCEL: the same without closing it; NOT_EXIST when none waits.  Both are answered with a header.
    THRESHOLDS_GET: answered with MsgThresholdsResponse.
    """

    id: WideI32
    size: WideI32
    queue: U64


class MsgNameRequest(NamedTuple):
    """STATUS_GET, QUEUE_UNLINK; PURGE: drop all messages, answered with their number.

    GROUP_DELETE; GROUP_TRACK_STOP, answered with MsgNumberResponse: the number of the latest GROUP_CHANGED
    for the group, none of which the program is to see any more.
    Where nothing else is said the answer is a header.
    """

    id: WideI32
    size: WideI32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgStatusResponse(NamedTuple):
    """close_time: nanoseconds since 1970, 0 while somebody has it open, or if nobody ever had."""

    id: WideI32
    size: WideI32
    error: WideI32
    retention_time: I64
    close_time: I64
    usage: Annotated[MsgUsage, Nested(MSG_USAGE)]
    creation_flags: U32


class MsgRetentionRequest(NamedTuple):
    """RETENTION_TIME_SET, in nanoseconds; answered with a header."""

    id: WideI32
    size: WideI32
    queue: U64
    retention_time: I64


class MsgGroupCreateRequest(NamedTuple):
    """GROUP_CREATE; answered with a header."""

    id: WideI32
    size: WideI32
    policy: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgMemberRequest(NamedTuple):
    """GROUP_INSERT and GROUP_REMOVE; answered with a header."""

    id: WideI32
    size: WideI32
    group: Annotated[SaName, Nested(SA_NAME)]
    queue: Annotated[SaName, Nested(SA_NAME)]


class MsgTrackRequest(NamedTuple):
    """GROUP_TRACK.

    flags: SA_TRACK_*.  room: notifications that the caller can take, 0 when it wants them as an event.
    """

    id: WideI32
    size: WideI32
    flags: U32
    room: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgTrackResponse(NamedTuple):
    """Followed by the notifications.  With NO_SPACE there are none, but the members are counted."""

    id: WideI32
    size: WideI32
    error: WideI32
    notification_count: U32
    member_count: U32
    policy: U32


class MsgNotification(NamedTuple):
    """SaMsgQueueGroupNotificationT."""

    change: U32
    queue: Annotated[SaName, Nested(SA_NAME)]


class MsgSendRequest(NamedTuple):
    """SEND: answered with a header when the message is in the queue.

    SEND_ASYNC is answered when nothing is wrong so far; with the flag, DELIVERED tells the rest.
    SEND_RECEIVE is answered as WAIT is, always with a ticket unless there is an error.  It alone looks at
    timeout, in nanoseconds, and room: bytes of the longest reply that it can take.
    flags: MsgAckFlag.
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
    """REPLY and REPLY_ASYNC: as SEND and SEND_ASYNC, to who is behind a sender id."""

    id: WideI32
    size: WideI32
    invocation: U64
    sender_id: U64
    flags: U32
    message: Annotated[MsgMessage, Nested(MSG_MESSAGE)]


class MsgGetRequest(NamedTuple):
    """GET, answered as WAIT is.

    timeout: nanoseconds; 0 or less: TIMEOUT at once when there is nothing.  room: bytes of data that the
    caller can take.
    """

    id: WideI32
    size: WideI32
    queue: U64
    timeout: I64
    room: U64


class MsgGetManyRequest(NamedTuple):
    """GET_MANY: so many messages at most, of those that can be had at once; perhaps none.

    The answer is a header, and behind it for each message what GET would have answered.
    """

    id: WideI32
    size: WideI32
    queue: U64
    most: U64


class MsgWaitRequest(NamedTuple):
    """WAIT: answered when there is something, or the time is over.

    GIVE_UP: nobody waits for that message any more; a WAIT that is there ends with INTERRUPT.  Answered with
    a header: NOT_EXIST when WAIT has been answered, which may be with a message.
    """

    id: WideI32
    size: WideI32
    ticket: U64


class MsgReceivedResponse(NamedTuple):
    """A message, with sender's name and data behind it, or with `ticket` nothing yet.

    Always whole.  With NO_SPACE neither name nor data follow, message.data_size says what is needed, and the
    message is still the first of its queue.
    sender_id: for REPLY, or 0.  sent: nanoseconds since 1970 by the sender's node.
    nodeid, serial: of the message; who gets it a second time sees the same.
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
    """THRESHOLDS_SET; answered with a header."""

    id: WideI32
    size: WideI32
    queue: U64
    thresholds: Annotated[MsgThresholds, Nested(MSG_THRESHOLDS)]


class MsgThresholdsResponse(NamedTuple):
    """Those of a queue for which none were set: its areas, and zeros."""

    id: WideI32
    size: WideI32
    error: WideI32
    thresholds: Annotated[MsgThresholds, Nested(MSG_THRESHOLDS)]


class MsgLimitRequest(NamedTuple):
    """LIMIT_GET; limit: MsgLimit."""

    id: WideI32
    size: WideI32
    limit: U32


class MsgNumberResponse(NamedTuple):
    """To LIMIT_GET, PURGE and GROUP_TRACK_STOP."""

    id: WideI32
    size: WideI32
    error: WideI32
    number: U64


class MsgListRequest(NamedTuple):
    """LIST and LIST_GROUPS: all behind so many."""

    id: WideI32
    size: WideI32
    skip: U32


class MsgListResponse(NamedTuple):
    """`listed` structures follow, none when there are no more.

    LIST: MsgListed.  LIST_GROUPS: MsgMember.  BROWSE: MsgBrowsed.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    listed: U32


class MsgListed(NamedTuple):
    """A queue.

    oldest: when the message was sent that has waited longest, 0 without any; else as MsgStatusResponse.
    nodeid, pid: who has it open, or zeros.  waiting: calls of GET that wait for a message, on this node.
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
    """A queue of a group; one without a queue's name is a group that has none."""

    policy: U32
    group: Annotated[SaName, Nested(SA_NAME)]
    queue: Annotated[SaName, Nested(SA_NAME)]


class MsgBrowseRequest(NamedTuple):
    """BROWSE: messages of a queue behind so many, in the order in which they will be read; they stay.

    data_bytes: how much of each is wanted.
    """

    id: WideI32
    size: WideI32
    skip: U32
    data_bytes: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class MsgBrowsed(NamedTuple):
    """As MsgReceivedResponse; the sender's name and `shown` bytes of the data follow."""

    sender_id: U64
    sent: I64
    serial: U64
    nodeid: U32
    shown: U32
    message: Annotated[MsgMessage, Nested(MSG_MESSAGE)]


class MsgOpenedNotice(NamedTuple):
    """OPENED: what came of QUEUE_OPEN_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    queue: U64


class MsgGroupChangedNotice(NamedTuple):
    """GROUP_CHANGED: followed by MsgNotification.  Those of a connection are numbered from 1 on."""

    id: WideI32
    size: WideI32
    error: WideI32
    number: U64
    notification_count: U32
    member_count: U32
    policy: U32
    group: Annotated[SaName, Nested(SA_NAME)]


class MsgDeliveredNotice(NamedTuple):
    """DELIVERED: what came of SEND_ASYNC or REPLY_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    invocation: U64


class MsgReceivedNotice(NamedTuple):
    """RECEIVED: a message is in a queue that was opened with RECEIVE_CALLBACK; one notice for each."""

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
    """Sender's name and data at `offset`; BadMessageError when they end before they should."""
    data_at = offset + head.sender_size
    return payload(message, offset, head.sender_size), payload(message, data_at, head.data_size)


def answers_in(response: Buffer) -> Iterator[bytes]:
    """Those in the answer to GET_MANY; BadMessageError when one ends before it should."""
    offset = RESPONSE_HEADER.size
    while offset < len(response):
        size = max(RESPONSE_HEADER.unpack(response, offset).size, RESPONSE_HEADER.size)
        yield payload(response, offset, size)
        offset += size


def unpack_browsed(response: Buffer) -> Iterator[tuple[MsgBrowsed, bytes, bytes]]:
    """The messages in the answer to BROWSE, with sender's names and as much of the data as there is."""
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
