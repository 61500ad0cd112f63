"""The base class of handles that multicast: requests without a response, subject to flow control."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable, Sequence
from weakref import WeakValueDictionary

from aisexec_ipc.client import LIMIT_BULK
from aisexec_ipc.connection import IpcError
from aisexec_ipc.layout import Buffer
from libais._common import send_check
from libais._common.changes import arun_change, run_change
from libais._common.handle import ContextHandle, E, Retry
from libais._common.held_locks import held_locks
from libais._common.lazy_asyncio import asyncio
from libais.errors import TryAgainError, from_os_error


class MulticastHandle(ContextHandle[E]):
    """A handle that retries a multicast for `retry_for` seconds while flow control rejects it."""

    @functools.cached_property
    def _turns(self) -> WeakValueDictionary[asyncio.AbstractEventLoop, asyncio.Lock]:
        """A loop has an entry only while one of its tasks waits to send."""
        return WeakValueDictionary()

    def _multicast(self, what: str, request: Sequence[Buffer]) -> None:
        # A multicast is so fast that a first attempt looks only for a loss that has been reported.
        if held_locks.may_have_lost:
            run_change(what, lambda: None)
        try:
            self._send(what, request, wait=True)
            return
        except TryAgainError:
            if self.retry_for <= 0:
                raise
        run_change(what, functools.partial(self._repeat, what, request))

    def _repeat(self, what: str, request: Sequence[Buffer]) -> None:
        retry = Retry(self.retry_for)
        pause = retry.next_pause() or 0.0
        while True:
            self._waiter.sleep(pause)
            send_check.before_retry()
            try:
                return self._send(what, request, wait=True)
            except TryAgainError:
                if not (pause := retry.next_pause() or 0.0):
                    raise

    async def _amulticast(self, what: str, request: Sequence[Buffer]) -> None:
        """Multicast a request without blocking the asyncio loop."""
        if held_locks.may_have_lost:
            await arun_change(what, _nothing)
        if not self._turns:
            try:
                self._send(what, request, wait=False)
                return
            except TryAgainError:
                if self.retry_for <= 0:
                    raise
        await self._in_turn(what, functools.partial(self._arepeat, what, request, Retry(self.retry_for)))

    async def _in_turn(self, what: str, send: Callable[[], Awaitable[None]]) -> None:
        """Send a message after those for which the loop's tasks have already called."""

        async def wait_and_send() -> None:
            async with self._turns.setdefault(asyncio.get_running_loop(), asyncio.Lock()):
                await send()

        await arun_change(what, wait_and_send)

    async def _arepeat(self, what: str, request: Sequence[Buffer], retry: Retry) -> None:
        while True:
            send_check.before_retry()
            try:
                return self._send(what, request, wait=False)
            except TryAgainError:
                if (pause := retry.next_pause()) is None:
                    raise
            await asyncio.sleep(pause)

    def _send(self, what: str, request: Sequence[Buffer], *, wait: bool) -> None:
        try:
            self._connection.send(request, limit=LIMIT_BULK, wait=wait)
        except IpcError as error:
            raise from_os_error(error, what) from None


async def _nothing() -> None:
    """Return without yielding to the loop, where another task's message could overtake the caller's."""
