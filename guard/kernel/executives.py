"""The guard's connection to the executive that started it, or to a restarted executive.

A restarted executive connects to a socket next to the record file, open only to root and the guard's user.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from aisexec_guard.codec import decode_request, encode
from aisexec_guard.core.events import Connected, Disconnected, Event
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.processes import parent_of
from aisexec_guard.protocol import (
    LINE_MAX,
    SOCKET_SUFFIX,
    Notice,
    Report,
    ReportCauses,
    Request,
)

SEND_BUFFER_MAX: Final = 4 * 1024 * 1024
"""The connection is closed when more than this many bytes are waiting to be sent to the executive."""
SEND_RETRY_DELAY: Final = 0.01
"""Seconds before a blocked send is retried."""
ACCEPT_RETRY_DELAY: Final = 0.1
CREDENTIALS: Final = struct.Struct("3i")
"""struct ucred: process id, user id, group id."""


class Channel:
    """A non-blocking connection to one executive, which carries one message per line."""

    def __init__(
        self,
        loop: Loop,
        sock: socket.socket,
        handle: Callable[[Request], object],
        closed: Callable[[], object],
    ) -> None:
        self._loop = loop
        self.socket = sock
        self._handle = handle
        self._closed = closed
        self._incoming = b""
        self._send_buffer = bytearray()
        self._blocked = False
        sock.setblocking(False)
        loop.watch(sock.fileno(), self._receive)

    def send(self, report: Report) -> None:
        """Queue a report for the executive without blocking."""
        self._send_buffer += encode(report)
        if not self._blocked:
            self._flush()

    def buffers(self) -> list[str]:
        return [self._incoming.hex(), self._send_buffer.hex()]

    def resume(self, buffers: list[str]) -> None:
        self._incoming, self._send_buffer = bytes.fromhex(buffers[0]), bytearray.fromhex(buffers[1])

    def _flush(self) -> None:
        self._blocked = False
        try:
            while self._send_buffer:
                del self._send_buffer[: self.socket.send(self._send_buffer)]
        except BlockingIOError:
            if len(self._send_buffer) > SEND_BUFFER_MAX:
                self.close()
            else:
                self._blocked = True
                self._loop.call_later(SEND_RETRY_DELAY, self._flush)
        except OSError:
            # The executive has gone. Its last requests still count, so `_receive` closes at their end.
            self._send_buffer.clear()
            with suppress(OSError):
                self.socket.shutdown(socket.SHUT_RD)

    def _receive(self) -> None:
        try:
            data = self.socket.recv(LINE_MAX)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self.close()
            return
        *lines, self._incoming = (self._incoming + data).split(b"\n")
        for line in lines:
            try:
                request = decode_request(line)
                if not isinstance(request, ReportCauses):
                    self._handle(request)
            except ValueError as error:
                self.send(Notice(f"The guard does not understand the executive: {error}", is_rejection=True))

    def close(self) -> None:
        """Close the connection if it is open, and call the `closed` callback."""
        if self.socket.fileno() >= 0:
            self._loop.forget(self.socket.fileno())
            self.socket.close()
            self._closed()


class Executives:
    """Listens for executives and serves one at a time. A new connection replaces the current one."""

    def __init__(self, loop: Loop, record: Path, emit: Callable[[Event], object]) -> None:
        self._loop = loop
        self._path = record.with_suffix(SOCKET_SUFFIX)
        self._emit = emit
        self._channel: Channel | None = None
        self._listener: socket.socket | None = None
        self._is_new = 0
        """The number of connections that the core has not learnt of yet."""
        self.pid = 0
        """The process of the connected executive, or 0."""

    def listen(self) -> None:
        with suppress(OSError):  # without a listener, services cannot survive a restart of the executive
            self._path.unlink(missing_ok=True)
            listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            before = os.umask(0o177)
            try:
                with _address(self._path) as address:
                    listener.bind(address)
            finally:
                os.umask(before)
            listener.listen()
            self._watch(listener)

    def _watch(self, listener: socket.socket) -> None:
        self._listener = listener
        listener.setblocking(False)
        self._loop.watch(listener.fileno(), self._accept)

    def attach(self, sock: socket.socket) -> Channel:
        """Serve the executive on this socket, and close any previous connection."""
        if self._channel is not None:
            self._channel.close()
        self._channel, self.pid = Channel(self._loop, sock, self._emit, self._closed), credentials(sock)[0]
        return self._channel

    def send(self, report: Report) -> None:
        """Send a report, or drop it if no executive is connected. The next one gets the inventory."""
        if self._channel is not None and not self._is_new:
            self._channel.send(report)

    def on_connected(self) -> None:
        """Note that the core knows of the newest executive. Earlier reports were for its predecessor."""
        self._is_new -= 1

    def snapshot(self) -> dict[str, Any]:
        channel = self._channel
        if channel is None:
            raise OSError(0, "the daemon has exited")
        listener = -1 if self._listener is None else self._listener.fileno()
        return {"descriptors": [channel.socket.fileno(), listener], "buffers": channel.buffers()}

    def resume(self, snapshot: dict[str, Any]) -> None:
        channel, listener = snapshot["descriptors"]
        self.attach(socket.socket(fileno=channel)).resume(snapshot["buffers"])
        if listener >= 0:
            self._watch(socket.socket(fileno=listener))

    def close(self) -> None:
        """Remove the listening socket's file, so that no further executive can connect."""
        if self._listener is not None:
            self._path.unlink(missing_ok=True)

    def _closed(self) -> None:
        self._channel, self.pid = None, 0
        self._emit(Disconnected())

    def _accept(self) -> None:
        assert self._listener is not None
        try:
            sock, _ = self._listener.accept()
        except OSError:  # without a free descriptor, the connection stays queued and the listener readable
            self._loop.forget(self._listener.fileno())
            self._loop.call_later(ACCEPT_RETRY_DELAY, partial(self._watch, self._listener))
            return
        if credentials(sock)[1] not in (0, os.geteuid()):
            sock.close()
            return
        self.attach(sock)
        self._is_new += 1
        self._emit(Connected())


def credentials(sock: socket.socket) -> tuple[int, int, int]:
    """Return the process id, user id and group id of a socket's peer."""
    process, user, group = CREDENTIALS.unpack(
        sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size)
    )
    return process, user, group


def find_guard(record: Path) -> tuple[socket.socket, int] | None:
    """Connect to the running guard of a record file. Return the socket and the pid of the guard's parent."""
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    with suppress(OSError), _address(record.with_suffix(SOCKET_SUFFIX)) as address:
        sock.connect(address)
        process, user, _ = credentials(sock)
        parent = parent_of(process)
        # If the parent has died, init has inherited the guard. Only the real parent shares its session.
        if user in (0, os.geteuid()) and parent and os.getsid(parent) == os.getsid(process):
            return sock, parent
    sock.close()
    return None


@contextmanager
def _address(path: Path) -> Iterator[str]:
    """Yield a short alias for a socket path, because socket addresses are limited to 107 bytes."""
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)
