"""The program of a URL check and its fallback, against servers on loopback."""

import os
import socket
import subprocess
import threading
from contextlib import suppress

import pytest

from aisexec.config.types.wrappers import ASK_URL
from aisexec_guard import url_checker
from aisexec_guard.check_protocol import EVERY, FAILURE, NEXT_TEST, RESIDENT, TIMEOUT
from aisexec_guard.kernel.secrets import secrets_in
from aisexec_guard.launch import launch_or
from aisexec_guard.url_checker import UrlChecker

OK = b"HTTP/1.1 200 OK\r\nServer: test\r\n\r\nhello"
LOGIN = "ann:s%40cr:et@"
AUTHORIZATION = b"Authorization: Basic YW5uOnNAY3I6ZXQ=\r\n"
NOT_HTTP = "answered with something other than HTTP"
TOO_LONG = "sent more than HEADERS_MAX (65536 bytes) of headers"


class Server:
    """Answers each request with `answer`, which is bytes or a function that gets the connection."""

    def __init__(self, family=socket.AF_INET):
        address = "::1" if family == socket.AF_INET6 else "127.0.0.1"
        self.socket = socket.create_server((address, 0), family=family)
        self.port = self.socket.getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}/health"
        self.answer, self.requests = OK, []
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def _serve(self):
        with suppress(OSError):
            while True:
                with self.socket.accept()[0] as connection, suppress(OSError):
                    self.requests.append(connection.recv(4096))
                    self.answer(connection) if callable(self.answer) else connection.sendall(self.answer)

    def close(self):
        with suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self.socket.close()


@pytest.fixture
def server():
    server = Server()
    yield server
    server.close()


def ask(url, timeout=60.0):
    return UrlChecker(url, timeout).test()


def endless(first, repeated):
    def answer(connection):
        connection.sendall(first)
        while True:
            connection.sendall(repeated)

    return answer


def bytewise(connection):
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    for byte in OK:
        connection.sendall(bytes([byte]))


@pytest.mark.parametrize(
    ("answer", "problem"),
    [
        (OK, ""),
        (bytewise, ""),
        (b"HTTP/1.0 204\n\n", ""),
        (b"HTTP/1.1 302 Found\r\nLocation: /elsewhere\r\n\r\n", ""),
        (b"HTTP/1.1 399 \r\n\r\n", ""),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n" + OK, ""),
        (endless(OK, b"x" * 4096), ""),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 400 Bad\r\n\r\n", "answered with status 400"),
        (b"HTTP/1.1 101 Switching Protocols\r\n\r\n", "answered with status 101"),
        (b"HTTP/1.1 503 \x1b[2J\x00\xff\r\n\r\n", "answered with status 503"),
        (b"", "closed the connection without a complete answer"),
        (b"HTTP/1.1 200 OK\r\nSer", "closed the connection without a complete answer"),
        (b"SSH-2.0-\x1b[2J\r\n", NOT_HTTP),
        (b"HTTP/1.1 2000 OK\r\n\r\n", NOT_HTTP),
        (b"HTTP/1.1\r\n\r\n", NOT_HTTP),
        (endless(b"HTTP/1.1 200 OK\r\n", b"A: b\r\n" * 100), TOO_LONG),
        (endless(b"", b"HTTP/1.1 102 Processing\r\n\r\n" * 100), TOO_LONG),
        (endless(b"", b"\r" * 4096), TOO_LONG),
    ],
)
def test_status_decides_after_one_request(server, answer, problem):
    server.answer = answer
    assert ask(server.url) == (problem and f"{server.url} {problem}")
    assert len(server.requests) == 1


def test_login_and_query_are_sent_but_not_shown(server):
    server.answer = b"HTTP/1.1 401 No\r\n\r\n"
    assert ask(server.url.replace("//", f"//{LOGIN}") + "?key=1") == f"{server.url} answered with status 401"
    (request,) = server.requests
    assert request.startswith(b"GET /health?key=1 HTTP/1.1\r\nHost: 127.0.0.1:%d\r\n" % server.port)
    assert AUTHORIZATION in request


def test_tcp_needs_only_a_connection_and_leaves_no_descriptor(server):
    url = f"tcp://127.0.0.1:{server.port}"
    assert ask(url) == ""
    server.close()
    before = os.listdir("/proc/self/fd")
    assert ask(url) == f"{url} could not get a connection: Connection refused"
    assert os.listdir("/proc/self/fd") == before
    assert server.requests in ([], [b""])


