"""The IPC messages of the lock service (SA Forum B.03.01, saLck).

The client chooses the numbers of its resources and locks.  So it can release a lock while another thread is
still waiting for it, and can clean up after a lost response.

If a lock is not free, the response carries a ticket.  The client then sends WAIT with the ticket on another
connection, so that this one stays free for other threads.  The result is kept for one WAIT from the same
process.  If the WAIT's connection closes, the lock request is cancelled.

Three forms save calls, and none changes the messages between nodes:

* A name may follow LOCK or LOCK_ASYNC. Unless that resource is open, the daemon opens it first.
* BATCH has up to 256 LOCK_ASYNC, UNLOCK and RESOURCE_CLOSE requests. The daemon runs them in order, and
  answers with the error of each. The Python library uses it while three or more lock requests overlap, and
  for closing unused names.
* A name after the `Listing` of a list request asks for that resource's first holder alone, as `who_leads`
  does.

A refused request has had no effect, so its caller repeats it alone, with a separate RESOURCE_OPEN if
necessary.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum, IntFlag
from types import MappingProxyType
from typing import Annotated, Final

from aisexec_ipc.layout import I64, U32, U64, Layout, Nested
from aisexec_ipc.layouts.calls import Call
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RequestHeader, WideI32
from aisexec_ipc.layouts.sa import SA_NAME, SaName
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME: Final = "lck"

BATCH_MAX: Final = 256
"""The number of requests in one BATCH."""


class LckRequest(IntEnum):
    """The request ids.  A response has the id of its request."""

    RESOURCE_OPEN = 0
    RESOURCE_CLOSE = 1
    LOCK = 2
    WAIT = 3
    UNLOCK = 4
    LIST = 5
    FREE = 6
    PURGE = 7
    LIMIT_GET = 8
    RESOURCE_OPEN_ASYNC = 9
    LOCK_ASYNC = 10
    UNLOCK_ASYNC = 11
    BATCH = 12
    """A header, followed by whole LOCK_ASYNC, UNLOCK and RESOURCE_CLOSE requests, which run in order.

    The response is a header, followed by one byte for each request: the error of its own response.
    """


class LckNotice(IntEnum):
    """The ids of the notices that the daemon sends without a request."""

    LOST = 0
    OPENED = 1
    GRANTED = 2
    UNLOCKED = 3
    WAITED_FOR = 4


class LckOpenFlag(IntFlag):
    """The flags for opening a lock resource (SaLckResourceOpenFlagsT)."""

    CREATE = 1


class LckFlag(IntFlag):
    """The flags of a lock request (SaLckLockFlagsT)."""

    NO_QUEUE = 1
    ORPHAN = 2
    """The lock stays held after its program has exited."""
    TIMED = 64
    """The timeout applies in spite of NO_QUEUE.  This flag is an extension, and is not multicast."""
    NOTIFY_HOLDER = 128
    """The holder wants a WAITED_FOR notice for each waiter.  This flag is an aisexec extension."""


class LckMode(IntEnum):
    """The mode of a lock (SaLckLockModeT): shared by readers, or exclusive to one writer."""

    SHARED = 1
    EXCLUSIVE = 2


class LckStatus(IntEnum):
    """The result of a lock request (SaLckLockStatusT).  It is valid only if the error is OK."""

    WAITS = 0
    """The request is queued, and the response has a ticket for WAIT.  This value is an aisexec extension."""
    GRANTED = 1
    DEADLOCK = 2
    NOT_QUEUED = 3
    ORPHANED = 4
    NO_MORE = 5
    DUPLICATE_EX = 6


class LckHolding(IntEnum):
    """The state of a listed lock: held, waited for, or orphaned."""

    HELD = 0
    WAITED_FOR = 1
    ORPHANED = 2


class LckOpenRequest(NamedTuple):
    """The RESOURCE_OPEN and RESOURCE_OPEN_ASYNC requests.  The response is a header.

    RESOURCE_OPEN_ASYNC is answered at once; unless an argument is invalid, OPENED follows with the result.
    """

    id: WideI32
    size: WideI32
    resource: U64
    flags: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class LckResourceRequest(NamedTuple):
    """The RESOURCE_CLOSE and PURGE requests.  The response is a header.

    RESOURCE_CLOSE releases the resource's locks, and fails its waiting requests with BAD_HANDLE.  PURGE
    releases its orphan locks.
    """

    id: WideI32
    size: WideI32
    resource: U64


class LckLockRequest(NamedTuple):
    """The LOCK and LOCK_ASYNC requests.

    LOCK is answered with LckLockResponse.  LOCK_ASYNC is answered at once; unless an argument is invalid,
    GRANTED follows with the result.
    `thread` identifies the requesting thread within its program.  `signal` is passed to the holder in
    WAITED_FOR.  `timeout` is in nanoseconds.

    The resource's name may follow.  Unless `resource` is open, the daemon then opens it, and creates it if
    necessary.  A request that it refuses at once opens nothing.
    """

    id: WideI32
    size: WideI32
    resource: U64
    lock: U64
    thread: U64
    signal: U64
    timeout: I64
    mode: U32
    flags: U32


class LckWaitRequest(NamedTuple):
    """The WAIT request, which is answered when the lock request for `ticket` has a result."""

    id: WideI32
    size: WideI32
    ticket: U64


class LckLockResponse(NamedTuple):
    """The result of a lock request.  `number` is the fencing token (see docs/programming/locks.md).

    This is also the response to LIMIT_GET.  There, `number` is the limit on locks, and `ticket` is the node's
    remaining lease in milliseconds plus one, or 0 if it needs no lease.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    ticket: U64
    number: U64
    status: U32


