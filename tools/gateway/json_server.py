"""Serves the API as JSON over HTTP/1.1."""

from __future__ import annotations

import sys
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import Final

import gevent
from gevent.event import Event

from aisexec_ipc import kv
from aisexec_tools.gateway import api, json_codec
from aisexec_tools.gateway.access import FOREIGN_HOST, FROM_BROWSER, is_loopback_host
from aisexec_tools.gateway.api import Method
from aisexec_tools.gateway.calls import Call
from aisexec_tools.gateway.errors import BACKLOG, HUNG_UP, CallError, Code, Status, unserved
from aisexec_tools.gateway.http_reader import Head, Reader
from aisexec_tools.gateway.json_codec import dumps
from aisexec_tools.gateway.long_answers import framed, json_plan, packed_bytes
from aisexec_tools.gateway.maintenance import ETCD_VERSION
from aisexec_tools.gateway.messages import Fields, with_header
from aisexec_tools.gateway.peer import SEND_BYTES, Peer
from aisexec_tools.gateway.probes import PROBE_PATHS, probe
from aisexec_tools.gateway.unsent import Unsent

_HTTP_STATUS: Final = {
    Code.UNKNOWN: HTTPStatus.INTERNAL_SERVER_ERROR,
    Code.INVALID_ARGUMENT: HTTPStatus.BAD_REQUEST,
    Code.NOT_FOUND: HTTPStatus.NOT_FOUND,
    Code.PERMISSION_DENIED: HTTPStatus.FORBIDDEN,
    Code.RESOURCE_EXHAUSTED: HTTPStatus.TOO_MANY_REQUESTS,
    Code.FAILED_PRECONDITION: HTTPStatus.PRECONDITION_FAILED,
    Code.OUT_OF_RANGE: HTTPStatus.BAD_REQUEST,
    Code.UNIMPLEMENTED: HTTPStatus.NOT_IMPLEMENTED,
    Code.UNAVAILABLE: HTTPStatus.SERVICE_UNAVAILABLE,
}
_HEADS: Final = {
    status: f"HTTP/1.1 {status.value} {status.phrase}\r\nContent-Type: application/json\r\n".encode()
    for status in (HTTPStatus.OK, *_HTTP_STATUS.values())
}
_CLOSE: Final = b"Connection: close\r\n"
_BEFORE_RESULT, _BEHIND_RESULT = b'{"result":', b"}\n"
"""These enclose each answer of a stream."""


def _head(status: HTTPStatus, size: int, *, is_last: bool) -> bytes:
    return b"%b%bContent-Length: %d\r\n\r\n" % (_HEADS[status], _CLOSE * is_last, size)


def _response(status: HTTPStatus, body: bytes, *, is_last: bool) -> bytes:
    return _head(status, len(body), is_last=is_last) + body


def _error_response(status: Status, *, is_last: bool) -> bytes:
    body = dumps({"error": status.text, "message": status.text, "code": int(status.code)})
    return _response(_HTTP_STATUS[status.code], body.encode(), is_last=is_last)


def _probe_response(head: Head, status: HTTPStatus, text: str) -> bytes:
    start = f"HTTP/1.1 {status.value} {status.phrase}\r\nContent-Length: {len(text)}\r\n"
    start += "Content-Type: text/plain; charset=utf-8\r\nX-Content-Type-Options: nosniff\r\n"
    start += "Allow: GET\r\n" * (status is HTTPStatus.METHOD_NOT_ALLOWED)
    return start.encode() + _CLOSE * head.is_last + b"\r\n" + text.encode() * (head.verb != b"HEAD")


def _chunk(data: bytes) -> bytes:
    return b"%x\r\n%b\r\n" % (len(data), data)


def _begin_result_chunk(size: int) -> bytes:
    return b"%x\r\n%b" % (len(_BEFORE_RESULT) + size + len(_BEHIND_RESULT), _BEFORE_RESULT)


