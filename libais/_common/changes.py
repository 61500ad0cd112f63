"""Stops the changes of a caller that has lost a lock.  See docs/programming/python.md.

* The changes are writes to `settings` and `kv`, new leases, `put`, `requeue`, `publish`, `send` and `say`. On
  a service handle, they are the calls that write, send or delete data, except those of `cmap`.
* Reads, lock requests, releases, renewals, `ack`, `nack`, `extend` and `revoke` still work.
* A transaction with a condition is sent once, and is not repeated.
* A connection's call that is passed directly to `asyncio.gather` or `wait_for` counts as its caller's.
* A task that has inherited a lock cannot tell the owner of the loss, so the owner's block still raises it.
"""

from __future__ import annotations

import functools
import inspect
import sys
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import AbstractContextManager
from types import FunctionType
from typing import TYPE_CHECKING, Any, Final, ParamSpec, TypeVar, cast

from aisexec_ipc._cleanup import Finally, Override
from aisexec_ipc.waiting import default_waiter
from libais._common import send_check
from libais._common.held_locks import Holding, held_locks, locks_in, recorded
from libais._common.postponed_call import is_running
from libais._common.sa_types import decode
from libais.errors import CsException, LockLostError, with_builtin

if TYPE_CHECKING:
    from libais.lck import Lock

F = TypeVar("F", bound=Callable[..., object])
P = ParamSpec("P")
T = TypeVar("T")

STOP_PAUSE: Final = 0.05
"""The seconds for which a stopped change waits.  A loop that retries at once would starve the program."""


class _Stopped(BaseException):
    """Interrupts a change.  No handler for a `CsException` can swallow it."""


class _Change:
    """One call that changes something, and the locks that its caller held when it began.

    needs_lock: False if the first attempt is safe without the locks, so that only a retry is stopped.
    """

    __slots__ = ("_locks", "_needs_lock")

    def __init__(self, locks: tuple[Holding, ...], needs_lock: bool = True) -> None:
        self._locks = locks
        self._needs_lock = needs_lock

    def before_send(self) -> None:
        if self._needs_lock:
            for holding in self._locks:
                if holding.has_lost:
                    raise _Stopped

    def before_retry(self) -> None:
        for holding in self._locks:
            if has_lost_by_now(holding):
                raise _Stopped

    def end(self) -> None:
        self._locks = ()  # a copy of the call's context may outlive the call


def has_lost_by_now(holding: Holding) -> bool:
    """Return `has_lost` after reading the daemon's notices.  It waits while the lease is in doubt."""
    for lock in holding.locks:
        if not lock._released:
            if lock._handle._poll_losses():
                with Override(send_check.current, None):  # this sends a request itself
                    lock._is_lost()
            break  # the others have the same handle and lease
    return holding.has_lost


def _error(what: str, locks: tuple[Holding, ...]) -> CsException:
    """Return the error of a stopped change, through which the program learns of all its lost locks."""
    lost = [lock for lock in dict.fromkeys(locks_in(locks)) if lock._peek_lost()]
    if not is_running.get():  # the error of a postponed write reaches only the log
        for lock in locks_in(tuple(holding for holding in locks if holding.group is not None)):
            lock._is_loss_reported |= lock._lost
    others = f" (with {len(lost) - 1} more)" if len(lost) > 1 else ""
    advice = (
        f"lock {decode(lost[0].name)!r} is lost{others}, so the change was stopped, but an earlier attempt"
        " may have taken effect: call the lock's `release`, because its holder's changes fail until then."
        " Then acquire it again, and read the data again"
    )
    return with_builtin(LockLostError(what, advice=advice))


def run_change(what: str, call: Callable[[], T], needs_lock: bool = True) -> T:
    """Run a call that changes something.  Raise LockLostError instead of sending it without a lock."""
    if not (locks := held_locks.of_caller()):
        return call()
    return _run_under(locks, what, call, needs_lock)


def run_under(locks: tuple[Lock, ...], what: str, call: Callable[[], T], needs_lock: bool) -> T:
    """Do as `run_change` does, for the given locks instead of the caller's."""
    return _run_under(tuple(Holding((lock,)) for lock in locks), what, call, needs_lock)


def _run_under(locks: tuple[Holding, ...], what: str, call: Callable[[], T], needs_lock: bool) -> T:
    change = _Change(locks, needs_lock)
    try:
        if needs_lock:
            change.before_retry()
        with Finally(change.end), Override(send_check.current, change):
            return call()
    except _Stopped:
        default_waiter().sleep(STOP_PAUSE)
        raise _error(what, locks) from None


async def arun_change(what: str, call: Callable[[], Awaitable[T]], needs_lock: bool = True) -> T:
    """The asyncio form of `run_change`."""
    if not (locks := held_locks.of_caller()):
        return await call()
    change = _Change(locks, needs_lock)
    try:
        if needs_lock:
            change.before_retry()
        with Finally(change.end), Override(send_check.current, change):
            return await call()
    except _Stopped:
        import asyncio  # imported late, because it slows down short commands

        await asyncio.sleep(STOP_PAUSE)
        raise _error(what, locks) from None


def unchecked() -> AbstractContextManager[None]:
    """Return a context for the library's own changes, which no lock of the caller protects."""
    return Override(send_check.current, _Change(()))


def change(method: F) -> F:
    """Mark a handle's method, or its asyncio form, as a change.  It can be part of another change."""
    what = method.__name__.strip("_")

    @functools.wraps(method)
    def run(*args: Any, **kwargs: Any) -> object:
        if not held_locks.by_owner or send_check.current.get() is not None:
            return method(*args, **kwargs)
        return run_checked(what, functools.partial(method, *args, **kwargs))

    run_checked: Callable[[str, Any], object] = run_change
    if inspect.iscoroutinefunction(method):
        run_checked = _arun_for_caller
        _mark_as_coroutine_function(run)
    return cast("F", run)


def with_callers_locks(method: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Make an asyncio method record its caller's locks, before it moves to another task or thread.

    The coroutine itself would start too late: `gather` and `wait_for` may run it in a new task.
    """

    @functools.wraps(method, assigned=("__name__", "__qualname__"))
    async def run(locks: tuple[Holding, ...], /, *args: P.args, **kwargs: P.kwargs) -> T:
        if (awaiting := held_locks.of_caller()) != locks:  # another task may await the call
            locks += awaiting
        if not locks or locks is recorded.get():
            return await method(*args, **kwargs)
        with Override(recorded, locks):
            return await method(*args, **kwargs)

    @functools.wraps(method)
    def record(*args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, T]:
        return run(held_locks.of_caller(), *args, **kwargs)

    _mark_as_coroutine_function(record)
    return record


def _mark_as_coroutine_function(wrapper: Callable[..., object]) -> None:
    """Let mocks and frameworks recognise a function that returns a coroutine."""
    if sys.version_info >= (3, 12):
        inspect.markcoroutinefunction(wrapper)
    elif sys.implementation.name == "cpython":
        # In 3.11, `inspect` reads only this flag.  A call ignores it, since an opcode creates coroutines.
        function = cast("FunctionType", wrapper)
        code = function.__code__
        function.__code__ = code.replace(co_flags=code.co_flags | inspect.CO_COROUTINE)
    else:
        import asyncio

        vars(wrapper)["_is_coroutine"] = vars(asyncio.coroutines)["_is_coroutine"]


_arun_for_caller: Final = with_callers_locks(arun_change)
