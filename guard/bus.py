"""A connection to the D-Bus of this machine, without waiting for it.

What is sent and read is jeepney's affair, which is not there everywhere: then there is no connection.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from aisexec_guard.loop import Loop

if TYPE_CHECKING:
    from jeepney import Message

BUS: Final = "org.freedesktop.DBus"
BUS_PATH: Final = "/org/freedesktop/DBus"
READ_MAX: Final = 64 * 1024
"""Bytes at once."""
UNSENT_MAX: Final = 4 * 1024 * 1024
"""Bytes that the bus has not read: then it hangs."""
SEND_AGAIN: Final = 0.01
"""Seconds."""
CONNECT_TIME: Final = 5.0
"""Seconds for the bus to answer the first call."""


class Reply(NamedTuple):
    """To a call."""

    body: tuple[Any, ...]
    error: str = ""
    """Its name."""

    @property
    def text(self) -> str:
        """What an error says."""
        return str(self.body[0]) if self.body else self.error


class Signal(NamedTuple):
    """That somebody on the bus has sent."""

    path: str
    member: str
    body: tuple[Any, ...]


class Bus:
    """Until it is lost."""

    def __init__(
        self,
        loop: Loop,
        connected: Callable[[], object],
        heard: Callable[[Signal], object],
        lost: Callable[[str], object],
    ) -> None:
        """connected: calls can be made.  lost: called once, with why.  Raises OSError."""
        try:
            import jeepney
        except ImportError:
            raise OSError(0, "python3-jeepney is not installed") from None
        self._jeepney = jeepney
        self._loop = loop
        self._connected, self._heard, self._lost = connected, heard, lost
        self._login = jeepney.auth.Authenticator()
        self._parser = jeepney.Parser()
        self._replies: dict[int, Callable[[Reply], object]] = {}
        self._serial = 0
        self._unsent = bytearray()
        self._blocked = False
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        try:
            self._socket.connect(jeepney.find_system_bus())
        except (OSError, ValueError, RuntimeError) as error:
            self._socket.close()
            raise OSError(0, f"the bus cannot be reached: {error}") from None
        self._patience = loop.call_later(CONNECT_TIME, lambda: self.close("the bus does not answer"))
        loop.watch(self._socket.fileno(), self._receive)
        self._send(self._login.data_to_send() or b"")

    def close(self, why: str) -> None:
        """It is of no use any more."""
        if self._socket.fileno() >= 0:
            self._patience.cancel()
            self._loop.forget(self._socket.fileno())
            self._socket.close()
            self._lost(why)

    def call(
        self,
        where: tuple[str, str, str],
        member: str,
        signature: str,
        body: tuple[Any, ...],
        done: Callable[[Reply], object],
    ) -> None:
        """where: name on the bus, object and interface."""
        name, path, interface = where
        address = self._jeepney.DBusAddress(path, name, interface)
        message = self._jeepney.new_method_call(address, member, signature or None, body)
        self._serial += 1
        self._replies[self._serial] = done
        self._send(message.serialise(self._serial))

    def ask_bus(self, member: str, done: Callable[[Reply], object], *body: str) -> None:
        """The bus itself."""
        self.call((BUS, BUS_PATH, BUS), member, "s" * len(body), body, done)

    def _send(self, data: bytes) -> None:
        self._unsent += data
        if not self._blocked:
            self._flush()

    def _flush(self) -> None:
        self._blocked = False
        if self._socket.fileno() < 0:
            return
        try:
            while self._unsent:
                del self._unsent[: self._socket.send(self._unsent)]
        except BlockingIOError:
            if len(self._unsent) > UNSENT_MAX:
                self._close_soon("the bus does not read")
            self._blocked = True
            self._loop.call_later(SEND_AGAIN, self._flush)
        except OSError as error:
            self._close_soon(f"the bus: {error.strerror}")

    def _close_soon(self, why: str) -> None:
        """Who has just asked for something expects nothing before he is ready."""
        self._loop.call_later(0.0, lambda: self.close(why))

    def _receive(self) -> None:
        try:
            data = self._socket.recv(READ_MAX)
            if not data:
                self.close("the bus has ended")
            elif self._login.authenticated:
                self._take(data)
            else:
                self._log_in(data)
        except BlockingIOError:
            return
        except (OSError, ValueError, LookupError, struct.error) as error:
            self.close(f"the bus: {error}")

    def _log_in(self, data: bytes) -> None:
        self._login.feed(data)
        if self._login.authenticated:
            self._send(self._jeepney.auth.BEGIN)
            self.ask_bus("Hello", self._greeted)

    def _greeted(self, reply: Reply) -> None:
        self._patience.cancel()
        if reply.error:
            self.close(f"the bus refuses us: {reply.text}")
        else:
            self._connected()

    def _take(self, data: bytes) -> None:
        for message in self._parser.feed(data):
            if self._socket.fileno() < 0:
                return
            self._hear(message)

    def _hear(self, message: Message) -> None:
        fields, kinds = self._jeepney.HeaderFields, self._jeepney.MessageType
        known, kind = message.header.fields, message.header.message_type
        if kind is kinds.signal:
            self._heard(Signal(known[fields.path], known[fields.member], message.body))
        elif kind in (kinds.method_return, kinds.error):
            done = self._replies.pop(known[fields.reply_serial], None)
            if done is not None:
                done(Reply(message.body, known.get(fields.error_name, "")))
