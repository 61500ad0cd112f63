"""The connection of a work queue, on which threads, greenlets and asyncio tasks can all wait for notices.

Each operation is written once, as a generator that yields what it waits for.  `Channel.run` drives it by
blocking, and `Channel.arun` in an event loop.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Generator
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

from aisexec_ipc._cleanup import Finally
from aisexec_ipc.connection import Connection
from aisexec_ipc.deadline import current
from libais._common.gate import Gate

if TYPE_CHECKING:
    import asyncio  # imported late at run time, because it slows down short commands

T = TypeVar("T")

LONGEST_WAIT: Final = 3600.0
"""The longest single wait in seconds.  poll(2) cannot take an unlimited number."""


class Wait(NamedTuple):
    """Suspends an operation until `is_over` returns True, or until the time.monotonic() `deadline`."""

    is_over: Callable[[], object]
    deadline: float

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
        self._poller: object = None
        """The operation whose thread blocks on the descriptor."""
        self._sleepers: set[Callable[[], object]] = set()
        self._watchers: dict[asyncio.AbstractEventLoop, int] = {}
        """The number of tasks for which each event loop watches the descriptor."""

    def _read(self) -> None:
        if self._poller is None:
            self.connection.process_events(self._receive)
            self.connection.acknowledge()

    def _receive(self, notice: bytes) -> None:
        self._wake_all()  # they continue only when the lock is free
        self._on_notice(notice)

    def _wake_all(self) -> None:
        if self._sleepers:
            for wake in list(self._sleepers):
                wake()
            self._sleepers.clear()

    def _stop_polling(self, steps: Steps[T]) -> None:
        if self._poller is steps:
            self._wake_all()
            self._poller = None

    def _end(self, steps: Steps[T]) -> None:
        with self.lock:
            self._stop_polling(steps)
            steps.close()

    def _step(self, steps: Steps[T], wait: Wait | None) -> Wait:
        """Run an operation until it has to wait.  Raises StopIteration with its result."""
        self._read()
        while wait is None or wait.is_over() or not wait.left:
            wait = next(steps)
        return wait

    def run(self, steps: Steps[T]) -> T:
        """Run an operation, and block while it waits.  Raises OSError if the connection fails."""
        wait = None
        try:
            with Finally(self._end, steps):
                while True:
                    with self.lock:
                        self._stop_polling(steps)
                        wait = self._step(steps, wait)
                        if self._poller is None:
                            self._poller = steps
                        else:
                            gate = Gate(self.connection.waiter.lock())
                            self._sleepers.add(gate.wake)
                    if self._poller is steps:
                        self.connection.wait_event(wait.left)
                    else:
                        gate.wait(wait.left)
        except StopIteration as end:
            result: T = end.value
            return result

    async def arun(self, steps: Steps[T]) -> T:
        """Run an operation without blocking the event loop.  Raises OSError if the connection fails."""
        import asyncio

        loop, wait = asyncio.get_running_loop(), None
        try:
            while True:
                woken = asyncio.Event()

                def wake(woken: asyncio.Event = woken) -> None:
                    with contextlib.suppress(RuntimeError):  # the loop is closed
                        loop.call_soon_threadsafe(woken.set)

                with self.lock:
                    wait = self._step(steps, wait)
                    watches = self._poller is None
                    if watches and self.connection.wait_event(0.0):  # raises if the daemon has exited
                        continue
                    pause = wait.left
                    self._sleepers.add(wake)
                timer = loop.call_later(pause, woken.set)
                try:
                    with self._watched(loop) if watches else contextlib.nullcontext():
                        await woken.wait()
                finally:
                    timer.cancel()
                    with self.lock:
                        self._sleepers.discard(wake)
        except StopIteration as end:
            result: T = end.value
            return result
        finally:
            self._end(steps)

    @contextlib.contextmanager
    def _watched(self, loop: asyncio.AbstractEventLoop) -> Generator[None, None, None]:
        """Let a loop watch the descriptor.  Its tasks share one callback, because a loop allows no more."""
        with self.connection.pinned() as descriptor:
            if loop not in self._watchers:
                loop.add_reader(descriptor, self._on_readable)
            self._watchers[loop] = self._watchers.get(loop, 0) + 1
            try:
                yield
            finally:
                self._watchers[loop] -= 1
                if not self._watchers[loop]:
                    del self._watchers[loop]
                    loop.remove_reader(descriptor)

    def _on_readable(self) -> None:
        with self.lock:
            self._wake_all()
