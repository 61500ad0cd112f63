"""One message queue: an area for each priority, and the client that has it open."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec.services.base.serials import Key
from aisexec.services.data.msg._message_list import MessageList
from aisexec.services.data.msg.ident_map import IdentMap
from aisexec.services.data.msg.items import HEAD_SIZE, size_of
from aisexec_ipc.layouts.msg import DEFAULT_RETENTION, MsgAttributes, MsgCreationFlag, MsgThresholds, MsgUsage
from aisexec_ipc.structure import NamedTuple

WORK_QUEUE: Final = 1 << 16
"""The creation flag of a work queue. Clients cannot pass it to an open."""

DELAYED: Final = 3
"""The priority whose area holds the delayed jobs of a work queue. Its size is 0, so nothing is sent to it."""


class Area:
    """The messages of one priority, in the order in which they will be read."""

    __slots__ = ("absent", "available", "first", "lost", "messages", "reached", "replaced", "size", "used")

    def __init__(self, size: int) -> None:
        self.size = size
        """Capacity in bytes of message data."""
        self.used = 0
        self.messages = MessageList()
        self.absent = 0
        """The number of placeholders among the messages."""
        self.first = 0
        """The position of the first message. It is the same on all nodes, and only a merge can reset it."""
        self.reached = size
        """High-water mark: the queue is nearly full when this many bytes are used."""
        self.available = 0
        """Low-water mark: the queue has room again when no area uses more than this."""
        self.lost: list[bytes] = []
        """The heads of messages whose contents are only on absent nodes. They cannot be read and use no
        space.
        """
        self.replaced: set[int] = set()
        """The positions of a durable queue whose message was replaced and is not yet journalled."""

    @property
    def end(self) -> int:
        """The position that the next message will get."""
        return self.first + len(self.messages)

    def take(self, upto: int) -> list[bytes]:
        """Remove and return the messages before position `upto`."""
        messages = self.messages
        taken = [messages.popleft() for _ in range(min(upto, self.end) - self.first)]
        self.first += len(taken)
        self.used -= sum(map(size_of, taken))
        if self.absent:
            self.absent -= sum(len(item) == HEAD_SIZE for item in taken)
        return taken

    def take_all(self) -> MessageList:
        """Remove and return all messages, in constant time."""
        taken, self.messages = self.messages, MessageList()
        self.first += len(taken)
        self.used = self.absent = 0
        return taken

    def mark_absent_lost(self) -> None:
        """Move the placeholders to `lost`."""
        if self.absent:
            complete, placeholders, self.used = self.messages.split(0, len(self.messages))
            self.messages, self.absent = MessageList(complete), 0
            self.lost += placeholders


class Opener(NamedTuple):
    """The client that has a queue open. `key` identifies its Open operation."""

    key: Key
    pid: int
    time: int
    """The time of opening, in nanoseconds since 1970."""


class Queue:
    """A message queue. `key` is the key of the operation that created it."""

    __slots__ = (
        "areas",
        "changed",
        "close_time",
        "closed_at",
        "due",
        "durable",
        "flags",
        "groups",
        "has_times",
        "key",
        "linked",
        "name",
        "opener",
        "reached",
        "retention",
    )

    def __init__(self, key: Key, name: bytes, attributes: MsgAttributes) -> None:
        self.key = key
        self.name = name
        self.linked = True
        self.flags = attributes.creation_flags
        self.retention = attributes.retention_time
        self.areas = [Area(size) for size in attributes.area_sizes]
        self.opener: Opener | None = None
        self.close_time = 0
        """The time of closing in nanoseconds since 1970, by the closing node's clock; 0 while open."""
        self.closed_at = 0.0
        """The time of closing in seconds on this node's monotonic clock."""
        self.changed = key
        """The key of the last operation that opened the queue or added a message to it."""
        self.durable = False
        """True if the queue is journalled and survives a power cut."""
        self.due: IdentMap[float] = IdentMap()
        """When each delayed job is due on this node's monotonic clock, by identity.

        No entry is earlier than the end of its job's delay. A job without one waits for its stored delay.
        """
        self.has_times = True
        """False while `due` may lack times that another member has, as after a load from the journal."""
        self.groups: set[bytes] = set()
        """Names of the groups that contain the queue."""
        self.reached = False
        """True while the queue is nearly full: see `update_reached`."""

    @property
    def persistent(self) -> bool:
        """True if the queue never expires, and so exists until it is unlinked."""
        return bool(self.flags & MsgCreationFlag.PERSISTENT)

    @property
    def is_work_queue(self) -> bool:
        """True if workers take the messages, and each stays until it is acknowledged."""
        return bool(self.flags & WORK_QUEUE)

    @property
    def is_kept_by_messages(self) -> bool:
        """True if unread messages keep the queue from expiring.

        They do if it is durable, or if no program has chosen its retention time.
        """
        keeps_unread = self.durable or self.retention == DEFAULT_RETENTION
        return keeps_unread and any(area.messages or area.lost for area in self.areas)

    @property
    def used(self) -> int:
        """Bytes of message data in all areas."""
        return sum(area.used for area in self.areas)

    @property
    def usage(self) -> MsgUsage:
        """The size, used bytes and message count of each area, as reported to clients."""
        areas = self.areas
        return MsgUsage(
            tuple(area.size for area in areas),
            tuple(area.used for area in areas),
            tuple(len(area.messages) for area in areas),
        )

    @property
    def thresholds(self) -> MsgThresholds:
        """The high-water and low-water marks of all areas."""
        areas = self.areas
        return MsgThresholds(tuple(area.reached for area in areas), tuple(area.available for area in areas))

    def set_thresholds(self, thresholds: MsgThresholds) -> None:
        """Set the high-water and low-water marks of all areas."""
        for area, reached, available in zip(self.areas, *thresholds, strict=True):
            area.reached, area.available = reached, available

    def update_reached(self) -> bool:
        """Update `reached` (nearly full) from the thresholds, and return True if its value has changed."""
        reached = self.reached
        if reached:
            self.reached = any(area.used > area.available for area in self.areas)
        else:
            self.reached = any(area.size and area.used >= area.reached for area in self.areas)
        return self.reached is not reached

    def absorb(self, other: Queue) -> None:
        """Merge in the attributes of another queue of the same name. Each area gets the larger size."""
        for area, more in zip(self.areas, other.areas, strict=True):
            if more.size > area.size:
                area.size, area.reached, area.available = more.size, more.reached, more.available
        self.durable |= other.durable
        self.close_time = max(self.close_time, other.close_time)
        self.closed_at = max(self.closed_at, other.closed_at)
        self.changed = max(self.changed, other.changed, key=lambda change: (change.serial, change.nodeid))

    def replace(self, priority: int, position: int, item: bytes) -> None:
        """Overwrite the message at a position. The caller keeps the area's `used` right."""
        area = self.areas[priority]
        area.messages[position - area.first] = item
        if self.durable:
            area.replaced.add(position)

    def fits(self, priority: int, size: int, limit: int) -> bool:
        """Return whether `size` more bytes fit at a priority, and it has fewer than `limit` messages."""
        area = self.areas[priority]
        if self.flags & WORK_QUEUE:
            delayed = self.areas[DELAYED]
            size, limit = size + delayed.used, limit - len(delayed.messages)
        return area.size > 0 and area.used + size <= area.size and len(area.messages) < limit

    def take(self, upto: Iterable[int]) -> list[bytes]:
        """Remove and return the messages before the position given for each priority."""
        return [item for area, end in zip(self.areas, upto, strict=True) for item in area.take(end)]
