"""The program of a URL check and its fallback, against servers on loopback."""

import base64
import os
import select
import socket
import ssl
import subprocess
import threading
import time
from contextlib import suppress

import pytest

from aisexec.config.types.wrappers import URL_CHECKER_FALLBACK
from aisexec_guard import url_checker
from aisexec_guard.check_protocol import EVERY, FAILURE, NEXT_TEST, RESIDENT, TIMEOUT
from aisexec_guard.kernel.secrets import secrets_in
from aisexec_guard.launch import launch, launch_or
from aisexec_guard.url_checker import UrlChecker
from tests.conftest import variant
from tests.harness.self_signed import self_signed
from tests.harness.stalls import bound
from tests.harness.wait import wait_until

OK = b"HTTP/1.1 200 OK\r\nServer: test\r\n\r\nhello"
BROKEN = b"HTTP/1.1 500 No\r\n\r\n"
CHUNKED = b"Transfer-Encoding: chunked\r\n\r\n"
MOVED = b"HTTP/1.1 301 Moved\r\nLocation: /health/\r\n"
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
        self.tls = self.first_request_at = None
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def _accept(self):
        connection = self.socket.accept()[0]
        return self.tls.wrap_socket(connection, server_side=True) if self.tls else connection

    def _serve(self):
        with suppress(OSError):
            while True:
                with self._accept() as connection, suppress(OSError):
                    self.requests.append(connection.recv(4096))
                    self.first_request_at = self.first_request_at or time.monotonic()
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


def test_login_is_encoded_as_by_the_library():
    for data in (bytes(range(first, 256)) for first in range(4)):
        assert url_checker._base64(data) == base64.b64encode(data).decode()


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
    argv = launch_or(URL_CHECKER_FALLBACK, "url_checker", 60)
    done = subprocess.run(argv, input=server.url.encode(), env=env, capture_output=True, timeout=60)
    assert (done.returncode, done.stdout.count(NEXT_TEST)) == (1, 3)
    assert done.stdout.endswith(b"answered with status 500")


def ask_fallback(check, timeout=60.0):
    argv = launch_or((*URL_CHECKER_FALLBACK, str(timeout)), "missing")
    done = subprocess.run(argv, input=check, capture_output=True, text=True, timeout=60, check=False)
    assert "cr:et" not in done.stderr
    assert done.returncode == bool(done.stderr)
    return done.stderr.strip().rpartition("\n")[2]


both_programs = pytest.mark.parametrize("ask", [ask, variant(ask_fallback)])


@pytest.mark.tier("all")
def test_fallback_gives_the_same_results(server):
    url = server.url.replace("//", f"//{LOGIN}") + "?key=1"
    assert ask_fallback(url) == ask_fallback(f"tcp://127.0.0.1:{server.port}") == ""
    assert server.requests[0].startswith(b"GET /health?key=1 ")
    assert AUTHORIZATION in server.requests[0]
    server.answer = b"HTTP/1.1 503 No\r\n\r\n"
    assert ask_fallback(url) == "the server answered with status 503"
    server.close()
    assert ask_fallback(url).endswith("Connection refused")


def redirect(location, status=301):
    return f"HTTP/1.1 {status} Moved\r\nlocation: {location}\r\nContent-Length: 0\r\n\r\n".encode()


def in_turn(*answers):
    answers = iter(answers)

    def answer(connection):
        one = next(answers)
        one(connection) if callable(one) else connection.sendall(one)

    return answer


def until_closed(first):
    def answer(connection):
        connection.sendall(first)
        connection.recv(1)

    return answer


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    return self_signed(tmp_path_factory.mktemp("tls"))


@pytest.mark.tier("test")
@both_programs
@pytest.mark.parametrize(("name", "sent"), [("shop.example ", "shop.example"), ("", None)])
def test_https_accepts_any_certificate_and_names_the_host(server, certificates, ask, name, sent):
    names = []
    server.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.tls.load_cert_chain(*certificates)
    server.tls.sni_callback = lambda _, name, __: names.append(name)
    server.answer = in_turn(OK, redirect("/health/"), BROKEN)
    check = name + server.url.replace("http://", f"https://{LOGIN}")
    assert ask(check) == ""
    assert ask(check).endswith("status 500")
    assert names == [sent] * 3
    host = f"Host: {sent or f'127.0.0.1:{server.port}'}\r\n".encode()
    assert all(host in request and AUTHORIZATION in request for request in server.requests)


def test_https_to_a_plain_server_names_tls_and_leaves_no_descriptor(server):
    url = server.url.replace("http", "https")
    before = len(os.listdir("/proc/self/fd"))
    assert ask(url).startswith(f"{url} could not get a TLS session: ")
    wait_until(lambda: len(os.listdir("/proc/self/fd")) <= before, 10, "the closed connection")


def test_https_has_its_own_default_port(server, monkeypatch):
    asked, found = [], [(socket.AF_INET, 0, 0, "", ("127.0.0.1", server.port))]
    monkeypatch.setattr(url_checker._socket, "getaddrinfo", lambda *words: asked.append(words[:2]) or found)
    ask("shop.example https://localhost/")
    assert asked == [(b"localhost", 443)]