class JsonCall:
    """Collects the answers of one call. It implements `Client`."""

    def __init__(self, peer: Peer, head: Head, method: Method) -> None:
        self._peer, self._head, self._method = peer, head, method
        self.is_local = peer.is_local
        self.needs_leader = head.headers.get(b"grpc-metadata-hasleader") == b"true"
        self._unsent = Unsent(peer.budget)
        self._has_head = False
        """True if `_unsent` begins with the head of the response."""
        self._has_alarm = False
        self._has_news = Event()
        self._has_ended = False
        self._status: Status | None = None

    def send(self, fields: Fields, header: kv.Header | None, is_last: bool = False) -> None:
        if self._has_ended:
            return
        answer = with_header(fields, header)
        method, self._has_alarm = self._method, bool(answer.get("alarms"))
        if held := packed_bytes(answer):
            plan = json_plan(method.response, answer)
            if method is api.WATCH:
                chunks = framed(plan, _begin_result_chunk, _BEHIND_RESULT + b"\r\n")
            else:
                assert not method.is_stream
                chunks = framed(plan, partial(_head, HTTPStatus.OK, is_last=self._head.is_last))
                self._has_head = True
            has_room = self._unsent.add_long(chunks, held)
        else:
            data = dumps(json_codec.to_json(method.response, answer)).encode()
            data = _BEFORE_RESULT + data + _BEHIND_RESULT if method.is_stream else data
            has_room = self._unsent.add(_chunk(data) if method is api.WATCH else data)
        if has_room:
            self._has_news.set()
        else:
            self.end(BACKLOG)
        if is_last:
            self.end()

    def end(self, status: Status | None = None) -> None:
        if not self._has_ended:
            self._has_ended, self._status = True, status
            self._has_news.set()

    def members(self, nodeid: int) -> list[Fields]:
        return self._peer.members(nodeid, self._head.headers.get(b"host", b""))

    def run(self, body: bytes) -> bool:
        """Carry out the call and answer it. Return True if the connection can take another."""
        call = self._method.begin(self._peer.store, self)
        try:
            try:
                for request in json_codec.requests(self._method.request, body):
                    call.on_request(request)
                    if not self._method.is_stream:
                        break
                call.on_last_request()
            except CallError as error:
                self.end(error.status)
            if self._method is api.WATCH:
                return self._stream()
            if self._method is api.LOCK:
                self._wait_for_lock(call)
            while not self._has_ended:
                self._wait()
            if self._has_head and self._status is None:
                self._drain()
            else:
                self._peer.send(self._whole_response())
            return not self._head.is_last
        finally:
            self.end()
            call.close()
            self._unsent.clear()

    def _wait(self) -> None:
        self._has_news.wait()
        self._has_news.clear()

    def _wait_for_lock(self, call: Call) -> None:
        """Wait for the end of the call. A client that hangs up meanwhile must leave the queue."""

        def listen() -> None:
            self._await_hang_up(HUNG_UP)
            call.close()
            self._head = self._head._replace(is_last=True)

        listener = gevent.spawn(listen)
        try:
            while not self._has_ended:
                self._wait()
        finally:
            listener.kill()

    def _drain(self) -> None:
        while self._unsent:
            self._peer.send(self._unsent.take(SEND_BYTES))
            if self._unsent:
                gevent.sleep(0)

    def _whole_response(self) -> bytes:
        is_last = self._head.is_last
        if self._head.path == b"/health":
            is_alarmed = self._has_alarm and b"exclude=NOSPACE" not in self._head.query.split(b"&")
            if self._status is None and not is_alarmed:
                return _response(HTTPStatus.OK, b'{"health":"true"}', is_last=is_last)
            reason = "ALARM NOSPACE" if self._status is None else self._status.text
            health = dumps({"health": "false", "reason": reason})
            return _response(HTTPStatus.SERVICE_UNAVAILABLE, health.encode(), is_last=is_last)
        if self._status is not None:
            return _error_response(self._status, is_last=is_last)
        return _response(HTTPStatus.OK, self._unsent.take(sys.maxsize), is_last=is_last)

    def _stream(self) -> bool:
        """Send each answer as one chunk, which some clients rely on. Return as `run` does.

        The connection stays open, as etcd's does. After `Connection: close`, Python's HTTP client gives up
        its socket, and Patroni could never interrupt the watch to rebuild its cache.
        """
        listener, is_last = gevent.spawn(self._await_hang_up), self._head.is_last
        try:
            self._wait()
            if not self._unsent and self._status is not None:
                self._peer.send(_error_response(self._status, is_last=True))
                return False
            self._peer.send(_HEADS[HTTPStatus.OK] + _CLOSE * is_last + b"Transfer-Encoding: chunked\r\n\r\n")
            while self._unsent or not self._has_ended:
                self._drain()
                if not self._has_ended:
                    self._wait()
            if self._status is not None:
                code, text = self._status
                error = {"grpc_code": int(code), "http_code": int(_HTTP_STATUS[code]), "code": int(code)}
                self._peer.send(_chunk(dumps({"error": {**error, "message": text}}).encode() + b"\n"))
            is_last |= listener.ready()
        finally:
            listener.kill()
        self._peer.send(_chunk(b""))
        return not is_last

    def _await_hang_up(self, status: Status | None = None) -> None:
        with suppress(OSError):
            self._peer.receive()  # data is as wrong here as the end of the connection
        self.end(status)


def _check_access(peer: Peer, head: Head) -> None:
    if peer.refusal is not None:
        raise CallError(peer.refusal)
    # A browser of an admitted user reaches loopback for any page, and may hold a certificate.
    if b"origin" in head.headers:
        raise CallError(FROM_BROWSER)
    # A browser always sends a Host. The health checks of load balancers often do not.
    if not peer.has_tls and not is_loopback_host(head.headers.get(b"host", b"localhost")):
        raise CallError(FOREIGN_HOST)


def _serve_request(peer: Peer, reader: Reader) -> bool:
    """Answer one request. Return True if the connection can take another."""
    head = reader.head()
    _check_access(peer, head)
    body = reader.body(head)
    if head.verb == b"POST" and head.path in api.BY_JSON_PATH:
        return JsonCall(peer, head, api.BY_JSON_PATH[head.path]).run(body)
    if (head.verb, head.path) == (b"GET", b"/health"):
        return JsonCall(peer, head, api.ALARM).run(b"")
    if head.path.startswith(PROBE_PATHS):
        peer.send(_probe_response(head, *probe(peer.store, head)))
        return not head.is_last
    if (head.verb, head.path) != (b"GET", b"/version"):
        raise CallError(unserved(head.path))
    versions = dumps({"etcdserver": ETCD_VERSION, "etcdcluster": api.CLUSTER_VERSION})
    peer.send(_response(HTTPStatus.OK, versions.encode(), is_last=head.is_last))
    return not head.is_last


def serve_json(peer: Peer, received: bytes) -> None:
    """Serve a connection that has begun with these bytes. Raises OSError when it breaks."""
    reader = Reader(peer, received)
    try:
        while _serve_request(peer, reader):
            pass
    except CallError as error:
        peer.send(_error_response(error.status, is_last=True))
        peer.linger()
