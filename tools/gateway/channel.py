"""One connection of the gateway to the daemon, which carries calls of all clients at once."""

from __future__ import annotations

import errno
import time
from collections import deque
from collections.abc import Callable
from itertools import islice, takewhile
from typing import Final, NamedTuple, TypeAlias

import gevent
from gevent.event import Event

from aisexec_ipc import kv
from aisexec_ipc.client import Connection, IpcError
from aisexec_ipc.kv import Answer, Error, Failure
from aisexec_ipc.kv_codec import Assembler, pack_call, split_call
from aisexec_ipc.kv_filters import Filtered
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_tools.gateway.errors import OF_STORE, TOO_MANY_REQUESTS, CallError
from aisexec_tools.gateway.limits import LONG_BYTES

SECOND_LOOK_PAUSE: Final = 0.1
RING_FULL_PAUSE: Final = 0.001
BATCH_CALLS: Final = 256
"""The daemon is woken once for up to this many calls."""
SILENCE_MAX: Final = kv.CALL_TIMEOUT + 2.0
"""The daemon answers within CALL_TIMEOUT, or sends earlier answers. After this silence it counts as hung."""
PROBE_INTERVAL: Final = 2.0
"""While there are watches but no calls, the daemon is asked this often, so that a hang ends the watches."""
BYTES_PER_TURN: Final = 256 * 1024
"""After reading this much from the daemon, the gateway lets its clients' connections send."""

Request: TypeAlias = "kv.Request | Filtered"
Callback: TypeAlias = Callable[[Answer], None]
"""It runs in the greenlet that reads all answers, so it must not block."""


class Pending(NamedTuple):
    """A call without an answer."""

    callback: Callback
    since: float
    size: int
    is_watch: bool


class Channel:
    """Sends calls and passes on their answers. A call is never sent twice."""

    def __init__(self) -> None:
        self.is_connected = False
        self._last_number = 0
        self._heard_at = 0.0
        self._pending: dict[int, Pending] = {}
        self._pending_bytes = 0
        self._watches: dict[int, Callback] = {}
        self._unsent: deque[bytes] = deque()
        """The messages that wait for room in the ring. The first may be partly sent."""
        self._has_unsent = Event()

    @property
    def jobs(self) -> tuple[Callable[[Connection], None], ...]:
        """The work of one greenlet each. It ends with IpcError when the connection has failed."""
        return self._send, self._read, self._probe

    def call(self, request: Request, callback: Callback, *, is_local: bool = False) -> int:
        """Start a call and return its number, without blocking. Raises CallError."""
        if not self.is_connected:
            raise CallError(OF_STORE[Error.NO_QUORUM])
        if len(self._pending) >= kv.CALLS_MAX or self._pending_bytes >= kv.CALL_BYTES_MAX:
            raise CallError(TOO_MANY_REQUESTS)
        return self._enqueue(request, callback, is_local=is_local)

    def cancel(self, watch: int) -> None:
        """End a watch. Its callback is not called again."""
        if (pending := self._pending.pop(watch, None)) is not None:
            self._pending_bytes -= pending.size  # the daemon never answers a watch that has not begun yet
        elif self._watches.pop(watch, None) is None:
            return
        self._enqueue(kv.Cancel(watch), _ignore)

    def _enqueue(self, request: Request, callback: Callback, *, is_local: bool = False) -> int:
        number = self._last_number = self._last_number + 1
        try:
            message = pack_call(number, request, is_local=is_local)
        except kv.RefusedError as refusal:
            raise CallError(OF_STORE[refusal.error]) from None
        fields = callback, time.monotonic(), len(message), type(request) is kv.Watch
        self._pending[number] = tuple.__new__(Pending, fields)
        self._pending_bytes += len(message)
        if not self._unsent:
            self._has_unsent.set()
        self._unsent.append(message)
        return number

    def forget_calls(self) -> None:
        """Drop all calls without an answer, because the server closes their connections.

        Go's client resumes its watches after that, but gives them up if `no leader` comes first.
        """
        self._pending, self._watches, self._pending_bytes = {}, {}, 0
        self._unsent.clear()

    def _send(self, connection: Connection) -> None:
        """Send in batches. This greenlet runs once all ready clients have been read."""
        unsent, size_max = self._unsent, min(connection.max_msg_size, MESSAGE_SIZE)
        while True:
            self._has_unsent.clear()
            while unsent:
                if batch := list(
                    takewhile(lambda packed: len(packed) <= size_max, islice(unsent, BATCH_CALLS))
                ):
                    for _ in range(_send_when_there_is_room(connection, batch)):
                        unsent.popleft()
                else:
                    for part in split_call(unsent[0], size_max):
                        _send_when_there_is_room(connection, [part])
                    unsent.popleft()
            self._has_unsent.wait()

    def _read(self, connection: Connection) -> None:
        assembler, hub = Assembler(LONG_BYTES), gevent.get_hub()
        readable = hub.loop.io(connection.fileno(), 1)
        try:
            while True:
                hub.wait(readable)
                taken = 0
                while taken < BYTES_PER_TURN and (event := connection.take_event()) is not None:
                    taken += len(event)
                    if (answer := assembler.feed(event)) is not None:
                        self._on_answer(answer)
                        del answer  # it may be long, and the next one may be far off
                if taken:
                    self._heard_at = time.monotonic()
                    connection.acknowledge()
                else:
                    connection.wait_event(0)  # raises IpcError if the daemon has gone
        finally:
            readable.close()

    def _on_answer(self, answer: Answer) -> None:
        number, has_failed = answer.call, type(answer.result) is Failure
        pending = self._pending.pop(number, None)
        if pending is not None:
            self._pending_bytes -= pending.size
            if pending.is_watch and not has_failed:
                self._watches[number] = pending.callback
            pending.callback(answer)
        elif (callback := self._watches.get(number)) is not None:
            if has_failed:
                del self._watches[number]
            callback(answer)

    def _probe(self, connection: Connection) -> None:
        suspect = None
        while True:
            gevent.sleep(PROBE_INTERVAL if suspect is None else SECOND_LOOK_PAUSE)
            oldest = next(iter(self._pending.values()), None)
            if oldest is None and self._watches:
                self._enqueue(kv.Status(), _ignore)
            is_overdue = oldest and time.monotonic() - max(oldest.since, self._heard_at) > SILENCE_MAX
            if is_overdue and oldest is suspect:
                raise IpcError(errno.ETIME, f"it has not answered for {SILENCE_MAX:g} s")
            # Look twice: if this process was paused itself, the answer is already waiting.
            suspect = oldest if is_overdue else None


def _send_when_there_is_room(connection: Connection, messages: list[bytes]) -> int:
    """Send at least the first message, and return how many were sent."""
    while True:
        try:
            if count := connection.send_some(messages):
                return count
        except IpcError as error:
            if error.errno != errno.EAGAIN:
                raise
        gevent.sleep(RING_FULL_PAUSE)


def _ignore(answer: Answer) -> None:
    """Drop an answer for which no client waits."""
