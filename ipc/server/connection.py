"""One client: its rings, the bytes it is owed, what waits in memory because a ring is full."""

from __future__ import annotations

import socket
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from typing import Protocol

from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc._ring import RingError
from aisexec_ipc.layout import Buffer
from aisexec_ipc.limits import (
    EVENT_QUEUE_BYTES_MAX,
    EVENTS_AHEAD,
    PROCESS_NAME_MAX,
    QUEUE_OVERHEAD,
    QUEUES_TOTAL_BYTES_MAX,
    RESPONSE_QUEUE_BYTES_MAX,
    UNREAD_FAR,
    UNREAD_MAX,
    UNREAD_SHARE,
    WRITE_PARTS_MAX,
)
from aisexec_ipc.ringset import Credentials, RingSet
from aisexec_ipc.server._event_queue import EventQueue
from aisexec_ipc.server._state import ConnectionState
from aisexec_ipc.server.stats import ConnectionStats, CutOff
from aisexec_ipc.zerocopy import BufferCount, BufferTable

# An event is announced by one byte on the socket; its value means nothing.
ANNOUNCEMENT = memoryview(bytes(4096))
DISCONNECTED = "disconnected"
SEND_FLAGS = socket.MSG_NOSIGNAL | socket.MSG_DONTWAIT
NO_MULTICASTS = 2
"""The flow level (docs/protocol/ipc.md 3.6)."""
CREDIT_MAX = 1


class Owner(Protocol):
    """What a connection tells its server; nothing of it acts before the end of the turn."""

    buffers: BufferCount
    queued_bytes: int

    def is_doomed(self, conn: Connection) -> None: ...
    def has_queue(self, conn: Connection, size: int) -> None: ...
    def shrank_queue(self, size: int) -> None: ...


