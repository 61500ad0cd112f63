"""The messages that nodes multicast about work queues, and their encoding.

Each message names the ring for which it was made, and has no effect in another ring.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import IntEnum
from itertools import starmap
from math import ceil
from typing import Annotated, Any, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.serials import SERIAL_MAX, Key
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.msg.limits import MSG_MOVES_MAX
from aisexec.services.data.msg.messages import SERVICE
from aisexec_ipc.layout import I64, U16, U32, U64, Layout, Nested
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.msg_work import (
    DELAY_MAX,
    PREFETCH_MAX,
    WorkOutcome,
    backoff_after,
    batch_sizes,
    is_backoff,
)
from aisexec_ipc.layouts.sa import NAME_MAX
from aisexec_ipc.structure import NamedTuple


class Function(IntEnum):
    """The function number in a message's header. The numbers continue those of the module `codec`."""

    HELLO = 18
    DECLARE = 19
    PUT = 20
    WANT = 21
    SETTLE = 22


class Variant(IntEnum):
    """The `detail` of a message with the function WANT."""

    WANT = 0
    POSTPONE = 1
    WAKE = 2
    REQUEUE = 3
    CONFIRM = 4
    FAIL = 8
    BEGIN = 9


DETAILS: Final = struct.Struct("<Idd")
"""A worker's pid, and its first and longest back-off in seconds. Each is 0 if it is unknown or not set."""

_NO_DETAILS: Final = bytes(DETAILS.size)


class Worker(NamedTuple):
    """A client that takes jobs from the queue `name`. `max_deliveries` is 0 if there is no limit."""

    key: Key
    name: bytes
    max_deliveries: int
    dead_letter: bytes
    details: bytes = _NO_DETAILS
    """Its packed DETAILS. Only `key` identifies a worker."""

    @property
    def pid(self) -> int:
        pid: int = DETAILS.unpack(self.details)[0]
        return pid

    def backoff(self, deliveries: int) -> int:
        """Return the milliseconds for which a job waits after this many failed deliveries."""
        _, first, longest = DETAILS.unpack(self.details)
        return ceil(1000 * backoff_after(first, longest, deliveries)) if is_backoff(first, longest) else 0


class Version(NamedTuple):
    """Orders the nodes' records of holds: the ring in which one was last in use, and its changes there."""

    ring_seq: int
    changes: int


class Hello(NamedTuple):
    """A part of the sender's record of holds: the jobs of one worker. The last part has no worker."""

    version: Version
    worker: Worker | None
    idents: Sequence[bytes]
    ages: Sequence[int]
    """The milliseconds for which each job has been held."""


class Declare(NamedTuple):
    """Creates the work queue `name`, and `dead_letter` with the next serial number, unless they exist."""

    serial: int
    time: int
    name: bytes
    dead_letter: bytes
    capacity: int
    durable: bool


class Put(NamedTuple):
    """Appends all jobs of a batch or none. They use consecutive serial numbers from `serial`."""

    serial: int
    time: int
    name: bytes
    sizes: Sequence[int]
    batch: bytes
    delay: int = 0
    """The milliseconds for which the jobs are delayed."""


class Want(NamedTuple):
    """Asks for one grant of up to `most` jobs. With 0, it withdraws the worker's request."""

    worker: Worker
    most: int


class Settle(NamedTuple):
    """Ends a worker's holds. `jobs` has each job's identity, and its deliveries including this one."""

    number: int
    """Identifies the operation to its sender, which is not the worker's node if that node has left."""
    worker: Worker
    outcome: WorkOutcome
    jobs: Sequence[tuple[bytes, int]]
    most: int = 0
    """Unless it is 0, the message is also a Want."""


class Postpone(NamedTuple):
    """Rejects jobs, and delays them for `delay` milliseconds unless they become dead letters."""

    serial: int
    delay: int
    settle: Settle


class Fail(NamedTuple):
    """Abandons jobs. Those that have failed before move to the queue's end, with the worker's back-off."""

    serial: int
    settle: Settle


class Begin(NamedTuple):
    """Stores in held jobs the number of their delivery, so that it counts if all holds are lost."""

    worker: Worker
    jobs: Sequence[tuple[bytes, int]]


