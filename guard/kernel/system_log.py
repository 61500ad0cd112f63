"""Forward the output of programs to the system log, tagged with the service's name (`journalctl -t web`)."""

from __future__ import annotations

import socket
from collections import deque
from contextlib import closing
from math import inf
from typing import Final

from aisexec_guard.kernel.loop import Loop, now

PATH: Final = "/dev/log"

DAEMON_INFO: Final = 3 << 3 | 6
"""The syslog priority daemon.info (RFC 3164)."""

LINE_MAX: Final = 2048
"""The length in bytes to which a line is truncated."""
LINES_PER_SECOND: Final = 100
BURST_LINES: Final = 1000
"""The rate and the burst size of the token bucket that limits a program's lines. Excess lines are dropped."""

RETRY_DELAY_MIN: Final = 0.01
RETRY_DELAY_MAX: Final = 1.0
"""The seconds until a full socket is tried again. The delay doubles while syslog takes nothing."""
REPORT_DELAY: Final = 1.0
"""The seconds after which dropped lines are counted in the log, if the program writes no further line."""
LINGER_TIME: Final = 30.0
"""The seconds for which the lines of a program that has exited wait for syslog."""


class SystemLog:
    """Sends one program's output to syslog, line by line and rate-limited.

    The socket holds only a few hundred lines, and the guard must not block. So up to BURST_LINES wait here.
    """

    def __init__(self, loop: Loop, name: str, path: str = PATH) -> None:
        self._loop = loop
        self._header = f"<{DAEMON_INFO}>{name}: ".encode()
        self._path = path
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)
        self._socket.setblocking(False)
        self._queue: deque[bytes] = deque()
        self._rest = b""
        self._tokens = float(BURST_LINES)
        self._refilled_at = now()
        self._dropped = 0
        self._retry_delay = RETRY_DELAY_MIN
        self._has_timer = False
        self._closed_at = inf

    def unsent(self) -> bytes:
        """Return the output that syslog has not got yet."""
        return b"\n".join((*self._queue, self._rest))

    def write(self, data: bytes) -> None:
        """Log the complete lines in a chunk of output, and buffer the rest."""
        *lines, rest = (self._rest + data).split(b"\n")
        self._rest = rest[-LINE_MAX:]
        moment = now()
        self._tokens = min(BURST_LINES, self._tokens + (moment - self._refilled_at) * LINES_PER_SECOND)
        self._refilled_at = moment
        room = max(0, BURST_LINES - len(self._queue))
        admitted = lines[: min(int(self._tokens), room)]
        if admitted:
            self._report_dropped()
        self._queue.extend(line[:LINE_MAX] for line in admitted if line.strip())
        self._dropped += len(lines) - len(admitted)
        self._tokens -= len(admitted)
        self._flush()

    def close(self) -> None:
        """Log any unfinished last line, and close the socket once syslog has all lines."""
        if self._rest:
            self.write(b"\n")
        self._report_dropped()
        self._closed_at = now()
        self._flush()

    def _report_dropped(self) -> None:
        if self._dropped:
            self._queue.append(b"(%d lines dropped by the rate limit)" % self._dropped)
            self._dropped = 0

    def _flush(self) -> None:
        while self._queue and self._send(self._queue[0]):
            self._queue.popleft()
            self._retry_delay = RETRY_DELAY_MIN
        if now() >= self._closed_at + (LINGER_TIME if self._queue else 0.0):
            self._queue.clear()
            self._socket.close()
        elif (self._queue or self._dropped) and not self._has_timer:
            self._has_timer = True
            self._loop.call_later(self._retry_delay if self._queue else REPORT_DELAY, self._on_timer)

    def _on_timer(self) -> None:
        self._has_timer = False
        self._retry_delay = min(2 * self._retry_delay, RETRY_DELAY_MAX)
        if not self._queue:
            self._report_dropped()
        self._flush()

    def _send(self, line: bytes) -> bool:
        """Return False if the line must wait."""
        try:
            self._socket.sendto(self._header + line, self._path)
        except BlockingIOError:
            return False
        except OSError:  # the host has no syslog
            pass
        return True


def log_line(loop: Loop, text: str) -> None:
    """Send a line of the guard's own to syslog."""
    with closing(SystemLog(loop, "aisexec-guard")) as log:
        log.write(text.encode("utf-8", "replace"))
