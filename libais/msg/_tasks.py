"""The asyncio tasks that wait on the connection of a work queue."""

from __future__ import annotations

import contextlib
import itertools
from typing import TYPE_CHECKING

from aisexec_ipc._cleanup import complete
from aisexec_ipc.connection import IpcError

if TYPE_CHECKING:
    import asyncio

    from libais.msg._channel import Channel, Wait


def resume(woken: asyncio.Future[None]) -> None:
    """Wake a task, unless it is already woken or cancelled."""
    if not woken.done():
        woken.set_result(None)


class WaitingTasks:
    """The waiting tasks of one event loop.  One callback reads the notices and wakes those that can proceed.

    The public methods run in the loop's thread, under the channel's lock.
    """

    def __init__(self, channel: Channel, loop: asyncio.AbstractEventLoop) -> None:
        self._channel = channel
        self._loop = loop
        self._waits: dict[asyncio.Future[None], Wait] = {}
        self._shared_waits: dict[asyncio.Future[None], Wait] = {}
        """Oldest first.  A woken task stays here until it runs, so that no other is woken in its place."""
        self._watched: int | None = None

    def add(self, woken: asyncio.Future[None], wait: Wait, descriptor: int) -> None:
        """Complete `woken` when the wait is over.  The task pins the descriptor until it calls `remove`."""
        (self._shared_waits if wait.is_shared else self._waits)[woken] = wait
        self._descriptor = descriptor
        self._listen()
        self.wake_next()

    def remove(self, woken: asyncio.Future[None]) -> bool:
        """Forget a task, and return True if it was the last one."""
        self._waits.pop(woken, None)
        self._shared_waits.pop(woken, None)
        if self._waits or self._shared_waits:
            return False
        self._channel._sleepers.discard(self._check_soon)
        self._stop_watching()
        return True

    def wake_next(self) -> bool:
        """Wake as many tasks as the shared condition allows, and return whether it allows any.

        This follows every step of a task, because a woken task may leave without taking its job.
        """
        if not self._shared_waits or self._loop.is_closed():
            return False
        count = next(iter(self._shared_waits.values())).is_over()
        assert isinstance(count, int)
        for woken in itertools.islice(self._shared_waits, count):
            resume(woken)
        return count > 0

    def _listen(self) -> None:
        self._channel._sleepers.add(self._check_soon)
        if self._channel._poller is not None:
            self._stop_watching()  # the descriptor stays readable until that thread has read the notices
        elif self._watched is None:
            self._loop.add_reader(self._descriptor, complete, self._check)
            self._watched = self._descriptor

    def _stop_watching(self) -> None:
        if self._watched is not None:
            self._loop.remove_reader(self._watched)
            self._watched = None

    def _check_soon(self) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(complete, self._check)

    def _check(self) -> None:
        if not (self._waits or self._shared_waits):
            return
        channel = self._channel
        with channel.lock:
            channel._sleepers.discard(self._check_soon)
            try:
                channel._read()
                while not self._wake_ready() and channel._has_unread():
                    channel._read()
            except IpcError:
                for woken in [*self._waits, *self._shared_waits]:
                    resume(woken)  # each task then gets the error itself
            self._listen()

    def _wake_ready(self) -> bool:
        ready = [woken for woken, wait in self._waits.items() if wait.is_over()]
        for woken in ready:
            resume(woken)
        return self.wake_next() or bool(ready)
