"""The last lines that a program printed."""

from __future__ import annotations

import os
from typing import Final

from aisexec_guard.loop import Loop
from aisexec_guard.protocol import OUTPUT_MAX
from aisexec_guard.system_log import SystemLog

CHUNK: Final = 64 * 1024
"""Bytes: what a pipe holds."""
REST: Final = 0.01
"""Seconds for which a program has to wait that prints more than OUTPUT_MAX bytes at once."""


class Output:
    """Reads a pipe until its last writer has ended, keeps the end, forgets the rest."""

    def __init__(self, loop: Loop, log: SystemLog | None = None) -> None:
        self._loop = loop
        self._log = log
        self._fd, self.writer = os.pipe()
        os.set_blocking(self._fd, False)
        self._tail = b""
        self._cut = False
        loop.watch(self._fd, self._read)

    def started(self) -> None:
        """The program has its end of the pipe."""
        os.close(self.writer)

    def text(self) -> str:
        """What there is of it so far, in whole lines."""
        self._read()
        tail = self._tail
        if self._cut:
            tail = tail.partition(b"\n")[2] or tail
        return tail.decode("utf-8", "replace").rstrip()

    def close(self) -> None:
        """Nobody is left who could write."""
        if self._fd >= 0:
            self._loop.forget(self._fd)
            os.close(self._fd)
            self._fd = -1
            if self._log is not None:
                self._log.close()

    def _read(self) -> None:
        if self._fd < 0:
            return
        try:
            data = os.read(self._fd, CHUNK)
        except BlockingIOError:
            return
        if not data:
            self.close()
            return
        self._cut = self._cut or len(self._tail) + len(data) > OUTPUT_MAX
        self._tail = (self._tail + data)[-OUTPUT_MAX:]
        if self._log is not None:
            self._log.write(data)
        if len(data) > OUTPUT_MAX:
            self._loop.forget(self._fd)
            self._loop.call_later(REST, self._go_on)

    def _go_on(self) -> None:
        if self._fd >= 0:
            self._loop.watch(self._fd, self._read)
