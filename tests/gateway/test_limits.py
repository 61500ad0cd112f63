"""Malformed and oversized requests get a quick refusal, and the gateway keeps serving."""

import re
import socket
from contextlib import ExitStack, closing, suppress

import pytest
from h2.settings import SettingCodes
from hyperframe.frame import GoAwayFrame

from aisexec_tools.gateway import limits
from tests.gateway.clients import GrpcClient, JsonClient, encode, frame
from tests.gateway.random_calls import b64
from tests.gateway.servers import ROOT, TIMEOUT, gateway, port_of
from tests.harness.wait import wait_until

KEY = {"key": "YQ=="}
POST = b"POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
BOTH = pytest.mark.parametrize("kind", [JsonClient, GrpcClient])


@pytest.fixture(scope="module")
def tight_url(node, tmp_path_factory):
    tight = {"STREAMS_MAX": 5, "RESETS_MAX": 3, "STREAM_WATCHES_MAX": 2, "STREAM_BYTES_MAX": 100_000}
    with gateway(node, tmp_path_factory.mktemp("tight"), **tight) as served:
        yield served


def connect(url):
    return socket.create_connection(("127.0.0.1", port_of(url)), TIMEOUT)


def until_closed(sock):
    received = b""
    with suppress(ConnectionError):
        while data := sock.recv(1 << 16):
            received += data
    return received


def with_body(body):
    return POST + b"Content-Length: %d\r\n\r\n%b" % (len(body), body)


