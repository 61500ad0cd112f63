"""Serves the API as gRPC over HTTP/2."""

from __future__ import annotations

import re
import struct
import time
from contextlib import suppress
from functools import partial
from typing import Any, Final
from urllib.parse import quote

import gevent
from gevent.event import Event
from gevent.lock import Semaphore
from google.protobuf.message import DecodeError
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError, StreamClosedError
from h2.settings import SettingCodes, Settings

from aisexec_tools.gateway import limits
from aisexec_tools.gateway.api import BY_GRPC_PATH, Method
from aisexec_tools.gateway.calls import Call
from aisexec_tools.gateway.errors import (
    BACKLOG,
    DEADLINE_EXCEEDED,
    TOO_LARGE,
    TOO_MANY_REQUESTS,
    UNIMPLEMENTED,
    CallError,
    Code,
    Status,
    invalid,
    unserved,
)
from aisexec_tools.gateway.log import log_rarely
from aisexec_tools.gateway.long_answers import framed, packed_bytes, protobuf_plan
from aisexec_tools.gateway.messages import CLASSES, Fields
from aisexec_tools.gateway.peer import NEVER, Peer
from aisexec_tools.gateway.unsent import Unsent

PREFACE: Final = b"PRI"
WINDOW_BYTES: Final = 1024 * 1024
FRAME_BYTES: Final = 16 * 1024
"""Every client takes frames of this size. Streams take turns after each, so that none starves a watch."""
FLUSH_BYTES: Final = 256 * 1024

_PREFIX: Final = struct.Struct("!BI")
_HEADERS: Final = ((b":status", b"200"), (b"content-type", b"application/grpc"))
_OK: Final = ((b"grpc-status", b"0"),)
_TIMEOUT: Final = re.compile(rb"([0-9]{1,8})([HMSmun])")
_SECONDS: Final = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}
_COMPRESSED: Final = Status(Code.UNIMPLEMENTED, "aisexec-gateway does not take compressed messages")
# The gateway reads only a few headers and forwards none, and its own are constant.
_CONFIGURATION: Final = H2Configuration(
    client_side=False,
    validate_inbound_headers=False,
    normalize_inbound_headers=False,
    validate_outbound_headers=False,
    normalize_outbound_headers=False,
)


class _Connection(H2Connection):
    """h2 refuses to send after any GOAWAY, but open streams may finish after a graceful one (RFC 9113)."""

    def _receive_goaway_frame(self, frame: Any) -> tuple[list[Any], list[events.Event]]:
        return super()._receive_goaway_frame(frame) if frame.error_code else ([], [])


