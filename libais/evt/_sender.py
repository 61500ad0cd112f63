"""Sends a handle's events.  Most need no response, because the daemon reserves their ids in advance."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Finally
from aisexec_ipc.connection import LIMIT_BULK, Connection, IpcError
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.evt import (
    EVENT_DATA_MAX,
    EVT_PUBLISH_REQUEST,
    PATTERN_BYTES_MAX,
    PATTERNS_MAX,
    EvtPriority,
    EvtPublishResponse,
    EvtRequest,
    pack_event_tail,
)
from aisexec_ipc.layouts.sa import NAME_MAX
from libais._common import publishers, send_check
from libais._common.buffers import as_bytes
from libais._common.lazy_asyncio import asyncio
from libais._common.sa_types import encode, to_time
from libais.errors import InvalidParamError, LibraryError, TooBigError, from_os_error
from libais.evt._types import to_patterns
from libais.limits import EVENTS_PER_TURN

PUBLISH_CALL: Final = "saEvtEventPublish"

UNCONFIRMED_EVENT_BYTES_MAX: Final = 256 * 1024
"""The bytes of events that a handle sends before it waits for a response, as in the C library."""

HANDLING_TIME: Final = 1.0
"""The seconds after which an event that the daemon has read counts as confirmed, even without a response."""

# Plain integers are faster than enum members.
_ANSWERED, _SILENTLY = int(EvtRequest.PUBLISH), int(EvtRequest.PUBLISH_SILENTLY)
_LOWEST: Final = int(EvtPriority.LOWEST)
_NO_SERIAL: Final = 2**64 - 1

Request = Callable[[Sequence[Buffer], Callable[[bytes], object]], EvtPublishResponse]
"""Sends a PUBLISH request until the daemon accepts it, and passes each response to the second argument."""


class OutgoingEvent:
    """The encoded arguments of `Channel.publish`.  Raises its errors for invalid ones."""

    __slots__ = ("can_be_refused", "data", "fields", "id", "sender", "size", "tail")

    def __init__(
        self,
        data: str | Buffer,
        patterns: str | bytes | Iterable[str | bytes],
        *,
        priority: int = _LOWEST,
        retention_time: float | None = 0.0,
        publisher: str | bytes = b"",
    ) -> None:
        self.id = 0
        """Not 0 once the event has been sent.  It is then never sent again."""
        self.sender: Sender | None = None
        """Set if the event has been sent without a response."""
        if type(data) is not bytes:
            data = encode(data) if isinstance(data, str) else as_bytes(data, PUBLISH_CALL)
        self.data = data
        if len(data) > EVENT_DATA_MAX:
            raise TooBigError(f"{PUBLISH_CALL}: {len(data)} bytes, limit {EVENT_DATA_MAX}")
        if not 0 <= priority <= _LOWEST:
            raise InvalidParamError(f"{PUBLISH_CALL}: priority {priority} is not between 0 and 3")
        packed, name = to_patterns(patterns), encode(publisher)
        pattern_bytes = sum(map(len, packed))
        retention = 0 if retention_time == 0 else to_time(retention_time)
        self.tail = pack_event_tail(packed, name, b"") if packed else name
        self.size = EVT_PUBLISH_REQUEST.size + len(self.tail) + len(data)
        self.fields = 0, retention, 0, len(packed), pattern_bytes, len(data), min(len(name), 0xFFFF), priority
        """The fields of `EvtEvent` that follow the id."""
        self.can_be_refused = (
            retention != 0
            or len(packed) > PATTERNS_MAX
            or pattern_bytes > PATTERN_BYTES_MAX
            or len(name) > NAME_MAX
        )

    def head(self, request: int, channel: int, event_id: int) -> bytes:
        """Return the start of the event's request."""
        return EVT_PUBLISH_REQUEST.struct.pack(request, self.size, channel, event_id, *self.fields)


