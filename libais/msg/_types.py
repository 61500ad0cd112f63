"""Data types of the message queue API: messages, queues and queue groups."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple, TypeAlias

from aisexec_ipc.layout import Buffer, ShortBufferError
from aisexec_ipc.layouts.msg import (
    DATA_MAX,
    DEFAULT_RETENTION,
    MSG_NOTIFICATION,
    PRIORITIES,
    MsgBrowsed,
    MsgChange,
    MsgCreationFlag,
    MsgListed,
    MsgMessage,
    MsgPolicy,
    MsgReceivedResponse,
    MsgStatusResponse,
)
from aisexec_ipc.layouts.sa import NAME_MAX, name_of
from libais._common.buffers import as_bytes
from libais._common.sa_types import NANOSECONDS, Name, encode, from_time, to_time
from libais._common.threads import threaded
from libais.errors import BusyError, InterruptError, InvalidParamError, TimedOutError, TooBigError

Data: TypeAlias = Buffer | str
"""The content of a message or a job.  Text is encoded as UTF-8."""

NORMAL: Final = 2
"""The default message priority.  Priority 0 is delivered first and 3 last."""

AREA_BYTES: Final = 16_000_000
"""The default capacity of a new queue, in bytes per priority.  The memory is not allocated in advance."""

UNAVAILABLE: Final = "durable state is unavailable: `aisctl status` shows what the cluster is waiting for"
"""The advice for a queue that may have messages, but cannot be read."""


class _DefaultRetention(float):
    """A number of seconds that can be told from an equal one that the program has chosen."""


RETENTION: Final[float] = _DefaultRetention(DEFAULT_RETENTION // NANOSECONDS)
"""The default number of seconds for which an empty queue is kept after it is closed."""


class EmptyError(TimedOutError):
    """No message or reply arrived within the timeout."""

    advice = "`aisctl queue list` shows each queue's reader and pending messages"


class CancelledError(InterruptError):
    """The queue was closed, or `Queue.cancel` was called, during a wait for a message."""

    advice = "no message was taken"


class InUseError(BusyError):
    """Another program has the queue open.  A queue has one reader at a time."""

    advice = "`aisctl queue list` shows the current reader"


class MessageId(NamedTuple):
    """The identifier of a message.  It is the same for every recipient and every delivery."""

    node: int
    serial: int


@dataclass(frozen=True, slots=True)
class Message:
    """A received message (SaMsgMessageT).

    size: the full size of the data; `Handle.browse` may return less in `data`.
    sent: the time of sending, in seconds since the epoch by the clock of the sender's node.
    sender, type, version: the values that the sender passed.
    """

    data: bytes
    size: int
    priority: int
    type: int
    version: int
    sender: bytes
    sent: float
    id: MessageId
    wants_reply: bool
    """True if the sender was waiting for a reply when the message was received."""
    _answer: Callable[[Data, int, int, Name], bool] = field(repr=False, compare=False)

    def reply(self, data: Data = b"", *, type: int = 0, version: int = 0, sender: Name = b"") -> bool:
        """Reply to a message that was sent with `ask` (saMsgMessageReply).

        Returns False if the sender is not waiting for a reply.  Raises TooBigError, or NoSpaceError if the
        reply does not fit the sender's buffer.
        """
        return self.wants_reply and self._answer(data, type, version, sender)

    areply = threaded(reply)


class Area(NamedTuple):
    """The capacity and usage of one priority of a queue (SaMsgQueueUsageT).  Sizes are bytes of data."""

    size: int
    used: int
    messages: int


@dataclass(frozen=True, slots=True)
class Status:
    """The status of a queue.

    areas: the capacity and usage of each priority.
    closed_since: seconds since the epoch, or None while the queue is open.
    retention_time: seconds for which the queue is kept after it is closed; None means indefinitely.
    """

    areas: tuple[Area, ...]
    persistent: bool
    retention_time: float | None
    closed_since: float | None

    @property
    def messages(self) -> int:
        """The number of pending messages of all priorities."""
        return sum(area.messages for area in self.areas)


@dataclass(frozen=True, slots=True)
class Listed:
    """A queue and its reader, as listed by `Handle.queues`.

    node, pid: the reader, or 0 if the queue is not open.
    oldest: the time.time() value at which the oldest pending message was sent, or None if the queue is empty.
    """

    name: bytes
    status: Status
    node: int
    pid: int
    oldest: float | None


@dataclass(frozen=True, slots=True)
class Group:
    """A group of queues."""

    name: bytes
    policy: MsgPolicy
    queues: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class GroupView:
    """The members of a tracked queue group, or the changes to them (SaMsgQueueGroupNotificationBufferT)."""

    group: bytes
    policy: MsgPolicy
    member_count: int
    notifications: tuple[tuple[bytes, MsgChange], ...]
    """Pairs of queue name and change.  A removed queue is listed one last time."""
    deleted: bool = False
    """True in the last event of a deleted group, which lists no queues.  Tracking has then ended."""


def as_data(data: Data, what: str) -> memoryview:
    """Return the bytes of a message or a job for the call `what`.  Raises TypeError."""
    return as_bytes(encode(data) if isinstance(data, str) else data, what)


def message_head(
    what: str, data: memoryview, priority: int, type: int, version: int, sender: bytes
) -> MsgMessage:
    """Validate a message and build its header.  Raises TooBigError or InvalidParamError."""
    size = len(data)
    if size > DATA_MAX:
        raise TooBigError(f"{what}: {size} bytes, limit {DATA_MAX}")
    if len(sender) > NAME_MAX:
        raise InvalidParamError(f"{what}: the sender name has {len(sender)} bytes; the limit is {NAME_MAX}")
    if not 0 <= priority < PRIORITIES:
        raise InvalidParamError(f"{what}: priority {priority} is not between 0 and {PRIORITIES - 1}")
    return tuple.__new__(MsgMessage, (type, version, size, len(sender), priority))


def to_message(
    head: MsgReceivedResponse | MsgBrowsed,
    sender: bytes,
    data: bytes,
    wants_reply: bool,
    answer: Callable[[Data, int, int, Name], bool],
) -> Message:
    """Build a `Message` from its IPC form.  `answer` is the function that `Message.reply` calls."""
    type, version, size, _, priority = head.message
    sent, id = head.sent / NANOSECONDS, MessageId(head.nodeid, head.serial)
    return Message(data, size, priority, type, version, sender, sent, id, wants_reply, answer)


def to_retention(seconds: float | None) -> int:
    """Convert a new queue's retention time to its IPC form."""
    return DEFAULT_RETENTION if isinstance(seconds, _DefaultRetention) else to_time(seconds)


def to_status(answer: MsgStatusResponse | MsgListed) -> Status:
    """Convert a queue's status from its IPC form."""
    usage = answer.usage
    is_default = answer.retention_time == DEFAULT_RETENTION
    return Status(
        areas=tuple(map(Area, usage.area_sizes, usage.used, usage.messages)),
        persistent=bool(answer.creation_flags & MsgCreationFlag.PERSISTENT),
        retention_time=RETENTION if is_default else from_time(answer.retention_time),
        closed_since=answer.close_time / NANOSECONDS if answer.close_time else None,
    )


def to_notifications(message: Buffer, offset: int, count: int) -> tuple[tuple[bytes, MsgChange], ...]:
    """Decode `count` group notifications at `offset`.  Raises ValueError if the message is malformed."""
    size = MSG_NOTIFICATION.size
    if offset + count * size > len(message):
        raise ShortBufferError(f"{count} notifications announced, in {len(message)} bytes")
    items = [MSG_NOTIFICATION.unpack(message, offset + index * size) for index in range(count)]
    return tuple((name_of(item.queue), MsgChange(item.change)) for item in items)
