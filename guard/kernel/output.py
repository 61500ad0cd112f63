"""Capture the last lines of a program's output."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Final

from aisexec_guard.loop import Loop
from aisexec_guard.protocol import OUTPUT_MAX
from aisexec_guard.secrets import SecretFilter
from aisexec_guard.system_log import SystemLog

CHUNK: Final = 64 * 1024
"""Bytes read at once, which is the default capacity of a pipe."""
THROTTLE_DELAY: Final = 0.01
"""Seconds that reading pauses after more than OUTPUT_MAX bytes arrived at once, to throttle the program."""


class Output:
    """Reads a program's output pipe until EOF, and keeps the last OUTPUT_MAX bytes without the secrets."""

    def __init__(self, loop: Loop, log: SystemLog | None = None, secrets: Iterable[str] = ()) -> None:
        self._loop = loop
        self._log = log
        self._filter = SecretFilter(secrets)
        self._fd, self.writer = os.pipe()
        os.set_blocking(self._fd, False)
        self._tail = b""
        self._truncated = False
        loop.watch(self._fd, self._read)

    def started(self) -> None:
        """Close the guard's copy of the pipe's write end, once the program has inherited it."""
        os.close(self.writer)

    def text(self) -> str:
        """Read pending output and return the kept text, without a truncated first line."""
        self._read()
        tail = self._tail + self._filter.rest()
        if self._truncated or len(tail) > OUTPUT_MAX:
            tail = tail[-OUTPUT_MAX:]
            tail = tail.partition(b"\n")[2] or tail
        return tail.decode("utf-8", "replace").rstrip()

    def close(self) -> None:
        if self._fd >= 0:
            self._loop.forget(self._fd)
            os.close(self._fd)
            self._fd = -1
            if self._log is not None:
                self._log.write(self._filter.rest())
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
        shown = self._filter.feed(data)
        self._truncated = self._truncated or len(self._tail) + len(shown) > OUTPUT_MAX
        self._tail = (self._tail + shown)[-OUTPUT_MAX:]
        if self._log is not None:
            self._log.write(shown)
        if len(data) > OUTPUT_MAX:
            self._loop.forget(self._fd)
            self._loop.call_later(THROTTLE_DELAY, self._resume)

    def _resume(self) -> None:
        if self._fd >= 0:
            self._loop.watch(self._fd, self._read)