class Sender:
    """The reserved event ids of one connection.

    The daemon disconnects a client whose ids do not ascend.  Each id is therefore also the `serial` of
    `Connection.try_send`, which refuses an overtaken one.  A lock would make a flood's threads take turns.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._turn = connection.waiter.lock()
        """Held by the one caller that may wait for the daemon."""
        self._ids: Iterator[int] = iter(())
        """Invariant: it is empty while a PUBLISH is unanswered, because that can replace the reserve."""
        self._sent_at = -math.inf
        self._last_task = 0
        """The `id` of the task that has last called `atry_send`."""
        self._async_calls = 0
        publishers.add(connection)

    @property
    def has_unread(self) -> bool:
        """True if the daemon has yet to read an event whose `publish` has returned."""
        return self._connection.unconfirmed > 0 and self._connection.has_unread_requests

    @property
    def has_unconfirmed(self) -> bool:
        """True if the daemon may not have queued an event whose `publish` has returned."""
        is_recent = time.monotonic() < self._sent_at + HANDLING_TIME
        return self.has_unread or (is_recent and self._connection.unconfirmed > 0)

    def try_send(self, channel: int, event: OutgoingEvent, announce: bool = True) -> bool:
        """Send an event on a channel that may publish, and never wait.  After False, call `send`."""
        connection = self._connection
        if event.can_be_refused or connection.unconfirmed + event.size > UNCONFIRMED_EVENT_BYTES_MAX:
            return False
        if not (event_id := next(self._ids, 0)):
            return False
        parts = event.head(_SILENTLY, channel, event_id), event.tail, event.data
        if not connection.try_send(parts, LIMIT_BULK, event_id, announce):
            return False
        event.id, event.sender = event_id, self
        self._sent_at = time.monotonic()
        return not connection.needs_flush

    async def atry_send(self, channel: int, event: OutgoingEvent) -> bool:
        """Do as `try_send` does, but let tasks that take turns wake the daemon once for all their events.

        A lone task also yields now and then, because the calls of a flood rarely have to wait.
        """
        task = id(asyncio.current_task())
        is_alone, self._last_task = task == self._last_task, task
        self._async_calls += 1
        if is_alone and self._async_calls % EVENTS_PER_TURN:
            return self.try_send(channel, event)
        with Finally(self._connection.try_flush):
            self.try_send(channel, event, False)
            if not event.id:
                return False
            await asyncio.sleep(0)
        return not self._connection.needs_flush

    def send_together(self, channel: int, events: Sequence[OutgoingEvent]) -> None:
        """Send the leading events that need no response of their own.  This may wait for the daemon."""
        connection = self._connection
        send_check.before_send()
        with Finally(connection.try_flush):
            for event in events:
                if not event.id and connection.unconfirmed + event.size > UNCONFIRMED_EVENT_BYTES_MAX:
                    publishers.try_confirm(connection)
                    send_check.before_retry()
                if not event.id:
                    self.try_send(channel, event, False)
                if not event.id:
                    break
        if connection.needs_flush:
            connection.flush()

    def send(self, channel: int, event: OutgoingEvent, may_publish: bool, request: Request) -> None:
        """Send an event, and wait for the daemon if necessary.

        may_publish: False unless the daemon is known to accept events on the channel.
        """
        if event.sender not in (None, self):
            raise LibraryError(f"{PUBLISH_CALL}: the daemon exited or closed the connection")
        try:
            self._connection.check_usable()  # a forked child must not wait for the turn of a parent's thread
            if not event.id:
                with deadline.holding(self._turn):
                    send_check.before_send()
                    if may_publish:
                        self.try_send(channel, event)
                    if not event.id:
                        self._send_answered(channel, event, request)
            if self._connection.needs_flush:
                self._connection.flush()
        except IpcError as error:
            raise from_os_error(error, PUBLISH_CALL) from None

    def _send_answered(self, channel: int, event: OutgoingEvent, request: Request) -> None:
        """Send an event and wait for its response.  After a failure, the next call gets a new reserve."""
        ids, self._ids = self._ids, iter(())
        self._connection.lowest_serial = _NO_SERIAL  # another thread may have taken an id already
        head = bytearray(event.head(_ANSWERED, channel, next(ids, 0)))

        def on_response(_: bytes) -> None:
            head[:] = event.head(_ANSWERED, channel, 0)  # even TRY_AGAIN can use up a reserved id

        response = request((head, event.tail, event.data), on_response)
        event.id = response.event_id
        if response.reserved:
            ids = iter(range(event.id + 1, event.id + 1 + response.reserved))
        self._connection.lowest_serial = event.id + 1
        self._ids = ids
