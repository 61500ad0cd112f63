"""Capture the last lines of a program's output."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Any, Final

from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.secrets import SecretFilter
from aisexec_guard.kernel.system_log import SystemLog
from aisexec_guard.protocol import OUTPUT_MAX

CHUNK: Final = 64 * 1024
"""Bytes read at once, which is the default capacity of a pipe."""
THROTTLE_DELAY: Final = 0.01
"""Seconds between two reads. At real-time priority, the guard would otherwise wake for every line."""


class Output:
    """Reads a program's output pipe until EOF, and keeps the last `limit` bytes without the secrets."""

    def __init__(self, loop: Loop, fd: int, log: str = "", secrets: Iterable[str] = ()) -> None:
        """Read from `fd`, unless that is -1. The lines also go to the system log if `log` is a tag."""
        self._loop = loop
        self._settings = log, list(secrets)
        self._log = SystemLog(log) if log and fd >= 0 else None
        self._filter = SecretFilter(self._settings[1])
        self.fd = fd
        self.limit = OUTPUT_MAX
        self._tail = b""
        self._truncated = False
        if fd >= 0:
            os.set_blocking(fd, False)
            loop.watch(fd, self._read)

    @classmethod
    def open(cls, loop: Loop, log: str = "", secrets: Iterable[str] = ()) -> tuple[Output, int]:
        """Return a new output, and the write end of its pipe. Raises OSError."""
        reader, writer = os.pipe()
        try:
            return cls(loop, reader, log, secrets), writer
        except OSError:
            os.close(reader)
            os.close(writer)
            raise

    def snapshot(self) -> list[Any]:
        unlogged = b"" if self._log is None else self._log.rest
        return [*self._settings, self._truncated, self._tail.hex(), self._filter.held.hex(), unlogged.hex()]

    @classmethod
    def resume(cls, loop: Loop, fd: int, snapshot: list[Any]) -> Output:
        output = cls(loop, fd, *snapshot[:2])
        output._truncated = snapshot[2]
        output._tail, output._filter.held, unlogged = map(bytes.fromhex, snapshot[3:6])
        if output._log is not None:
            output._log.rest = unlogged
        return output

    def text(self) -> str:
        """Read pending output and return the kept text, without a truncated first line."""
        self._read()
        tail = self._tail + self._filter.rest()
        if self._truncated or len(tail) > self.limit:
            tail = tail[-self.limit :]
            tail = tail.partition(b"\n")[2] or tail
        return tail.decode("utf-8", "replace").rstrip()

    def close(self) -> None:
        if self.fd >= 0:
            self._loop.forget(self.fd)
            os.close(self.fd)
            self.fd = -1
            if self._log is not None:
                self._log.write(self._filter.rest())
                self._log.close()

    def _read(self) -> None:
        if self.fd < 0:
            return
        try:
            data = os.read(self.fd, CHUNK)
        except BlockingIOError:
            return
        if not data:
            self.close()
            return
        shown = self._filter.feed(data)
        self._truncated = self._truncated or len(self._tail) + len(shown) > self.limit
        self._tail = (self._tail + shown)[-self.limit :]
        if self._log is not None:
            self._log.write(shown)
        self._loop.forget(self.fd)
        self._loop.call_later(THROTTLE_DELAY, self._resume)

    def _resume(self) -> None:
        if self.fd >= 0:
            self._loop.watch(self.fd, self._read)
