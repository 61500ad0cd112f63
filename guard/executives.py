"""The executive that the guard works for: the one that has started it, and after it those that come anew.

They find it by a socket beside its record, which is for root and the user who runs the executive.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from aisexec_guard.lines import decode_request, encode
from aisexec_guard.loop import Loop
from aisexec_guard.processes import look_at
from aisexec_guard.protocol import LINE_MAX, NOT_UNDERSTOOD, SOCKET_SUFFIX, Notice, Report, Request

UNSENT_MAX: Final = 4 * 1024 * 1024
"""Bytes that the executive has not read: then it is as good as gone."""
SEND_AGAIN: Final = 0.01
"""Seconds."""
CREDENTIALS: Final = struct.Struct("3i")
"""struct ucred: process, user, group."""


class Channel:
    """Lines to and from an executive."""

    def __init__(
        self,
        loop: Loop,
        sock: socket.socket,
        handle: Callable[[Request], object],
        closed: Callable[[], object],
    ) -> None:
        self._loop = loop
        self._socket = sock
        self._handle = handle
        self._closed = closed
        self._incoming = b""
        self._unsent = bytearray()
        self._blocked = False
        sock.setblocking(False)
        loop.watch(sock.fileno(), self._receive)

    def send(self, report: Report) -> None:
        """Returns at once."""
        self._unsent += encode(report)
        if not self._blocked:
            self._flush()

    def _flush(self) -> None:
        self._blocked = False
        try:
            while self._unsent:
                del self._unsent[: self._socket.send(self._unsent)]
        except BlockingIOError:
            if len(self._unsent) > UNSENT_MAX:
                self.close()
            else:
                self._blocked = True
                self._loop.call_later(SEND_AGAIN, self._flush)
        except OSError:
            self.close()

    def _receive(self) -> None:
        try:
            data = self._socket.recv(LINE_MAX)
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
                self._handle(decode_request(line))
            except ValueError as error:
                self.send(Notice(f"The guard {NOT_UNDERSTOOD}: {error}"))

    def close(self) -> None:
        """It is gone."""
        if self._socket.fileno() >= 0:
            self._loop.forget(self._socket.fileno())
            self._socket.close()
            self._closed()


class Executives:
    """One at a time."""

    def __init__(
        self,
        loop: Loop,
        record: Path,
        handle: Callable[[Request], object],
        came: Callable[[], object],
        gone: Callable[[], object],
    ) -> None:
        """came: another one has connected."""
        self._loop = loop
        self._path = path = record.with_suffix(SOCKET_SUFFIX)
        self._handle = handle
        self._came = came
        self._gone = gone
        self._channel: Channel | None = None
        self._listener: socket.socket | None = None
        with suppress(OSError):  # then everything ends with the executive
            path.unlink(missing_ok=True)
            self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
            before = os.umask(0o177)
            try:
                with _address(path) as address:
                    self._listener.bind(address)
            finally:
                os.umask(before)
            self._listener.listen()
            loop.watch(self._listener.fileno(), self._accept)

    @property
    def connected(self) -> bool:
        """There is one."""
        return self._channel is not None

    def take(self, sock: socket.socket) -> None:
        """Its socket: from now on it is the one."""
        if self._channel is not None:
            self._channel.close()
        self._channel = Channel(self._loop, sock, self._handle, self._closed)

    def send(self, report: Report) -> None:
        """If one is there; the next one is told what it has to know when it comes."""
        if self._channel is not None:
            self._channel.send(report)

    def close(self) -> None:
        """Nobody finds us any more."""
        if self._listener is not None:
            self._path.unlink(missing_ok=True)

    def _closed(self) -> None:
        self._channel = None
        self._gone()

    def _accept(self) -> None:
        assert self._listener is not None
        try:
            sock, _ = self._listener.accept()
        except OSError:
            return  # it has gone again
        if credentials(sock)[1] not in (0, os.geteuid()):
            sock.close()
            return
        self.take(sock)
        self._came()


def credentials(sock: socket.socket) -> tuple[int, int, int]:
    """Process, user and group at the other end."""
    process, user, group = CREDENTIALS.unpack(
        sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size)
    )
    return process, user, group


def find_guard(record: Path) -> tuple[socket.socket, int] | None:
    """A connection to the guard that has this record, and the process that waits for it."""
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    with suppress(OSError), _address(record.with_suffix(SOCKET_SUFFIX)) as address:
        sock.connect(address)
        process, user, _ = credentials(sock)
        if user in (0, os.geteuid()) and (guard := look_at(process)) is not None:
            return sock, guard.parent
    sock.close()
    return None


@contextmanager
def _address(path: Path) -> Iterator[str]:
    """A socket's name has room for 107 bytes; a directory's may be longer."""
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)