class Wake(NamedTuple):
    """Ends the delays of jobs. `jobs` has each job's identity, and its position among the delayed ones."""

    name: bytes
    jobs: Sequence[tuple[bytes, int]]


class Requeue(NamedTuple):
    """Moves up to `most` jobs that no worker holds from the queue `dead_letter` to the end of `name`."""

    serial: int
    name: bytes
    dead_letter: bytes
    most: int


class Confirm(NamedTuple):
    """Shows by its safe delivery that all members have applied the sender's operations up to `serial`."""

    serial: int


OUTCOMES: Final = tuple(WorkOutcome)
"""The outcomes by number."""

WorkMessage = Hello | Declare | Put | Want | Settle | Postpone | Fail | Begin | Wake | Requeue | Confirm


class WorkHead(NamedTuple):
    """The layout that all messages share. Two names and a body follow. `pack` shows the use of each field.

    If `other_size` has the flag `_HAS_DETAILS`, the worker's DETAILS precede the body.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_seq: U64
    serial: U64
    time: I64
    number: U64
    detail: U64
    nodeid: U32
    max_deliveries: U32
    name_size: U16
    other_size: U16


WORK_HEAD = Layout(WorkHead, align=0)
_SETTLED: Final = struct.Struct("<12sI")
_WOKEN: Final = struct.Struct("<12sQ")
_AGED: Final = struct.Struct("<12sQ")
_HAS_DETAILS: Final = 0x8000
_SERIAL: Final = struct.Struct("<Q")
_POSTPONED: Final = struct.Struct("<QQ")
_HEAD: Final = WORK_HEAD.struct
_IDS: Final = {
    kind: exec_id(SERVICE, Function[kind.__name__.upper()]) for kind in (Hello, Declare, Put, Want, Settle)
} | dict.fromkeys((Postpone, Fail, Begin, Wake, Requeue, Confirm), exec_id(SERVICE, Function.WANT))
_make: Any = tuple.__new__
"""Builds a named tuple in a third of its constructor's time. Every node decodes every message."""


def pack(ring_seq: int, message: WorkMessage) -> bytes:
    """Encode a message for the ring `ring_seq`."""
    name = other = details = body = b""
    serial = time = number = detail = nodeid = most = 0
    worker: Worker | None = None
    if isinstance(message, Put):
        serial, time, name, sizes, body, detail = message
        number = len(sizes)
    elif isinstance(message, Settle):
        number, worker, detail, jobs, time = message
        body = b"".join(starmap(_SETTLED.pack, jobs))
    elif isinstance(message, Want):
        worker, number = message
    elif isinstance(message, Declare):
        serial, time, name, other, number, detail = message
    elif isinstance(message, Postpone):
        detail, (number, worker, _, jobs, time) = Variant.POSTPONE, message.settle
        body = b"".join((_POSTPONED.pack(message.serial, message.delay), *starmap(_SETTLED.pack, jobs)))
    elif isinstance(message, Fail):
        detail, (number, worker, _, jobs, time) = Variant.FAIL, message.settle
        body = b"".join((_SERIAL.pack(message.serial), *starmap(_SETTLED.pack, jobs)))
    elif isinstance(message, Begin):
        detail, worker, body = Variant.BEGIN, message.worker, b"".join(starmap(_SETTLED.pack, message.jobs))
    elif isinstance(message, Wake):
        detail, name, body = Variant.WAKE, message.name, b"".join(starmap(_WOKEN.pack, message.jobs))
    elif isinstance(message, Requeue):
        detail, (serial, name, other, number) = Variant.REQUEUE, message
    elif isinstance(message, Confirm):
        detail, serial = Variant.CONFIRM, message.serial
    else:
        (number, detail), worker, idents, ages = message
        time = bool(ages)
        body = b"".join(map(_AGED.pack, idents, ages))
    if worker is not None:
        (nodeid, serial), name, most, other, details = worker
    other_size = len(other)
    if details:
        other, other_size = other + details, other_size | _HAS_DETAILS
    ident, size = _IDS[type(message)], _HEAD.size + len(name) + len(other) + len(body)
    fields = ring_seq, serial, time, number, detail, nodeid, most, len(name), other_size
    return b"".join((_HEAD.pack(ident, size, *fields), name, other, body))


