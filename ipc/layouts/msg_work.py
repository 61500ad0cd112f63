"""The IPC messages of work queues, an aisexec extension of the message queue service.

A connection uses one work queue, which it names in OPEN.  Only OPEN has a response, which reports invalid
arguments at once.  The result of every request follows as a RESULT notice with the request's `call` number.
A client can therefore stop waiting at any time, and an event loop can wait on the connection's descriptor.

Variable parts follow their structure without padding.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum
from types import MappingProxyType
from typing import Annotated, Final

from aisexec_ipc.layout import I64, U32, U64, Layout, Nested
from aisexec_ipc.layouts.calls import BadMessageError, Call
from aisexec_ipc.layouts.headers import WideI32
from aisexec_ipc.layouts.msg import MSG_NAME_REQUEST
from aisexec_ipc.layouts.sa import SA_NAME, SaName
from aisexec_ipc.structure import NamedTuple

PREFETCH_MAX: Final = 1024
"""The largest `prefetch`, and the maximum number of tags in one request or notice."""

PUT_JOBS_MAX: Final = 256
"""The maximum number of jobs in one PUT."""

BATCH_BYTES_MAX: Final = 256 * 1024
"""The maximum size of the jobs in one PUT or JOBS message, unless it has only one job."""

DELAY_MAX: Final = 365 * 24 * 3600 * 1000
"""The longest delay of a job in milliseconds."""

DOUBLINGS_MAX: Final = 64
"""This many doublings take a millisecond far beyond DELAY_MAX, and cannot overflow a float."""

OLDEST_FEATURE_LEVEL: Final = 4
"""The feature level of release 2.1.0.  The library refuses a lower one, which the handshake cannot tell."""

FEATURE_LEVEL: Final = 4
"""The feature level of this daemon."""

UNCOUNTED_MAX: Final = 1024
"""The maximum number of jobs that a worker holds in addition to its `prefetch`."""


class WorkRequest(IntEnum):
    """The request ids.  They share a socket with those of MsgRequest."""

    OPEN = 40
    PUT = 41
    """Appends `number` jobs, all or none.  See `pack_batch` for what follows."""
    WANT = 42
    """Asks for one JOBS notice.  It has no RESULT."""
    CANCEL = 43
    """Withdraws WANT.  No JOBS notice for that WANT comes after the RESULT.

    The RESULT is TRY_AGAIN while the queue waits for durable state, and so may have jobs.
    """
    SETTLE = 44
    """Ends the deliveries whose tags follow, with the WorkOutcome `number`."""
    PUT_DELAYED = 45
    """Like PUT.  The batch follows a delay in MILLISECONDS."""
    POSTPONE = 46
    """Rejects the deliveries whose tags follow a delay in MILLISECONDS."""
    EXTEND = 47
    """Holds the delivery whose tag follows MILLISECONDS for at least that long, or with 0 for `ack_timeout`.

    If `number` is 1, a later deadline is brought forward.  The RESULT is TRY_AGAIN while the node cannot tell
    whether the worker still holds the job, but the deadline changes even then.
    """
    REQUEUE = 48
    """Moves up to `number` jobs here from the work queue whose name follows.  With 0, only counts them."""
    COUNT = 49
    """Asks for a COUNTS notice, which precedes a successful RESULT."""
    UNCOUNT = 50
    """Stops counting the deliveries whose tags follow towards `prefetch`, up to UNCOUNTED_MAX of them.

    The worker still holds them.  It has no RESULT.
    """
    HOLDERS = 51
    """Lists the held jobs of the queue in a MsgNameRequest, on any connection of the service.

    The response is a MsgListResponse, and each job's identity and HOLDER.
    """
    RETURN = 52
    """Abandons the deliveries whose tags follow, but makes no job a dead letter.

    With `max_deliveries` 1, it is an UNCOUNT instead.  It has no RESULT.
    """


class WorkNotice(IntEnum):
    """The ids of the notices."""

    RESULT = 40
    """`number` counts the request's tags that the worker no longer held, or for REQUEUE the jobs."""
    JOBS = 41
    """Delivers `number` jobs.  Each is a JOB structure followed by its data.

    `call` is that of the last WANT that the daemon has read.
    """
    LOST = 42
    """The worker no longer holds the deliveries whose tags follow."""
    QUORUM = 43
    """`number` is 0 if the node has no quorum, and 1 if it has quorum again."""
    FEATURES = 44
    """`number` is the daemon's feature level."""
    COUNTS = 45
    """The JOB_COUNTS of the queue follow."""


class WorkOutcome(IntEnum):
    """How the delivery of a job ends."""

    DONE = 0
    """The job is removed."""
    REJECTED = 1
    """The job moves to the end of the queue."""
    ABANDONED = 2
    """The job keeps its place after its first delivery.  After a later one, it moves to the end."""
    UNSEEN = 3
    """The job keeps its place, and the delivery is not counted."""


class WorkOpenRequest(NamedTuple):
    """The OPEN request, which creates the queue and its dead-letter queue if they do not exist.

    capacity: the size of a new queue in bytes, or 0 for the largest that the daemon allows.
    ack_timeout: nanoseconds for which the worker may hold a job.
    max_deliveries: 0 for no limit, in which case `dead_letter` is empty.

    A worker that has a back-off appends it as BACKOFF.
    """

    id: WideI32
    size: WideI32
    call: U64
    capacity: U64
    ack_timeout: I64
    max_deliveries: U32
    prefetch: U32
    durable: U32
    name: Annotated[SaName, Nested(SA_NAME)]
    dead_letter: Annotated[SaName, Nested(SA_NAME)]


