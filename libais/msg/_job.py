"""A job of a work queue, as its worker sees it."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Generator
from dataclasses import dataclass, field
from types import TracebackType
from typing import TYPE_CHECKING, Self

from aisexec_ipc._anchor import Anchor
from aisexec_ipc._cleanup import Finally, contextmanager
from libais._common.finalizers import cannot_await, postponable_ack, postponable_ending, postponable_write
from libais.errors import (
    CsException,
)
from libais.msg._backoff import Delay
from libais.msg._types import MessageId

if TYPE_CHECKING:
    from libais.msg._work import WorkQueue


class Settling:
    """`with` and `async with` for a job.  They send no request but the `ack` or `nack` at their end."""

    __slots__ = ()

    def _begin_block(self) -> None:
        raise NotImplementedError

    def _end_block(self) -> bool:
        raise NotImplementedError

    def _backoff_delay(self) -> float:
        raise NotImplementedError

    if TYPE_CHECKING:

        def ack(self) -> None: ...
        def nack(self, *, delay: Delay | None = None, timeout: float | None = None) -> None: ...
        async def aack(self) -> None: ...
        async def anack(self, *, delay: Delay | None = None, timeout: float | None = None) -> None: ...

    def __enter__(self) -> Self:
        """Begin to work on the job.  Raises JobLostError if the worker is known to have lost it."""
        self._begin_block()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Call `ack`, or `nack` after an exception, unless the block has called one of them."""
        if not self._end_block():
            return
        if kind is None:
            self.ack()
            return
        with contextlib.suppress(CsException):  # the job returns anyway, and the block's error says more
            self.nack(delay=self._backoff_delay(), timeout=_nack_timeout(kind))

    async def __aenter__(self) -> Self:
        return self.__enter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        if cannot_await():
            self.__exit__(kind, value, trace)
        elif not self._end_block():
            return
        elif kind is None:
            await self.aack()
        else:
            with contextlib.suppress(CsException):
                await self.anack(delay=self._backoff_delay(), timeout=_nack_timeout(kind))


def _nack_timeout(kind: type[BaseException]) -> float | None:
    """An interruption, such as Ctrl-C or a cancellation, must not wait for quorum."""
    return None if issubclass(kind, Exception) else 0.0


@dataclass(frozen=True, slots=True, eq=False)
class Job(Settling):
    """A job that a worker holds.  It stays in its queue until `ack` is called.

    `with job:` calls `ack` at its end, or `nack` after an exception, unless the block has called either.
    If the program drops this object first, the delivery fails.  Keeping only its `data` is not enough.
    """

    data: bytes
    deliveries: int
    """1 for the first delivery, and one more for each earlier delivery that failed."""
    id: MessageId
    """Identifies the job in all its deliveries."""
    _queue: WorkQueue = field(repr=False)
    _tag: int = field(repr=False)
    _anchor: Anchor = field(default_factory=Anchor, repr=False)
    """Tells the queue when the program has dropped this object and its copies."""

    @property
    def _parent(self) -> object:
        return self._queue

    def _begin_block(self) -> None:
        self._queue._begin_block(self._tag)

    def _end_block(self) -> bool:
        return self._queue._end_block(self._tag)

    def _backoff_delay(self) -> float:
        backoff = self._queue._backoff
        return backoff.after(self.deliveries) if backoff else 0.0

    @postponable_ack
    def ack(self, *, timeout: float | None = None) -> None:
        """Remove the job, because it is done.  Raises JobLostError if this worker no longer holds it."""
        self._queue._run(self._queue._ack(self._tag, timeout))

    @postponable_write
    def nack(self, *, delay: Delay | None = None, timeout: float | None = None) -> None:
        """Move the job to the end of its queue, or after `max_deliveries` to the dead-letter queue.

        delay: seconds before the job returns to its queue.  None means the queue's `backoff`.
        """
        self._queue.nack_many([self], delay=delay, timeout=timeout)

    def extend(self, seconds: float | None = None, *, timeout: float | None = None) -> None:
        """Hold the job for at least `seconds` from now; None means `ack_timeout`.  Raises JobLostError.

        A job that has no time limit gets this one, except in a `keep` block.
        """
        self._queue._run(self._queue._extend(self, seconds, timeout))

    @contextmanager
    def keep(self, *, timeout: float | None = None) -> Generator[None, None, None]:
        """Suspend the job's time limit during a `with` block, and start its `ack_timeout` afterwards.

        The job is still lost if the process exits, or its node fails or is cut off.  Entering the block
        raises JobLostError if the worker no longer holds the job.
        """
        block = object()
        with Finally(self._end_keeping, block, timeout):
            self._begin_keeping(block, timeout)
            yield

    def _begin_keeping(self, block: object, timeout: float | None) -> None:
        self._queue._run(self._queue._begin_keeping(self, block, timeout))

    @postponable_ending
    def _end_keeping(self, block: object, timeout: float | None) -> None:
        with contextlib.suppress(CsException):  # `ack` will report the loss
            self._queue._run(self._queue._end_keeping(self, block, timeout))

    async def aack(self, *, timeout: float | None = None) -> None:
        """The asyncio form of `ack`."""
        await self._queue._arun(self._queue._ack(self._tag, timeout))

    async def anack(self, *, delay: Delay | None = None, timeout: float | None = None) -> None:
        """The asyncio form of `nack`."""
        await self._queue.anack_many([self], delay=delay, timeout=timeout)

    async def aextend(self, seconds: float | None = None, *, timeout: float | None = None) -> None:
        """The asyncio form of `extend`."""
        await self._queue._arun(self._queue._extend(self, seconds, timeout))

    @contextlib.asynccontextmanager
    async def akeep(self, *, timeout: float | None = None) -> AsyncGenerator[None, None]:
        """The asyncio form of `keep`, for `async with`."""
        queue, block = self._queue, object()
        try:
            await queue._arun(queue._begin_keeping(self, block, timeout))
            yield
        finally:
            if cannot_await():
                self._end_keeping(block, timeout)
            else:
                with contextlib.suppress(CsException):
                    await queue._arun(queue._end_keeping(self, block, timeout))
