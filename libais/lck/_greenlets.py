"""The lock requests of greenlets.  They sleep, while one greenlet of their hub reads the daemon's notices."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Final

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Finally
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.lck import LCK_LOCK_RESPONSE, LckFlag, LckGrantedNotice, LckRequest, LckStatus
from libais._common.gate import Gate
from libais.errors import CsException, TryAgainError, from_code
from libais.lck._codec import LOCK_CALL, lock_request, time_until
from libais.lck._locks import Lock
from libais.lck._watch import READER_DELAY

if TYPE_CHECKING:
    from gevent import Greenlet

    from libais.lck import Handle

READ_TIME: Final = 1.0
"""The seconds after which a reader checks whether it is still needed."""

SLEEP_MAX: Final = 3600.0
"""The seconds for which a greenlet without a deadline sleeps at a time."""

TRY_FLAGS: Final = int(LckFlag.NO_QUEUE | LckFlag.TIMED)
"""The daemon must time a first attempt, because an unanswered request blocks all calls of its handle."""


class _Request:
    def __init__(self, gate: Gate, hub: object) -> None:
        self.gate = gate
        self.hub = hub
        self.outcome: LckGrantedNotice | CsException | None = None


class GreenletWaiters:
    """The greenlets that wait on one handle.  Only a running reader keeps that handle alive."""

    def __init__(self) -> None:
        import gevent  # imported late, because libais works without it

        self._get_hub = gevent.get_hub
        self._spawn = gevent.spawn
        self._requests: dict[int, _Request] = {}
        """By lock id.  The daemon's limit lck.opens bounds them."""
        self._readers: dict[object, Greenlet[..., None]] = {}
        """By hub, because the hub of another thread may stop running."""

    def acquire(self, handle: Handle, lock: Lock, timeout: float | None, name: bytes) -> tuple[int, int]:
        """Return the status and the fencing token of a request.  After an error, the caller withdraws it."""
        end = None if timeout is None else time.monotonic() + timeout
        if not self._requests and (number := _try_lock(handle, lock, timeout, name)):
            return LckStatus.GRANTED, number
        request = _Request(Gate(handle._waiter.lock()), self._get_hub())
        with Finally(self._requests.pop, lock.id, None):
            self._requests[lock.id] = request
            handle._request(LOCK_CALL, lock_request(LckRequest.LOCK_ASYNC, lock, time_until(end), name))
            if request.outcome is None and handle._watches and not self._readers:
                request.gate.wait(READER_DELAY)
            while (outcome := request.outcome) is None:
                if not self._readers.get(request.hub):  # a greenlet is false once it has ended
                    self._readers[request.hub] = self._spawn(self._read, handle, request.hub)
                request.gate.wait(min(deadline.seconds_left(), SLEEP_MAX))
        handle._check_owner(LOCK_CALL)  # a fork copies this greenlet, but the grant is the parent's
        if isinstance(outcome, CsException):
            raise outcome
        if outcome.error != CsError.OK:
            raise from_code(outcome.error, LOCK_CALL)
        return outcome.status, outcome.number

    def notify(self, notice: LckGrantedNotice) -> None:
        """Wake the greenlet that waits for this notice, unless it has withdrawn its request."""
        if (request := self._requests.get(notice.lock)) is not None:
            request.outcome = notice
            request.gate.wake()

    def _read(self, handle: Handle, hub: object) -> None:
        with Finally(self._on_reader_exit, hub):
            try:
                while self._requests:
                    handle._read_notices(READ_TIME)
            except CsException as error:
                for request in list(self._requests.values()):
                    request.outcome = type(error)(error.what, code=error.code, advice=error.advice)

    def _on_reader_exit(self, hub: object) -> None:
        """Wake all greenlets.  If a signal has ended the reader, one of them starts the next."""
        self._readers.pop(hub, None)
        for request in list(self._requests.values()):
            request.gate.wake()


def _try_lock(handle: Handle, lock: Lock, timeout: float | None, name: bytes) -> int:
    """Return the fencing token of a free lock, or 0.  This costs less than a notice."""
    request = lock_request(LckRequest.LOCK, lock, timeout, name, TRY_FLAGS)
    try:
        outcome = LCK_LOCK_RESPONSE.unpack(handle._request(LOCK_CALL, request, retry_for=0.0))
    except TryAgainError:
        return 0
    return outcome.number if outcome.status == LckStatus.GRANTED else 0
