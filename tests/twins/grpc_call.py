"""The plain twin of aisexec_tools.gateway._grpc_call. It encodes each answer as one whole message."""

import re
import struct
from functools import partial
from math import inf

from google.protobuf.message import DecodeError

from aisexec_tools.gateway import api, errors, limits
from aisexec_tools.gateway._exchange import Exchange
from aisexec_tools.gateway._http2 import DATA, END, REQUEST
from aisexec_tools.gateway.errors import CallError, invalid
from aisexec_tools.gateway.long_answers import SharedEvents, framed, packed_bytes, protobuf_plan
from aisexec_tools.gateway.messages import CLASSES, with_header
from aisexec_tools.gateway.unsent import Unsent
from tests.twins import exchange, gateway_operations

PREFIX = struct.Struct("!BI")
TIMEOUT = re.compile(rb"([0-9]{1,8})([HMSmun])")
SECONDS = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}


def with_twins(method):
    """Return a method that uses no compiled code, so that a fuzzer sees its branches."""
    if getattr(method.begin, "func", None) is not Exchange:
        return method
    translate, statuses = method.begin.args
    translate = getattr(gateway_operations, translate.__name__, translate)
    return method._replace(begin=partial(exchange.Exchange, translate, statuses))


BY_GRPC_PATH = {path: with_twins(method) for path, method in api.BY_GRPC_PATH.items()}


class GrpcCall:
    def __init__(self, owner, stream, headers, now):
        path, content_type, timeout, needs_leader = headers
        peer, timeout = owner.peer, TIMEOUT.fullmatch(timeout)
        self.owner, self.stream, self.budget, self.is_local = owner, stream, peer.budget, peer.is_local
        self.needs_leader = needs_leader == b"true"
        self.deadline = now + int(timeout[1]) * SECONDS[timeout[2]] if timeout else inf
        self.send_deadline = inf
        self.call = self.status = None
        self.received, self.unsent = b"", Unsent(self.budget)
        self.has_request = self.has_sent_headers = self.has_ended = False
        self.method = BY_GRPC_PATH.get(path)
        if peer.refusal is not None or self.method is None:
            self.end(peer.refusal or errors.unserved(path))
        elif not content_type.startswith(b"application/grpc"):
            self.end(errors.UNIMPLEMENTED)
        else:
            self.call = self.method.begin(peer.store, self)

    def on_data(self, data):
        if self.call is None:
            return
        try:
            if not self.budget.allows(len(self.received), len(data)):
                raise CallError(errors.TOO_MANY_REQUESTS)
            self.received += data
            self.budget.used += len(data)
            while self.call is not None and (request := self.next_request()) is not None:
                self.call.on_request(request)
        except CallError as error:
            self.end(error.status)

    def next_request(self):
        if len(self.received) < PREFIX.size:
            return None
        is_compressed, size = PREFIX.unpack_from(self.received)
        if is_compressed or size > limits.BODY_BYTES_MAX:
            raise CallError(errors.COMPRESSED if is_compressed else errors.TOO_LARGE)
        end = PREFIX.size + size
        if len(self.received) < end:
            return None
        message, self.received = self.received[PREFIX.size : end], self.received[end:]
        self.budget.used -= end
        if self.has_request and not self.method.is_stream:
            raise invalid("this call takes only one request")
        self.has_request = True
        try:
            return CLASSES[self.method.request].FromString(message)
        except DecodeError:
            raise invalid(f"malformed {self.method.request}") from None

    def on_last_data(self):
        if self.call is None:
            return
        if self.received or not (self.has_request or self.method.is_stream):
            self.end(invalid("the request is incomplete").status)
        else:
            self.call.on_last_request()

    def send(self, fields, header, is_last=False):
        if self.has_ended:
            return
        answer, encode = with_header(fields, header), CLASSES[self.method.response]
        if held := packed_bytes(answer):
            chunks = framed(protobuf_plan(self.method.response, answer), lambda size: PREFIX.pack(0, size))
            has_room = self.unsent.add_long(chunks, held)
        elif type(events := answer.get("events")) is SharedEvents:
            head = encode(**{**answer, "events": ()}).SerializeToString()
            head = PREFIX.pack(0, len(head) + len(events.protobuf)) + head
            has_room = self.unsent.add_shared(head, events.protobuf)
        else:
            data = encode(**answer).SerializeToString()
            data = PREFIX.pack(0, len(data)) + data
            if is_last and not self.method.is_stream and self.owner.finish_at_once(self.stream, data):
                self.stop()
                return
            has_room = self.unsent.add(data)
        if not has_room:
            self.end(errors.BACKLOG)
        elif is_last:
            self.end()
        else:
            self.owner.schedule(self)

    def end(self, status=None):
        if not self.has_ended:
            self.stop()
            self.status = status
            self.owner.schedule(self)

    def members(self, nodeid):
        return self.owner.peer.members(nodeid, b"")

    def abandon(self):
        self.close()
        self.status = errors.BACKLOG
        self.owner.schedule(self)

    def close(self):
        self.stop()
        self.unsent.clear()

    def stop(self):
        call, self.call, self.has_ended = self.call, None, True
        self.budget.used -= len(self.received)
        self.received = b""
        if call is not None:
            call.close()


def dispatch(events, owner, calls, now):
    for kind, stream, value in events:
        if kind == REQUEST:
            calls[stream] = GrpcCall(owner, stream, value, now)
        elif kind not in (DATA, END):
            owner.on_event(kind, stream, value)
        elif stream in calls and kind == DATA:
            calls[stream].on_data(value)
        elif stream in calls:
            calls[stream].on_last_data()
