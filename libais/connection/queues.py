"""Work queues that are declared again after a restart of the daemon."""

from __future__ import annotations

import contextlib
import functools
import math
import operator
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterable, Iterator, Mapping
from typing import Any, TypeAlias, TypedDict, TypeVar

from aisexec_ipc._cleanup import Finally, contextmanager
from aisexec_ipc.deadline import CHECK_INTERVAL
from aisexec_ipc.limits import MESSAGE_SIZE_MIN
from libais import msg
from libais._common.changes import arun_change, run_change, with_callers_locks
from libais._common.finalizers import postponable_ack, postponable_write
from libais._common.process_bound import ProcessBound
from libais._common.sa_types import Name
from libais.connection.leading import Stop
from libais.connection.serving import Server
from libais.connection.session import DISCONNECTED, DISCONNECTION, Link, Loss, Session, in_python_terms
from libais.connection.streams import Stream
from libais.errors import FORKED, CsException, TooBigError, with_builtin
from libais.limits import ANSWER_MARGIN
from libais.msg._backoff import Delay
from libais.msg._job import Settling
from libais.msg._types import Data
from libais.msg._work_calls import batches

T = TypeVar("T")
QueueLink: TypeAlias = Link[msg.Handle, msg.WorkQueue]


class QueueOptions(TypedDict, total=False):
    """The options of `libais.msg.Handle.work_queue`, for type checkers."""

    durable: bool
    size: int | None
    ack_timeout: float | None
    max_deliveries: int | None
    dead_letter: Name | None
    prefetch: int
    backoff: float | None
    max_backoff: float


class _QueueHandle(msg.Handle):
    """A handle that sends nothing, because its work queue has a connection of its own."""

    _message_size = MESSAGE_SIZE_MIN


class Job(Settling, ProcessBound):
    """A job that a worker holds.  It stays in its queue until `ack` is called.

    `with job:` calls `ack` at its end, or `nack` after an exception, unless the block has called either.
    If the program drops this object first, the delivery fails.  Keeping only its `data` is not enough.
    """

    def __init__(self, queue: Queue, job: msg.Job) -> None:
        self.data = job.data
        self.deliveries = job.deliveries
        """1 for the first delivery, and one more for each earlier delivery that failed."""
        self.id = job.id
        """Identifies the job in all its deliveries."""
        self._queue = queue
        self._job = job

    @property
    def _parent(self) -> object:
        return self._queue

    def _begin_block(self) -> None:
        if self._job._queue._connection.is_broken:
            raise self._queue._lost("beginning", [self])
        self._job._begin_block()

    def _end_block(self) -> bool:
        return self._job._end_block()

    def _backoff_delay(self) -> float:
        return self._job._backoff_delay()

    @postponable_ack
    def ack(self, *, timeout: float | None = None) -> None:
        """Remove the job, because it is done.  Raises JobLostError if this worker no longer holds it."""
        queue, job = self._queue, self._job
        if job._queue._connection.is_broken:
            raise queue._lost("acknowledging", [self])
        try:
            job.ack(timeout=queue._seconds(timeout))
        except CsException as error:
            raise queue._failure("acknowledging", [self], error) from None

    @postponable_write
    def nack(self, *, delay: Delay | None = None, timeout: float | None = None) -> None:
        """Return the job to its queue, or move it to the dead-letter queue.  Raises JobLostError.

        delay: seconds before the job returns.  None means the queue's `backoff`.
        """
        self._queue.nack_many([self], delay=delay, timeout=timeout)

    def extend(self, seconds: float | None = None, *, timeout: float | None = None) -> None:
        """Hold the job for at least `seconds` from now; None means `ack_timeout`.  Raises JobLostError.

        A job that has no time limit gets this one, except in a `keep` block.
        """
        with self._queue._using("extending", [self]):
            self._job.extend(seconds, timeout=self._queue._seconds(timeout))

    @contextmanager
    def keep(self, *, timeout: float | None = None) -> Generator[None, None, None]:
        """Suspend the job's time limit during a `with` block.  See `libais.msg.Job.keep`."""
        block, seconds = object(), self._queue._seconds(timeout)
        with Finally(self._job._end_keeping, block, seconds):
            with self._queue._using("keeping", [self]):
                self._job._begin_keeping(block, seconds)
            yield

    async def aack(self, *, timeout: float | None = None) -> None:
        """The asyncio form of `ack`."""
        await self._queue.aack_many([self], timeout=timeout)

    async def anack(self, *, delay: Delay | None = None, timeout: float | None = None) -> None:
        """The asyncio form of `nack`."""
        await self._queue.anack_many([self], delay=delay, timeout=timeout)

    async def aextend(self, seconds: float | None = None, *, timeout: float | None = None) -> None:
        """The asyncio form of `extend`."""
        with self._queue._using("extending", [self]):
            await self._job.aextend(seconds, timeout=self._queue._seconds(timeout))

    @contextlib.asynccontextmanager
    async def akeep(self, *, timeout: float | None = None) -> AsyncGenerator[None, None]:
        """The asyncio form of `keep`, for `async with`."""
        async with contextlib.AsyncExitStack() as stack:
            with self._queue._using("keeping", [self]):
                await stack.enter_async_context(self._job.akeep(timeout=self._queue._seconds(timeout)))
            yield

    def __repr__(self) -> str:
        return f"<libais job of {self._queue._what}, {len(self.data)} bytes, delivery {self.deliveries}>"


