"""The gateway's HTTP/2, which nghttp2 handles, against h2 as an independent client."""

import math
import select
import shutil
import subprocess
import time
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock, call

import gevent
import gevent.socket
import pytest
from h2.connection import H2Connection
from hyperframe.frame import DataFrame, GoAwayFrame

from aisexec_tools.gateway import _http2, grpc_server, limits
from aisexec_tools.gateway.pump import Pump
from tests.gateway.clients import GrpcClient, encode, request_headers
from tests.gateway.offline import Offline
from tests.gateway.random_calls import b64
from tests.gateway.servers import TIMEOUT

KEY = {"key": "YQ=="}
ANSWER = ["ResponseReceived", "DataReceived", "TrailersReceived", "StreamEnded"]
PING_ACK = ["PingAckReceived"]


class Pair(Offline):
    def __init__(self):
        super().__init__()
        self.client = H2Connection()
        self.client.initiate_connection()
        self.exchange()

    def exchange(self):
        """Deliver the client's bytes, answer its calls, and return the names of its events."""
        self.connection.on_received(self.client.data_to_send())
        self.answer()
        return [type(event).__name__ for event in self.client.receive_data(self.output())]

    def open(self):
        stream = self.client.get_next_available_stream_id()
        self.client.send_headers(stream, request_headers("kv/put"))
        return stream

    def put(self):
        self.client.send_data(self.open(), encode("kv/put", KEY), end_stream=True)
        return self.exchange()

    def ping(self):
        self.client.ping(b"12345678")
        return self.exchange()


def test_layout_matches_the_c_header(tmp_path):
    if not Path("/usr/include/nghttp2/nghttp2.h").exists() or shutil.which("gcc") is None:
        pytest.skip("needs gcc and nghttp2.h (Debian's libnghttp2-dev)")
    checks = [f'_Static_assert({name} == {value}, "{name}");' for name, value in _http2.LAYOUT.items()]
    source = tmp_path / "layout.c"
    source.write_text("\n".join(["#include <nghttp2/nghttp2.h>", "#include <stddef.h>", *checks]))
    compiled = subprocess.run(["gcc", "-fsyntax-only", source], capture_output=True, text=True, check=False)
    assert compiled.returncode == 0, compiled.stderr


def test_ping_on_an_idle_connection_is_acknowledged_at_once():
    pair = Pair()
    assert pair.ping() == PING_ACK
    assert pair.put() == ANSWER
    pair.connection._on_tick(0.0)
    assert pair.ping() == PING_ACK


def test_ping_after_an_answer_waits_for_the_next_answer_ping_or_tick():
    pair = Pair()
    pair.put()
    assert pair.ping() == []
    assert pair.put() == ANSWER + PING_ACK
    assert pair.ping() == []
    assert pair.ping() == PING_ACK
    pair.connection._on_tick(0.0)
    assert pair.exchange() == PING_ACK


def test_client_may_cancel_more_calls_than_nghttp2_allows_by_default():
    pair = Pair()
    for _ in range(limits.RESETS_MAX):
        pair.client.reset_stream(pair.open())
    assert pair.exchange() == []
    assert pair.put() == ANSWER


def test_refused_call_is_reset_behind_its_status():
    pair = Pair()
    pair.client.send_headers(1, request_headers("KV/Unknown"))
    assert pair.exchange() == ["ResponseReceived", "StreamEnded", "StreamReset"]
    assert pair.put() == ANSWER


def test_data_of_refused_calls_does_not_close_the_connection():
    """nghttp2 1.68 allows 1,000 such frames by default. LD_LIBRARY_PATH selects the library under test."""
    pair = Pair()
    for _ in range(40):
        stream = pair.open()
        pair.client.send_data(stream, (limits.BODY_BYTES_MAX + 1).to_bytes(5, "big"))
        assert pair.exchange()[-1] == "StreamReset"
        pair.connection.on_received(DataFrame(stream, b"late").serialize() * 64)
    assert pair.put() == ANSWER


@pytest.mark.parametrize("last_stream", [0, 1], ids=["as in the RFC", "as in Go"])
@pytest.mark.parametrize(("error", "reasons"), [(0, []), (2, ["the client has sent GOAWAY with error 2"])])
def test_goaway_is_logged_only_if_it_has_an_error(monkeypatch, last_stream, error, reasons):
    logged, pair = [], Pair()
    monkeypatch.setattr(grpc_server, "log_rarely", lambda what, reason: logged.append(reason))
    pair.put()
    pair.connection.on_received(GoAwayFrame(0, last_stream, error).serialize())
    pair.output()
    assert (logged, pair.connection.is_finished()) == (reasons, True)


