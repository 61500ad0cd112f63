"""Forward the output of programs to the system log, tagged with the service's name (`journalctl -t web`)."""

from __future__ import annotations

import socket
from contextlib import closing, suppress
from typing import Final

from aisexec_guard.kernel.loop import now

PATH: Final = "/dev/log"

DAEMON_INFO: Final = 3 << 3 | 6
"""The syslog priority daemon.info (RFC 3164)."""

LINE_MAX: Final = 2048
"""The length in bytes to which a line is truncated."""
LINES_PER_SECOND: Final = 100
BURST_LINES: Final = 1000
"""The rate and the burst size of the token bucket that limits a program's lines. Excess lines are dropped."""


class SystemLog:
    """Sends one program's output to syslog, line by line and rate-limited."""

    def __init__(self, name: str, path: str = PATH) -> None:
        self._name = name
        self._path = path
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)
        self._socket.setblocking(False)
        self.rest = b""
        self._tokens = float(BURST_LINES)
        self._refilled_at = now()
        self._dropped = 0

    def write(self, data: bytes) -> None:
        """Log the complete lines in a chunk of output, and buffer the rest."""
        *lines, rest = (self.rest + data).split(b"\n")
        self.rest = rest[-LINE_MAX:]
        moment = now()
        self._tokens = min(BURST_LINES, self._tokens + (moment - self._refilled_at) * LINES_PER_SECOND)
        self._refilled_at = moment
        writable = int(self._tokens)
        if lines and writable and self._dropped:
            self._send(b"(%d lines dropped by the rate limit)" % self._dropped)
            self._dropped = 0
        for line in lines[:writable]:
            self._send(line[:LINE_MAX])
        self._dropped += len(lines[writable:])
        self._tokens -= len(lines[:writable])

    def close(self) -> None:
        """Log any unfinished last line and close the socket."""
        if self.rest:
            self.write(b"\n")
        self._socket.close()

    def _send(self, line: bytes) -> None:
        if line.strip():
            with suppress(OSError):  # syslog is absent or slow; never block a program for it
                self._socket.sendto(f"<{DAEMON_INFO}>{self._name}: ".encode() + line, self._path)


def log_line(text: str) -> None:
    """Send a line of the guard's own to syslog."""
    with closing(SystemLog("aisexec-guard")) as log:
        log.write(text.encode("utf-8", "replace"))