class LckUnlockRequest(NamedTuple):
    """The UNLOCK and UNLOCK_ASYNC requests, which also cancel a waiting lock.  The response is a header.

    UNLOCK_ASYNC is always answered with OK, and UNLOCKED follows with the result.
    """

    id: WideI32
    size: WideI32
    lock: U64
    invocation: U64


class LckFreeRequest(NamedTuple):
    """The FREE request, which revokes a hung process's locks on a resource.  The response is a header."""

    id: WideI32
    size: WideI32
    nodeid: U32
    pid: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class LckListRequest(NamedTuple):
    """The LIST request for the next locks, after the `skip` that the client has. A Listing follows it.

    If a name follows that, the list has only that resource's first holder.
    """

    id: WideI32
    size: WideI32
    skip: U32


class LckListResponse(NamedTuple):
    """The response to LIST, followed by `locks` LckListed structures.  A count of 0 ends the list."""

    id: WideI32
    size: WideI32
    error: WideI32
    locks: U32


class LckListed(NamedTuple):
    """A held or awaited lock in the response to LIST.

    `holding` is an LckHolding.  `since` is when the lock was granted or requested, by its node's clock.
    """

    nodeid: U32
    pid: U32
    mode: U32
    holding: U32
    since: I64
    number: U64
    name: Annotated[SaName, Nested(SA_NAME)]


class LckOpenedNotice(NamedTuple):
    """The OPENED notice, with the result of RESOURCE_OPEN_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    resource: U64


class LckGrantedNotice(NamedTuple):
    """The GRANTED notice, with the result of LOCK_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    lock: U64
    number: U64
    status: U32


class LckUnlockedNotice(NamedTuple):
    """The UNLOCKED notice, with the result of UNLOCK_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    invocation: U64


class LckWaitedForNotice(NamedTuple):
    """The WAITED_FOR notice: another request is waiting for the resource of this lock.

    `signal` is the value from that request.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    lock: U64
    signal: U64
    held: U32
    wanted: U32


class LckLostNotice(NamedTuple):
    """The LOST notice: another program may now hold this lock."""

    id: WideI32
    size: WideI32
    error: WideI32
    lock: U64


LCK_OPEN_REQUEST = Layout(LckOpenRequest, align=0)
LCK_RESOURCE_REQUEST = Layout(LckResourceRequest, align=0)
LCK_LOCK_REQUEST = Layout(LckLockRequest, align=0)
LCK_WAIT_REQUEST = Layout(LckWaitRequest, align=0)
LCK_LOCK_RESPONSE = Layout(LckLockResponse, align=0)
LCK_UNLOCK_REQUEST = Layout(LckUnlockRequest, align=0)
LCK_FREE_REQUEST = Layout(LckFreeRequest, align=0)
LCK_LIST_REQUEST = Layout(LckListRequest, align=0)
LCK_LIST_RESPONSE = Layout(LckListResponse, align=0)
LCK_LISTED = Layout(LckListed, align=0)
LCK_OPENED_NOTICE = Layout(LckOpenedNotice, align=0)
LCK_GRANTED_NOTICE = Layout(LckGrantedNotice, align=0)
LCK_UNLOCKED_NOTICE = Layout(LckUnlockedNotice, align=0)
LCK_WAITED_FOR_NOTICE = Layout(LckWaitedForNotice, align=0)
LCK_LOST_NOTICE = Layout(LckLostNotice, align=0)

CALLS = MappingProxyType(
    {
        LckRequest.RESOURCE_OPEN: Call(LCK_OPEN_REQUEST),
        LckRequest.RESOURCE_CLOSE: Call(LCK_RESOURCE_REQUEST),
        LckRequest.LOCK: Call(LCK_LOCK_REQUEST),
        LckRequest.WAIT: Call(LCK_WAIT_REQUEST),
        LckRequest.UNLOCK: Call(LCK_UNLOCK_REQUEST),
        LckRequest.LIST: Call(LCK_LIST_REQUEST),
        LckRequest.FREE: Call(LCK_FREE_REQUEST),
        LckRequest.PURGE: Call(LCK_RESOURCE_REQUEST),
        LckRequest.LIMIT_GET: Call(REQUEST_HEADER),
        LckRequest.RESOURCE_OPEN_ASYNC: Call(LCK_OPEN_REQUEST),
        LckRequest.LOCK_ASYNC: Call(LCK_LOCK_REQUEST),
        LckRequest.UNLOCK_ASYNC: Call(LCK_UNLOCK_REQUEST),
        LckRequest.BATCH: Call(REQUEST_HEADER),
    }
)


def pack_batch(requests: Sequence[bytes]) -> bytes:
    """Return the BATCH request that carries `requests`."""
    assert len(requests) <= BATCH_MAX
    body = b"".join(requests)
    return REQUEST_HEADER.pack(RequestHeader(LckRequest.BATCH, REQUEST_HEADER.size + len(body))) + body
