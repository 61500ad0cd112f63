"""The lock requests of asyncio tasks.  At most two threads serve all tasks that wait on one handle."""

from __future__ import annotations

import asyncio
import contextlib
import queue
import threading
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from typing import Any, Final, TypeVar

from aisexec_ipc import deadline
from aisexec_ipc.layouts.lck import LckGrantedNotice
from libais._common.background import start_thread
from libais._common.threads import in_thread, wake_when_done
from libais._common.waking import until_ready
from libais.errors import CsException
from libais.lck._watch import READER_DELAY

IDLE_TIME: Final = 0.25
"""The seconds after which a thread without work exits."""

TAKING_TIME: Final = 0.1
"""The seconds beyond its timeout in which the daemon may take a request.  Even 1 ns then gets a free lock."""

T = TypeVar("T")

Reader = Callable[[float], object]
"""Waits for notices for at most this many seconds, and passes them to `Waiters.notify`."""


class NotTakenError(Exception):
    """The daemon has not taken a request within its timeout."""


async def result_of(future: Future[T]) -> T:
    """Wait for a future without cancelling it.  Raises `Expired` at the end of a `libais.timeout`."""
    await until_ready(wake_when_done(future), None)
    return future.result()


class Waiters:
    """Runs the tasks' short calls in order in one thread, and reads the daemon's notices in another."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        """Protects the two flags.  It is never held during a blocking call."""
        self._is_calling = self._is_reading = False
        self._calls: queue.Queue[tuple[Future[Any], Callable[[], object]]] = queue.Queue()
        self._outcomes: dict[int, Future[LckGrantedNotice]] = {}
        """By lock id.  The daemon's limit lck.opens bounds them."""

    def submit(self, call: Callable[[], T]) -> Future[T]:
        """Run `call` after all earlier ones.  No deadline of the caller interrupts it."""
        future: Future[T] = Future()
        with self._lock:
            self._calls.put((future, call))
            if not self._is_calling:
                start_thread("libais.lck.calls", self._run_calls)
                self._is_calling = True
        return future

    def _run_calls(self) -> None:
        while True:
            try:
                future, call = self._calls.get(timeout=IDLE_TIME)
            except queue.Empty:
                with self._lock:
                    if self._calls.empty():
                        self._is_calling = False
                        return
                continue
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(call())
                except Exception as error:
                    future.set_exception(error)
            self._calls.task_done()

    async def acquire(
        self,
        number: int,
        request_briefly: Callable[[], bool],
        request: Callable[[], object],
        accept: Callable[[LckGrantedNotice], Callable[[], object] | None],
        withdraw: Callable[[], object],
        read: Reader,
        is_watched: bool,
        timeout: float | None,
    ) -> LckGrantedNotice:
        """Run `request` for the lock id `number`, and return the daemon's notice of the outcome.

        request_briefly: runs first, in the event loop.  It returns True if `request` is not needed.
        accept: gets the notice in the event loop.  It may return a short call, which must run before the
        task continues.
        withdraw: runs after `request` if the task gets no notice, even though the lock may be granted.
        read: only a running thread keeps it, so that an unused handle can be collected.
        is_watched: another thread or task is reading the notices just now.
        timeout: raise NotTakenError if `request` has not returned by then.  Otherwise the daemon watches it.
        """
        outcome: Future[LckGrantedNotice] = Future()

        def begin() -> None:
            try:
                self._start_reading(read)
                request()
            except Exception as error:
                self._fail(number, error)

        def give_up(begun: Future[None]) -> None:
            if begun.cancel() or not begun.done():
                self._fail(number, NotTakenError())

        loop = asyncio.get_running_loop()
        begun = timer = None
        is_first = not self._calls.unfinished_tasks  # a request must not overtake earlier calls
        try:
            self._outcomes[number] = outcome
            if not (is_first and request_briefly()):
                begun = self.submit(begin)
                if timeout is not None:
                    timer = loop.call_later(timeout + TAKING_TIME, give_up, begun)
            elif is_watched:
                timer = loop.call_later(READER_DELAY, self._start_reading, read)
            else:
                self._start_reading(read)
            notice = await result_of(outcome)
            if (call := accept(notice)) is not None:
                await result_of(in_thread(call))  # the calls thread may be busy for a long time
            return notice
        except BaseException as error:
            self._outcomes.pop(number, None)
            if begun is None or not begun.cancel() or is_first:
                ended = self.submit(withdraw)
                if not isinstance(error, GeneratorExit):
                    # The program's next call should find the lock free.  A daemon that hangs delays no task.
                    await asyncio.wait([wake_when_done(ended)], timeout=deadline.CLEAN_UP_TIME)
            raise
        finally:
            if timer is not None:
                timer.cancel()

    def _start_reading(self, read: Reader) -> None:
        with self._lock:
            if not self._is_reading:
                start_thread("libais.lck.read", self._read, read)
                self._is_reading = True

    def _read(self, read: Reader) -> None:
        while True:
            try:
                read(IDLE_TIME)
            except CsException as error:
                for number in list(self._outcomes):
                    self._fail(number, type(error)(error.what, code=error.code, advice=error.advice))
            with self._lock:
                if not self._outcomes:
                    self._is_reading = False
                    return

    def notify(self, notice: LckGrantedNotice) -> None:
        """Wake the task that waits for this notice, unless it has withdrawn its request."""
        with contextlib.suppress(KeyError, InvalidStateError):
            self._outcomes[notice.lock].set_result(notice)
        self._outcomes.pop(notice.lock, None)  # only now, because an interrupted call is repeated

    def _fail(self, number: int, error: Exception) -> None:
        with contextlib.suppress(KeyError, InvalidStateError):
            self._outcomes.pop(number).set_exception(error)
