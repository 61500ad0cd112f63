"""Sends the lock requests and releases of overlapping threads and tasks together, in BATCH requests.

A batch is only a first attempt.  If the daemon refuses a part of it, or all, that has had no effect.  The
caller then makes its request alone, and so gets its own retries and errors.
"""

from __future__ import annotations

import functools
import math
import threading
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from aisexec_ipc import deadline
from aisexec_ipc._collector import refuse_if_interrupting
from aisexec_ipc.connection import Connection, IpcError
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.lck import BATCH_MAX, LckRequest, pack_batch
from aisexec_ipc.waiting import ThreadWaiter
from libais._common.background import are_threads_greenlets, is_thread_harmful
from libais.lck._codec import close_request, lock_request, time_until, unlock_request
from libais.lck._idle import IdleResources
from libais.lck._locks import Lock
from libais.lck._waiters import Outcome
from libais.limits import RETRY_PAUSE_MAX

if TYPE_CHECKING:
    from libais._common.call_thread import CallThread

CROWD_TIME: Final = 0.05
"""The seconds for which callers share requests after three have overlapped.  An older request does not
count, because it probably waits for a holder.
"""

PARTS_MAX: Final = BATCH_MAX // 2
"""The callers in one batch, and the resources that it closes.  The longest names fit SHORT_MESSAGE_SIZE."""

RELEASED: Final = (CsError.OK, CsError.NOT_EXIST)
"""A lock that does not exist is already lost."""


class Part(NamedTuple):
    """A caller's request for a lock that has a resource, or its release."""

    lock: Lock
    outcome: Outcome
    is_release: bool
    end: float | None = None
    """The monotonic time at which the request times out."""


class Batcher:
    """Sends the parts in a `CallThread`, which no signal or deadline interrupts, and no retry delays."""

    def __init__(self, connection: Connection, idle: IdleResources, locks: Mapping[int, Lock]) -> None:
        self._connection = connection
        self._idle = idle
        self._locks = locks
        self._threads: dict[None, CallThread] = {}
        """The one thread, once it is needed.  `setdefault` creates it without a mutex."""
        self._unanswered: set[int] = set()
        """The ids of the locks that the running batch may request."""
        self._newest = self._before = 0, -math.inf
        """The id and the time of the handle's newest lock request, and of the one before it."""
        self._crowded_until = -math.inf

    # --- for the callers -----------------------------------------------------------------------

    @property
    def is_usable(self) -> bool:
        """True if the connection is open, and this process can run the thread."""
        connection = self._connection
        if connection.closed or type(connection.waiter) is not ThreadWaiter:
            return False
        return threading.main_thread().is_alive() and not (are_threads_greenlets() or is_thread_harmful())

    @property
    def is_crowded(self) -> bool:
        """True if a call should go into a batch.  One or two callers are faster without the thread."""
        return time.monotonic() < self._crowded_until and self.is_usable

    def note_request(self, lock: Lock) -> None:
        """Find out whether a new lock request overlaps the two before it."""
        now = time.monotonic()
        (first, began), self._before, self._newest = self._before, self._newest, (lock.id, now)
        if self._is_undecided(first) and self._is_undecided(self._before[0]) and now < began + CROWD_TIME:
            self._crowded_until = now + CROWD_TIME

    def _is_undecided(self, number: int) -> bool:
        lock = self._locks.get(number)
        return lock is not None and not lock.number

    def add(self, part: Part) -> None:
        """Queue a part.  To withdraw a request, set `lock._released`, and unlock after `wait_for_answer`."""
        refuse_if_interrupting()
        from libais._common import call_thread  # imported late, because it slows down short commands

        thread = self._threads.get(None) or self._threads.setdefault(None, call_thread.CallThread())
        shared = call_thread.Part(self._send, part, part.outcome, 0)
        try:
            thread.add(call_thread.Call(functools.partial(self._send, [part]), shared))
        except RuntimeError:  # the process can have no further thread
            part.outcome.set(False)

    def close(self) -> None:
        """Let the thread exit."""
        if (thread := self._threads.get(None)) is not None:
            thread.close()

    def wait_for_answer(self, number: int) -> None:
        """Precede the unlock of a withdrawn request, which must not overtake its batch.  Raises `Expired`."""
        while number in self._unanswered and not self._connection.closed:
            deadline.check()
            self._connection.waiter.sleep(RETRY_PAUSE_MAX)

    # --- in the thread -------------------------------------------------------------------------

    def _send(self, parts: Sequence[Part]) -> list[bool]:
        """Send the parts, and end all their calls.  Each caller learns its result from its outcome."""
        for start in range(0, len(parts), PARTS_MAX):
            self._send_batch(parts[start : start + PARTS_MAX])
        return [True] * len(parts)

    def _send_batch(self, parts: Sequence[Part]) -> None:
        encoded = [(part, request) for part in parts if (request := self._encode(part))]
        errors = self._call([request for _, request in encoded]) if encoded else b""
        self._unanswered.clear()
        for (part, _), error in zip(encoded, errors, strict=True):
            if part.is_release:
                part.outcome.set(error in RELEASED)
            elif error == CsError.OK:
                part.outcome.is_taken = True
            else:
                part.outcome.set(False)

    def _encode(self, part: Part) -> bytes:
        """Return the part's request, or nothing if it has been withdrawn."""
        lock = part.lock
        if part.is_release:
            return unlock_request(lock.id)
        request = lock_request(LckRequest.LOCK_ASYNC, lock, time_until(part.end), lock.name)
        # A caller that withdraws does these steps in reverse, so one of the two sees the other.
        self._unanswered.add(lock.id)
        part.outcome.is_sent = True
        return b"" if lock._released else request

    def _call(self, requests: list[bytes]) -> bytes:
        """Return the error of each request.  The batch first closes the resources that are not wanted."""
        if self._unanswered:  # as for a lone caller, only a lock request closes other names
            self._idle.make_room()
        closed = list(self._idle.retired)[:PARTS_MAX]
        refused = bytes([CsError.TRY_AGAIN]) * len(requests)
        try:
            response = self._connection.call(pack_batch([*map(close_request, closed), *requests]))
        except IpcError:
            return refused
        if RESPONSE_HEADER.unpack(response).error != CsError.OK:
            return refused
        for number in closed:
            self._idle.retired.pop(number, None)
        return response[RESPONSE_HEADER.size + len(closed) :]