class GrpcCall:
    """One stream. It implements `Client`."""

    def __init__(self, owner: GrpcConnection, stream: int, headers: dict[bytes, bytes]) -> None:
        self._owner, self._budget, self._headers = owner, owner.peer.budget, headers
        self.stream = stream
        self.needs_leader = headers.get(b"hasleader") == b"true"
        timeout = _TIMEOUT.fullmatch(headers.get(b"grpc-timeout", b""))
        self.deadline = time.monotonic() + int(timeout[1]) * _SECONDS[timeout[2]] if timeout else NEVER
        self._method: Method
        self._call: Call | None = None
        self._received = bytearray()
        self._requests = 0
        self.unsent = Unsent(self._budget)
        self.send_deadline = NEVER
        """Set while the client's window keeps the call from sending."""
        self.has_sent_headers = False
        self.has_all_requests = False
        self.has_ended = False
        self.status: Status | None = None

    def begin(self) -> None:
        """Start the call, or refuse it."""
        peer, path = self._owner.peer, self._headers.get(b":path", b"")
        method = BY_GRPC_PATH.get(path)
        if peer.refusal is not None or method is None:
            self.end(peer.refusal or unserved(path))
        elif not self._headers.get(b"content-type", b"").startswith(b"application/grpc"):
            self.end(UNIMPLEMENTED)
        else:
            self._method, self._call = method, method.begin(peer.store, self)

    def on_data(self, data: bytes) -> None:
        """Take a part of the requests."""
        if self._call is None:
            return
        try:
            if not self._budget.allows(len(self._received), len(data)):
                raise CallError(TOO_MANY_REQUESTS)
            self._received += data
            self._budget.used += len(data)
            while self._call is not None and (request := self._next_request()) is not None:
                self._call.on_request(request)
        except CallError as error:
            self.end(error.status)

    def _next_request(self) -> Any:
        received = self._received
        if len(received) < _PREFIX.size:
            return None
        is_compressed, size = _PREFIX.unpack_from(received)
        if is_compressed or size > limits.BODY_BYTES_MAX:
            raise CallError(_COMPRESSED if is_compressed else TOO_LARGE)
        end = _PREFIX.size + size
        if len(received) < end:
            return None
        message = bytes(received[_PREFIX.size : end])
        del received[:end]
        self._budget.used -= end
        self._requests += 1
        if self._requests > 1 and not self._method.is_stream:
            raise invalid("this call takes only one request")
        try:
            return CLASSES[self._method.request].FromString(message)
        except DecodeError:
            raise invalid(f"malformed {self._method.request}") from None

    def on_last_data(self) -> None:
        """Learn that the client has closed its half of the stream."""
        self.has_all_requests = True
        if self._call is None:
            return
        if self._received or not (self._requests or self._method.is_stream):
            self.end(invalid("the request is incomplete").status)
        else:
            self._call.on_last_request()

    def send(self, answer: Fields) -> None:
        if self.has_ended:
            return
        if held := packed_bytes(answer):
            chunks = framed(protobuf_plan(self._method.response, answer), partial(_PREFIX.pack, 0))
            has_room = self.unsent.add_long(chunks, held)
        else:
            data = CLASSES[self._method.response](**answer).SerializeToString()
            has_room = self.unsent.add(_PREFIX.pack(0, len(data)) + data)
        if has_room:
            self._owner.schedule(self)
        else:
            self.end(BACKLOG)

    def end(self, status: Status | None = None) -> None:
        if not self.has_ended:
            self._stop()
            self.status = status
            self._owner.schedule(self)

    def members(self, nodeid: int) -> list[Fields]:
        # gRPC clients put all sorts of names into :authority.
        return self._owner.peer.members(nodeid, b"")

    def abandon(self) -> None:
        """Drop the answers that the client does not read, and fail the call. Trailers need no window."""
        self.close()
        self.status = BACKLOG
        self._owner.schedule(self)

    def close(self) -> None:
        """Release all that the call holds."""
        self._stop()
        self.unsent.clear()

    def _stop(self) -> None:
        call, self._call, self.has_ended = self._call, None, True
        self._budget.used -= len(self._received)
        self._received.clear()
        if call is not None:
            call.close()


