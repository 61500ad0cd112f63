"""What programs print goes to the system log, under the name of their service: `journalctl -t web`."""

from __future__ import annotations

import socket
from contextlib import suppress
from typing import Final

from aisexec_guard.loop import now

PATH: Final = "/dev/log"

DAEMON_INFO: Final = 3 << 3 | 6
"""Facility and severity of RFC 3164."""

LINE_MAX: Final = 2048
"""Bytes of a line; the rest is the next one."""
LINES_A_SECOND: Final = 100
LINES_AT_ONCE: Final = 1000
"""A program that prints more is not written down completely."""


class SystemLog:
    """Of one program."""

    def __init__(self, name: str, path: str = PATH) -> None:
        self._name = name
        self._path = path
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)
        self._socket.setblocking(False)
        self._rest = b""
        self._room = float(LINES_AT_ONCE)
        self._at = now()
        self._left_out = 0

    def write(self, data: bytes) -> None:
        """As it comes out of a pipe."""
        *lines, rest = (self._rest + data).split(b"\n")
        self._rest = rest[-LINE_MAX:]
        moment = now()
        self._room = min(LINES_AT_ONCE, self._room + (moment - self._at) * LINES_A_SECOND)
        self._at = moment
        writable = int(self._room)
        if lines and writable and self._left_out:
            self._send(b"(%d lines left out)" % self._left_out)
            self._left_out = 0
        for line in lines[:writable]:
            self._send(line[:LINE_MAX])
        self._left_out += len(lines[writable:])
        self._room -= len(lines[:writable])

    def close(self) -> None:
        """It has ended, perhaps in the middle of a line."""
        if self._rest:
            self.write(b"\n")
        self._socket.close()

    def _send(self, line: bytes) -> None:
        if line.strip():
            with suppress(OSError):  # there is no log, or it does not keep up: programs come first
                self._socket.sendto(f"<{DAEMON_INFO}>{self._name}: ".encode() + line, self._path)
