"""Makes a connection's calls for asyncio in one thread, because responses have no descriptor for a loop."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import os
import threading
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Future
from typing import Any, Concatenate, Final, Generic, NamedTuple, ParamSpec, Protocol, TypeVar

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Override
from aisexec_ipc.layouts.ckpt import DATA_MAX, STORE_SECTIONS_MAX, STRING_OVERHEAD
from libais._common import send_check
from libais._common.background import start_thread
from libais._common.threads import wake_when_done
from libais._common.waking import until_ready

IDLE_TIME: Final = 5.0
"""The seconds without a call after which the thread exits.  The next call starts another."""

P = ParamSpec("P")
T = TypeVar("T")

Store = Callable[[Sequence[bytes], Sequence[bytes]], Sequence[bool]]
"""Assigns values to keys in one request, and returns for each whether it was stored."""


class Assignment(NamedTuple):
    """What a call does, if it can share a request with its neighbours that have the same `store`."""

    store: Store
    key: bytes
    value: bytes

    @property
    def size(self) -> int:
        """The bytes that it takes in a request."""
        return len(self.key) + len(self.value) + 2 * STRING_OVERHEAD


class CallTimedOutError(Exception):
    """The caller has stopped waiting.  If its call has not begun, it has had no effect."""

    has_begun = False


class _Call(Generic[T]):
    """A call in the queue, with the context of its caller."""

    def __init__(
        self, action: Callable[[], T], assignment: Assignment | None = None, *, is_interruptible: bool
    ) -> None:
        self.action = action
        self.is_interruptible = is_interruptible
        self.assignment = assignment
        self.context = contextvars.copy_context()
        self.future: Future[T] = Future()
        self.is_abandoned = False
        self.attempt: _Attempt | None = None
        """The last attempt that has included this call."""

    def abandon(self) -> None:
        """Withdraw the call, or keep it from sending further requests."""
        self.is_abandoned = True
        if not self.future.cancel() and self.attempt is not None:
            self.attempt.on_abandoned()


class _Attempt:
    """Runs an action for one call or for several.  As a `SendCheck`, it applies the checks of them all."""

    def __init__(self, calls: Sequence[_Call[Any]]) -> None:
        self._calls = calls
        self._checks = [check for call in calls if (check := call.context.get(send_check.current))]
        self._deadline = deadline.Deadline(None)
        self._is_retry = calls[0].attempt is not None
        for call in calls:
            call.attempt = self

    def run(self, action: Callable[[], T]) -> T:
        # The callers watch their own deadlines, so that one of them cannot end the others' request.
        with deadline.suspended(), self._deadline, Override(send_check.current, self):
            if self._is_retry:
                self.before_retry()
            return action()

    def on_abandoned(self) -> None:
        if all(call.is_abandoned for call in self._calls):
            self._deadline.cancel()

    def before_send(self) -> None:
        for check in self._checks:
            check.before_send()
        self._stop_if_abandoned()  # this comes last, because a check can block, and ends with its caller

    def before_retry(self) -> None:
        for check in self._checks:
            check.before_retry()
        self._stop_if_abandoned()

    def _stop_if_abandoned(self) -> None:
        if any(call.is_abandoned for call in self._calls):
            self._deadline.cancel()
            self._deadline.check()


class CallThread:
    """A queue of calls and its thread.  One thread is enough, because a connection serialises calls."""

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        self._pid = os.getpid()
        self._changed = threading.Condition()
        """Protects the fields below.  It is never held during a call."""
        self._queued: deque[_Call[Any]] = deque()
        self._has_thread = False
        self._is_running = False
        self._is_closed = False

    @property
    def is_idle(self) -> bool:
        """True if no call is queued or running, so that a request from another thread overtakes none."""
        return not (self._queued or self._is_running)

    def submit(self, call: Callable[[], T]) -> Future[T]:
        """Queue a call that runs to its end once it has started."""
        queued = _Call(call, is_interruptible=False)
        self._add(queued)
        return queued.future

    async def call(
        self, action: Callable[[], T], timeout: float | None = None, assignment: Assignment | None = None
    ) -> T:
        """Queue a call and wait for it.  Cancelling the task interrupts the call, and so does a timeout.

        Raises CallTimedOutError after `timeout` seconds, and `Expired` at the end of a `libais.timeout`.
        """
        call = _Call(action, assignment, is_interruptible=True)
        try:
            self._add(call)
            if await until_ready(wake_when_done(call.future), timeout):
                return call.future.result()
        except BaseException:
            call.abandon()
            raise
        call.abandon()
        error = CallTimedOutError("the call has timed out")
        error.has_begun = not call.future.cancelled()
        raise error

    def close(self) -> None:
        """Let the thread exit as soon as the queue is empty.  Calls on a closed connection fail at once."""
        if self._pid == os.getpid():
            with self._changed:
                self._is_closed = True
                self._changed.notify()

    def _add(self, call: _Call[Any]) -> None:
        if self._pid != os.getpid():  # a forked child has neither the thread nor the callers
            self._reset()
        with self._changed:
            if not self._has_thread:
                start_thread("libais", self._work)
                self._has_thread = True
            self._queued.append(call)
            self._changed.notify()

    # --- in the thread -------------------------------------------------------------------------

    def _work(self) -> None:
        while self._run_next():
            pass

    def _run_next(self) -> bool:
        """Run the next calls.  Return False if the thread must exit."""
        with self._changed:
            self._is_running = False
            self._changed.wait_for(lambda: self._queued or self._is_closed, IDLE_TIME)
            if not self._queued:
                self._has_thread = False
                return False
            self._is_running = True
            taken = self._take_neighbours()
        calls = [call for call in taken if call.future.set_running_or_notify_cancel()]
        for call in _store_together(calls) if len(calls) > 1 else calls:
            _run_alone(call)
        return True

    def _take_neighbours(self) -> list[_Call[Any]]:
        """Take the first call, and the assignments behind it that fit into the same request.

        A repeated key ends the request.  An assignment that is not stored runs again afterwards, and would
        then overwrite the later value.
        """
        calls = [self._queued.popleft()]
        if (first := calls[0].assignment) is None:
            return calls
        size = first.size
        keys = {first.key}
        while self._queued and len(calls) < STORE_SECTIONS_MAX:
            following = self._queued[0].assignment
            if following is None or following.store != first.store or size + following.size > DATA_MAX:
                break
            if following.key in keys:
                break
            keys.add(following.key)
            size += following.size
            calls.append(self._queued.popleft())
        return calls


def _run_alone(call: _Call[Any]) -> None:
    action = functools.partial(_Attempt([call]).run, call.action) if call.is_interruptible else call.action
    try:
        result = call.context.run(action)
    except BaseException as error:
        call.future.set_exception(error)
    else:
        call.future.set_result(result)


def _store_together(calls: Sequence[_Call[Any]]) -> Sequence[_Call[Any]]:
    """Make the assignments in one request.  Return the calls that must run alone, to get their own errors."""
    assignments = [call.assignment for call in calls if call.assignment is not None]
    assert len(assignments) == len(calls)
    keys = [assignment.key for assignment in assignments]
    values = [assignment.value for assignment in assignments]
    try:
        stored = _Attempt(calls).run(functools.partial(assignments[0].store, keys, values))
    except BaseException:
        return calls
    left = []
    for call, is_stored in zip(calls, stored, strict=True):
        if is_stored:
            call.future.set_result(None)
        else:
            left.append(call)
    return left


class HasCallThread(Protocol):
    """An object whose methods can be wrapped with `awaitable`."""

    @property
    def call_thread(self) -> CallThread: ...


S = TypeVar("S", bound=HasCallThread)


def awaitable(method: Callable[Concatenate[S, P], T]) -> Callable[Concatenate[S, P], Coroutine[Any, Any, T]]:
    """Wrap a blocking method as a coroutine.  Cancelling it does not stop a call that has already started."""

    @functools.wraps(method)
    async def run(self: S, /, *args: P.args, **kwargs: P.kwargs) -> T:
        call = functools.partial(method, self, *args, **kwargs)
        return await asyncio.wrap_future(self.call_thread.submit(call))

    return run