class GrpcConnection:
    """One greenlet reads, and another writes the answers that have gathered in a turn of the loop."""

    def __init__(self, peer: Peer) -> None:
        self.peer = peer
        self._h2 = _Connection(_CONFIGURATION)
        self._calls: dict[int, GrpcCall] = {}
        self._ready: dict[int, GrpcCall] = {}
        """The calls that have something to send, in the order of their turns."""
        self._blocked: dict[int, GrpcCall] = {}
        """The calls that wait for a window of the client."""
        self._has_work = Event()
        self._sending = Semaphore()
        self._resets = 0
        self._resets_since = 0.0

    def serve(self, data: bytes) -> None:
        """Serve a connection that has begun with these bytes. Raises OSError when it breaks."""
        self._greet()
        self.peer.allow(NEVER)
        self.peer.on_tick = self._on_tick
        writer = gevent.spawn(self._write, gevent.getcurrent())
        try:
            while self._on_received(data):
                self._flush()  # this stops reading from a client that does not read
                data = self.peer.receive()
            writer.kill()
            self._flush()
        finally:
            self.peer.on_tick = None
            for call in self._calls.values():
                call.close()
            writer.kill()

    def _greet(self) -> None:
        values = {
            SettingCodes.MAX_CONCURRENT_STREAMS: limits.STREAMS_MAX,
            SettingCodes.MAX_HEADER_LIST_SIZE: limits.HEADER_BYTES_MAX,
            SettingCodes.INITIAL_WINDOW_SIZE: WINDOW_BYTES,
        }
        self._h2.local_settings = Settings(client=False, initial_values=values)
        self._h2.decoder.max_header_list_size = limits.HEADER_BYTES_MAX
        self._h2.initiate_connection()
        self._h2.increment_flow_control_window(WINDOW_BYTES)

    def schedule(self, call: GrpcCall) -> None:
        """Let a call send."""
        self._ready[call.stream] = call
        self._has_work.set()

    def _on_received(self, data: bytes) -> bool:
        """Handle what has arrived. Return False if the connection has to end."""
        try:
            happened = self._h2.receive_data(data)
        except (ProtocolError, ValueError) as error:
            log_rarely("Closing a gRPC connection", f"protocol error {type(error).__name__}")
            return False
        if any(type(event) is events.ConnectionTerminated for event in happened):
            return False
        for event in happened:
            self._on_event(event)
        if self._resets > limits.RESETS_MAX:
            log_rarely("Closing a gRPC connection", f"more than {limits.RESETS_MAX} resets in a second")
            self._h2.close_connection(ErrorCodes.ENHANCE_YOUR_CALM)
            return False
        return True

    def _on_event(self, event: Any) -> None:
        kind = type(event)
        if kind is events.RequestReceived:
            new = self._calls[event.stream_id] = GrpcCall(self, event.stream_id, dict(event.headers))
            new.begin()
        elif kind is events.DataReceived:
            self._h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            if call := self._calls.get(event.stream_id):
                call.on_data(event.data)
        elif kind is events.StreamEnded:
            if call := self._calls.get(event.stream_id):
                call.on_last_data()
        elif kind is events.StreamReset:
            self._on_reset(event.stream_id)
        elif self._blocked and kind in (events.WindowUpdated, events.RemoteSettingsChanged):
            self._ready |= self._blocked
            self._blocked.clear()
            self._has_work.set()

    def _on_reset(self, stream: int) -> None:
        now = time.monotonic()
        if now - self._resets_since > 1.0 and self._resets <= limits.RESETS_MAX:
            self._resets, self._resets_since = 0, now
        self._resets += 1
        self._forget(stream)

    def _forget(self, stream: int) -> None:
        self._ready.pop(stream, None)
        self._blocked.pop(stream, None)
        if call := self._calls.pop(stream, None):
            call.close()

    def _on_tick(self, now: float) -> None:
        for call in self._calls.values():
            if now > call.send_deadline:
                call.abandon()
            elif now > call.deadline:
                call.end(DEADLINE_EXCEEDED)

    def _flush(self) -> None:
        with self._sending:
            self.peer.send(self._h2.data_to_send())

    def _write(self, reader: Any) -> None:
        try:
            while True:
                self._has_work.wait()
                self._has_work.clear()
                self._fill()
                self._flush()
                if self._ready:
                    self._has_work.set()
                    gevent.sleep(0)
        except (OSError, ProtocolError):
            reader.kill(block=False)

    def _fill(self) -> None:
        """Give the calls their turns, until enough has gathered for one write."""
        size = 0
        while self._ready and size < FLUSH_BYTES:
            call = self._ready.pop(next(iter(self._ready)))
            try:
                size += self._take_turn(call)
            except StreamClosedError:
                self._forget(call.stream)

    def _take_turn(self, call: GrpcCall) -> int:
        h2, stream, size = self._h2, call.stream, 0
        if call.unsent:
            if not call.has_sent_headers:
                call.has_sent_headers = True
                h2.send_headers(stream, _HEADERS)
            size = min(h2.local_flow_control_window(stream), FRAME_BYTES)
            if size <= 0:
                self._blocked[stream] = call
                call.send_deadline = min(call.send_deadline, time.monotonic() + limits.SEND_TIMEOUT)
                return 0
            call.send_deadline = NEVER
            if data := call.unsent.take(size):
                h2.send_data(stream, data)
            size = len(data) or FRAME_BYTES  # measuring a long answer also uses up a turn
        if call.unsent:
            self._ready[stream] = call
        elif call.has_ended:
            trailers = _OK if call.status is None else _trailers(call.status)
            headers = trailers if call.has_sent_headers else _HEADERS + trailers
            h2.send_headers(stream, headers, end_stream=True)
            if not call.has_all_requests:
                with suppress(StreamClosedError):
                    h2.reset_stream(stream)
            self._forget(stream)
        return size


def _trailers(status: Status) -> tuple[tuple[bytes, bytes], ...]:
    return (b"grpc-status", b"%d" % status.code), (b"grpc-message", quote(status.text, safe=" :,;").encode())
