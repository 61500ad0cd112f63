"""Keeps a change from being repeated after its caller has lost a lock.  See docs/programming/python.md."""

from __future__ import annotations

import asyncio
import functools
import inspect
import sys
import warnings
from collections.abc import Awaitable, Callable, Coroutine
from types import FunctionType
from typing import Any, Final, ParamSpec, TypeVar, cast

from aisexec_ipc._cleanup import Finally, Override
from aisexec_ipc.waiting import default_waiter
from libais import errors
from libais._common import send_check
from libais._common.misuse import MisuseWarning
from libais._common.sa_types import decode
from libais.connection.held_locks import HeldLock, held_locks, recorded
from libais.connection.session import RETRY_PAUSE, Session
from libais.errors import CsException, LibraryError, NoQuorumError, NotExistError, TimedOutError, with_builtin

P = ParamSpec("P")
T = TypeVar("T")

REFUSALS: Final = (
    KeyError,
    TypeError,
    errors.AccessError,
    errors.ExistError,
    errors.InvalidParamError,
    errors.NameTooLongError,
    errors.NoSpaceError,
    errors.NotExistError,
    errors.TooBigError,
)
"""The errors that are a call's final answer.  After any other, the program may be about to repeat it."""


class LockLostError(NotExistError):
    """Another program may hold the lock."""

    advice = "stop using what the lock protects, then acquire it again"


class ChangeLockLostError(
    LockLostError, NoQuorumError, TimedOutError, LibraryError, TimeoutError, ConnectionError
):
    """The LockLostError of a change.  It is also every error with which the retries could have ended."""


class _Stopped(BaseException):
    """Interrupts a change, and has the lock's name.  No handler for a `CsException` can swallow it."""


class _Change:
    """One call that changes something, and the locks that its caller held when it began.

    A first attempt passes if its lock was lost before the call, so that a program can report that loss.
    """

    def __init__(self, locks: tuple[HeldLock, ...]) -> None:
        self.has_finished = False
        self._locks = locks
        self._lost_before = {held for held in locks if held.lock._lost}

    def warn_if_lost(self, what: str) -> None:
        """Warn of a first attempt that will pass although its lock is known to be lost."""
        if not self._lost_before or any(held.has_unfinished_change for held in self._lost_before):
            return
        name = min(decode(held.lock.name) for held in self._lost_before)
        advice = "call lock.check() before the change, or release the lock before you report its loss"
        text = f"{what}: lock {name!r} is lost, so it does not protect this change: {advice}"
        warnings.warn(text, MisuseWarning, stacklevel=_level_of_program())

    def on_refusal(self, error: Exception) -> None:
        self.has_finished = not isinstance(error, LockLostError)

    def before_send(self) -> None:
        for held in self._locks:
            if held.has_unfinished_change or self._has_outlasted(held):
                _check(held)

    def before_retry(self) -> None:
        for held in self._locks:
            _check(held)

    def end(self) -> None:
        for held in self._locks:
            if not self.has_finished or self._has_outlasted(held):
                held.has_unfinished_change = True
        self._locks = ()  # a copy of the call's context may outlive the call

    def _has_outlasted(self, held: HeldLock) -> bool:
        return held.lock._lost and held not in self._lost_before


def _level_of_program() -> int:
    """Return the caller's `stacklevel` for the nearest frame outside this library."""
    level, frame = 1, sys._getframe(1)
    while frame.f_back is not None and frame.f_globals.get("__name__", "").startswith("libais."):
        level, frame = level + 1, frame.f_back
    return level


def _check(held: HeldLock) -> None:
    with Override(send_check.current, None):  # `lost` may send a request itself
        if held.lock.lost:
            raise _Stopped(decode(held.lock.name))


def _error(kind: type[ChangeLockLostError], what: str, stopped: _Stopped) -> CsException:
    advice = (
        f"lock {stopped.args[0]!r} is lost, so the change was stopped, but an earlier attempt may have taken"
        " effect: release the lock, acquire it again, and read the data again"
    )
    return with_builtin(kind(what, advice=advice))


def run_change(
    session: Session,
    what: str,
    call: Callable[[], T],
    kind: type[ChangeLockLostError] = ChangeLockLostError,
    needs_lock: bool = True,
) -> T:
    """Run a call that changes something.  Raise `kind` instead of repeating it without the caller's locks.

    needs_lock: False if a first attempt is safe after a known loss, so that it causes no warning.
    """
    if not (locks := held_locks.of_caller(session.waiter)):
        return call()
    change = _Change(locks)
    if needs_lock:
        change.warn_if_lost(what)
    try:
        with Finally(change.end), Override(send_check.current, change):
            change.before_send()
            try:
                result = call()
            except REFUSALS as error:
                change.on_refusal(error)
                raise
            change.has_finished = True
            return result
    except _Stopped as stopped:
        session.waiter.sleep(RETRY_PAUSE)  # a handler that retries at once must not starve the program
        raise _error(kind, what, stopped) from None


async def arun_change(
    session: Session,
    what: str,
    call: Callable[[], Awaitable[T]],
    kind: type[ChangeLockLostError] = ChangeLockLostError,
    needs_lock: bool = True,
) -> T:
    """The asyncio form of `run_change`."""
    if not (locks := held_locks.of_caller(session.waiter)):
        return await call()
    change = _Change(locks)
    if needs_lock:
        change.warn_if_lost(what)
    try:
        with Finally(change.end), Override(send_check.current, change):
            change.before_send()
            try:
                result = await call()
            except REFUSALS as error:
                change.on_refusal(error)
                raise
            change.has_finished = True
            return result
    except _Stopped as stopped:
        await asyncio.sleep(RETRY_PAUSE)
        raise _error(kind, what, stopped) from None


def with_callers_locks(method: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Make an asyncio method record its caller's locks, before it moves to another task or thread.

    The coroutine itself would start too late: `gather` and `wait_for` may run it in a new task.
    """

    @functools.wraps(method, assigned=("__name__", "__qualname__"))
    async def run(locks: tuple[HeldLock, ...], /, *args: P.args, **kwargs: P.kwargs) -> T:
        locks += held_locks.of_caller(default_waiter())  # those of the task that awaits the call
        if not locks:
            return await method(*args, **kwargs)
        with Override(recorded, locks):
            return await method(*args, **kwargs)

    @functools.wraps(method)
    def record(*args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, T]:
        return run(held_locks.of_caller(default_waiter()), *args, **kwargs)

    # Mocks and frameworks must still recognise a coroutine function.
    if sys.version_info >= (3, 12):
        inspect.markcoroutinefunction(record)
    elif sys.implementation.name == "cpython":
        # In 3.11, `inspect` reads only this flag.  A call ignores it, since an opcode creates coroutines.
        function = cast("FunctionType", record)
        code = function.__code__
        function.__code__ = code.replace(co_flags=code.co_flags | inspect.CO_COROUTINE)
    else:
        vars(record)["_is_coroutine"] = vars(asyncio.coroutines)["_is_coroutine"]
    return record
