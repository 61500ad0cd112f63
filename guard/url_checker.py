"""The program of a check that is a URL. It reads the URL from its input, where no other user sees it.

The guard enforces the timeout by killing this process, so a lookup or a connection that hangs leaves nothing
behind. A slow test prints what it waits for, which then explains the timeout. No output has the URL's login
or query, or any text from the server.

It must start quickly and stay small, so it imports nothing that loads `re`, `enum` or `typing`.
"""

import _socket
import _thread
import os
import select
import sys
import time
from binascii import b2a_base64

from aisexec_guard.repeating import repeat

ADDRESSES_MAX = 16
"""The most addresses of a name that are tried."""
NEXT_ADDRESS_DELAY = 0.25
"""The seconds after which the next address is tried as well, as in RFC 8305."""
HEADERS_MAX = 64 * 1024
"""The most bytes in the headers of an answer, together with those of its interim answers."""
BODY_TIME_MAX = 0.1
"""The most seconds for which a body is read. Servers log an error if a client leaves it unread."""
SHOWN_MAX = 120
"""The most characters of the URL in a problem, which the daemon must not have to shorten."""
PROGRESS_INTERVAL = 0.02


class CheckError(Exception):
    """The test has failed. The text completes a sentence that begins with the URL."""


class UrlChecker:
    """Tests a URL that the parser of amf.conf has accepted. Each test looks the host up again."""

    def __init__(self, url: str, timeout: float) -> None:
        scheme, _, rest = url.partition("://")
        login, _, rest = rest.rpartition("@")
        authority, _, target = rest.partition("/")
        has_port = ":" in authority.rpartition("]")[2]
        host, port = authority.rsplit(":", 1) if has_port else (authority, "80")
        self._host, self._port = host.strip("[]").encode(), int(port)
        self._shown = f"{scheme}://{rest.partition('?')[0]}"[:SHOWN_MAX]
        self._request = _request(authority, target, login) if scheme == "http" else b""
        self._timeout = timeout
        self._awaited = self._problem = ""

    def test(self) -> str:
        """Return "" if the test passes, and otherwise the problem."""
        running = _thread.allocate_lock()
        running.acquire()
        _thread.start_new_thread(self._test, (running,))  # the resolver blocks
        printed, wait = "", self._timeout / 2
        while not running.acquire(timeout=wait):
            if printed != self._awaited:
                printed = self._awaited
                os.write(1, f"{self._shown} was waiting for {printed}\n".encode())
            wait = PROGRESS_INTERVAL
        return self._problem

    def _test(self, running: _thread.LockType) -> None:
        try:
            self._ask()
            self._problem = ""
        except CheckError as error:
            self._problem = f"{self._shown} {error}"
        except OSError as error:
            self._problem = f"{self._shown} could not get {self._awaited}: {error.strerror}"
        running.release()

    def _ask(self) -> None:
        self._awaited = "its address from the name service"
        found = _socket.getaddrinfo(self._host, self._port, 0, _socket.SOCK_STREAM)
        self._awaited = "a connection"
        connection = _connect([(family, address) for family, _, _, _, address in found[:ADDRESSES_MAX]])
        try:
            if self._request:
                self._awaited = "an answer"
                connection.setblocking(True)
                connection.sendall(self._request)
                status = _read_status(connection)
                _discard_body(connection, min(BODY_TIME_MAX, self._timeout / 10))
                if not 200 <= status <= 399:
                    raise CheckError(f"answered with status {status}")
        finally:
            connection.close()


def _request(authority: str, target: str, login: str) -> bytes:
    lines = [f"GET /{target} HTTP/1.1", f"Host: {authority}", "User-Agent: aisexec", "Accept: */*"]
    if login:
        plain, *escaped = (login if ":" in login else f"{login}:").split("%")
        decoded = plain.encode() + b"".join(bytes.fromhex(part[:2]) + part[2:].encode() for part in escaped)
        lines.append(f"Authorization: Basic {b2a_base64(decoded, newline=False).decode()}")
    return "\r\n".join([*lines, "Connection: close", "", ""]).encode()


def _connect(addresses: "list[tuple[int, tuple[object, ...]]]") -> _socket.socket:
    """Return a connection to the first address that accepts one. Raises OSError if none does."""
    attempts: dict[int, _socket.socket] = {}
    errors = []
    try:
        while addresses or attempts:
            if addresses:
                family, address = addresses.pop(0)
                try:
                    attempt = _socket.socket(family, _socket.SOCK_STREAM | _socket.SOCK_NONBLOCK)
                    attempt.connect(address)
                except BlockingIOError:
                    pass
                except OSError as error:
                    errors.append(error)
                    continue
                attempts[attempt.fileno()] = attempt
            for fd in select.select([], list(attempts), [], NEXT_ADDRESS_DELAY if addresses else None)[1]:
                if not (code := attempts[fd].getsockopt(_socket.SOL_SOCKET, _socket.SO_ERROR)):
                    return attempts.pop(fd)
                errors.append(OSError(code, os.strerror(code)))
                attempts.pop(fd).close()
    finally:
        for attempt in attempts.values():
            attempt.close()
    # A refusal says more than the error of an address family that this node does not use.
    raise max(errors, key=lambda error: (isinstance(error, ConnectionError), error.errno))


def _read_status(connection: _socket.socket) -> int:
    """Read the headers of the final answer, and return its status."""
    unread, size = b"", 0
    while True:
        head, is_complete, rest = unread.partition(b"\n\n")
        code = b"".join(head.split(None, 2)[1:2])
        is_malformed = is_complete and not (len(code) == 3 and code.isdigit())
        if is_malformed or not b"HTTP/".startswith(unread[:5]):
            raise CheckError("answered with something other than HTTP")
        if is_complete and (code == b"101" or not code.startswith(b"1")):
            return int(code)
        if is_complete:
            unread = rest
        elif size >= HEADERS_MAX:
            raise CheckError(f"sent more than HEADERS_MAX ({HEADERS_MAX} bytes) of headers")
        elif data := connection.recv(HEADERS_MAX - size):
            unread += data.replace(b"\r", b"")
            size += len(data)
        else:
            raise CheckError("closed the connection without a complete answer")


def _discard_body(connection: _socket.socket, seconds: float) -> None:
    deadline = time.monotonic() + seconds
    try:
        while (left := deadline - time.monotonic()) > 0:
            connection.settimeout(left)
            if not connection.recv(HEADERS_MAX):
                return
    except OSError:  # the status has decided
        pass


def main() -> None:
    problem = repeat(UrlChecker(sys.stdin.read(), float(sys.argv[1])).test)
    os.write(1, problem.encode())
    sys.exit(1 if problem else 0)
