"""Serves the API as gRPC over HTTP/2."""

from __future__ import annotations

import re
import struct
import time
from collections.abc import Callable
from functools import partial
from typing import Any, Final
from urllib.parse import quote

from google.protobuf.message import DecodeError

from aisexec_tools.gateway import limits
from aisexec_tools.gateway._http2 import DATA, END, PING, REQUEST, RESET, Http2Error, Session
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
from aisexec_tools.gateway.long_answers import SharedEvents, framed, packed_bytes, protobuf_plan
from aisexec_tools.gateway.messages import CLASSES, Fields
from aisexec_tools.gateway.peer import NEVER, Peer
from aisexec_tools.gateway.pump import Pump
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
_ENHANCE_YOUR_CALM: Final = 11


class GrpcCall:
    """One stream. It implements `Client`."""

    def __init__(self, owner: GrpcConnection, stream: int, headers: dict[bytes, bytes]) -> None:
        self._owner, self._budget = owner, owner.peer.budget
        self.stream = stream
        self.is_local = owner.peer.is_local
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
        self.has_ended = False
        self.status: Status | None = None

    def begin(self, headers: dict[bytes, bytes]) -> None:
        """Start the call, or refuse it."""
        peer, path = self._owner.peer, headers.get(b":path", b"")
        method = BY_GRPC_PATH.get(path)
        if peer.refusal is not None or method is None:
            self.end(peer.refusal or unserved(path))
        elif not headers.get(b"content-type", b"").startswith(b"application/grpc"):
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
        if self._call is None:
            return
        if self._received or not (self._requests or self._method.is_stream):
            self.end(invalid("the request is incomplete").status)
        else:
            self._call.on_last_request()

    def send(self, answer: Fields, *, is_last: bool = False) -> None:
        if self.has_ended:
            return
        if held := packed_bytes(answer):
            chunks = framed(protobuf_plan(self._method.response, answer), partial(_PREFIX.pack, 0))
            has_room = self.unsent.add_long(chunks, held)
        elif type(events := answer.get("events")) is SharedEvents:
            head = CLASSES[self._method.response](**{**answer, "events": ()}).SerializeToString()
            has_room = self.unsent.add_shared(
                _PREFIX.pack(0, len(head) + len(events.protobuf)) + head, events.protobuf
            )
        else:
            data = CLASSES[self._method.response](**answer).SerializeToString()
            data = _PREFIX.pack(0, len(data)) + data
            if is_last and not self._method.is_stream and self._owner.finish_at_once(self.stream, data):
                self._stop()
                return
            has_room = self.unsent.add(data)
        if not has_room:
            self.end(BACKLOG)
        elif is_last:
            self.end()
        else:
            self._owner.schedule(self)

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
    """The calls of one connection. It implements `Endpoint`."""

    def __init__(self, peer: Peer) -> None:
        self.peer = peer
        self._session = Session(limits.STREAMS_MAX, limits.HEADER_BYTES_MAX, WINDOW_BYTES)
        self._calls: dict[int, GrpcCall] = {}
        self._ready: dict[int, GrpcCall] = {}
        """The calls that have something to send, in the order of their turns."""
        self._blocked: dict[int, GrpcCall] = {}
        """The calls that wait for a window of the client."""
        self._wake: Callable[[], None] = lambda: None
        self._has_answered = False
        """True if a call has sent something since the last tick."""
        self._ping: bytes | None = None
        """The ping whose acknowledgement waits for the next answer or tick."""
        self._resets = 0
        self._resets_since = 0.0

    def serve(self, data: bytes) -> None:
        """Serve a connection that has begun with these bytes. Raises OSError when it breaks."""
        pump = Pump(self.peer, self)
        self._wake = pump.wake
        self.peer.allow(NEVER)
        self.peer.on_tick = self._on_tick
        try:
            pump.run(data)
        finally:
            self.peer.on_tick = None
            self.close()

    def close(self) -> None:
        """Release all calls."""
        for stream in list(self._calls):
            self._forget(stream)

    def schedule(self, call: GrpcCall) -> None:
        """Let a call send."""
        self._ready[call.stream] = call
        self._wake()

    def finish_at_once(self, stream: int, answer: bytes) -> bool:
        """End a call with its only answer, without queueing it. Return False if it has to take turns.

        The session's output is not counted in the budget, so it takes only SMALL_BYTES in this way.
        """
        session = self._session
        if not session.is_open:
            return False
        if len(answer) > min(limits.SMALL_BYTES - session.output_bytes, session.window(stream)):
            return False
        del self._calls[stream]
        try:
            session.send(stream, _HEADERS, answer, _OK)
            self._on_answered()
        except Http2Error as error:
            self._fail(str(error))
        self._wake()
        return True

    def is_finished(self) -> bool:
        return not self._session.is_open

    def has_output(self) -> bool:
        return bool(self._ready or self._session.output_bytes)

    def on_received(self, data: bytes) -> None:
        try:
            events = self._session.receive(data)
        except Http2Error as error:
            self._fail(str(error))
            return
        calls = self._calls
        for kind, stream, value in events:
            if kind == REQUEST:
                new = calls[stream] = GrpcCall(self, stream, value)
                new.begin(value)
            elif kind == DATA:
                if call := calls.get(stream):
                    call.on_data(value)
            elif kind == END:
                if call := calls.get(stream):
                    call.on_last_data()
            elif kind == PING:
                self._on_ping(value)
            elif kind == RESET:
                self._on_reset(stream)
            elif self._blocked:  # a window has grown
                self._ready |= self._blocked
                self._blocked.clear()
        if self._resets > limits.RESETS_MAX:
            self._session.close(_ENHANCE_YOUR_CALM)
            self._fail(f"more than {limits.RESETS_MAX} resets in a second")
        elif not self._session.is_open:
            self.close()

    def _fail(self, reason: str) -> None:
        log_rarely("Closing a gRPC connection", reason)
        self.close()

    def _on_ping(self, data: bytes) -> None:
        """Go's client pings after every answer, to size its window. That must not double the writes.

        A keep-alive ping comes on an idle connection, and is acknowledged at once.
        """
        self._answer_ping()
        self._ping = data
        if not self._has_answered:
            self._answer_ping()

    def _on_answered(self) -> None:
        self._has_answered = True
        self._answer_ping()

    def _answer_ping(self) -> None:
        if self._ping is not None and self._session.is_open:
            self._session.answer_ping(self._ping)
        self._ping = None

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
        self._has_answered = False
        if self._ping is not None:
            self._answer_ping()
            self._wake()
        for call in self._calls.values():
            if now > call.send_deadline:
                call.abandon()
            elif now > call.deadline:
                call.end(DEADLINE_EXCEEDED)

    def take_output(self) -> bytes:
        """Give the calls their turns, until enough has gathered for one write."""
        ready, size = self._ready, 0
        try:
            while ready and size < FLUSH_BYTES:
                size += self._take_turn(ready.pop(next(iter(ready))))
            if size:
                self._on_answered()
        except Http2Error as error:
            self._fail(str(error))
        return self._session.take_output()

    def _take_turn(self, call: GrpcCall) -> int:
        stream, unsent, data, size = call.stream, call.unsent, b"", 0
        headers = () if call.has_sent_headers else _HEADERS
        if unsent:
            call.has_sent_headers = True
            window = self._session.window(stream)
            if not window:
                self._session.send(stream, headers, b"", ())
                self._blocked[stream] = call
                call.send_deadline = min(call.send_deadline, time.monotonic() + limits.SEND_TIMEOUT)
                return 0
            call.send_deadline = NEVER
            data = unsent.take(min(window, FRAME_BYTES))
            size = len(data) or FRAME_BYTES  # measuring a long answer also uses up a turn
        if unsent:
            self._ready[stream] = call
        elif call.has_ended:
            trailers = _OK if call.status is None else _trailers(call.status)
            if not call.has_sent_headers:  # gRPC sends a failure without an answer as one block
                headers, trailers = (), headers + trailers
            self._session.send(stream, headers, data, trailers)
            self._forget(stream)
            return size
        if size:
            self._session.send(stream, headers, data, ())
        return size


def _trailers(status: Status) -> tuple[tuple[bytes, bytes], ...]:
    return (b"grpc-status", b"%d" % status.code), (b"grpc-message", quote(status.text, safe=" :,;").encode())
