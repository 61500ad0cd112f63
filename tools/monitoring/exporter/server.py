"""The exporter's HTTP server. It serves only GET, HEAD and OPTIONS, with one thread per connection."""

from __future__ import annotations

import ipaddress
import socket
import ssl
import sys
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Final, NamedTuple
from urllib.parse import unquote, urlsplit

CONNECTIONS_MAX: Final = 100
"""Maximum number of simultaneous connections. Further ones are closed immediately."""

BACKLOG: Final = 1024
"""Connections that wait to be accepted. The kernel drops further ones, whose clients retry after a second."""

TIMEOUT: Final = 15.0
"""Socket timeout in seconds, for reading a request and for writing to a stalled client."""


METRICS: Final = "/metrics"
ACTIVE: Final = "/active/"


class Answer(NamedTuple):
    """An HTTP response. `content` is the whole body, or an iterable of chunks to stream."""

    content: bytes | Iterable[bytes]
    type: str = "text/plain; charset=utf-8"
    status: HTTPStatus = HTTPStatus.OK
    headers: Mapping[str, str] = {}


class Request(NamedTuple):
    """The parts of an HTTP request that a route can use."""

    name: str
    """What follows ACTIVE in the path."""
    accept: str


Route = Callable[[Request], Answer]


class Server(ThreadingHTTPServer):
    """An HTTP or HTTPS server. The constructor starts listening, and raises OSError if it cannot."""

    daemon_threads = True
    request_queue_size = BACKLOG

    def __init__(
        self,
        address: str,
        port: int,
        routes: Mapping[str, Route],
        context: ssl.SSLContext | None = None,
        names: Sequence[str] = (),
    ) -> None:
        """`names` are the host names to accept in addition to this machine's own."""
        [(self.address_family, _, _, _, place), *_] = socket.getaddrinfo(
            address, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
        self.routes = routes
        self._context = context
        self._names = names
        self._free = threading.BoundedSemaphore(CONNECTIONS_MAX)
        super().__init__((str(place[0]), port), Handler)
        self.is_loopback = ipaddress.ip_address(self._host.partition("%")[0]).is_loopback

    def server_bind(self) -> None:
        """Bind the socket without the DNS lookup that HTTPServer.server_bind() makes."""
        socket.socket.setsockopt(self.socket, socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)
        self.server_address = self.socket.getsockname()
        self._host, self.server_port = self.socket.getsockname()[:2]

    @property
    def url(self) -> str:
        """The URL of the status page."""
        host = f"[{self._host}]" if ":" in self._host else self._host
        return f"http{'s' if self._context else ''}://{host}:{self.server_port}/"

    @cached_property
    def names(self) -> frozenset[str]:
        """The accepted host names: this machine's and those given with --name. May query DNS."""
        own = () if self.is_loopback else (socket.gethostname(), socket.getfqdn())
        return frozenset(name.lower().rstrip(".") for name in ("localhost", *own, *self._names))

    def process_request(self, request: socket.socket, client_address: object) -> None:  # type: ignore[override]
        """Handle the connection in a new thread, or close it if CONNECTIONS_MAX is reached."""
        if self._free.acquire(blocking=False):
            super().process_request(request, client_address)
        else:
            self.shutdown_request(request)

    def process_request_thread(self, request: socket.socket, client_address: object) -> None:  # type: ignore[override]
        """Do the TLS handshake in the connection's thread, so it blocks no other client, then serve."""
        try:
            request.settimeout(TIMEOUT)
            if self._context is not None:
                request = self._context.wrap_socket(request, server_side=True)
            super().process_request_thread(request, client_address)
        except OSError:
            self.shutdown_request(request)
        finally:
            self._free.release()

    def handle_error(self, request: object, client_address: object) -> None:
        """Report an exception, unless it is an OSError caused by a client that disconnected."""
        if not isinstance(sys.exc_info()[1], OSError):
            super().handle_error(request, client_address)  # type: ignore[arg-type]


class Handler(BaseHTTPRequestHandler):
    """Handles one HTTP request."""

    server: Server
    server_version = "aisexec-exporter"
    sys_version = ""
    timeout = TIMEOUT

    def do_HEAD(self) -> None:
        """Answer like GET without a body. Proxies and health checks use HEAD."""
        self.do_GET()

    def do_OPTIONS(self) -> None:
        """Answer like GET. HAProxy's checks use OPTIONS by default."""
        self.do_GET()

    def do_GET(self) -> None:
        """Check the host name and call the route for the path."""
        whole = self.path.partition("?")[0]
        path = ACTIVE if whole.startswith(ACTIVE) else whole
        answer = self.server.routes.get(path)
        if answer is None:
            text = b"Not found. aisexec-exporter(8) lists the paths.\n"
            self._send(Answer(text, status=HTTPStatus.NOT_FOUND))
        elif not self._has_known_host(path):
            text = (
                b"Unknown host name, refused to prevent DNS rebinding. Use localhost or an IP address,\nor"
                b" start aisexec-exporter with --name HOST to accept this name.\n"
            )
            self._send(Answer(text, status=HTTPStatus.FORBIDDEN))
        else:
            self._send(answer(Request(unquote(whole.removeprefix(path)), self.headers.get("Accept", ""))))

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """Refuse a request without quoting it, because a load balancer may look for the word "active"."""
        super().send_error(code)

    def _has_known_host(self, path: str) -> bool:
        """Return True if the Host header is acceptable. This check prevents DNS rebinding attacks."""
        if path in (METRICS, ACTIVE) and not self.server.is_loopback:
            return True  # Prometheus and load balancers may use any name
        try:
            host = (urlsplit(f"//{self.headers.get('Host', 'localhost')}").hostname or "").rstrip(".")
        except ValueError:
            return False
        return _is_address(host) or host in self.server.names

    def _send(self, answer: Answer) -> None:
        self.send_response(answer.status)
        self.send_header("Content-Type", answer.type)
        self.send_header("X-Content-Type-Options", "nosniff")
        self.send_header("Cache-Control", "no-store")
        for name, value in answer.headers.items():
            self.send_header(name, value)
        if isinstance(answer.content, bytes):
            self.send_header("Content-Length", str(len(answer.content)))
        self.end_headers()
        if self.command == "HEAD":
            return
        for part in [answer.content] if isinstance(answer.content, bytes) else answer.content:
            self.wfile.write(part)

    def log_message(self, format: str, *arguments: object) -> None:
        """Suppress the access log, which would get a line for every scrape."""


def _is_address(host: str) -> bool:
    try:
        return bool(ipaddress.ip_address(host))
    except ValueError:
        return False
