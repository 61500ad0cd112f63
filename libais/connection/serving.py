"""The worker's loop of `Queue.serve` and `Queue.aserve`."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
import threading
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from aisexec_ipc.layouts.msg_work import PREFETCH_MAX
from libais import msg
from libais._common.held_locks import held_locks
from libais._common.threads import in_thread, to_completion
from libais.connection.leading import Stop
from libais.connection.session import log
from libais.errors import FORKED, CsException, LockLostError, NoQuorumError

if TYPE_CHECKING:
    from libais.connection.queues import Job, Queue

STOP_POLL: Final = 1.0
"""The seconds for which a worker waits for a job before it looks at `stop` again."""


class Server:
    """One call of `serve` or `aserve`.  Its workers take turns to wait for a job, so that only one polls."""

    def __init__(
        self, queue: Queue, handler: Callable[[Job], object], threads: int, stop: Stop | None
    ) -> None:
        if not callable(handler):
            raise TypeError(f"serving {queue._what}: the handler must be a function that takes a job")
        if not isinstance(threads, int) or not 0 < threads <= PREFETCH_MAX:
            raise ValueError(f"serving {queue._what}: threads must be between 1 and {PREFETCH_MAX}")
        self._queue = queue
        self._handler = handler
        self._threads = threads
        self._stop = stop
        self._callers_locks = held_locks.of_caller()
        self._failure: BaseException | None = None
        """The first exception that has ended a worker.  The call raises it when all have ended."""
        self._is_waiting = False
        """True from a logged failure to reach the cluster until the next answer."""
        self._is_cancelled: Callable[[], bool] = lambda: False
        """Asks the caller's task, because a handler can swallow a cancellation, or cause one of its own."""
        self._link = queue._link_for(threads)

    def _is_over(self) -> bool:
        is_stopped = self._stop is not None and self._stop.is_set()
        return is_stopped or self._failure is not None or self._queue.closed or self._is_cancelled()

    def run(self) -> None:
        work = functools.partial(self._work, threading.Lock())
        others = []
        with contextlib.closing(self._link):
            with self._ending_all():
                for _ in range(self._threads - 1):
                    others.append(in_thread(functools.partial(contextvars.copy_context().run, work)))
                work()
            for other in others:
                other.result()
        if self._failure is not None:
            raise self._failure

    async def arun(self) -> None:
        if caller := asyncio.current_task():
            earlier = caller.cancelling()
            self._is_cancelled = lambda: caller.cancelling() > earlier
        turn = asyncio.Lock()
        try:
            await asyncio.gather(*(self._awork(turn) for _ in range(self._threads)), return_exceptions=True)
        finally:
            await to_completion(self._link.close)
        if self._failure is not None:
            raise self._failure

    def _work(self, turn: threading.Lock) -> None:
        with self._ending_all():
            while not self._is_over():
                job = result = None  # a job that could not be settled returns once it is dropped
                with turn, self._fetching():
                    job = None if self._is_over() else self._queue._get(self._link, STOP_POLL)
                if job is not None and self._is_over():
                    job._job._queue._give_back([job._job])
                elif job is not None:
                    with self._logging(job), job:
                        if inspect.iscoroutine(result := self._handler(job)):
                            result.close()
                            self._refuse_coroutine(job)

    def _refuse_coroutine(self, job: Job) -> None:
        """Return a job uncounted whose handler has not run, and end the call."""
        self._failure = TypeError("serve cannot await its handler: use `await queue.aserve(handler)`")
        job._end_block()
        job._job._queue._give_back([job._job])

    async def _awork(self, turn: asyncio.Lock) -> None:
        with self._ending_all():
            while not self._is_over():
                job = result = None
                async with turn:
                    with self._fetching():
                        job = None if self._is_over() else await self._queue._aget(self._link, STOP_POLL)
                if job is not None and self._is_over():
                    await job._job._queue._agive_back([job._job])
                elif job is not None:
                    with self._logging(job):
                        async with job:
                            if inspect.isawaitable(result := self._handler(job)):
                                await result

    @contextlib.contextmanager
    def _ending_all(self) -> Iterator[None]:
        try:
            yield
        except GeneratorExit:
            raise
        except BaseException as error:
            self._failure = self._failure or error

    @contextlib.contextmanager
    def _fetching(self) -> Iterator[None]:
        """Survive a wait for a job that has ended for lack of a job, of quorum or of the daemon."""
        try:
            yield
            self._is_waiting = False
        except msg.EmptyError:
            self._is_waiting = False
        except (TimeoutError, ConnectionError) as error:
            if not self._is_waiting:
                log.warning("%s; still trying", error)
            self._is_waiting = True
        except CsException as error:
            if not self._queue.closed or error.advice == FORKED:
                raise

    @contextlib.contextmanager
    def _logging(self, job: Job) -> Iterator[None]:
        """Survive the failure of a job, unless every further job would fail, too."""
        try:
            yield
        except (msg.JobLostError, NoQuorumError) as error:  # a traceback would not help
            log.warning("%s", error)
        except (Exception, asyncio.CancelledError) as error:
            may_lack_lock = isinstance(error, LockLostError | ExceptionGroup)
            if may_lack_lock and any(locks.has_lost for locks in self._callers_locks):
                raise
            if isinstance(error, asyncio.CancelledError) and self._is_cancelled():
                raise
            log.exception("delivery %d of a job of %s has failed", job.deliveries, self._queue._what)
