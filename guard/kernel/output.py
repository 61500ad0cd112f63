"""Capture the last lines of a program's output."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from typing import Any, Final

from aisexec_guard.check_protocol import NEXT_TEST
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.secrets import SecretFilter
from aisexec_guard.kernel.system_log import SystemLog
from aisexec_guard.protocol import OUTPUT_MAX

CHUNK: Final = 64 * 1024
"""Bytes read at once, which is the default capacity of a pipe."""
THROTTLE_DELAY: Final = 0.01
"""Seconds between two reads. At real-time priority, the guard would otherwise wake for every line."""
RESIDENT_DELAY: Final = 2.0
"""The same for a resident check, whose lines matter only at its timeout. The pipe holds one for each ms."""

_NEXT_TEST: Final = re.compile(NEXT_TEST + rb"(\d{1,15})\n")


class Output:
    """Reads a program's output pipe until EOF, and keeps the last `limit` bytes without the secrets."""

    def __init__(self, loop: Loop, fd: int, log: str = "", secrets: Iterable[str] = ()) -> None:
        """Read from `fd`, unless that is -1. The lines also go to the system log if `log` is a tag."""
        self._loop = loop
        self._settings = log, list(secrets)
        self._log = SystemLog(loop, log) if log and fd >= 0 else None
        self._filter = SecretFilter(self._settings[1])
        self.fd = fd
        self.limit = OUTPUT_MAX
        self.is_resident = False
        self.next_test_at = 0.0
        """The latest time that a resident check has announced. Those lines are no part of the text."""
        self._is_throttled = False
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
        unlogged = b"" if self._log is None else self._log.unsent()
        buffers = self._tail.hex(), self._filter.held.hex(), unlogged.hex()
        return [*self._settings, self._truncated, *buffers, self.is_resident, self.next_test_at]

    @classmethod
    def resume(cls, loop: Loop, fd: int, snapshot: list[Any]) -> Output:
        output = cls(loop, fd, *snapshot[:2])
        output._truncated = snapshot[2]
        output._tail, output._filter.held, unlogged = map(bytes.fromhex, snapshot[3:6])
        output.is_resident, output.next_test_at = snapshot[6:8] or (False, 0.0)  # release 1.9.0 has neither
        if output._log is not None:
            output._log.write(unlogged)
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
        if self.is_resident and (times := _NEXT_TEST.findall(data)):  # a pipe never splits so short a write
            self.next_test_at = int(times[-1]) / 1000
            data = _NEXT_TEST.sub(b"", data)
        shown = self._filter.feed(data)
        self._truncated = self._truncated or len(self._tail) + len(shown) > self.limit
        self._tail = (self._tail + shown)[-self.limit :]
        if self._log is not None:
            self._log.write(shown)
        if not self._is_throttled:
            self._is_throttled = True
            self._loop.forget(self.fd)
            self._loop.call_later(RESIDENT_DELAY if self.is_resident else THROTTLE_DELAY, self._resume)

    def _resume(self) -> None:
        self._is_throttled = False
        if self.fd >= 0:
            self._loop.watch(self.fd, self._read)
