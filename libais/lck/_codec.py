"""Encodes the lock requests, and decodes the daemon's answers."""

from __future__ import annotations

import math
import sys
import time
from typing import Final

from aisexec_ipc.layouts.headers import REQUEST_HEADER, RequestHeader
from aisexec_ipc.layouts.lck import (
    LCK_LIST_RESPONSE,
    LCK_LISTED,
    LCK_LOCK_REQUEST,
    LCK_LOCK_RESPONSE,
    LCK_RESOURCE_REQUEST,
    LCK_UNLOCK_REQUEST,
    LckFlag,
    LckHolding,
    LckRequest,
    LckStatus,
)
from aisexec_ipc.layouts.sa import name_of
from aisexec_ipc.waiting import GeventWaiter, Waiter
from libais._common.sa_types import NANOSECONDS, to_time
from libais.errors import CsException
from libais.lck._locks import Lock
from libais.lck._types import DeadlockError, LockedError, Mode, Taken

LOCK_CALL: Final = "saLckResourceLock"

UNPATCHED: Final = (
    "without gevent's patches, all greenlets of a thread count as one owner: "
    "call gevent.monkey.patch_all() before you connect"
)

LEASE_QUERY: Final = REQUEST_HEADER.pack(RequestHeader(LckRequest.LIMIT_GET, REQUEST_HEADER.size))


def time_until(end: float | None) -> float | None:
    """Return the timeout of a request that ends at a monotonic time.  It is never 0, which means NO_QUEUE."""
    return None if end is None else max(end - time.monotonic(), 1 / NANOSECONDS)


def lock_request(kind: LckRequest, lock: Lock, timeout: float | None, name: bytes, flags: int = 0) -> bytes:
    """Return the request for a lock.  With a timeout of 0, the daemon does not queue it.

    name: the lock's name if the request may have to open the resource, and otherwise empty.
    """
    if timeout is not None and timeout <= 0:
        flags |= LckFlag.NO_QUEUE
    fields = lock._resource, lock.id, lock._owner, 0, to_time(timeout), lock.mode, flags
    return LCK_LOCK_REQUEST.struct.pack(kind, LCK_LOCK_REQUEST.size + len(name), *fields) + name


def close_request(number: int) -> bytes:
    """Return the request that closes the resource with this number."""
    return LCK_RESOURCE_REQUEST.struct.pack(LckRequest.RESOURCE_CLOSE, LCK_RESOURCE_REQUEST.size, number)


def unlock_request(number: int) -> bytes:
    """Return the request that releases the lock with this id, or cancels the wait for it."""
    return LCK_UNLOCK_REQUEST.struct.pack(LckRequest.UNLOCK, LCK_UNLOCK_REQUEST.size, number, 0)


def _is_unpatched_greenlet(waiter: Waiter) -> bool:
    gevent = sys.modules.get("gevent")
    if gevent is None or isinstance(waiter, GeventWaiter):
        return False
    return isinstance(gevent.getcurrent(), gevent.Greenlet)


def refusal(name: bytes, status: int | None, waiter: Waiter) -> CsException:
    """Return the exception for a lock that the daemon has not granted."""
    if status in (LckStatus.DEADLOCK, LckStatus.DUPLICATE_EX):
        advice = UNPATCHED if _is_unpatched_greenlet(waiter) else None
        return DeadlockError(f"{LOCK_CALL}: the holder of {name!r} waits for this thread", advice=advice)
    return LockedError(f"{LOCK_CALL}: {name!r} is not free")


def seconds_left(response: bytes) -> float:
    """Return the rest of the lease from the response to LEASE_QUERY."""
    left = LCK_LOCK_RESPONSE.unpack(response).ticket
    return (left - 1) / 1000 if left else math.inf


def listed_lock(response: bytes, index: int) -> Taken:
    """Return one entry of the response to a LIST request."""
    found = LCK_LISTED.unpack(response, LCK_LIST_RESPONSE.size + index * LCK_LISTED.size)
    return Taken(
        name_of(found.name),
        found.nodeid,
        found.pid,
        Mode(found.mode),
        found.holding == LckHolding.WAITED_FOR,
        found.holding == LckHolding.ORPHANED,
        found.since / 1e9,
        found.number,
    )
