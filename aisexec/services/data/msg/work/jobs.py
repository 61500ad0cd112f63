"""Jobs are stored as ordinary messages (see `items`). A job keeps its identity for as long as it exists."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Final

from aisexec.services.base.serials import Key
from aisexec.services.data.msg.items import MSG_STORED, data_size
from aisexec.services.data.msg.queue import WORK_QUEUE, Queue
from aisexec.services.data.msg.table import Table
from aisexec_ipc.layouts.msg_work import DELAY_MAX

PRIORITY: Final = 2
"""The only priority that a work queue accepts. It is the default of libais.msg."""

FAILURES_MAX: Final = 2**31
"""The count of failed deliveries stops here, below every sender id."""

FAILURES_TO_MOVE: Final = 2
"""From this many failed deliveries on, an abandoned job moves to the end of its queue."""

UNKNOWN_DELAY: Final = 3_600_000
"""The milliseconds for which a delayed job waits if an old journal lacks its delay."""

_SENDER_ID_MIN: Final = 2**32
_HAS_DELAY: Final = 1 << 63
_FAILURE_BITS: Final = 24
_DELAYED_FAILURES_MAX: Final = (1 << _FAILURE_BITS) - 1

_SENDER_ID = struct.Struct("<Q")
_pack_head = MSG_STORED.struct.pack


def work_queue(table: Table, name: bytes) -> Queue | None:
    """Return the work queue of this name, if there is one.

    A merge with an ordinary queue can leave it with a reader. The reader then has it until it closes it.
    """
    queue = table.names.get(name)
    return queue if queue is not None and queue.flags & WORK_QUEUE and queue.opener is None else None


def stored_jobs(first: Key, time: int, sizes: Sequence[int], batch: bytes) -> list[bytes]:
    """Return the stored form of each job in a batch. Their serial numbers count up from that of `first`."""
    at, nodeid, jobs = 4 * len(sizes), first.nodeid, []
    for serial, size in enumerate(sizes, first.serial):
        jobs.append(_pack_head(0, time, serial, nodeid, 0, 0, size, 0, PRIORITY, 0) + batch[at : at + size])
        at += size
    return jobs


def data_of(job: bytes) -> bytes:
    return job[len(job) - data_size(job) :]


def failures_of(job: bytes) -> int:
    """Return the number of a job's failed deliveries. It is kept in place of the sender id of a request.

    A merge compares only identities, so replicas may disagree on it. It must not decide how an operation is
    applied.
    """
    number: int = _SENDER_ID.unpack_from(job)[0]
    if number <= FAILURES_MAX:
        return number
    return number - FAILURES_MAX - 1 if number < _SENDER_ID_MIN else 0


def begun_delivery(job: bytes) -> int:
    """Return the number of a delivery whose beginning is stored and whose end is not, or 0 if there is none.

    Replicas may disagree on it, as on `failures_of`.
    """
    number: int = _SENDER_ID.unpack_from(job)[0]
    return number - FAILURES_MAX if FAILURES_MAX < number < _SENDER_ID_MIN else 0


def with_begun_delivery(job: bytes, delivery: int) -> bytes:
    """Return a job with the number of its current delivery. `with_failures` removes that again."""
    return _SENDER_ID.pack(min(FAILURES_MAX + delivery, _SENDER_ID_MIN - 1)) + job[_SENDER_ID.size :]


def with_failures(job: bytes, failures: int) -> bytes:
    return _SENDER_ID.pack(min(failures, FAILURES_MAX)) + job[_SENDER_ID.size :]


def delayed(job: bytes, delay: int) -> bytes:
    """Return the stored form of a delayed job. The milliseconds share a field with the failed deliveries."""
    assert 0 <= delay <= DELAY_MAX
    number = _HAS_DELAY | delay << _FAILURE_BITS | min(failures_of(job), _DELAYED_FAILURES_MAX)
    return _SENDER_ID.pack(number) + job[_SENDER_ID.size :]


def undelayed(job: bytes) -> bytes:
    """Undo `delayed`."""
    number: int = _SENDER_ID.unpack_from(job)[0]
    return with_failures(job, number & _DELAYED_FAILURES_MAX) if number & _HAS_DELAY else job


def delay_of(job: bytes) -> int:
    """Return the stored delay of a delayed job in milliseconds. It is at least the time that is left."""
    number: int = _SENDER_ID.unpack_from(job)[0]
    return min((number - _HAS_DELAY) >> _FAILURE_BITS, DELAY_MAX) if number & _HAS_DELAY else UNKNOWN_DELAY
