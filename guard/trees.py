"""Processes that belong together: some children of ours, and everything below them."""

from __future__ import annotations

import signal
from collections.abc import Callable
from typing import Final

from aisexec_guard.groups import Group
from aisexec_guard.loop import Loop, Timer
from aisexec_guard.processes import descendants, send_signal

KILL_AGAIN: Final = 0.05
"""Seconds between looking whether all have ended that were killed."""


class Tree:
    """Whatever loses its parent below us becomes our child: so when none of these is left, nothing is."""

    def __init__(self, loop: Loop, group: Group | None = None) -> None:
        self.loop = loop
        self.group = group
        self.roots: set[int] = set()
        """The children."""
        self.when_empty: list[Callable[[], object]] = []
        """Called once, when nothing is left of it."""
        self._killing: Timer | None = None
        self._asked: set[int] | None = None
        """Processes that were asked to end."""

    def pids(self) -> list[int]:
        """All of them."""
        return [*self.roots, *descendants(self.roots)]

    def terminate(self) -> None:
        """Ask all to end, also those that are stopped."""
        self._asked = self._asked or set()
        for pid in self.pids():
            if pid not in self._asked:
                self._asked.add(pid)
                send_signal(pid, signal.SIGTERM)
                send_signal(pid, signal.SIGCONT)

    def kill(self) -> None:
        """Until nothing is left."""
        if not self.roots:
            return
        if self.group is not None:
            self.group.kill()
        for pid in self.pids():
            send_signal(pid, signal.SIGKILL)
        if self._killing is None:
            self._killing = self.loop.call_later(KILL_AGAIN, self._kill_again)

    def _kill_again(self) -> None:
        self._killing = None
        self.kill()

    def look(self) -> None:
        """One of its children has ended."""
        if self.roots:
            if self._asked is not None:
                self.terminate()  # those that were just being made the first time
            return
        self.close()
        callbacks, self.when_empty = self.when_empty, []
        for callback in callbacks:
            callback()

    def close(self) -> None:
        """Nothing is left."""
        self._asked = None
        if self._killing is not None:
            self._killing.cancel()
            self._killing = None
        if self.group is not None:
            self.group.remove()