def process_name(pid: int) -> str:
    """Command name of a process as in /proc/<pid>/stat; empty when it cannot be had."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            text = file.read(512)
    except OSError:
        return ""
    start, end = text.find(b"(") + 1, text.rfind(b")")
    return text[start:end].decode(errors="replace")[:PROCESS_NAME_MAX] if 0 < start <= end else ""


class Connection(ConnectionState):
    """A client of one service.  All methods are called from the hub, and none of them blocks.

    A client that breaks its rings, or never reads, is closed at the end of the turn; `respond` and
    `event` then do nothing.
    """

    __slots__ = (
        "_buffers",
        "_response_ring",
        "_responses_bytes",
        "blocked",
        "credit",
        "creds",
        "cut_off",
        "eager",
        "filled",
        "flow_level",
        "interest",
        "lent",
        "queue_bytes",
        "queued",
        "rings",
        "service",
        "sock",
        "watched",
    )

    def __init__(
        self, id: int, service: str, creds: Credentials, sock: socket.socket, rings: RingSet, owner: Owner
    ) -> None:
        self.id = id
        self.service = service
        self.creds = creds
        self.sock = sock
        self.fd = sock.fileno()
        self.rings = rings
        self.stats = ConnectionStats()
        self.owed = 0
        self.queue_bytes = 0
        self.credit = CREDIT_MAX
        """How often its requests may be read before it reads events, if it has many; -1: it may not send."""
        self.lent = 0
        """Times that it might send without having read, and has not read since."""
        self.flow_level = 0
        """That of its service."""
        self.doomed = None
        self.cut_off = CutOff.RULES
        # For the server: interest in epoll's terms, whether the socket is full.
        self.interest = 0
        self.blocked = False
        # For the server, while something waits for room in a ring: it is told when the client makes some;
        # the client has little to read until then.
        self.watched = False
        self.eager = False
        self.filled = 0
        """Events in its ring when that was filled last."""
        # For `ipc.server.requests`; queued: its turn will come.
        self.held = []
        self.unread = 0
        self.queued = False
        self.stopped = False
        self.owner = owner
        self.request_ring = rings.request
        self.event_ring = rings.event
        self._response_ring = rings.response
        self.event_queue = EventQueue()
        self.response_queue = deque()
        self._responses_bytes = 0
        self._buffers: BufferTable | None = None

    def __str__(self) -> str:
        return (
            f"{self.service} client {self.id} (process '{self.stats.procname}' pid {self.creds.pid}, "
            f"uid {self.creds.uid})"
        )

    @property
    def pid(self) -> int:
        """Of its program."""
        return self.creds.pid

    @property
    def is_answered(self) -> bool:
        """Each request has had its answer; never true again after one that gets none."""
        return self.stats.responses == self.stats.requests

    def respond(self, message: Buffer) -> None:
        """Answer a synchronous request: exactly one answer a request, no longer than its C struct."""
        if self.doomed is not None:
            return
        if self.owed:
            self.announce()  # with the answer the program finds the events that were sent before it
        try:
            if not self.response_queue and self._response_ring.write(message):
                self.stats.responses += 1
                return
        except RingError as error:
            self.ring_failed(error)
            return
        self._queue_response(bytes(message))

    def event(self, *parts: Buffer) -> None:
        """Send one event, the parts joined.  Kept in memory, in order, when the ring is full."""
        if self.doomed is not None:
            return
        if len(parts) > WRITE_PARTS_MAX:
            parts = (b"".join(parts),)
        try:
            if not self.event_queue and self.event_ring.write(parts):
                self.has_written(1)
                return
        except RingError as error:
            self.ring_failed(error)
            return
        self._queue_event(parts)

    def keep(self, batch: EventBatch, first: int, last: int) -> None:
        """Events for which its ring has no room now."""
        size = batch.size_of(first, last) + (last - first) * QUEUE_OVERHEAD
        if self._may_keep(last - first, size):
            self.event_queue.extend(batch, first, last)
            self.owner.has_queue(self, size)

    def close(self, reason: str, cut_off: CutOff = CutOff.RULES) -> None:
        """Drop the client at the end of this turn; `reason` is for the log, `cut_off` the counter."""
        if self.doomed is None:
            self.doomed = reason
            self.cut_off = cut_off
            self.owner.is_doomed(self)

    @property
    def waiting_bytes(self) -> int:
        """Of events and responses that wait in memory."""
        return self.queue_bytes + self._responses_bytes

    def drop_queues(self) -> None:
        """Give back the memory of what waits; for a connection that is to be closed."""
        self.owner.shrank_queue(self.waiting_bytes)
        self.event_queue.clear()
        self.response_queue.clear()
        self.queue_bytes = self._responses_bytes = 0

    def open_buffer(self, path: str, size: int) -> int:
        """Take over a zero-copy buffer the client made; its cookie.  Raises OSError: refuse the client."""
        if self._buffers is None:
            self._buffers = BufferTable(self.creds.uid, self.owner.buffers)
        return self._buffers.open(path, size)

    def read_buffer(self, cookie: int, offset: int, size: int) -> bytes:
        """Copy out of a buffer; raises KeyError (no such cookie), ValueError (outside), OSError."""
        if self._buffers is None:
            raise KeyError(cookie)
        return self._buffers.read(cookie, offset, size)

    def release_buffer(self, cookie: int) -> None:
        """Unmap a buffer; raises KeyError."""
        if self._buffers is None:
            raise KeyError(cookie)
        self._buffers.release(cookie)

    # ------------------------------------------------------------- for the server

    def idle(self) -> bool:
        """The client has taken all that was sent to it."""
        if self.doomed is not None:
            return True
        if self.owed or self.event_queue or self.response_queue:
            return False
        try:
            return self.event_ring.pending() == 0
        except RingError:
            return True

    def waiting(self) -> bool:
        """Something waits in memory for room in a ring."""
        return bool(self.event_queue or self.response_queue)

    def has_plenty(self) -> bool:
        """The client has so much to read that it need not get more at once."""
        return self.events_ahead() >= EVENTS_AHEAD

    def events_ahead(self) -> int:
        """It has so many to read, if it is only events that wait for room."""
        try:
            return 0 if self.response_queue else self.event_ring.pending()
        except RingError:
            return 0

    def retry(self) -> bool:
        """Write what waits, as far as the rings have room; whether anything could be written."""
        if self.doomed is not None:
            return False
        try:
            progress = self._retry_responses()
            return self._retry_events() or progress
        except RingError as error:
            self.ring_failed(error)
            return False

    def announce(self) -> bool:
        """Send the owed bytes; False when the socket is full and some remain."""
        while self.owed and self.doomed is None:
            try:
                self.owed -= self.sock.send(ANNOUNCEMENT[: self.owed], SEND_FLAGS)
            except BlockingIOError:
                self.stats.send_retries += 1
                return False
            except OSError as error:
                self.close(f"{DISCONNECTED} ({error.strerror})")
        return True

    def set_flow_level(self, level: int) -> None:
        """Tell the client's library; see `Server.set_flow_level`."""
        self.flow_level = level
        self._publish_flow_level()

    def limit_sender(self) -> None:
        """Before room is made in its request ring: who has much to read may send as much as it reads.

        An event that finds room in its ring shows that it has read one.  It need not read while it is refused
        (corosync's cpgbound does not): see `lend`.
        """
        if self.credit >= 0 and self.queue_bytes > UNREAD_MAX * self._unread_share():
            self.credit -= 1
            if self.credit < 0:
                self._publish_flow_level()

    def lend(self) -> None:
        """Its ring is full: if it may not send, and reads only behind the next message, it may after all."""
        if self.credit < 0 and self._let_send():
            self.lent += 1

    def _has_read(self) -> None:
        if self.queue_bytes <= UNREAD_MAX * self._unread_share():
            self.lent = 0
        if self.lent:
            self.lent -= 1
            return
        self.announce()  # it finds what is in its ring from here on
        self._let_send()

    def _let_send(self) -> bool:
        if self.queue_bytes > UNREAD_FAR * self._unread_share():
            return False
        self.credit += 1
        if self.credit == 0:
            self._publish_flow_level()
        return True

    def _unread_share(self) -> float:
        return UNREAD_SHARE if self.owner.queued_bytes > QUEUES_TOTAL_BYTES_MAX // 2 else 1.0

    def _publish_flow_level(self) -> None:
        level = self.flow_level if self.credit >= 0 else max(self.flow_level, NO_MULTICASTS)
        try:
            self.request_ring.flow_level = level
        except RingError as error:
            self.ring_failed(error)
            return
        if level != self.stats.flow_control:
            self.stats.flow_control = level
            self.stats.flow_control_count += 1

    def free(self) -> None:
        """Release socket, buffers and shared memory; raises OSError if the directory stays."""
        self.drop_queues()
        self.held.clear()
        if self._buffers is not None:
            self._buffers.close()
        with suppress(OSError):  # the client may have been faster
            self.sock.shutdown(socket.SHUT_RDWR)
        self.sock.close()
        self.rings.close()

    def ring_failed(self, error: RingError) -> None:
        """The client has broken a ring."""
        self.close(f"{error.strerror} in {error.filename}", CutOff.RINGS)

    def _queue_response(self, message: bytes) -> None:
        size = len(message) + QUEUE_OVERHEAD
        if self._responses_bytes + size > RESPONSE_QUEUE_BYTES_MAX:
            self.close(f"does not read responses: {self._responses_bytes} bytes wait", CutOff.RESPONSES)
            return
        self.stats.send_retries += 1
        self._responses_bytes += size
        self.response_queue.append(message)
        self.owner.has_queue(self, size)

    def _queue_event(self, parts: Sequence[Buffer]) -> None:
        message = b"".join(parts)
        size = len(message) + QUEUE_OVERHEAD
        if self._may_keep(1, size):
            self.event_queue.append(message)
            self.owner.has_queue(self, size)

    def _may_keep(self, events: int, size: int) -> bool:
        """False, and the end of it, if the client has left too many unread; else they are counted."""
        if self.queue_bytes + size > EVENT_QUEUE_BYTES_MAX:
            waiting = f"{len(self.event_queue)} events, {self.queue_bytes} bytes wait"
            self.close(f"does not read events: {waiting}", CutOff.EVENTS)
            return False
        if not self.event_queue:
            self.stats.queueing = 1
        self.stats.queued += events
        self.queue_bytes += size
        return True

    def _retry_responses(self) -> bool:
        before = self._responses_bytes
        while self.response_queue and self._response_ring.write(self.response_queue[0]):
            self._responses_bytes -= len(self.response_queue.popleft()) + QUEUE_OVERHEAD
            self.stats.responses += 1
        if before == self._responses_bytes:
            return False
        self.owner.shrank_queue(before - self._responses_bytes)
        return True

    def _retry_events(self) -> bool:
        stats = self.stats
        written, size = self.event_queue.write(self.event_ring)
        if self.event_queue:
            stats.send_retries += 1
        if not written:
            return False
        size += written * QUEUE_OVERHEAD
        self.queue_bytes -= size
        stats.queued -= written
        stats.sent += written
        self.has_written(written)
        self.owner.shrank_queue(size)
        if self.credit < CREDIT_MAX:
            self._has_read()
        if not self.event_queue:
            stats.queueing = stats.sent = 0
        return True
