"""A non-blocking connection to the system D-Bus.

The optional jeepney library encodes and parses the messages. Without it, connecting fails.
"""

from __future__ import annotations

import socket
import struct
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from aisexec_guard.kernel.loop import Loop

if TYPE_CHECKING:
    from jeepney import Message

BUS: Final = "org.freedesktop.DBus"
BUS_PATH: Final = "/org/freedesktop/DBus"
OPEN_CALLS_MAX: Final = 64
"""The most calls that await their reply. By default, dbus-daemon refuses those beyond 128."""
READ_MAX: Final = 64 * 1024
"""The most bytes read from the socket in one call."""
SEND_BUFFER_MAX: Final = 4 * 1024 * 1024
"""The bus counts as hung when more than this many bytes are waiting to be sent to it."""
SEND_RETRY_DELAY: Final = 0.01
"""Seconds before a blocked send is retried."""
CONNECT_TIMEOUT: Final = 5.0
"""Seconds that the bus has to authenticate the connection and answer the first call."""


class Reply(NamedTuple):
    body: tuple[Any, ...]
    error: str = ""
    """The D-Bus error name, or "" on success."""

    @property
    def text(self) -> str:
        """The message of an error reply, or the error's name if there is no message."""
        return str(self.body[0]) if self.body else self.error


class Signal(NamedTuple):
    path: str
    member: str
    body: tuple[Any, ...]


@dataclass(slots=True, eq=False)
class Call:
    """A method call whose arguments are strings."""

    target: tuple[str, str, str]
    """The bus name, the object path and the interface."""
    member: str
    body: tuple[str, ...]
    done: Callable[[Reply], object]
    is_urgent: bool = False
    """True if the call overtakes the queued calls that are not urgent."""
    on_sent: Callable[[], object] | None = None


@cache
def _library() -> Any:
    """Return jeepney, or None. The guard looks for it only once, because that can wait for a disk."""
    try:
        import jeepney
    except ImportError:
        return None
    return jeepney


class Bus:
    """One connection to D-Bus. It does not reconnect once it is lost."""

    def __init__(
        self,
        loop: Loop,
        connected: Callable[[], object],
        on_signal: Callable[[Signal], object],
        lost: Callable[[str], object],
    ) -> None:
        """Start connecting. Raises OSError.

        `connected` is called when method calls can be made, and `lost` once, with the reason, on closing.
        """
        if (jeepney := _library()) is None:
            raise OSError(0, "python3-jeepney is not installed")
        self._jeepney = jeepney
        self._loop = loop
        self._connected, self._on_signal, self._lost = connected, on_signal, lost
        self._login = jeepney.auth.Authenticator()
        self._parser = jeepney.Parser()
        self._replies: dict[int, Callable[[Reply], object]] = {}
        self._urgent: OrderedDict[Call, None] = OrderedDict()
        self._ordinary: OrderedDict[Call, None] = OrderedDict()
        """The calls that have not been sent. Each job and each watch has only a few."""
        self._serial = 0
        self._send_buffer = bytearray()
        self._blocked = False
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        try:
            self._socket.connect(jeepney.find_system_bus())
        except (OSError, ValueError, RuntimeError) as error:
            self._socket.close()
            raise OSError(0, f"cannot connect to D-Bus: {error}") from None
        self._connect_timer = loop.call_later(CONNECT_TIMEOUT, lambda: self.close("D-Bus is not responding"))
        loop.watch(self._socket.fileno(), self._receive)
        self._send(self._login.data_to_send() or b"")

    def close(self, why: str) -> None:
        """Close the connection if it is open, and pass the reason to the `lost` callback."""
        if self._socket.fileno() >= 0:
            self._connect_timer.cancel()
            self._loop.forget(self._socket.fileno())
            self._socket.close()
            self._urgent.clear()
            self._ordinary.clear()
            self._lost(why)

    def call(self, call: Call) -> None:
        """Send a call as soon as fewer than OPEN_CALLS_MAX are open."""
        if self._urgent or self._ordinary or len(self._replies) >= OPEN_CALLS_MAX:
            (self._urgent if call.is_urgent else self._ordinary)[call] = None
        else:
            self._send_call(call)

    def cancel(self, call: Call) -> bool:
        """Drop a call and return True, unless it has been sent."""
        queue = self._urgent if call.is_urgent else self._ordinary
        is_queued = call in queue
        queue.pop(call, None)
        return is_queued

    def call_bus(self, member: str, done: Callable[[Reply], object], *body: str) -> None:
        """Call the bus itself. It answers even while systemd is busy, so the call is never queued."""
        self._send_call(Call((BUS, BUS_PATH, BUS), member, body, done))

    def _send_queued(self) -> None:
        while len(self._replies) < OPEN_CALLS_MAX and (queue := self._urgent or self._ordinary):
            self._send_call(queue.popitem(last=False)[0])

    def _send_call(self, call: Call) -> None:
        name, path, interface = call.target
        address = self._jeepney.DBusAddress(path, name, interface)
        message = self._jeepney.new_method_call(address, call.member, "s" * len(call.body) or None, call.body)
        self._serial += 1
        self._send(message.serialise(self._serial))
        self._replies[self._serial] = call.done
        if call.on_sent is not None:
            call.on_sent()

    def _send(self, data: bytes) -> None:
        self._send_buffer += data
        if not self._blocked:
            self._flush()

    def _flush(self) -> None:
        self._blocked = False
        if self._socket.fileno() < 0:
            return
        try:
            while self._send_buffer:
                del self._send_buffer[: self._socket.send(self._send_buffer)]
        except BlockingIOError:
            if len(self._send_buffer) > SEND_BUFFER_MAX:
                self._close_soon("D-Bus is not reading requests")
            self._blocked = True
            self._loop.call_later(SEND_RETRY_DELAY, self._flush)
        except OSError as error:
            self._close_soon(f"D-Bus error: {error.strerror}")

    def _close_soon(self, why: str) -> None:
        """Close on the next loop iteration, so that the `lost` callback never runs inside a method call."""
        self._loop.call_later(0.0, lambda: self.close(why))

    def _receive(self) -> None:
        try:
            data = self._socket.recv(READ_MAX)
            if not data:
                self.close("D-Bus closed the connection")
            elif self._login.authenticated:
                self._parse(data)
            else:
                self._log_in(data)
        except BlockingIOError:
            return
        except (OSError, ValueError, LookupError, struct.error) as error:
            self.close(f"D-Bus error: {error}")

    def _log_in(self, data: bytes) -> None:
        self._login.feed(data)
        if self._login.authenticated:
            self._send(self._jeepney.auth.BEGIN)
            self.call_bus("Hello", self._on_hello_reply)

    def _on_hello_reply(self, reply: Reply) -> None:
        self._connect_timer.cancel()
        if reply.error:
            self.close(f"D-Bus refused the connection: {reply.text}")
        else:
            self._connected()

    def _parse(self, data: bytes) -> None:
        for message in self._parser.feed(data):
            if self._socket.fileno() < 0:
                return
            self._dispatch(message)

    def _dispatch(self, message: Message) -> None:
        fields, kinds = self._jeepney.HeaderFields, self._jeepney.MessageType
        header, kind = message.header.fields, message.header.message_type
        if kind is kinds.signal:
            self._on_signal(Signal(header[fields.path], header[fields.member], message.body))
        elif kind in (kinds.method_return, kinds.error):
            done = self._replies.pop(header[fields.reply_serial], None)
            if done is not None:
                done(Reply(message.body, header.get(fields.error_name, "")))
                self._loop.defer(self._send_queued)
