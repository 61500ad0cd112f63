"""Processes that others have started, and whose end somebody wants to know of."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from aisexec_guard.loop import Loop
from aisexec_guard.protocol import UNKNOWN_STATUS, Ended, Report, Unwatch, Watch

LOOK_AGAIN: Final = 1.0
"""Seconds between looks for new descendants."""
WATCHED_MAX: Final = 256
"""Processes for one request."""


class Watches:
    """By the numbers of their requests; each is answered once."""

    def __init__(self, loop: Loop, send: Callable[[Report], object]) -> None:
        self._loop = loop
        self._send = send
        self._watched: dict[int, dict[int, int]] = {}
        """Descriptors of processes, by their ids."""

    def add(self, request: Watch) -> None:
        """From the executive."""
        self._watched[request.number] = {}
        try:
            self._follow(request.number, request.pid)
        except OSError as error:
            self._ended(request.number, UNKNOWN_STATUS, f"process {request.pid}: {error.strerror}")
            return
        if request.depth != 0:
            self._look(request)

    def remove(self, request: Unwatch) -> None:
        """From the executive."""
        for fd in self._watched.pop(request.number, {}).values():
            self._loop.forget(fd)
            os.close(fd)

    def clear(self) -> None:
        """All of them."""
        for number in list(self._watched):
            self.remove(Unwatch(number))

    def reaped(self, pid: int, status: int) -> None:
        """A child or an orphan that we inherited: only its parent learns how it has ended."""
        for number in [number for number, processes in self._watched.items() if pid in processes]:
            self._ended(number, status, "")

    def _look(self, request: Watch) -> None:
        processes = self._watched.get(request.number)
        if processes is None:
            return
        for pid in descendants(request.pid, request.depth):
            if pid not in processes and len(processes) < WATCHED_MAX:
                try:
                    self._follow(request.number, pid)
                except OSError:
                    continue  # it has ended already
        self._loop.call_later(LOOK_AGAIN, partial(self._look, request))

    def _follow(self, number: int, pid: int) -> None:
        fd = os.pidfd_open(pid)
        self._watched[number][pid] = fd
        self._loop.watch(fd, partial(self._readable, number, pid))

    def _readable(self, number: int, pid: int) -> None:
        try:
            mine = os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
        except ChildProcessError:
            mine = False
        if not mine:  # else it is reaped in a moment, with its status
            self._ended(number, UNKNOWN_STATUS, f"process {pid} has ended")

    def _ended(self, number: int, status: int, output: str) -> None:
        self.remove(Unwatch(number))
        self._send(Ended(number, status, output))


def descendants(pid: int, depth: int) -> list[int]:
    """To so many generations; all below 0."""
    found: list[int] = []
    generation = [pid]
    while generation and depth != 0 and len(found) < WATCHED_MAX:
        generation = [child for parent in generation for child in _children(parent)]
        found += generation
        depth -= 1
    return found


def _children(pid: int) -> list[int]:
    try:
        return [
            int(child)
            for task in Path(f"/proc/{pid}/task").iterdir()
            for child in (task / "children").read_text().split()
        ]
    except OSError:
        return []
