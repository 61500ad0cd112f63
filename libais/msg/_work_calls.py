"""The requests of a work queue: how they are sent, how their results arrive, and their errors."""

from __future__ import annotations

import errno
import functools
import itertools
import math
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final, NoReturn, TypeVar

from aisexec_ipc._cleanup import Finally
from aisexec_ipc.connection import Connection, IpcError
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import DATA_MAX
from aisexec_ipc.layouts.msg_work import (
    BATCH_BYTES_MAX,
    PREFETCH_MAX,
    PUT_JOBS_MAX,
    WORK_CALL_REQUEST,
    WORK_OPEN_REQUEST,
    WorkOpenRequest,
    WorkRequest,
)
from libais._common import send_check
from libais._common.closing import Closing
from libais._common.sa_types import Name, decode, encode, packed_name, to_time
from libais.errors import (
    FORKED,
    BadHandleError,
    CsException,
    InvalidParamError,
    NoQuorumError,
    TimedOutError,
    TooBigError,
    from_code,
    from_os_error,
)
from libais.limits import RETRY_PAUSE_MAX, RETRY_PAUSE_MIN
from libais.msg._channel import Channel, Steps, Wait
from libais.msg._types import CancelledError, Data, as_data

if TYPE_CHECKING:
    import asyncio

T = TypeVar("T")

ROUND_TRIP: Final = 1.0
"""Seconds that a call waits for the answer to a request that it has sent, even after a shorter timeout."""

BLOCKED_LOOP: Final = 0.1
"""A timer that is late by more than these seconds shows that a task has blocked the event loop."""

_ADVICE: Final[dict[int, str]] = {
    CsError.EXIST: "an ordinary queue has this name or that of the dead-letter queue; use another name",
    CsError.NOT_EXIST: "the queue has been removed; declare it again with work_queue()",
    CsError.NOT_SUPPORTED: "durable work queues need a quorum provider",
    CsError.TOO_BIG: "it exceeds the queue's size, or a limit in section msg of corosync.conf",
    CsError.QUEUE_FULL: "the workers do not keep up; add workers, or use a longer timeout",
    CsError.NO_RESOURCES: "the limit `queues` or `bytes` in section msg of corosync.conf is reached",
}


def open_request(
    name: Name,
    *,
    durable: bool,
    size: int | None,
    ack_timeout: float | None,
    max_deliveries: int | None,
    dead_letter: Name | None,
    prefetch: int,
) -> WorkOpenRequest:
    """Validate the arguments of `Handle.work_queue` and build its request.  Raises InvalidParamError."""
    what = f"work queue {decode(encode(name))!r}"
    if max_deliveries is not None and dead_letter is None:
        dead_letter = encode(name) + b".dead"
    ack_timeout = None if ack_timeout == math.inf else ack_timeout
    other = None if dead_letter is None else encode(dead_letter)
    rules = {
        "the name must not be empty": bool(name),
        "size must be positive": size is None or 0 < size < 2**64,
        "ack_timeout must be positive": ack_timeout is None or ack_timeout >= 1e-9,
        "max_deliveries must be at least 1": max_deliveries is None or 0 < max_deliveries < 2**31,
        "dead_letter needs max_deliveries": dead_letter is None or max_deliveries is not None,
        "dead_letter must name another queue": other not in (b"", encode(name)),
        f"prefetch must be between 1 and {PREFETCH_MAX}": 0 < prefetch <= PREFETCH_MAX,
    }
    for rule, holds in rules.items():
        if not holds:
            raise InvalidParamError(what, advice=rule)
    numbers = size or 0, to_time(ack_timeout), max_deliveries or 0, prefetch, durable
    names = packed_name(what, name), packed_name(what, dead_letter or b"")
    return WorkOpenRequest(WorkRequest.OPEN, WORK_OPEN_REQUEST.size, 0, *numbers, *names)


def to_jobs(items: Iterable[Data], what: str) -> list[bytes]:
    """Return the bytes of each job.  Raises TypeError or TooBigError."""
    jobs = [item if type(item) is bytes else bytes(as_data(item, what)) for item in items]
    if jobs and (size := max(map(len, jobs))) > DATA_MAX:
        raise TooBigError(f"{what}: a job has {size} bytes, limit {DATA_MAX}")
    return jobs


def batches(items: Iterable[Data], what: str) -> Iterator[list[bytes]]:
    """Yield the jobs of each PUT request."""
    if isinstance(items, str):
        raise TypeError(f"{what}: put_many takes a list of jobs; use put for a single text")
    rest = iter(items)
    while jobs := to_jobs(itertools.islice(rest, PUT_JOBS_MAX), what):
        first = size = 0
        for index, job in enumerate(jobs):
            if size and size + len(job) > BATCH_BYTES_MAX:
                yield jobs[first:index]
                first, size = index, 0
            size += len(job)
        yield jobs[first:]
        if len(jobs) < PUT_JOBS_MAX:
            return


