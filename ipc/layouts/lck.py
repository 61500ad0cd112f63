"""The lock service on the border between programs and executive (SA Forum B.03.01).

Programs choose the numbers of the resources that they open and of their locks: so a lock can be released
while another thread still waits for it, and what a lost answer was about is known.

Calls that wait.  A lock that is not free at once is answered with a ticket.  Who has it asks for the outcome
with WAIT on another connection, so that this one stays free for other threads.  The outcome is kept for the
process that asked, and for one WAIT.  A request whose WAIT loses its connection is taken back.
"""

from __future__ import annotations

from enum import IntEnum, IntFlag
from types import MappingProxyType
from typing import Annotated, Final

from aisexec_ipc.layout import I64, U32, U64, Layout, Nested
from aisexec_ipc.layouts.calls import Call
from aisexec_ipc.layouts.headers import REQUEST_HEADER, WideI32
from aisexec_ipc.layouts.sa import SA_NAME, SaName
from aisexec_ipc.structure import NamedTuple

SERVICE_NAME: Final = "lck"


class LckRequest(IntEnum):
    """Ids of requests, and of their responses."""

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


class LckNotice(IntEnum):
    """Ids of what the executive says unasked."""

    LOST = 0
    OPENED = 1
    GRANTED = 2
    UNLOCKED = 3
    WAITED_FOR = 4


class LckOpenFlag(IntFlag):
    """SaLckResourceOpenFlagsT."""

    CREATE = 1


class LckFlag(IntFlag):
    """SaLckLockFlagsT."""

    NO_QUEUE = 1
    ORPHAN = 2
    """It stays when its program has gone."""
    TELL = 128
    """Not of the specification: its program wants to hear who waits for it."""


class LckMode(IntEnum):
    """SaLckLockModeT: several may read, or one write."""

    SHARED = 1
    EXCLUSIVE = 2


class LckStatus(IntEnum):
    """SaLckLockStatusT; only valid where the error is OK."""

    WAITS = 0
    """Not of the specification: the ticket says for what."""
    GRANTED = 1
    DEADLOCK = 2
    NOT_QUEUED = 3
    ORPHANED = 4
    NO_MORE = 5
    DUPLICATE_EX = 6


class LckHolding(IntEnum):
    """How a program has a lock, in a list."""

    HELD = 0
    WAITED_FOR = 1
    LEFT_BEHIND = 2


class LckOpenRequest(NamedTuple):
    """RESOURCE_OPEN; answered with a header.

    RESOURCE_OPEN_ASYNC is answered at once, with an error when an argument is wrong; OPENED tells the rest.
    """

    id: WideI32
    size: WideI32
    resource: U64
    flags: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class LckResourceRequest(NamedTuple):
    """RESOURCE_CLOSE: its locks are released, and requests that wait end with BAD_HANDLE.

    PURGE: locks that programs have left behind on it are released.  Both are answered with a header.
    """

    id: WideI32
    size: WideI32
    resource: U64


class LckLockRequest(NamedTuple):
    """LOCK, answered as WAIT is.

    LOCK_ASYNC is answered at once, with an error when an argument is wrong; GRANTED tells the rest.
    thread: of who asks, as a number that no other thread of the program has.  signal: for WAITED_FOR.
    timeout: nanoseconds.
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
    """WAIT: answered when it is known what came of a request."""

    id: WideI32
    size: WideI32
    ticket: U64


class LckLockResponse(NamedTuple):
    """What came of a lock.  number: higher than those of all that were granted before it.

    LIMIT_GET is answered with it, too: number is how many locks there may be; ticket the milliseconds that
    are left of the node's lease and one more, or 0 where it needs none.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    ticket: U64
    number: U64
    status: U32


class LckUnlockRequest(NamedTuple):
    """UNLOCK, also of a request that waits; answered with a header.

    UNLOCK_ASYNC is answered with OK, and what came of it comes as UNLOCKED.
    """

    id: WideI32
    size: WideI32
    lock: U64
    invocation: U64


class LckFreeRequest(NamedTuple):
    """FREE: take the locks of a resource from a program that hangs; answered with a header."""

    id: WideI32
    size: WideI32
    nodeid: U32
    pid: U32
    name: Annotated[SaName, Nested(SA_NAME)]


class LckListRequest(NamedTuple):
    """LIST: all locks behind so many."""

    id: WideI32
    size: WideI32
    skip: U32


class LckListResponse(NamedTuple):
    """`locks` structures LckListed follow, none when there are no more."""

    id: WideI32
    size: WideI32
    error: WideI32
    locks: U32


class LckListed(NamedTuple):
    """A lock that is held or waited for.

    holding: LckHolding.  since: when it was granted or asked for, by its node's clock.
    """

    nodeid: U32
    pid: U32
    mode: U32
    holding: U32
    since: I64
    number: U64
    name: Annotated[SaName, Nested(SA_NAME)]


class LckOpenedNotice(NamedTuple):
    """OPENED: what came of RESOURCE_OPEN_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    resource: U64


class LckGrantedNotice(NamedTuple):
    """GRANTED: what came of LOCK_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    lock: U64
    number: U64
    status: U32


class LckUnlockedNotice(NamedTuple):
    """UNLOCKED: what came of UNLOCK_ASYNC."""

    id: WideI32
    size: WideI32
    error: WideI32
    invocation: U64


class LckWaitedForNotice(NamedTuple):
    """WAITED_FOR: somebody wants a resource on which the program has this lock.

    signal: what he gave with his request.
    """

    id: WideI32
    size: WideI32
    error: WideI32
    lock: U64
    signal: U64
    held: U32
    wanted: U32


class LckLostNotice(NamedTuple):
    """LOST: others may have this lock from now on."""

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
    }
)
