"""One queue: an area for each priority, and who has it open."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import NamedTuple

from aisexec.services.msg.items import content_of, size_of
from aisexec.services.serials import Key
from aisexec_ipc.layouts.msg import MsgAttributes, MsgCreationFlag, MsgThresholds, MsgUsage


class Area:
    """Messages of one priority, the first to be read first."""

    __slots__ = ("available", "first", "lost", "messages", "reached", "size", "used")

    def __init__(self, size: int) -> None:
        self.size = size
        """Bytes of data for which it has room."""
        self.used = 0
        self.messages: deque[bytes] = deque()
        self.first = 0
        """Place of the first message; places only grow, and are the same on all nodes."""
        self.reached = size
        """Bytes from which on it is told that there is little room, ..."""
        self.available = 0
        """... until no more than these are left."""
        self.lost: list[bytes] = []
        """Heads of those that only nodes have which are not here: they are not read, and do not count."""

    @property
    def end(self) -> int:
        """Place of the next message."""
        return self.first + len(self.messages)

    def take(self, upto: int) -> list[bytes]:
        """Those before this place, which are there no more."""
        messages = self.messages
        taken = [messages.popleft() for _ in range(min(upto, self.end) - self.first)]
        self.first += len(taken)
        self.used -= sum(map(size_of, taken))
        return taken

    def whole(self) -> tuple[deque[bytes], list[bytes], int]:
        """Messages that are here, those that are not, and the size of the first."""
        if all(map(content_of, self.messages)):
            return self.messages, self.lost, self.used
        here = deque(item for item in self.messages if content_of(item))
        missing = [item for item in self.messages if not content_of(item)]
        return here, self.lost + missing, sum(map(size_of, here))

    def fits(self, size: int, most: int) -> bool:
        """Is there room for one more?  most: messages that it may have."""
        return self.size > 0 and self.used + size <= self.size and len(self.messages) < most


class Opener(NamedTuple):
    """Who has a queue open."""

    key: Key
    pid: int
    time: int
    """When it was opened, in nanoseconds since 1970."""


class Queue:
    """Known by its key; also by its name until that is taken from it."""

    __slots__ = (
        "areas",
        "changed",
        "close_time",
        "closed_at",
        "durable",
        "flags",
        "groups",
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
        """Nanoseconds since 1970, by the clock of the node that closed it; 0 while it is open."""
        self.closed_at = 0.0
        """The same moment on this node's own clock, in seconds."""
        self.changed = key
        """The last operation that opened it or put something in."""
        self.durable = False
        """It outlives a power cut: see aisexec.services.msg.keeping."""
        self.groups: set[bytes] = set()
        """Names of those that it is in."""
        self.reached = False
        """It was told that there is little room."""

    @property
    def persistent(self) -> bool:
        """It stays until it is unlinked."""
        return bool(self.flags & MsgCreationFlag.PERSISTENT)

    @property
    def used(self) -> int:
        """Bytes of data in all areas."""
        return sum(area.used for area in self.areas)

    @property
    def usage(self) -> MsgUsage:
        """As programs see it."""
        areas = self.areas
        return MsgUsage(
            tuple(area.size for area in areas),
            tuple(area.used for area in areas),
            tuple(len(area.messages) for area in areas),
        )

    @property
    def thresholds(self) -> MsgThresholds:
        """Of all areas."""
        areas = self.areas
        return MsgThresholds(tuple(area.reached for area in areas), tuple(area.available for area in areas))

    def set_thresholds(self, thresholds: MsgThresholds) -> None:
        """Of all areas."""
        for area, reached, available in zip(self.areas, *thresholds, strict=True):
            area.reached, area.available = reached, available

    def crosses(self) -> bool:
        """Has it become short of room, or is it no more?"""
        reached = self.reached
        if reached:
            self.reached = any(area.used > area.available for area in self.areas)
        else:
            self.reached = any(area.size and area.used >= area.reached for area in self.areas)
        return self.reached is not reached

    def unite(self, other: Queue) -> None:
        """Another one has the same name: what it has will come here, to areas as large as the larger ones."""
        for area, more in zip(self.areas, other.areas, strict=True):
            if more.size > area.size:
                area.size, area.reached, area.available = more.size, more.reached, more.available
        self.durable |= other.durable
        self.close_time = max(self.close_time, other.close_time)
        self.closed_at = max(self.closed_at, other.closed_at)
        self.changed = max(self.changed, other.changed, key=lambda change: (change.serial, change.nodeid))

    def take(self, upto: Iterable[int]) -> list[bytes]:
        """Messages before these places."""
        return [item for area, end in zip(self.areas, upto, strict=True) for item in area.take(end)]
