"""Moves bytes between a client's socket and its protocol, in callbacks of the event loop.

A greenlet for each direction would cost two switches and a failed read for every request.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from typing import Any, Final, Protocol

import gevent
from gevent.event import AsyncResult

from aisexec_tools.gateway.peer import RECEIVE_BYTES, Peer

_READABLE: Final = 1
_WRITABLE: Final = 2


class Endpoint(Protocol):
    """The protocol of a connection. No method may block. An exception ends the connection."""

    def on_received(self, data: bytes) -> None:
        """Handle bytes from the client."""

    def take_output(self) -> bytes:
        """Return the bytes for one write, which may be none."""

    def has_output(self) -> bool:
        """Return True if `take_output` has more work to do."""

    def is_finished(self) -> bool:
        """Return True if the connection ends once the output is sent."""


class Pump:
    """Handles one read and one batch of output in a turn of the loop, so that no client starves others."""

    def __init__(self, peer: Peer, endpoint: Endpoint) -> None:
        self._peer, self._sock, self._endpoint = peer, peer.sock, endpoint
        self._loop = gevent.get_hub().loop
        self._reader: Any = self._loop.io(self._sock.fileno(), _READABLE)
        self._writer = self._loop.io(self._sock.fileno(), _WRITABLE)
        self._rest: bytes | memoryview = b""
        """The output that the socket has not taken. No more is produced until it has."""
        self._will_write = False
        """True while a callback or `_writer` is going to call `_write`."""
        self._is_waiting = False
        """True while `_writer` waits for room in the socket, which the client has SEND_TIMEOUT to make."""
        self._has_ended = False
        self._result: AsyncResult[None] = AsyncResult()

    def run(self, received: bytes) -> None:
        """Serve a connection that has begun with these bytes, until it ends. Raises OSError if it breaks."""
        self._sock.setblocking(False)
        try:
            self._reader.start(self._guarded, self._read)
            self._on_received(received)
            self._result.get()
        finally:
            self._stop()
            self._reader.close()
            self._writer.close()

    def wake(self) -> None:
        """Write at the end of this turn of the loop, when all of its answers have gathered."""
        if not self._will_write:
            self._will_write = True
            self._loop.run_callback(self._guarded, self._write)

    def _stop(self) -> None:
        self._has_ended = True
        self._reader.stop()
        self._writer.stop()

    def _guarded(self, step: Callable[[], None]) -> None:
        if self._has_ended:
            return
        try:
            step()
        except Exception as error:
            self._stop()
            self._result.set_exception(error)

    def _read(self) -> None:
        try:
            data = self._sock.recv(RECEIVE_BYTES)  # this exceeds a TLS record, so OpenSSL keeps nothing back
        except (BlockingIOError, ssl.SSLWantReadError):
            return
        if not data:
            raise ConnectionResetError
        self._on_received(data)

    def _on_received(self, data: bytes) -> None:
        endpoint = self._endpoint
        endpoint.on_received(data)
        if self._is_waiting or endpoint.is_finished():
            self._reader.stop()  # a client that does not read must not cause more output
            self.wake()
        elif endpoint.has_output():
            self.wake()

    def _write(self) -> None:
        endpoint = self._endpoint
        rest = self._rest or endpoint.take_output()
        try:
            while rest and (sent := self._sock.send(rest)):  # TLS takes one record at a time
                rest = memoryview(rest)[sent:] if sent < len(rest) else b""
        except (BlockingIOError, ssl.SSLWantWriteError):
            pass
        self._rest = rest
        if self._is_waiting and not (rest or self._reader.active or endpoint.is_finished()):
            self._reader.start(self._guarded, self._read)
        self._will_write = bool(rest) or endpoint.has_output()
        if self._will_write:
            self._peer.begin_send()
            self._is_waiting = True
            self._writer.start(self._guarded, self._write)
            return
        if self._is_waiting:
            self._peer.end_send()
            self._is_waiting = False
            self._writer.stop()
        if endpoint.is_finished():
            self._stop()
            self._result.set(None)
