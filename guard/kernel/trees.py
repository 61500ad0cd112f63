"""Process trees, which are signalled and waited for as a whole."""

from __future__ import annotations

import signal
from collections.abc import Callable
from typing import Final

from aisexec_guard.groups import Group
from aisexec_guard.loop import Loop, Timer
from aisexec_guard.processes import descendants, send_signal

KILL_INTERVAL: Final = 0.05
"""Seconds between rounds of SIGKILL while processes remain."""


class Tree:
    """Some children of the guard and their descendants. Orphans become roots: without roots it is empty."""

    def __init__(self, loop: Loop, group: Group | None = None) -> None:
        self.loop = loop
        self.group = group
        self.roots: set[int] = set()
        """The processes of the tree that are direct children of the guard."""
        self.when_empty: list[Callable[[], object]] = []
        """Callbacks to run once, when the last process has exited."""
        self._killing: Timer | None = None
        self._terminated: set[int] | None = None
        """The processes that were sent SIGTERM, or None if the tree is not being terminated."""

    def pids(self) -> list[int]:
        return [*self.roots, *descendants(self.roots)]

    def terminate(self) -> None:
        """Send SIGTERM once to each process, with SIGCONT in case it is suspended."""
        self._terminated = self._terminated or set()
        for pid in self.pids():
            if pid not in self._terminated:
                self._terminated.add(pid)
                send_signal(pid, signal.SIGTERM)
                send_signal(pid, signal.SIGCONT)

    def kill(self) -> None:
        """Send SIGKILL to all processes, and repeat until none is left."""
        if not self.roots:
            return
        if self.group is not None:
            self.group.kill()
        for pid in self.pids():
            send_signal(pid, signal.SIGKILL)
        if self._killing is None:
            self._killing = self.loop.call_later(KILL_INTERVAL, self._kill_again)

    def _kill_again(self) -> None:
        self._killing = None
        self.kill()

    def on_root_exit(self) -> None:
        """Handle the exit of a root process, and run the `when_empty` callbacks if it was the last."""
        if self.roots:
            if self._terminated is not None:
                self.terminate()  # catch processes that were being forked during the previous round
            return
        self.close()
        callbacks, self.when_empty = self.when_empty, []
        for callback in callbacks:
            callback()

    def close(self) -> None:
        """Release the tree's resources after its last process has exited."""
        self._terminated = None
        if self._killing is not None:
            self._killing.cancel()
            self._killing = None
        if self.group is not None:
            self.group.remove()
