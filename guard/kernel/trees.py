"""The descendants of one subreaper, which are signalled as a whole."""

from __future__ import annotations

import signal
from collections.abc import Callable, Container
from contextlib import AbstractContextManager
from typing import ClassVar, Final

from aisexec_guard.kernel import cgroups
from aisexec_guard.kernel.handles import ProcessHandle
from aisexec_guard.kernel.loop import Loop, Timer
from aisexec_guard.kernel.processes import KILL_INTERVAL, descendants, describe, parent_of

REPEAT_INTERVAL: Final = 5 * KILL_INTERVAL
"""Seconds between searches for processes that were being forked while the others got a signal."""
SEARCHES_PER_SECOND_MAX: Final = 500
"""Bounds the searches after SIGTERM of all trees. A real-time guard would starve the exiting processes."""


class Tree:
    """Carries out Terminate, Kill, Freeze and Thaw. Each holds for later processes too, until `close`."""

    _terminating: ClassVar[set[Tree]] = set()

    def __init__(self, loop: Loop, root: int, cgroup: str = "") -> None:
        self._loop = loop
        self.root = root
        self.excluded: Container[int] = ()
        """The children of the root that are not part of the tree."""
        self.cgroup = cgroup
        self.refused: list[int] = []
        """The remaining processes, if the last SIGKILL could reach none of them for lack of permission."""
        self._signalled: set[int] = set()
        self._timer: Timer | None = None

    def _processes(self) -> AbstractContextManager[list[ProcessHandle]]:
        return descendants(self.root, self.excluded)

    def pids(self) -> list[int]:
        with self._processes() as found:
            return [process.pid for process in found]

    def names(self) -> str:
        return describe(self.pids())

    def survivors(self) -> str:
        """Like `names`, without the processes that only wait to be reaped."""
        with self._processes() as found:
            return describe(process.pid for process in found if not process.has_exited())

    def terminate(self) -> None:
        """Send SIGTERM once to each process, with SIGCONT in case it is suspended.

        A process that starts later gets it only as an orphan. Otherwise it may be part of its parent's stop.
        """
        self._signalled.clear()
        self._terminate(orphans_only=False)

    def _terminate(self, *, orphans_only: bool = True) -> None:
        with self._processes() as found:
            spared = self._below_signalled(found) if orphans_only else set()
            for process in found:
                if process.pid not in self._signalled and process.pid not in spared:
                    self._signalled.add(process.pid)
                    process.send_signal(signal.SIGTERM)
                    process.send_signal(signal.SIGCONT)
        self._repeat(max(REPEAT_INTERVAL, len(self._terminating) / SEARCHES_PER_SECOND_MAX), self._terminate)
        self._terminating.add(self)

    def _below_signalled(self, found: list[ProcessHandle]) -> set[int]:
        below: set[int] = set()
        for process in found:
            if (parent := parent_of(process.pid)) in self._signalled or parent in below:
                below.add(process.pid)
        return below

    def kill(self) -> None:
        cgroups.kill(self.cgroup)
        with self._processes() as found:
            is_reached = [process.send_signal(signal.SIGKILL) for process in found]
            self.refused = [] if any(is_reached) else [process.pid for process in found]
        self._repeat(KILL_INTERVAL, self.kill)

    def freeze(self) -> None:
        self._signalled.clear()
        self._freeze()

    def _freeze(self) -> None:
        while True:
            with self._processes() as found:
                running = [member for member in found if member.pid not in self._signalled]
                for process in running:
                    self._signalled.add(process.pid)
                    process.send_signal(signal.SIGSTOP)
            if not running:
                break
        self._repeat(KILL_INTERVAL, self._freeze)

    def thaw(self) -> None:
        """Let the processes continue. Children go first, because su and sudo stop when their child does."""
        self._cancel()
        with self._processes() as found:
            for process in reversed(found):
                if process.pid in self._signalled:
                    process.send_signal(signal.SIGCONT)

    def _repeat(self, seconds: float, action: Callable[[], None]) -> None:
        self._cancel()
        self._timer = self._loop.call_later(seconds, action)

    def _cancel(self) -> None:
        self._terminating.discard(self)
        if self._timer is not None:
            self._timer.cancel()

    def close(self) -> None:
        """Stop signalling, because the root has been reaped and its pid may be reused."""
        self._cancel()
