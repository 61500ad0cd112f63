"""Reads HTTP/1.1 requests. It takes the small part of the protocol that API clients use, and no more."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from aisexec_tools.gateway.errors import TOO_LARGE, TOO_MANY_REQUESTS, CallError, invalid
from aisexec_tools.gateway.limits import BODY_BYTES_MAX, HEADER_BYTES_MAX, IDLE_TIMEOUT, REQUEST_TIMEOUT
from aisexec_tools.gateway.peer import NEVER, Peer

CHUNKS_MAX: Final = 4096

_REQUEST_LINE: Final = re.compile(rb"([A-Z]+) (/[^ ?]*)\S* HTTP/1\.([01])")
_HEADER: Final = re.compile(rb"([\w!#$%&'*+.^`|~-]+):([^\r\n\0]*)")
_LENGTH: Final = re.compile(rb"[0-9]{1,18}")
_CHUNK_SIZE: Final = re.compile(rb"([0-9a-fA-F]{1,15})(?:;.*)?")


class Head(NamedTuple):
    """A request without its body. The names of the headers are in lower case."""

    verb: bytes
    path: bytes
    headers: dict[bytes, bytes]
    is_last: bool
    """The connection ends behind the answer."""
    query: bytes


def _parse_head(text: bytes) -> Head:
    first, *lines = text.split(b"\r\n")
    request = _REQUEST_LINE.fullmatch(first)
    if request is None:
        raise invalid("malformed HTTP request")
    headers: dict[bytes, bytes] = {}
    for line in lines:
        header = _HEADER.fullmatch(line)
        if header is None:
            raise invalid("malformed HTTP header")
        name, value = header[1].lower(), header[2].strip()
        headers[name] = headers[name] + b", " + value if name in headers else value
    is_last = request[3] == b"0" or b"close" in headers.get(b"connection", b"").lower()
    return Head(request[1], request[2], headers, is_last, first.split(b" ")[1].partition(b"?")[2])


class Reader:
    """Its methods raise CallError for a malformed request, and OSError if the connection ends."""

    def __init__(self, peer: Peer, received: bytes) -> None:
        self._peer = peer
        self._buffer = bytearray(received)
        self._last: tuple[bytes, Head] | None = None
        """The previous head and its text. A client that repeats a call usually sends the same again."""

    def head(self) -> Head:
        """Wait for the next request."""
        if not self._buffer:
            self._peer.allow(IDLE_TIMEOUT)
            self._buffer += self._peer.receive()
        self._peer.allow(REQUEST_TIMEOUT)
        text = self._until(b"\r\n\r\n")
        if self._last is None or text != self._last[0]:
            self._last = text, _parse_head(text)
        return self._last[1]

    def body(self, head: Head) -> bytes:
        """Read the body of a request."""
        coding, length = head.headers.get(b"transfer-encoding"), head.headers.get(b"content-length")
        if coding is not None and (coding.lower() != b"chunked" or length is not None):
            raise invalid("unsupported Transfer-Encoding")
        if length is not None and not _LENGTH.fullmatch(length):
            raise invalid("malformed Content-Length")
        size = int(length or 0)
        if size > BODY_BYTES_MAX:
            raise CallError(TOO_LARGE)
        reserved, budget = size if coding is None else BODY_BYTES_MAX, self._peer.budget
        if not budget.allows(0, reserved):
            raise CallError(TOO_MANY_REQUESTS)
        budget.used += reserved
        try:
            if head.headers.get(b"expect", b"").lower() == b"100-continue":
                self._peer.send(b"HTTP/1.1 100 Continue\r\n\r\n")
            body = self._take(size) if coding is None else self._chunks()
        finally:
            budget.used -= reserved
        self._peer.allow(NEVER)
        return body

    def _chunks(self) -> bytes:
        body = bytearray()
        for _ in range(CHUNKS_MAX):
            line = _CHUNK_SIZE.fullmatch(self._until(b"\r\n"))
            if line is None:
                raise invalid("malformed chunk")
            size = int(line[1], 16)
            if len(body) + size > BODY_BYTES_MAX:
                break
            body += self._take(size)
            if self._take(2) != b"\r\n":
                raise invalid("malformed chunk")
            if not size:
                return bytes(body)
        raise CallError(TOO_LARGE)

    def _until(self, end: bytes) -> bytes:
        while (at := self._buffer.find(end, 0, HEADER_BYTES_MAX)) < 0:
            if len(self._buffer) >= HEADER_BYTES_MAX:
                raise invalid(f"the HTTP headers have more than {HEADER_BYTES_MAX} bytes")
            self._buffer += self._peer.receive()
        return self._take(at + len(end))[:at]

    def _take(self, size: int) -> bytes:
        while len(self._buffer) < size:
            self._buffer += self._peer.receive()
        taken = bytes(self._buffer[:size])
        del self._buffer[:size]
        return taken
