"""The loop of `Connection.lead`, which stands for election again whenever the cluster has failed a leader."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Iterator
from typing import Final, Protocol, TypeVar

from aisexec_ipc import deadline
from libais._common.functions import check_function, check_result
from libais._common.held_locks import held_locks, locks_in
from libais._common.timeouts import end_of
from libais.connection.base import Opening
from libais.connection.locks import Leadership
from libais.connection.session import Session, log
from libais.errors import BadHandleError, LockLostError

PAUSE: Final = 0.5
"""The seconds before the next candidacy.  A function that fails at once would otherwise spin."""

_ASYNC_FORM: Final = "the lead() of libais.aconnect()"

T = TypeVar("T")


class Stop(Protocol):
    """An event of `threading`, `asyncio` or `multiprocessing`."""

    def is_set(self) -> bool: ...


class Candidate:
    """One call of `lead`."""

    def __init__(self, session: Session, name: str, stop: Stop | None) -> None:
        self._signal = session.lock_losses
        self._session = session
        self._name = name
        self._what = f"leading {name!r}"
        self._is_stopped: Callable[[], bool] = (lambda: False) if stop is None else stop.is_set
        self._outer_locks = tuple(locks_in(held_locks.of_caller()))

    def run(self, elect: Callable[[], Leadership], function: Callable[[Leadership], T]) -> T | None:
        """Call `function` whenever `elect` has returned."""
        with logging_failure(self._session, self._what):
            check_function(self._what, function, _ASYNC_FORM)
            while not self._is_stopped():
                with self._surviving(), contextlib.ExitStack() as stack:
                    with self._until_stopped():
                        leadership = stack.enter_context(elect())
                    if not self._is_stopped():
                        leadership._is_stopped = self._is_stopped
                        result = function(leadership)
                        check_result(self._what, result, _ASYNC_FORM)
                        if _has_lasted(leadership):
                            return result
                self._signal.wait(self._is_stopped, end_of(PAUSE))
        return None

    async def arun(
        self, elect: Callable[[], Opening[Leadership]], function: Callable[[Leadership], Awaitable[T]]
    ) -> T | None:
        """The asyncio form of `run`."""
        with logging_failure(self._session, self._what):
            check_function(self._what, function)
            while not self._is_stopped():
                with self._surviving():
                    async with contextlib.AsyncExitStack() as stack:
                        with self._until_stopped():
                            leadership = await stack.enter_async_context(elect())
                        if not self._is_stopped():
                            leadership._is_stopped = self._is_stopped
                            result = await function(leadership)
                            check_result(self._what, result)
                            await leadership.await_lost(0)  # `lost` would block while the lease is in doubt
                            if _has_lasted(leadership):
                                return result
                await self._signal.await_(self._is_stopped, end_of(PAUSE))
        return None

    def _until_stopped(self) -> deadline.Deadline:
        """Return a deadline for one request.  Requests with timeouts would lose their place in the queue."""
        interval = deadline.CHECK_INTERVAL
        self._limit = deadline.Deadline(interval, lambda: 0.0 if self._is_stopped() else interval)
        return self._limit

    @contextlib.contextmanager
    def _surviving(self) -> Iterator[None]:
        try:
            yield
        except deadline.Expired as expired:
            if expired.deadline is not self._limit:
                raise
        except Exception as error:
            # No new term cures the loss of a lock that the caller has held since before this call.
            if not _is_outage(error) or any(lock._lost and not lock.released for lock in self._outer_locks):
                raise
            log.warning("the leader for %r has stepped down: %r", self._name, error)


@contextlib.contextmanager
def logging_failure(session: Session, what: str) -> Iterator[None]:
    """Log the error that ends a loop.  The loop may be a task or future whose result no caller ever reads."""
    try:
        yield
    except Exception as error:
        if not (session.closed and isinstance(error, BadHandleError)):  # the program has ended the loop
            log.error("%s has ended with %r", what, error, exc_info=not isinstance(error, LockLostError))
        raise


def _has_lasted(leadership: Leadership) -> bool:
    """Return True unless the leadership is lost.  A loss during its release must not repeat finished work."""
    leadership._lock._is_loss_reported = True
    return not leadership.lost


def _is_outage(error: BaseException) -> bool:
    from libais.kv import OutcomeUnknownError  # imported late: not every program needs the store

    if isinstance(error, BaseExceptionGroup):
        return all(map(_is_outage, error.exceptions))
    return isinstance(error, LockLostError | TimeoutError | ConnectionError | OutcomeUnknownError)