def test_ipv6_address():
    try:
        server = Server(socket.AF_INET6)
    except OSError:
        pytest.skip("loopback has no IPv6 address")
    assert ask(f"http://[::1]:{server.port}/") == ""
    assert b"Host: [::1]:%d\r\n" % server.port in server.requests[0]
    server.close()


def resolve_to(monkeypatch, *addresses):
    found = [(socket.AF_INET6 if ":" in one[0] else socket.AF_INET, 0, 0, "", one) for one in addresses]
    monkeypatch.setattr(url_checker._socket, "getaddrinfo", lambda *_: found)


def test_next_address_is_tried_after_a_refusal_and_beside_a_silent_one(server, monkeypatch):
    full = socket.create_server(("127.0.0.1", 0), backlog=0)
    with full, socket.create_connection(full.getsockname()):
        resolve_to(monkeypatch, ("::1", server.port), full.getsockname(), ("127.0.0.1", server.port))
        assert ask("http://localhost/") == ""


def test_unknown_name(monkeypatch):
    def fail(*_):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(url_checker._socket, "getaddrinfo", fail)
    cause = "could not get its address from the name service: Name or service not known"
    assert ask("tcp://db:5432") == f"tcp://db:5432 {cause}"


def test_slow_test_prints_what_it_waits_for(server, monkeypatch):
    lines, printed = [], threading.Semaphore(0)

    def write(fd, line):
        lines.append(line.decode())
        printed.release()

    def resolve(*_):
        printed.acquire(timeout=10)
        return [(socket.AF_INET, 0, 0, "", ("127.0.0.1", server.port))]

    def answer(connection):
        while not lines[-1].endswith("an answer\n") and printed.acquire(timeout=10):
            pass
        connection.sendall(OK)

    server.answer = answer
    monkeypatch.setattr(url_checker._socket, "getaddrinfo", resolve)
    monkeypatch.setattr(url_checker, "os", type("Os", (), {"write": write}))
    assert ask(f"http://{LOGIN}shop/", timeout=0.1) == ""
    assert lines[0] == "http://shop/ was waiting for its address from the name service\n"
    assert lines[-1] == "http://shop/ was waiting for an answer\n"


def test_interval_is_no_secret():
    """The guard would otherwise remove the default interval from an address such as 10.0.0.1."""
    assert secrets_in({"SA_AMF_COMPONENT_NAME": "web", EVERY: "10.0"}) == []


@pytest.mark.tier("test")
def test_one_process_repeats_the_test_until_it_fails(server):
    answers = iter([OK, OK, OK, b"HTTP/1.1 500 No\r\n\r\n"])
    server.answer = lambda connection: connection.sendall(next(answers))
    env = {RESIDENT: "1", FAILURE: "", EVERY: "0.01", TIMEOUT: "60", "http_proxy": "http://127.0.0.1:1"}
    argv = launch_or(ASK_URL, "url_checker", 60)
    done = subprocess.run(argv, input=server.url.encode(), env=env, capture_output=True, timeout=60)
    assert (done.returncode, done.stdout.count(NEXT_TEST)) == (1, 3)
    assert done.stdout.endswith(b"answered with status 500")


@pytest.mark.tier("all")
@pytest.mark.parametrize("is_configured_command", [True, False])
def test_fallback_gives_the_same_results(server, is_configured_command):
    def run(url):
        argv = [*ASK_URL, url] if is_configured_command else launch_or(ASK_URL, "missing")
        done = subprocess.run(argv, input=url, capture_output=True, text=True, timeout=60, check=False)
        assert "cr:et" not in done.stderr
        return done.returncode, done.stderr.strip().rpartition("\n")[2]

    url = server.url.replace("//", f"//{LOGIN}") + "?key=1"
    assert run(url) == run(f"tcp://127.0.0.1:{server.port}") == (0, "")
    assert server.requests[0].startswith(b"GET /health?key=1 ")
    assert AUTHORIZATION in server.requests[0]
    server.answer = b"HTTP/1.1 503 No\r\n\r\n"
    assert run(url) == (1, "the server answered with status 503")
    server.close()
    assert run(url)[1].endswith("Connection refused")
