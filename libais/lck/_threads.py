"""The lock requests and releases of threads that overlap.  Each sleeps while a batch carries its part."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

from aisexec_ipc import deadline
from aisexec_ipc._channel import ALIVE_CHECK_INTERVAL
from aisexec_ipc._cleanup import Finally
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.lck import LckGrantedNotice
from libais._common.gate import Gate
from libais.errors import from_code
from libais.lck._batcher import Part
from libais.lck._codec import LOCK_CALL
from libais.lck._locks import Lock
from libais.lck._waiters import Outcome
from libais.lck._watch import READER_DELAY

if TYPE_CHECKING:
    from libais.lck import Handle


def acquire_in_batch(handle: Handle, lock: Lock, end: float | None) -> tuple[int, int] | None:
    """Return the status and the fencing token of a request, or None if the caller must make it alone.

    After an error, the caller withdraws the request.
    """
    waiters, gate = handle._waiters, Gate(threading.Lock())
    outcome = Outcome(gate.wake)
    with Finally(waiters.outcomes.pop, lock.id, None):
        waiters.outcomes[lock.id] = outcome
        handle._batcher.add(Part(lock, outcome, False, end))
        if handle._watches and not waiters.is_reading:
            gate.wait(READER_DELAY)
        while (notice := outcome.value) is None:
            waiters.start_reading(handle._read_notices)
            gate.wait(_pause())
            handle._check_owner(LOCK_CALL)  # a signal handler may have forked, and the child has no reader
    if isinstance(notice, Exception):
        raise notice
    if not isinstance(notice, LckGrantedNotice):
        return None
    if notice.error != CsError.OK:
        raise from_code(notice.error, LOCK_CALL)
    return notice.status, notice.number


def release_in_batch(handle: Handle, lock: Lock) -> bool:
    """Return True once the daemon has released the lock, or False if the caller must ask for that alone."""
    gate = Gate(threading.Lock())
    outcome = Outcome(gate.wake)
    handle._batcher.add(Part(lock, outcome, True))
    while outcome.value is None and not handle.closed:
        gate.wait(_pause())
    return outcome.value is True


def _pause() -> float:
    bound = deadline.current.get()
    return ALIVE_CHECK_INTERVAL if bound is None else bound.check()