class Queue(Stream[msg.Handle, "msg.WorkQueue", Job]):
    """A queue of jobs with at-least-once delivery.  For its guarantees, see `libais.msg.WorkQueue`.

    A `put` during which the daemon crashes is repeated, so its job may be queued twice.
    """

    def __init__(
        self, session: Session, name: str, options: Mapping[str, Any], timeout: float | None
    ) -> None:
        super().__init__("queue", name, _new_link(session, name, options), timeout)
        self._options = options
        self._sending = f"sending to {self._what}"
        self._receiving = f"receiving from {self._what}"

    def _seconds(self, timeout: float | None) -> float:
        seconds = self._link.session.timeout if timeout is None else timeout
        return math.inf if seconds is None else seconds

    # --- senders -------------------------------------------------------------------------------

    @postponable_write
    def put(self, data: Data, *, delay: Delay = 0.0, timeout: float | None = None) -> None:
        """Append a job, after `delay` seconds.  Raises QueueFullError if the queue stays full.

        Text is encoded as UTF-8.  The call does not wait for the delay, which may be a timedelta.  A negative
        delay counts as none.
        """

        def send(queue: msg.WorkQueue, left: float | None) -> None:
            queue.put(data, delay=delay, timeout=math.inf if left is None else left)

        call = functools.partial(self._link.wait_directly, self._sending, send, self._seconds(timeout))
        run_change(self._sending, call)

    @postponable_write
    def put_many(self, items: Iterable[Data], *, delay: Delay = 0.0, timeout: float | None = None) -> None:
        """Append jobs in order.  If the call fails, the first ones may have been queued."""
        for jobs in self._batches(items):
            self._put(jobs, delay, timeout)

    @with_callers_locks
    async def aput(self, data: Data, *, delay: Delay = 0.0, timeout: float | None = None) -> None:
        """The asyncio form of `put`."""
        await self._aadd(
            self._sending,
            lambda queue, left: queue.aput(data, delay=delay, timeout=_or_forever(left)),
            self._seconds(timeout),
        )

    @with_callers_locks
    async def aput_many(
        self, items: Iterable[Data], *, delay: Delay = 0.0, timeout: float | None = None
    ) -> None:
        """The asyncio form of `put_many`."""
        for jobs in self._batches(items):
            await self._aput(jobs, delay, timeout)

    def _batches(self, items: Iterable[Data]) -> Iterator[list[bytes]]:
        """Yield one request's jobs at a time, so that a restart of the daemon repeats no answered request."""
        try:
            yield from batches(items, self._sending)
        except TooBigError as error:
            raise with_builtin(error) from None

    def _put(self, jobs: list[bytes], delay: Delay, timeout: float | None) -> None:
        self._add(
            self._sending,
            lambda queue, left: queue._run(queue._put(jobs, delay, _or_forever(left))),
            self._seconds(timeout),
        )

    async def _aput(self, jobs: list[bytes], delay: Delay, timeout: float | None) -> None:
        await self._aadd(
            self._sending,
            lambda queue, left: queue._arun(queue._put(jobs, delay, _or_forever(left))),
            self._seconds(timeout),
        )

    def requeue(self, dead_letter: Name | None = None, *, timeout: float | None = None) -> int:
        """Move the dead letters back, and return their number.  See `libais.msg.WorkQueue.requeue`."""
        return self._add(
            f"requeueing to {self._what}",
            lambda queue, left: queue.requeue(dead_letter, timeout=_or_forever(left)),
            self._seconds(timeout),
        )

    @with_callers_locks
    async def arequeue(self, dead_letter: Name | None = None, *, timeout: float | None = None) -> int:
        """The asyncio form of `requeue`."""
        return await self._aadd(
            f"requeueing to {self._what}",
            lambda queue, left: queue.arequeue(dead_letter, timeout=_or_forever(left)),
            self._seconds(timeout),
        )

    def _add(self, what: str, action: Callable[[msg.WorkQueue, float | None], T], seconds: float) -> T:
        link = self._link
        return run_change(what, lambda: link.wait(what, action, seconds))

    def _aadd(
        self, what: str, action: Callable[[msg.WorkQueue, float | None], Awaitable[T]], seconds: float
    ) -> Awaitable[T]:
        call = functools.partial(self._link.await_action, what, action, seconds)
        return arun_change(what, call)

    def counts(self, *, timeout: float | None = None) -> msg.JobCounts:
        """Return the numbers of `waiting`, `delayed` and `unacknowledged` jobs in the whole cluster."""
        return self._link.wait(
            f"counting the jobs of {self._what}",
            lambda queue, left: queue.counts(timeout=_or_forever(left)),
            self._seconds(timeout),
        )

    async def acounts(self, *, timeout: float | None = None) -> msg.JobCounts:
        """The asyncio form of `counts`."""
        return await self._link.await_action(
            f"counting the jobs of {self._what}",
            lambda queue, left: queue.acounts(timeout=_or_forever(left)),
            self._seconds(timeout),
        )

    # --- workers -------------------------------------------------------------------------------

    def get(self, timeout: float | None = None) -> Job:
        """Return the next job.  A timeout of None waits indefinitely, also for the daemon.

        After `timeout` seconds, it raises TimeoutError, or ConnectionError if the daemon is not running.
        """
        return self._get(self._link, timeout)

    def _get(self, link: QueueLink, timeout: float | None) -> Job:
        taken: list[msg.Job] = []
        try:
            take = functools.partial(msg.WorkQueue._take, taken=taken)
            return Job(self, link.wait_directly(self._receiving, take, timeout))
        except BaseException:
            if taken:
                taken[0]._queue._give_back(taken)
            raise

    async def aget(self, timeout: float | None = None) -> Job:
        """The asyncio form of `get`.  If it is cancelled, its job returns to the queue uncounted."""
        return await self._aget(self._link, timeout)

    async def _aget(self, link: QueueLink, timeout: float | None) -> Job:
        return Job(self, await link.await_action(self._receiving, msg.WorkQueue.aget, timeout))

    def serve(self, handler: Callable[[Job], object], threads: int = 1, stop: Stop | None = None) -> None:
        """Call `handler(job)` inside `with job:` for each job, until `stop` is set or the queue is closed.

        threads: the number of jobs that run at once, whatever `prefetch` is.  The caller's thread is one.
        stop: a `threading.Event`.  No job begins once it is set, and the running ones finish.
        The handler's exceptions are logged.  The call continues through restarts of the daemon and losses of
        quorum.  If a lock or leadership that its caller held is lost, no job begins, and it raises
        LockLostError.  A handler that is or returns a generator or coroutine raises TypeError.
        """
        Server(self, handler, threads, stop).run()

    async def aserve(
        self, handler: Callable[[Job], object], threads: int = 1, stop: Stop | None = None
    ) -> None:
        """The asyncio form of `serve`.  It awaits the handler in `threads` tasks.

        `stop` may be an `asyncio.Event`.  A cancellation also cancels the handlers, and rejects their jobs.
        """
        await Server(self, handler, threads, stop).arun()

    def _link_for(self, threads: int) -> QueueLink:
        """Return another link to the queue, whose `prefetch` suffices for that many threads."""
        if self.prefetched and (queue := self._link.current()) is not None:
            queue._give_back([])  # the new link could not get these jobs
        prefetch = max(self._options.get("prefetch", 1), threads)
        return _new_link(self._link.session, self.name, {**self._options, "prefetch": prefetch})

    @property
    def prefetched(self) -> int:
        """The number of jobs that have arrived.  `get` returns them at once, unless they are lost first."""
        queue = self._link.current()
        return 0 if queue is None else queue.prefetched

    @postponable_ack
    def ack_many(self, jobs: Iterable[Job], *, timeout: float | None = None) -> None:
        """Acknowledge several jobs at once.  JobLostError is raised after the others are acknowledged."""
        self._settle("acknowledging", list(jobs), msg.WorkQueue.ack_many, timeout)

    async def aack_many(self, jobs: Iterable[Job], *, timeout: float | None = None) -> None:
        """The asyncio form of `ack_many`."""
        await self._asettle("acknowledging", list(jobs), msg.WorkQueue.aack_many, timeout)

    @postponable_write
    def nack_many(
        self, jobs: Iterable[Job], *, delay: Delay | None = None, timeout: float | None = None
    ) -> None:
        """Reject several jobs at once: see `Job.nack`.  JobLostError is raised after the others are."""
        nack = functools.partial(msg.WorkQueue.nack_many, delay=delay)
        self._settle("rejecting", list(jobs), nack, timeout)

    async def anack_many(
        self, jobs: Iterable[Job], *, delay: Delay | None = None, timeout: float | None = None
    ) -> None:
        """The asyncio form of `nack_many`."""
        nack = functools.partial(msg.WorkQueue.anack_many, delay=delay)
        await self._asettle("rejecting", list(jobs), nack, timeout)

    def _settle(self, verb: str, jobs: list[Job], call: Callable[..., None], timeout: float | None) -> None:
        with self._using(verb, jobs) as held:
            losses = []
            for queue, some in held.items():
                try:
                    call(queue, some, timeout=self._seconds(timeout))
                except msg.JobLostError as error:
                    losses.append(error)
            if losses:
                raise losses.pop()

    async def _asettle(
        self, verb: str, jobs: list[Job], call: Callable[..., Awaitable[None]], timeout: float | None
    ) -> None:
        with self._using(verb, jobs) as held:
            losses = []
            for queue, some in held.items():
                try:
                    await call(queue, some, timeout=self._seconds(timeout))
                except msg.JobLostError as error:
                    losses.append(error)
            if losses:
                raise losses.pop()

    @contextmanager
    def _using(self, verb: str, jobs: list[Job]) -> Iterator[dict[msg.WorkQueue, list[msg.Job]]]:
        """Yield the jobs by their connection, and report those of a broken one as lost.

        There can be several connections, because each call of `serve` has its own.
        """
        if any(job._queue is not self for job in jobs):
            raise ValueError(f"{verb} a job of {self._what}: the job belongs to another queue object")
        held: dict[msg.WorkQueue, list[msg.Job]] = {}
        for job in jobs:
            if not job._job._queue._connection.is_broken:
                held.setdefault(job._job._queue, []).append(job._job)
        try:
            yield held
        except CsException as error:
            raise self._failure(verb, jobs, error) from None
        if sum(map(len, held.values())) < len(jobs):
            raise self._lost(verb, jobs)

    def _failure(self, verb: str, jobs: list[Job], error: CsException) -> CsException:
        if isinstance(error, DISCONNECTION):
            return self._lost(verb, jobs)
        return in_python_terms(error, f"{verb} a job of {self._what}")

    def _lost(self, verb: str, jobs: list[Job]) -> CsException:
        """Report that the connection of these jobs has ended, and return the call's error."""
        what = f"{verb} a job of {self._what}"
        if any(job._job._queue._connection.is_inherited for job in jobs):
            return in_python_terms(msg.JobLostError("", advice=FORKED), what)
        self._link.drop_if_broken()
        cause = "the queue was closed" if self.closed else DISCONNECTED
        return in_python_terms(msg.JobLostError("", advice=f"{cause}; another worker may get it"), what)


def _new_link(session: Session, name: str, options: Mapping[str, Any]) -> QueueLink:
    declare = functools.partial(_declare, name, options)
    link: QueueLink = Link(session, _QueueHandle, declare, functools.partial(_losses, name), ANSWER_MARGIN)
    link.is_object_broken = operator.attrgetter("_connection.is_broken")
    link.is_busy = msg.WorkQueue._has_unsettled
    return link


def _declare(name: str, options: Mapping[str, Any], handle: msg.Handle) -> msg.WorkQueue:
    queue = handle.work_queue(name, timeout=math.inf, **options)
    queue._channel.longest_block = CHECK_INTERVAL
    return queue


def _losses(name: str, queue: msg.WorkQueue) -> list[Loss]:
    count = sum(held() is not None for held in list(queue._unsettled.values()))
    reason = f"{DISCONNECTED}; {count} unacknowledged, to be delivered again"
    return [Loss("jobs", name, reason)] if count else []


def _or_forever(seconds: float | None) -> float:
    return math.inf if seconds is None else seconds
