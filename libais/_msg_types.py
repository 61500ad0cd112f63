"""Messages, queues and groups as Python programs see them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from aisexec_ipc.layout import Buffer, ShortBufferError
from aisexec_ipc.layouts.msg import (
    DATA_MAX,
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
from libais._sa_types import NANOSECONDS, Name, from_time
from libais.errors import BusyError, InterruptError, InvalidParamError, TimedOutError, TooBigError

NORMAL: Final = 2
"""The priority of messages for which none is named; 0 comes first, 3 last."""

AREA_BYTES: Final = 16_000_000
"""Data that a new queue takes of each priority, unless it is told otherwise; no memory is set aside."""


class EmptyError(TimedOutError):
    """No message came in time, or no reply."""

    advice = "`aisexec-msg` shows who reads a queue, and what waits in it"


class CancelledError(InterruptError):
    """The queue was closed, or `Queue.cancel` called, while this waited for a message."""

    advice = "no message was taken"


class InUseError(BusyError):
    """A queue has one reader at a time."""

    advice = "`aisexec-msg` shows who it is"


class MessageId(NamedTuple):
    """The same whoever gets a message, and how often."""

    node: int
    serial: int


@dataclass(frozen=True, slots=True)
class Message:
    """What somebody has sent (SaMsgMessageT).

    size: of the data, of which `Handle.browse` may show less.  sent: seconds since 1970 by the clock of the
    sender's node.  sender, type, version: what he gave.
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
    """He waits for an answer, or did when the message came."""
    _answer: Callable[[Buffer, int, int, Name], bool] = field(repr=False, compare=False)

    def reply(self, data: Buffer = b"", *, type: int = 0, version: int = 0, sender: Name = b"") -> bool:
        """Answer who has sent it with `ask`; False: nobody waits for an answer, or not any more.

        Raises NoSpaceError when it is longer than he can take, TooBigError.  saMsgMessageReply.
        """
        return self.wants_reply and self._answer(data, type, version, sender)


class Area(NamedTuple):
    """What a queue has of one priority (SaMsgQueueUsageT); sizes in bytes of data."""

    size: int
    used: int
    messages: int


@dataclass(frozen=True, slots=True)
class Status:
    """A queue.

    areas: by priority.  closed_since: seconds since 1970, None while somebody has it open.
    retention_time: seconds that it stays after it was closed, None for ever.
    """

    areas: tuple[Area, ...]
    persistent: bool
    retention_time: float | None
    closed_since: float | None

    @property
    def messages(self) -> int:
        """Of all priorities."""
        return sum(area.messages for area in self.areas)


@dataclass(frozen=True, slots=True)
class Listed:
    """A queue of the cluster and who reads it.

    node, pid: 0 when nobody has it open.  oldest: when the message was sent that has waited longest, as
    time.time() gives it; None without any.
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
    """A group that is tracked, or what has changed in it (SaMsgQueueGroupNotificationBufferT)."""

    group: bytes
    policy: MsgPolicy
    member_count: int
    notifications: tuple[tuple[bytes, MsgChange], ...]
    """Queues and what has happened to them; one that was removed is in here once more."""


def message_head(
    what: str, data: Buffer, priority: int, type: int, version: int, sender: bytes
) -> MsgMessage:
    """Raises TooBigError, InvalidParamError."""
    size = memoryview(data).nbytes
    if size > DATA_MAX:
        raise TooBigError(f"{what}: {size} bytes, limit {DATA_MAX}")
    if len(sender) > NAME_MAX:
        raise InvalidParamError(f"{what}: a name of {len(sender)} bytes, limit {NAME_MAX}")
    if not 0 <= priority < PRIORITIES:
        raise InvalidParamError(f"{what}: there is no priority {priority}")
    return MsgMessage(type, version, size, len(sender), priority)


def to_message(
    head: MsgReceivedResponse | MsgBrowsed,
    sender: bytes,
    data: bytes,
    answer: Callable[[Buffer, int, int, Name], bool],
) -> Message:
    """answer: `Message.reply`, for who waits."""
    return Message(
        data=data,
        size=head.message.data_size,
        priority=head.message.priority,
        type=head.message.type,
        version=head.message.version,
        sender=sender,
        sent=head.sent / NANOSECONDS,
        id=MessageId(head.nodeid, head.serial),
        wants_reply=head.sender_id != 0,
        _answer=answer,
    )


def to_status(answer: MsgStatusResponse | MsgListed) -> Status:
    """Of a queue."""
    usage = answer.usage
    return Status(
        areas=tuple(map(Area, usage.area_sizes, usage.used, usage.messages)),
        persistent=bool(answer.creation_flags & MsgCreationFlag.PERSISTENT),
        retention_time=from_time(answer.retention_time),
        closed_since=answer.close_time / NANOSECONDS if answer.close_time else None,
    )


def to_notifications(message: Buffer, offset: int, count: int) -> tuple[tuple[bytes, MsgChange], ...]:
    """Raises ValueError when they cannot be there."""
    size = MSG_NOTIFICATION.size
    if offset + count * size > len(message):
        raise ShortBufferError(f"{count} notifications announced, in {len(message)} bytes")
    items = [MSG_NOTIFICATION.unpack(message, offset + index * size) for index in range(count)]
    return tuple((name_of(item.queue), MsgChange(item.change)) for item in items)
