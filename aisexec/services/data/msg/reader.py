"""The read state of one queue that a local client has open: positions, waiting calls and held responses."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from aisexec.services.base.tickets import BlockedCall
from aisexec.services.data.msg.connection import Connection
from aisexec.services.data.msg.items import content_of
from aisexec.services.data.msg.queue import Queue
from aisexec_ipc.layouts.msg import MsgRequest
from aisexec_ipc.structure import NamedTuple

REMOVAL_BATCH: Final = 1024
"""Removals are multicast without delay once a reader has more than this many pending in one priority."""


def request_with(ticket: int) -> int:
    """Return the id of the request that a reading call is blocked in: WAIT if it has a ticket, else GET."""
    return MsgRequest.WAIT if ticket else MsgRequest.GET


@dataclass(slots=True, kw_only=True)
class Get(BlockedCall):
    """A client's call that waits for a message."""

    reader: Reader
    room: int
    until: float


class Reader:
    """The read positions and waiting calls of a queue that a local client has open."""

    __slots__ = ("announced", "conn", "next", "notice", "queue", "reported", "serial", "waiting")

    def __init__(self, serial: int, queue: Queue, conn: Connection, notice: bytes) -> None:
        self.serial = serial
        """The serial number of the Open operation."""
        self.queue = queue
        self.conn = conn
        self.notice = notice
        """The notification to send the client for each new message, or b"" if the client wants none."""
        self.announced = 0
        """The number of notifications sent for messages that the client has not read yet."""
        self.next = [area.first for area in queue.areas]
        """For each priority, the position of the next message to read."""
        self.reported = tuple(self.next)
        """The read positions (`next`) as of the last Taken message that this node sent."""
        self.waiting: dict[int, Get] = {}
        """The waiting calls by ticket, oldest first."""

    def first(self) -> tuple[int, bytes]:
        """Return the priority and content of the next message. The content is b"" if none is available."""
        for priority, area in enumerate(self.queue.areas):
            if area.messages and (index := self.next[priority] - area.first) < len(area.messages):
                return priority, content_of(area.messages[max(0, index)])
        return 0, b""

    def advance(self, priority: int) -> int:
        """Advance past the next message of this priority, and return its position."""
        position = max(self.next[priority], self.queue.areas[priority].first)
        self.next[priority] = position + 1
        return position

    @property
    def unread(self) -> int:
        """The number of messages that this reader has not taken yet."""
        positions = zip(self.next, self.queue.areas, strict=True)
        return sum(area.end - max(position, area.first) for position, area in positions)

    @property
    def is_ahead(self) -> bool:
        """True if the client has read messages that have not yet been removed from the replicated queue."""
        return any(area.first < position for position, area in zip(self.next, self.queue.areas, strict=True))

    @property
    def is_far_ahead(self) -> bool:
        """True if so many read messages still await removal that senders could find the queue full."""
        for area, position in zip(self.queue.areas, self.next, strict=True):
            taken = position - area.first
            if taken > 0 and (2 * area.used > area.size or taken > REMOVAL_BATCH):
                return True
        return False


class HeldResponse(NamedTuple):
    """A message that is not given to its reader until its removal is delivered (`removal: first`)."""

    reader: Reader
    priority: int
    position: int
    client: int
    """The connection to answer, or 0 if the answer completes the ticket."""
    room: int
    stored: bytes
    until: float
    """The call's deadline, in case it has to wait for another message."""
    ticket: int
    """The call's ticket if it has already waited, otherwise 0."""
    interrupted: bool = False
    read_elsewhere: bool = False
    """True if a client in another partition has read the message."""
    removed_earlier: bool = False
    """True if the message was removed before the last synchronisation, which invalidated `position`."""

    @property
    def request(self) -> int:
        """The id of the request that this response answers."""
        return request_with(self.ticket)

    @property
    def is_removed(self) -> bool:
        """True if the message has left the queue and no other client has read it."""
        left = self.removed_earlier or self.position < self.reader.queue.areas[self.priority].first
        return left and not self.read_elsewhere
