"""The connection of a work queue, on which threads, greenlets and asyncio tasks can all wait for notices.

Each operation is written once, as a generator that yields what it waits for.  `Channel.run` drives it by
blocking, and `Channel.arun` in an event loop.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Generator
from types import GeneratorType
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

from aisexec_ipc._cleanup import Finally, complete
from aisexec_ipc._collector import refuse_if_interrupting
from aisexec_ipc.connection import Connection, IpcError
from aisexec_ipc.deadline import current
from libais._common.gate import Gate
from libais.msg._tasks import WaitingTasks, resume

if TYPE_CHECKING:
    import asyncio  # imported late at run time, because it slows down short commands

T = TypeVar("T")

LONGEST_WAIT: Final = 3600.0
"""The longest single wait in seconds.  poll(2) cannot take an unlimited number."""


class Wait(NamedTuple):
    """Suspends an operation until `is_over` returns True, or until the time.monotonic() `deadline`."""

    is_over: Callable[[], object]
    deadline: float
    is_shared: bool = False
    """True for a channel's one condition that many wait for.  `is_over` returns how many can proceed."""

    @property
    def left(self) -> float:
        """The seconds to wait before the next check.  Raises `Expired` at the end of a `libais.timeout`."""
        bound = current.get()
        longest = LONGEST_WAIT if bound is None else bound.check()
        return min(max(0.0, self.deadline - time.monotonic()), longest)


Steps = Generator[Wait, None, T]


class Channel:
    """Reads the notices of a connection and wakes the operations that wait for them.

    At most one thread blocks on the descriptor.  While it does, no other caller reads notices, because that
    thread could then sleep through its own.
    """

    def __init__(self, connection: Connection, on_notice: Callable[[bytes], None]) -> None:
        self.connection = connection
        self._on_notice = on_notice
        self.lock = connection.waiter.recursive_lock()
        """Held while `on_notice` or an operation's step runs."""
        self.longest_block = LONGEST_WAIT
        """A blocked thread wakes up after these seconds, to run the handlers of other threads' signals."""
        self._poller: object = None
        """The operation whose thread blocks on the descriptor."""
        self._sleepers: set[Callable[[], object]] = set()
        self._tasks: dict[asyncio.AbstractEventLoop, WaitingTasks] = {}
        self.busy_loop: asyncio.AbstractEventLoop | None = None
        """During the step of a task: its loop, if other tasks wait there.  See `Connection.send`."""

    def _has_unread(self) -> bool:
        """Return True if `_read` has work.  Raises IpcError if the daemon has exited."""
        return self._poller is None and self.connection.wait_event(0.0)

    def _read(self) -> None:
        if self._poller is None:
            self.connection.process_events(self._receive)
            self.connection.acknowledge()

    def _receive(self, notice: bytes) -> None:
        if self._sleepers:
            self._wake_all()  # they continue only when the lock is free
        self._on_notice(notice)

    def _wake_all(self) -> None:
        for wake in list(self._sleepers):
            wake()
        self._sleepers.clear()

    def _stop_polling(self) -> None:
        if self._sleepers:
            self._wake_all()
        self._poller = None

    def _end(self, steps: Steps[T]) -> None:
        with self.lock:
            if self._poller is steps:
                self._stop_polling()
            steps.close()

    def _step(self, steps: Steps[T], wait: Wait | None, busy_loop: asyncio.AbstractEventLoop | None) -> Wait:
        """Run an operation until it has to wait.  Raises StopIteration with its result."""
        self.busy_loop = busy_loop
        self._read()
        while wait is None or wait.is_over() or not wait.left:
            wait = next(steps)
        return wait

    def _finish_if_answered(self, steps: Steps[T], wait: Wait | None) -> None:
        """After a failure of the connection, raise StopIteration if the operation's answer came before it.

        The daemon can exit, and another thread close the connection, before the caller runs again.  The
        caller would then repeat a put that has succeeded.
        """
        with self.lock:
            is_suspended = isinstance(steps, GeneratorType) and steps.gi_suspended
            if is_suspended and wait is not None and not wait.is_shared and wait.is_over():
                next(steps)

    def run(self, steps: Steps[T]) -> T:
        """Run an operation, and block while it waits.  Raises OSError if the connection fails."""
        refuse_if_interrupting()
        wait = None
        try:
            with Finally(self._end, steps):
                try:
                    while True:
                        with self.lock:
                            if self._poller is steps:
                                self._stop_polling()
                            wait = self._step(steps, wait, None)
                            if self._poller is None:
                                self._poller = steps
                            else:
                                gate = Gate(self.connection.waiter.lock())
                                self._sleepers.add(gate.wake)
                        pause = min(wait.left, self.longest_block)
                        if self._poller is steps:
                            self.connection.wait_event(pause)
                        else:
                            gate.wait(pause)
                except IpcError:
                    self._finish_if_answered(steps, wait)
                    raise
        except StopIteration as end:
            result: T = end.value
            return result

    async def arun(self, steps: Steps[T]) -> T:
        """Run an operation without blocking the event loop.  Raises OSError if the connection fails."""
        import asyncio

        loop = asyncio.get_running_loop()
        wait: Wait | None = None
        try:
            try:
                while True:
                    woken, earlier = loop.create_future(), wait
                    with self.connection.pinned() as descriptor, Finally(self._forget, loop, woken):
                        with self.lock:
                            wait = self._step(steps, wait, loop if loop in self._tasks else None)
                            if earlier is not None and self._has_unread():
                                continue
                            pause = wait.left
                            if loop not in self._tasks:
                                self._tasks[loop] = WaitingTasks(self, loop)
                            self._tasks[loop].add(woken, wait, descriptor)
                        with Finally(loop.call_later(pause, resume, woken).cancel):
                            await woken
            except IpcError:
                self._finish_if_answered(steps, wait)
                raise
        except StopIteration as end:
            result: T = end.value
            return result
        finally:
            complete(self._end_task, loop, steps)

    def _forget(self, loop: asyncio.AbstractEventLoop, woken: asyncio.Future[None]) -> None:
        with self.lock:
            if loop in self._tasks and self._tasks[loop].remove(woken):
                del self._tasks[loop]

    def _end_task(self, loop: asyncio.AbstractEventLoop, steps: Steps[T]) -> None:
        with self.lock:
            steps.close()
            if loop in self._tasks:
                self._tasks[loop].wake_next()