class WorkCallRequest(NamedTuple):
    """Every request but OPEN."""

    id: WideI32
    size: WideI32
    call: U64
    number: U32


class WorkNoticeHead(NamedTuple):
    """The start of every notice."""

    id: WideI32
    size: WideI32
    error: WideI32
    call: U64
    number: U32


WORK_OPEN_REQUEST = Layout(WorkOpenRequest, align=0)
WORK_CALL_REQUEST = Layout(WorkCallRequest, align=0)
WORK_NOTICE = Layout(WorkNoticeHead, align=0)

JOB: Final = struct.Struct("<Q12sII")
"""A delivered job: its tag, its identity, its number of deliveries and its size."""

_IDENT: Final = struct.Struct("<QI")
"""A job's identity: a serial number and the id of its sender's node."""

TAG: Final = struct.Struct("<Q")
"""The number that identifies one delivery on its connection."""

MILLISECONDS: Final = struct.Struct("<Q")
"""A delay or an extension."""

JOB_COUNTS: Final = struct.Struct("<QQQ")
"""The numbers of waiting, delayed and held jobs."""

BACKOFF: Final = struct.Struct("<dd")
"""A worker's first and longest delay of a failed job, in seconds."""

HOLDER: Final = struct.Struct("<IIQ")
"""A worker's node, its pid or 0 if that is unknown, and the milliseconds for which it has held a job."""

CALLS = MappingProxyType(
    {
        **dict.fromkeys(WorkRequest, Call(WORK_CALL_REQUEST, answered=False)),
        WorkRequest.OPEN: Call(WORK_OPEN_REQUEST),
        WorkRequest.HOLDERS: Call(MSG_NAME_REQUEST),
    }
)


def backoff_after(first: float, longest: float, deliveries: int) -> float:
    """Return the seconds for which a back-off delays a job after this many deliveries."""
    return min(math.ldexp(first, min(deliveries - 1, DOUBLINGS_MAX)), longest)


def is_backoff(first: float, longest: float) -> bool:
    """Return whether these seconds are a valid back-off."""
    return 0 < first <= longest <= DELAY_MAX // 1000


def pack_batch(jobs: Sequence[bytes]) -> bytes:
    """Encode the jobs of a PUT: the size of each as a u32, and then the data of each."""
    return b"".join((struct.pack(f"<{len(jobs)}I", *map(len, jobs)), *jobs))


def batch_sizes(batch: bytes, count: int) -> tuple[int, ...]:
    """Return the sizes of the `count` jobs in a batch.  Raises BadMessageError if it is malformed."""
    if 0 < count <= PUT_JOBS_MAX and 4 * count <= len(batch):
        sizes = struct.unpack_from(f"<{count}I", batch)
        if 4 * count + sum(sizes) == len(batch):
            return sizes
    raise BadMessageError(f"malformed batch of {count} jobs in {len(batch)} bytes")


def split_milliseconds(body: bytes, least: int, most: int) -> tuple[int, bytes]:
    """Return the MILLISECONDS at the start of a request's body, and the rest.  Raises BadMessageError."""
    size = MILLISECONDS.size
    if len(body) < size or not least <= (milliseconds := MILLISECONDS.unpack_from(body)[0]) <= most:
        raise BadMessageError(f"a request needs a time between {least} and {most} ms")
    return milliseconds, body[size:]


def pack_tags(tags: Sequence[int]) -> bytes:
    """Encode the tags of SETTLE or LOST."""
    return struct.pack(f"<{len(tags)}Q", *tags)


def unpack_tags(packed: bytes) -> tuple[int, ...]:
    """Decode the tags of SETTLE or LOST.  Raises BadMessageError if they are truncated or too many."""
    count, rest = divmod(len(packed), TAG.size)
    if rest or count > PREFETCH_MAX:
        raise BadMessageError(f"malformed list of tags in {len(packed)} bytes")
    return struct.unpack(f"<{count}Q", packed)


def unpack_holders(entries: bytes) -> Iterator[tuple[int, ...]]:
    """Yield the job's serial number and node id, and the fields of HOLDER, for each entry of HOLDERS."""
    for at in range(0, len(entries), _IDENT.size + HOLDER.size):
        yield *_IDENT.unpack_from(entries, at), *HOLDER.unpack_from(entries, at + _IDENT.size)


class DeliveredJob(NamedTuple):
    """A job in a JOBS notice."""

    tag: int
    """Names this delivery in SETTLE and LOST."""
    serial: int
    nodeid: int
    """The sender's node, which identifies the job together with `serial`."""
    deliveries: int
    data: bytes


_make: Final = tuple.__new__
"""Builds a `DeliveredJob` without its slow constructor, because a worker does that for every job."""


def unpack_jobs(notice: bytes) -> Iterator[DeliveredJob]:
    """Yield the jobs in a JOBS notice."""
    at = WORK_NOTICE.size
    while at < len(notice):
        tag, ident, deliveries, size = JOB.unpack_from(notice, at)
        serial, nodeid = _IDENT.unpack(ident)
        at += JOB.size + size
        yield _make(DeliveredJob, (tag, serial, nodeid, deliveries, notice[at - size : at]))
