"""Watch processes that the guard did not start, and report when they exit."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from aisexec_guard.kernel.handles import EXIT_POLL_INTERVAL, ProcessHandle
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.processes import children_lister
from aisexec_guard.protocol import UNKNOWN_STATUS, Ended, Report, Unwatch, Watch

POLL_INTERVAL: Final = 1.0
"""Seconds between scans for new descendants."""
WATCHED_MAX: Final = 256
"""The most processes watched for one request."""


class Watches:
    """The active Watch requests. Each produces at most one Ended report."""

    def __init__(
        self, loop: Loop, send: Callable[[Report], object], will_report: Callable[[int], bool]
    ) -> None:
        """`will_report` returns True for an exited process whose status `on_reaped` has yet to get."""
        self._loop = loop
        self._will_report = will_report
        self._send = send
        self._watched: dict[int, dict[int, ProcessHandle]] = {}
        """For each request number, the handle of each watched process id."""

    def add(self, request: Watch) -> None:
        """Start watching a process and, if requested, its descendants."""
        self._watched[request.number] = {}
        try:
            self._follow(request.number, request.pid)
        except OSError as error:
            self._report_exit(request.number, UNKNOWN_STATUS, f"process {request.pid}: {error.strerror}")
            return
        if request.depth != 0:
            self._scan(request)

    def remove(self, request: Unwatch) -> None:
        """Cancel a watch and close its handles."""
        for handle in self._watched.pop(request.number, {}).values():
            self._loop.forget(handle.fd)
            handle.close()

    def on_reaped(self, pid: int, status: int) -> None:
        """Report the exit of a watched process that a shim has reaped, so that its status is known."""
        for number in [number for number, processes in self._watched.items() if pid in processes]:
            self._report_exit(number, status, "")

    def _scan(self, request: Watch) -> None:
        processes = self._watched.get(request.number)
        if processes is None:
            return
        for pid in descendants(request.pid, request.depth):
            if pid not in processes and len(processes) < WATCHED_MAX:
                try:
                    self._follow(request.number, pid)
                except OSError:
                    continue  # it has already exited
        self._loop.call_later(POLL_INTERVAL, partial(self._scan, request))

    def _follow(self, number: int, pid: int) -> None:
        handle = self._watched[number][pid] = ProcessHandle(pid)
        if handle.is_pidfd:
            self._loop.watch(handle.fd, partial(self._on_exit, number, pid))
        else:
            self._loop.call_later(EXIT_POLL_INTERVAL, partial(self._poll, number, handle))

    def _poll(self, number: int, handle: ProcessHandle) -> None:
        if self._watched.get(number, {}).get(handle.pid) is not handle:
            return
        has_exited = False
        with suppress(OSError):  # the guard may be out of descriptors for a moment
            has_exited = handle.has_exited()
        if has_exited:
            self._on_exit(number, handle.pid)
        else:
            self._loop.call_later(EXIT_POLL_INTERVAL, partial(self._poll, number, handle))

    def _on_exit(self, number: int, pid: int) -> None:
        if not self._will_report(pid) and number in self._watched:
            self._report_exit(number, UNKNOWN_STATUS, f"process {pid} exited")
        elif number in self._watched:  # the descriptor stays readable, and the shim needs the processor
            handle = self._watched[number][pid]
            self._loop.forget(handle.fd)
            self._loop.call_later(EXIT_POLL_INTERVAL, partial(self._poll, number, handle))

    def _report_exit(self, number: int, status: int, output: str) -> None:
        self.remove(Unwatch(number))
        self._send(Ended(number, status, output))


def descendants(pid: int, depth: int) -> list[int]:
    """Return a process's descendants down to `depth` generations, or all of them if `depth` is negative."""
    found: list[int] = []
    generation, children_of = [pid], children_lister()
    while generation and depth != 0 and len(found) < WATCHED_MAX:
        generation = [child for parent in generation for child in children_of(parent)]
        found += generation
        depth -= 1
    return found