HTTP_CASES = {
    "no HTTP": (b"hello\r\n\r\n", b"malformed HTTP request"),
    "header": (POST + b"no colon\r\n\r\n", b"malformed HTTP header"),
    "long headers": (POST + b"A: b\r\n" * 5000, b"headers have more than"),
    "two lengths": (POST + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\n", b"malformed Content-Length"),
    "announced size": (POST + b"Content-Length: 9999999999\r\n\r\n", b"request is too large"),
    "chunk size": (POST + b"Transfer-Encoding: chunked\r\n\r\nffffffff\r\n", b"request is too large"),
    "chunks": (
        POST + b'Transfer-Encoding: chunked\r\n\r\n2\r\n{"\r\nc\r\nkey":"YQ=="}\r\n0\r\n\r\n',
        b"200 OK",
    ),
    "JSON": (with_body(b'{"key":'), b"malformed RangeRequest"),
    "UTF-8": (with_body(b"\xff"), b"malformed RangeRequest"),
    "deep JSON": (with_body(b"[" * 100_000), b"malformed RangeRequest"),
    "null": (with_body(b"null"), b"malformed RangeRequest"),
    "list of bytes": (with_body(b'{"key":[97]}'), b"malformed RangeRequest"),
    "unknown enum": (with_body(b'{"key":"YQ==","sort_order":"UP"}'), b"malformed RangeRequest"),
    "base64": (with_body(b'{"key":"*"}'), b"malformed RangeRequest"),
    "wrapped base64": (with_body(rb'{"key":"YWJj\r\nYQ==\n"}'), b"200 OK"),
    "enum": (with_body(b'{"key":"YQ==","sort_order":"descend"}'), b"expected NONE or ASCEND or DESCEND"),
    "many requests": (with_body(b"{}" * 2001).replace(b"kv/range", b"watch"), b"too many requests"),
    "type": (with_body(b'{"key":"YQ==","limit":[]}'), b"malformed RangeRequest"),
    "number": (with_body(b'{"key":"YQ==","limit":1e30}'), b"malformed RangeRequest"),
    "sorting": (with_body(b'{"key":"YQ==","sort_target":9}'), b"invalid sort option"),
    "unknown field": (with_body(b'{"key":"YQ","new":1,"countOnly":true,"limit":null}'), b"200 OK"),
    "version 2": (b"GET /v2/keys HTTP/1.1\r\nHost: localhost\r\n\r\n", b'"code":12'),
    "health": (b"GET /health HTTP/1.0\r\nHost: localhost\r\n\r\n", b'{"health":"true"}'),
    "health without Host": (b"GET /health HTTP/1.0\r\n\r\n", b'{"health":"true"}'),
    "version": (b"GET /version HTTP/1.0\r\nHost: localhost\r\n\r\n", b'"etcdserver":"3.'),
}


@pytest.mark.tier("ci")
@pytest.mark.parametrize("case", HTTP_CASES)
def test_http_request_is_answered(url, case):
    request, expected = HTTP_CASES[case]
    with connect(url) as sock:
        sock.sendall(request)
        assert expected in until_closed(sock)


GRPC_CASES = {
    "protobuf": (frame(b"\xff\xff"), 3),
    "incomplete": (frame(b"abc")[:-1], 3),
    "compressed": (b"\1\0\0\0\0", 12),
    "announced size": (b"\0\xff\xff\xff\xff", 3),
    "two requests": (encode("kv/range", KEY) * 2, 3),
}


@pytest.mark.parametrize("case", GRPC_CASES)
def test_bad_grpc_message_fails_only_its_call(url, case):
    data, code = GRPC_CASES[case]
    with closing(GrpcClient(url)) as client:
        stream = client.open("kv/range")
        client.write(stream, data, is_last=True)
        assert client.read(stream, "kv/range")["code"] == code
        assert "header" in client.call("kv/range", KEY)


@BOTH
def test_large_values_pass_up_to_the_limit(url, kind):
    large = {"key": b64(b"large"), "value": b64(bytes(1536 * 1024 - len(b"large")))}
    with closing(kind(url)) as client:
        client.call("kv/put", large)
        assert client.call("kv/range", {"key": large["key"]})["kvs"][0]["value"] == large["value"]
        for size in (1536 * 1024, 4_000_000):
            answer = client.call("kv/put", {**large, "value": b64(bytes(size))})
            assert answer["message"] == "etcdserver: request is too large"


@BOTH
def test_transactions_have_eight_levels(url, kind):
    txn = {"success": [{"request_range": KEY}]}
    for _ in range(7):
        txn = {"success": [{"request_txn": txn}]}
    with closing(kind(url)) as client:
        assert client.call("kv/txn", txn)["succeeded"]
        assert "too many operations" in client.call("kv/txn", {"success": [{"request_txn": txn}]})["message"]


def test_grpc_timeout_ends_a_call(url):
    with closing(GrpcClient(url)) as client:
        assert client.read(client.open("watch", ("grpc-timeout", "10m")), "watch")["code"] == 4


def test_open_call_finishes_after_a_graceful_goaway(url):
    with closing(GrpcClient(url)) as client:
        stream = client.open("kv/put")
        client.h2.send_data(stream, encode("kv/put", {"key": b64(b"draining")}), end_stream=True)
        client.sock.sendall(client.h2.data_to_send() + GoAwayFrame().serialize())
        assert "header" in client.read(stream, "kv/put")
        assert client.read(stream, "kv/put")["code"] == 0


def test_goaway_with_an_error_closes_the_connection(url):
    with closing(GrpcClient(url)) as client:
        stream = client.open("watch")
        client.sock.sendall(client.h2.data_to_send() + GoAwayFrame(error_code=2).serialize())
        with pytest.raises(ConnectionError):
            client.read(stream, "watch")


def too_many_streams(client):
    for _ in range(6):
        client.open("watch")


def too_many_resets(client):
    for _ in range(4):
        client.h2.reset_stream(client.open("watch"))


def too_long_headers(client):
    client.open("watch", ("long", "a" * 20_000))


@pytest.mark.parametrize("misuse", [too_many_streams, too_many_resets, too_long_headers])
def test_grpc_connection_beyond_a_limit_is_closed(tight_url, misuse):
    with closing(GrpcClient(tight_url)) as client:
        misuse(client)
        client.flush()
        happened = client.h2.receive_data(until_closed(client.sock))
    assert type(happened[-1]).__name__ == "ConnectionTerminated"
    assert happened[-1].error_code != 0


@BOTH
def test_watch_beyond_the_limit_is_cancelled(tight_url, kind):
    with closing(kind(tight_url)) as client, closing(client.watch(*[{"create_request": KEY}] * 3)) as watch:
        reasons = [next(watch).get("cancel_reason") for _ in range(3)]
    assert reasons == [None, None, "etcdserver: too many requests"]


def test_watcher_that_does_not_read_is_ended_without_a_gap(tight_url):
    put = {"key": b64(b"unread"), "value": b64(bytes(50_000))}
    with closing(GrpcClient(tight_url)) as slow, closing(JsonClient(tight_url)) as writer:
        watch = slow.watch({"create_request": {"key": put["key"]}})
        assert next(watch)["created"]
        written = [writer.call("kv/put", put)["header"]["revision"] for _ in range(10)]
        *answers, error = watch
    seen = [answer["events"][0]["kv"]["mod_revision"] for answer in answers]
    assert 0 < len(seen) < len(written)
    assert seen == written[: len(seen)]
    assert error["code"] == 14


def test_connections_and_buffers_are_limited_and_given_back(node, tmp_path):
    def put(client, size):
        return client.call("kv/put", {"key": b64(b"buffer"), "value": b64(bytes(size))}).get("code")

    def is_admitted():
        with closing(JsonClient(url)) as client:
            return put(client, 1) is None

    with gateway(node, tmp_path, CONNECTIONS_MAX=2, BUFFERED_BYTES_MAX=100_000) as url:
        with closing(JsonClient(url)) as first, closing(GrpcClient(url)) as second:
            for client in (first, second):
                assert [put(client, 60_000) for _ in range(3)] == [None] * 3
            assert not is_admitted()
            assert [put(second, 200_000), put(second, 60_000), put(first, 200_000)] == [8, None, 8]
        wait_until(is_admitted, TIMEOUT, "a free place")


@pytest.mark.tier("ci")
def test_slow_clients_are_closed(node, tmp_path):
    with gateway(node, tmp_path, REQUEST_TIMEOUT=1.0, IDLE_TIMEOUT=1.0) as url, ExitStack() as cleanup:
        silent, unfinished = (cleanup.enter_context(connect(url)) for _ in range(2))
        unfinished.sendall(POST)
        assert until_closed(silent) == until_closed(unfinished) == b""


@pytest.mark.tier("ci")
def test_grpc_call_whose_window_stays_closed_is_ended(node, tmp_path):
    with gateway(node, tmp_path, SEND_TIMEOUT=1.0) as url, closing(GrpcClient(url)) as client:
        client.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 0})
        assert "too many unread answers" in client.call("kv/range", KEY)["message"]
        client.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 1000})
        assert "header" in client.call("kv/range", KEY)


def test_manual_names_every_limit():
    """The table in docs/reference/limits.md is generated, so the generator must use each limit."""
    used = set(re.findall(r"\bgateway\.([A-Z_]+)", (ROOT / "docs/generate/data_limits.py").read_text()))
    assert {name for name in vars(limits) if name.endswith(("_MAX", "_TIMEOUT"))} - used == set()