def unpack(function: Function, packed: bytes) -> tuple[int, WorkMessage]:
    """Return a message and the sequence number of its ring. Raises AnomalyError if it is malformed."""
    try:
        return _unpack(function, packed)
    except (ValueError, struct.error) as error:
        raise AnomalyError(f"malformed {function.name} for a work queue: {error}") from None


def _unpack(function: Function, packed: bytes) -> tuple[int, WorkMessage]:
    _, _, ring_seq, serial, time, number, detail, nodeid, most, name_size, other_size = _HEAD.unpack_from(
        packed
    )
    at = _HEAD.size + name_size
    end = body_at = at + other_size
    details = _NO_DETAILS
    if other_size & _HAS_DETAILS:
        other_size, end = other_size - _HAS_DETAILS, end - _HAS_DETAILS
        body_at = end + DETAILS.size
        details = packed[end:body_at]
    if name_size > NAME_MAX or other_size > NAME_MAX or body_at > len(packed) or serial > SERIAL_MAX:
        raise BadMessageError("a name is too long or truncated, or the serial number is too large")
    name, other, body = packed[_HEAD.size : at], packed[at:end], packed[body_at:]
    if function is Function.PUT:
        sizes = batch_sizes(body, number)
        return ring_seq, _make(Put, (serial, time, name, sizes, body, min(detail, DELAY_MAX)))
    worker = _make(Worker, (_make(Key, (nodeid, serial)), name, most, other, details))
    if function is Function.SETTLE:
        if detail >= len(OUTCOMES) or not 0 <= time <= PREFETCH_MAX:
            raise BadMessageError(f"unknown outcome {detail}, or a request for {time} jobs")
        jobs = list(_SETTLED.iter_unpack(body))
        return ring_seq, _make(Settle, (number, worker, OUTCOMES[detail], jobs, time))
    if function is Function.WANT:
        if detail:
            return ring_seq, _unpack_variant(Variant(detail), worker, number, time, body)
        return ring_seq, Want(worker, min(number, PREFETCH_MAX))
    if function is Function.DECLARE:
        return ring_seq, Declare(serial, time, name, other, number, bool(detail))
    version, holder = Version(number, detail), worker if nodeid else None
    held = list(_AGED.iter_unpack(body))
    return ring_seq, Hello(version, holder, [ident for ident, _ in held], [age for _, age in held])


def _unpack_variant(variant: Variant, worker: Worker, number: int, most: int, body: bytes) -> WorkMessage:
    if variant is Variant.WAKE:
        return Wake(worker.name, list(_WOKEN.iter_unpack(body)))
    if variant is Variant.REQUEUE:
        return Requeue(worker.key.serial, worker.name, worker.dead_letter, min(number, MSG_MOVES_MAX))
    if variant is Variant.CONFIRM:
        return Confirm(worker.key.serial)
    if variant is Variant.BEGIN:
        return Begin(worker, list(_SETTLED.iter_unpack(body)))
    if variant is Variant.FAIL:
        (serial,) = _SERIAL.unpack_from(body)
        if serial > SERIAL_MAX or not 0 <= most <= PREFETCH_MAX:
            raise BadMessageError(f"serial number {serial}, or a request for {most} jobs")
        jobs = list(_SETTLED.iter_unpack(body[_SERIAL.size :]))
        return Fail(serial, Settle(number, worker, WorkOutcome.ABANDONED, jobs, most))
    serial, delay = _POSTPONED.unpack_from(body)
    if serial > SERIAL_MAX or not 0 < delay <= DELAY_MAX or not 0 <= most <= PREFETCH_MAX:
        raise BadMessageError(f"serial number {serial}, a delay of {delay} ms, or a request for {most} jobs")
    jobs = list(_SETTLED.iter_unpack(body[_POSTPONED.size :]))
    return Postpone(serial, delay, Settle(number, worker, WorkOutcome.REJECTED, jobs, most))
