"""Two small clients of etcd's API. Both take and return the JSON form of the messages."""

import http.client
import json
import socket
import struct
import time
from collections import defaultdict
from contextlib import closing
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

from google.protobuf import json_format
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection

from aisexec_tools.gateway import api, json_codec
from aisexec_tools.gateway.messages import CLASSES
from tests.gateway.random_calls import b64
from tests.gateway.servers import TIMEOUT, port_of

METHODS = {one.json_path: one for one in api.METHODS} | {"health": api.HEALTH}


class JsonClient:
    def __init__(self, url, context=None):
        self._address, self._context = (urlsplit(url).hostname, port_of(url)), context
        self._connection = self._connect()

    def _connect(self):
        if self._context is None:
            connection = http.client.HTTPConnection(*self._address, timeout=TIMEOUT)
        else:
            connection = http.client.HTTPSConnection(*self._address, timeout=TIMEOUT, context=self._context)
        connection.connect()
        return connection

    def close(self):
        self._connection.close()

    def text(self, verb, path, body=None, headers=None):
        """Return the HTTP status and the body."""
        self._connection.request(verb, path, body, headers or {})
        response = self._connection.getresponse()
        return response.status, response.read().decode()

    def request(self, verb, path, body=None, headers=None):
        """Return the HTTP status and the decoded body."""
        status, text = self.text(verb, path, body, headers)
        return status, json.loads(text)

    def call(self, path, request):
        """Return the answer, or for an error its `code`, `message` and `http` status."""
        return self.begin(path, request)()

    def begin(self, path, request):
        """Send a request, and return the function that waits for its answer."""
        self._connection.request("POST", f"/v3/{path}", json.dumps(request))
        return self._answer

    def _answer(self):
        response = self._connection.getresponse()
        answer = json.loads(response.read())
        if response.status != 200:
            return {"code": answer["code"], "message": answer["message"], "http": response.status}
        return answer.get("result", answer)

    def watch(self, *requests):
        """Yield the answers of a watch stream, and at last its error, if any."""
        with closing(self._connect()) as connection:
            connection.request("POST", "/v3/watch", "".join(map(json.dumps, requests)))
            with connection.getresponse() as response:
                for line in map(json.loads, response):
                    yield line.get("result") or line["error"]


def frame(message):
    return struct.pack("!BI", 0, len(message)) + message


def encode(path, request):
    return frame(
        next(json_codec.requests(METHODS[path].request, json.dumps(request).encode())).SerializeToString()
    )


def request_headers(path):
    name = f"{METHODS[path].package}.{METHODS[path].grpc_path}" if path in METHODS else f"etcdserverpb.{path}"
    return [
        (":method", "POST"), (":scheme", "http"), (":path", f"/{name}"),
        (":authority", "localhost"), ("content-type", "application/grpc"), ("te", "trailers"),
    ]  # fmt: skip


class GrpcClient:
    def __init__(self, url, context=None):
        host = urlsplit(url).hostname
        self.sock = socket.create_connection((host, port_of(url)), TIMEOUT)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if context is not None:
            context.set_alpn_protocols(["h2"])
            self.sock = context.wrap_socket(self.sock, server_hostname=host)
        self.h2 = H2Connection(H2Configuration(header_encoding="ascii"))
        self.h2.initiate_connection()
        self._data = defaultdict(bytearray)
        self._trailers = {}

    def close(self):
        self.sock.close()

    def flush(self):
        self.sock.sendall(self.h2.data_to_send())

    def receive(self):
        """Handle the next bytes from the server. Raises ConnectionError at the end."""
        self.flush()
        data = self.sock.recv(1 << 16)
        if not data:
            raise ConnectionResetError
        for event in self.h2.receive_data(data):
            if isinstance(event, events.DataReceived):
                self._data[event.stream_id] += event.data
                self.h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            elif "grpc-status" in dict(getattr(event, "headers", ())):
                self._trailers[event.stream_id] = dict(event.headers)

    def open(self, path, *headers):
        """Begin a call by its JSON or gRPC path, and return its stream."""
        stream = self.h2.get_next_available_stream_id()
        self.h2.send_headers(stream, [*request_headers(path), *headers])
        return stream

    def write(self, stream, data, *, is_last=False):
        while data and stream not in self._trailers:
            size = min(self.h2.local_flow_control_window(stream), self.h2.max_outbound_frame_size)
            if size:
                self.h2.send_data(stream, data[:size], end_stream=is_last and size >= len(data))
                data = data[size:]
            else:
                self.receive()
        self.flush()

    def read(self, stream, path):
        """Return the next answer of a stream, or its `code` and `message` at the end."""
        data = self._data[stream]
        while len(data) < 5 or len(data) < 5 + int.from_bytes(data[1:5]):
            if trailers := self._trailers.get(stream):
                return {
                    "code": int(trailers["grpc-status"]),
                    "message": unquote(trailers.get("grpc-message", "")),
                }
            self.receive()
        end = 5 + int.from_bytes(data[1:5])
        message = CLASSES[METHODS[path].response].FromString(bytes(data[5:end]))
        del data[:end]
        return json_format.MessageToDict(message, preserving_proto_field_name=True)

    def call(self, path, request):
        return self.begin(path, request)()

    def begin(self, path, request, *headers):
        """Send a request, and return the function that waits for its answer."""
        stream = self.open(path, *headers)
        self.write(stream, encode(path, request), is_last=True)
        return lambda: self.read(stream, path)

    def watch(self, *requests, headers=()):
        stream = self.open("watch", *headers)
        self.write(stream, b"".join(encode("watch", one) for one in requests))
        try:
            while "code" not in (answer := self.read(stream, "watch")):
                yield answer
        except GeneratorExit:
            self.h2.reset_stream(stream)
            raise
        yield answer


class Burst(NamedTuple):
    seconds: float
    """From the first put until each watch has had every put."""
    revisions: dict[int, list[int]]


def watch_burst(url, *, watches, puts, value=b""):
    """Watch one prefix many times on one stream, and send puts without waiting for their answers."""
    request = {"create_request": {"key": b64(b"watched/"), "range_end": b64(b"watched0")}}
    with closing(GrpcClient(url)) as watcher, closing(GrpcClient(url)) as writer:
        stream = watcher.open("watch")
        for _ in range(watches):
            watcher.write(stream, encode("watch", request))
            assert watcher.read(stream, "watch")["created"]
        began = time.monotonic()
        for number in range(puts):
            put = encode("kv/put", {"key": b64(b"watched/%d" % number), "value": b64(value)})
            writer.write(writer.open("kv/put"), put, is_last=True)
        data, revisions, count = watcher._data[stream], defaultdict(list), 0
        while count < watches * puts:
            assert stream not in watcher._trailers, watcher._trailers[stream]
            watcher.receive()
            while len(data) >= 5 and len(data) >= (end := 5 + int.from_bytes(data[1:5])):
                answer = CLASSES["WatchResponse"].FromString(bytes(data[5:end]))
                revisions[answer.watch_id] += [event.kv.mod_revision for event in answer.events]
                count += len(answer.events)
                del data[:end]
        return Burst(time.monotonic() - began, revisions)