@both_programs
@pytest.mark.parametrize(
    ("target", "location", "followed"),
    [
        ("/health", "/health/", "/health/"),
        ("/health/", "/health", "/health"),
        ("/a/health?b=/", "/a/health/?b=/", "/a/health/?b=/"),
        ("/a/health", "health/", "/a/health/"),
        ("/health", "http://Shop.example/health/", "/health/"),
        ("/health", "http://shop.example:PORT/health/", "/health/"),
        ("/health", "https://shop.example/health/", None),
        ("/health", "http://shop.example:1/health/", None),
        ("/health", "http://other.example/health/", None),
        ("/health", "/en/health/", None),
        ("/health", "/login/?next=/health/", None),
        ("/health", "/health/?a", None),
        ("/health?a", "/health/", None),
        ("/health", "/health", None),
        ("/health", "http://[\u00e4", None),
        ("/", "", None),
    ],
)
def test_only_a_redirect_of_the_final_slash_is_followed(server, ask, target, location, followed):
    server.answer = in_turn(redirect(location.replace("PORT", str(server.port))), BROKEN)
    problem = ask(f"shop.example http://{LOGIN}127.0.0.1:{server.port}{target}")
    first, *more = server.requests
    assert more == ([first.replace(target.encode(), followed.encode(), 1)] if followed else [])
    assert problem.endswith("status 500") if followed else not problem


def test_redirect_is_followed_over_the_same_address(server, monkeypatch):
    lookups = [[(socket.AF_INET, 0, 0, "", ("127.0.0.1", server.port))]]
    monkeypatch.setattr(url_checker._socket, "getaddrinfo", lambda *_: lookups.pop())
    server.answer = in_turn(redirect("http://shop/health/?key=1", 308), BROKEN)
    problem = "http://shop:80/health redirected to its path with a final /, which has status 500"
    assert ask("http://shop:80/health?key=1") == problem


@both_programs
@pytest.mark.parametrize("second", [OK, b"HTTP/1.1 404 No\r\n\r\n", redirect("/health"), b"", b"SSH-2.0"])
def test_every_other_outcome_of_a_redirect_passes(server, ask, second):
    server.answer = in_turn(redirect("/health/"), second)
    assert ask(server.url) == ""
    assert len(server.requests) == 2


def trickle(first):
    def answer(connection):
        connection.sendall(first)
        while not select.select([connection], [], [], 0.02)[0]:
            connection.sendall(b"x")

    return answer


@pytest.mark.tier("ci")
@both_programs
@pytest.mark.parametrize(
    ("answers", "fails"),
    [
        ([trickle(OK)], False),
        ([until_closed(BROKEN)], True),
        ([redirect("/health/"), until_closed(b"")], False),
        ([redirect("/health/"), trickle(b"HTTP/1.1 500 ")], False),
        ([redirect("/health/"), trickle(BROKEN)], True),
        ([until_closed(MOVED + CHUNKED + b"0\r\n\r\n"), BROKEN], True),
        ([until_closed(MOVED + CHUNKED + b"1\r\nx\r\n"), BROKEN], True),
        ([MOVED + CHUNKED + b"9\r\nx", BROKEN], True),
        ([trickle(MOVED + b"\r\n"), BROKEN], True),
    ],
)
def test_slow_body_or_redirect_ends_well_before_the_timeout(server, ask, answers, fails):
    server.answer = in_turn(*answers)
    assert bool(ask(server.url, timeout=6.0)) == fails
    assert time.monotonic() - server.first_request_at < bound(3.0)


@both_programs
def test_large_page_is_read_to_its_end(server, ask):
    sent = []

    def answer(connection):
        connection.sendall(OK)
        for _ in range(8):  # a server that needs 0.2 s for its 2 MB
            select.select([connection], [], [], 0.025)
            connection.sendall(bytes(256 * 1024))
        sent.append(True)

    server.answer = answer
    assert ask(server.url) == ""
    assert sent


@pytest.mark.parametrize(
    "answer",
    [
        until_closed(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n\r\n\n\n"),
        until_closed(b"HTTP/1.1 204 No Content\r\n\r\n"),
        until_closed(b"HTTP/1.1 200 OK\r\n" + CHUNKED + b"0\r\n\r\n"),
        until_closed(b"HTTP/1.1 200 OK\r\n" + CHUNKED + b"20000\r\n" + bytes(0x20000) + b"\r\n0\r\n\r\n"),
        endless(b"HTTP/1.1 200 OK\r\nContent-Length: " + b"9" * 5000 + b"\r\n\r\n", bytes(65536)),
        endless(b"HTTP/1.1 200 OK\r\nContent-Length: \xb2\r\n\r\n", bytes(65536)),
    ],
)
def test_reading_ends_with_the_body_or_at_its_limit(server, answer):
    server.answer = answer
    began = time.monotonic()
    assert ask(server.url, timeout=90.0) == ""
    assert time.monotonic() - began < 15


@pytest.mark.tier("test")
def test_http_check_loads_no_large_module(server):
    """Each resident check pays for its imports."""
    argv = launch("url_checker", 60)
    argv.insert(1, "-Ximporttime")
    done = subprocess.run(argv, input=server.url, capture_output=True, text=True, timeout=60, check=True)
    loaded = {line.rpartition("|")[2].strip() for line in done.stderr.splitlines()}
    assert "_socket" in loaded
    assert not loaded & {"ssl", "_ssl", "socket", "http", "re", "enum", "typing", "binascii"}