def test_answer_after_the_goaway_of_a_go_client_is_dropped_quietly(monkeypatch):
    log, pair = Mock(), Pair()
    monkeypatch.setattr(grpc_server, "log_rarely", log)
    pair.client.send_data(pair.open(), encode("kv/put", KEY), end_stream=True)
    pair.connection.on_received(pair.client.data_to_send() + GoAwayFrame(0, 1).serialize())
    pair.answer()
    pair.output()
    assert (log.mock_calls, pair.connection.is_finished(), pair.budget.used) == ([], True, 0)


@pytest.mark.parametrize("at_once", [0, 32, grpc_server.AT_ONCE_BYTES])
def test_answers_that_the_socket_has_not_taken_count_in_the_budget(monkeypatch, at_once):
    """None, the first, or all of the answers skip their queues."""
    monkeypatch.setattr(grpc_server, "AT_ONCE_BYTES", at_once)
    pair = Pair()
    for _ in range(3):
        pair.client.send_data(pair.open(), encode("kv/put", KEY), end_stream=True)
    pair.connection.on_received(pair.client.data_to_send())
    pair.answer()
    held = pair.budget.used
    events = pair.client.receive_data(pair.output())
    sizes = [len(event.data) for event in events if hasattr(event, "data")]
    assert (len(sizes), held, pair.budget.used) == (3, sum(sizes), 0)


def test_call_does_not_inherit_the_headers_of_an_earlier_one():
    pair = Pair()
    extras = [("hasleader", "true"), ("grpc-timeout", "5S")], [], [("grpc-timeout", "7S")]
    for place, extra in enumerate(extras):
        pair.client.send_headers(2 * place + 1, [*request_headers("kv/put"), *extra])
    before = time.monotonic()
    pair.exchange()
    first, second, third = pair.connection._calls.values()
    assert [one.needs_leader for one in (first, second, third)] == [True, False, False]
    assert before + 5 <= first.deadline <= time.monotonic() + 5
    assert (second.deadline, third.deadline) == (math.inf, pytest.approx(first.deadline + 2, abs=1e-3))


@pytest.mark.tier("ci")
def test_burst_of_calls_is_executed_once_and_in_order(url):
    with closing(GrpcClient(url)) as client:
        streams = [client.open("kv/put") for _ in range(600)]
        for stream in streams:
            client.h2.send_data(stream, encode("kv/put", {"key": b64(b"%d" % stream)}), end_stream=True)
        revisions = [int(client.read(stream, "kv/put")["header"]["revision"]) for stream in streams]
    assert revisions == list(range(revisions[0], revisions[0] + len(streams)))


class Flood:
    """An `Endpoint` that answers every read with more than a socket holds, in writes of one size."""

    ANSWER = bytes(range(250)) * 40_000

    def __init__(self, size):
        self.reads, self._size, self._owed, self._sent = [], size, 0, 0

    def on_received(self, data):
        self.reads.append(data)
        self._owed += len(self.ANSWER)

    def take_output(self):
        start = self._sent % len(self.ANSWER)
        self._sent += self._size
        return self.ANSWER[start : start + self._size]

    def has_output(self):
        return self._sent < self._owed

    def is_finished(self):
        return self.reads[-1] == b"last"


@pytest.mark.parametrize("size", [5000, len(Flood.ANSWER)])
def test_client_that_does_not_read_is_not_read_and_has_a_deadline(size):
    """The socket takes each of the small writes whole, and then stops being writable."""
    sock, client = gevent.socket.socketpair()
    peer, flood = Mock(sock=sock), Flood(size)
    with client, sock, gevent.Timeout(TIMEOUT):
        serving = gevent.spawn(Pump(peer, flood).run, b"first")
        while select.select([], [sock], [], 0)[1]:
            gevent.idle()
        assert peer.method_calls[-1] == call.begin_send()
        client.sendall(b"second")
        while len(flood.reads) < 2:
            gevent.idle()
        client.sendall(b"last")
        gevent.socket.wait_read(sock.fileno())
        gevent.idle()
        assert flood.reads == [b"first", b"second"]
        with client.makefile("rb") as received:
            assert all(received.read(len(Flood.ANSWER)) == Flood.ANSWER for _ in range(3))
        serving.get()
    assert peer.method_calls[-1] == call.end_send()