class WorkCalls(Closing):
    """The part of `WorkQueue` that its senders and workers share."""

    def __init__(self, connection: Connection, name: bytes, default_timeout: float) -> None:
        self._what = f"work queue {decode(name)!r}"
        self._default_timeout = default_timeout
        self._connection = connection
        self._channel = Channel(connection, self._on_notice)
        self._calls = itertools.count(1)
        self._results: dict[int, tuple[int, int] | None] = {}
        """The error and number that answer each call in flight, or None until they arrive."""
        self._has_quorum = True
        self._feature_level = 0
        """The daemon reports this before it confirms the declaration."""

    def _on_notice(self, notice: bytes) -> None:
        raise NotImplementedError

    def _run(self, steps: Steps[T]) -> T:
        if self._connection.closed:
            self._raise_closed()
        try:
            return self._channel.run(steps)
        except IpcError as error:
            raise self._failure(error) from None

    async def _arun(self, steps: Steps[T]) -> T:
        if self._connection.closed:
            self._raise_closed()
        try:
            return await self._channel.arun(steps)
        except IpcError as error:
            raise self._failure(error) from None

    def _check_owner(self) -> None:
        if self._connection.is_inherited:
            raise BadHandleError(self._what, advice=FORKED)

    def _raise_closed(self) -> NoReturn:
        self._check_owner()
        raise BadHandleError(f"{self._what} is closed", advice="open it again with work_queue()")

    def _failure(self, error: OSError) -> CsException:
        if self._connection.closed_here:
            return CancelledError(f"{self._what} was closed during the call", advice="")
        return from_os_error(error, self._what)

    def _deadline(self, timeout: float | None) -> float:
        return time.monotonic() + (self._default_timeout if timeout is None else timeout)

    def _error(self, call: str, code: int, advice: Mapping[int, str] = _ADVICE) -> CsException:
        what = f"{self._what}: {call}"
        if code not in (CsError.TIMEOUT, CsError.TRY_AGAIN):
            return type(from_code(code, what))(what, code=code, advice=advice.get(code))
        if not self._has_quorum:
            return NoQuorumError(what)
        return TimedOutError(what, advice="`aisctl status` shows what the cluster is waiting for")

    def _send(
        self,
        request: WorkRequest,
        call: int = 0,
        number: int = 0,
        body: bytes = b"",
        loop: asyncio.AbstractEventLoop | None = None,
    ) -> bool:
        """Send a request.  Return False if the daemon takes none at the moment."""
        head = WORK_CALL_REQUEST.struct.pack(request, WORK_CALL_REQUEST.size + len(body), call, number)
        try:
            self._connection.send((head, body), wait=False, loop=loop)
        except IpcError as error:
            if error.errno != errno.EAGAIN:
                raise
            return False
        return True

    def _call(
        self,
        request: WorkRequest,
        number: int,
        body: bytes,
        deadline: float,
        on_sent: Callable[[], object] | None = None,
    ) -> Steps[tuple[int, int]]:
        """Send a request, and return the error and number of its result.  `on_sent` runs in between."""
        call, pause = next(self._calls), RETRY_PAUSE_MIN
        # Only a put may wait for the loop's next turn.  A held job could expire while another task blocks.
        loop = self._channel.busy_loop if request is WorkRequest.PUT else None
        if (check := send_check.current.get()) is not None:
            check.before_send()
            loop = None  # the caller's locks could be lost before the loop's next turn
        while not self._send(request, call, number, body, loop):
            if time.monotonic() >= deadline:
                return CsError.TIMEOUT, 0
            pause = yield from back_off(pause, deadline)
        if on_sent is not None:
            on_sent()
        return (yield from self._result(call, deadline, loop is not None))

    def _result(self, call: int, deadline: float, is_deferred: bool = False) -> Steps[tuple[int, int]]:
        with Finally(self._results.pop, call, None):
            self._results[call] = None
            answer = functools.partial(self._results.get, call)
            end = max(deadline, time.monotonic() + ROUND_TRIP)
            yield Wait(answer, end)
            if is_deferred and not answer() and time.monotonic() > end + BLOCKED_LOOP:
                yield Wait(answer, time.monotonic() + ROUND_TRIP)  # the daemon may have just been woken
            return self._results[call] or (CsError.TIMEOUT, 0)


def back_off(pause: float, deadline: float) -> Steps[float]:
    """Wait for `pause` seconds or until the deadline, and return the length of the next pause."""
    yield Wait(lambda: False, min(time.monotonic() + pause, deadline))
    send_check.before_retry()
    return min(2 * pause, RETRY_PAUSE_MAX)
