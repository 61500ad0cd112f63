"""The program of a check that is a URL. It reads the URL from its input, where no other user sees it.

The guard enforces the timeout by killing this process, so a lookup or a connection that hangs leaves nothing
behind. A slow test prints what it waits for, which then explains the timeout. No output has the URL's login
or query, or any text from the server.

The first status decides within the timeout. Reading the body and following a redirect get only a share of
the time that is then left, and running out of it fails no test.

It must start quickly and stay small, so only https:// imports anything that loads `re`, `enum` or `typing`.
"""

import _socket
import _thread
import os
import select
import sys
import time

from aisexec_guard.repeating import repeat

TYPE_CHECKING = False
if TYPE_CHECKING:
    import ssl

Address = tuple[int, tuple[object, ...]]
"""An address family, and an address in it."""

ADDRESSES_MAX = 16
"""The most addresses of a name that are tried."""
NEXT_ADDRESS_DELAY = 0.25
"""The seconds after which the next address is tried as well, as in RFC 8305."""
HEADERS_MAX = 64 * 1024
"""The most bytes in the headers of an answer, together with those of its interim answers."""
BODY_MAX = 16 * 1024 * 1024
"""The most bytes of a body that are read. Servers log an error if a client leaves it unread."""
EXTRA_TIME_SHARE = 1 / 3
"""The share of the remaining time for bodies and a redirect. Under an old guard, half may be used up."""
REDIRECT_BODY_SHARE = 1 / 20
"""The share for a redirect's body. It is smaller, so that time is left to follow the redirect."""
LAST_CHUNK = b"\r\n0\r\n\r\n"
SHOWN_MAX = 120
"""The most characters of the URL in a problem, which the daemon must not have to shorten."""
PROGRESS_INTERVAL = 0.02


class CheckError(Exception):
    """The test has failed. The text completes a sentence that begins with the URL."""


class UrlChecker:
    """Tests a URL that the parser of amf.conf has accepted. Each test looks the host up again."""

    def __init__(self, check: str, timeout: float) -> None:
        """`check` is the URL, which a name for the Host header and a space may precede."""
        name, _, url = check.rpartition(" ")
        scheme, _, rest = url.partition("://")
        login, _, rest = rest.rpartition("@")
        authority, slash, target = rest.partition("/")
        has_port = ":" in authority.rpartition("]")[2]
        default_port = "443" if scheme == "https" else "80"
        host, port = authority.rsplit(":", 1) if has_port else (authority, default_port)
        self._host, self._port = host.strip("[]").encode(), int(port)
        self._shown = f"{scheme}://{rest.partition('?')[0]}"[:SHOWN_MAX]
        self._target = slash + target
        """The path and the query, or "" for tcp://."""
        self._headers = _headers(name or authority, login)
        self._tls = _tls_context() if scheme == "https" else None
        self._tls_name = (name or host).strip("[].").encode()
        servers = [name or authority, f"{name or host}:{port}"] + [name or host] * (port == default_port)
        self._origins = ["", *(f"{scheme}://{server}".lower() for server in servers)]
        """What may precede the path in a redirect that stays on this server."""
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
        timeout_at = time.monotonic() + self._timeout
        self._awaited = "its address from the name service"
        found = _socket.getaddrinfo(self._host, self._port, 0, _socket.SOCK_STREAM)
        self._awaited = "a connection"
        connection, address = _connect([(one[0], one[4]) for one in found[:ADDRESSES_MAX]])
        if not self._target:
            connection.close()
            return
        status, location, deadline = self._get(connection, self._target, timeout_at, None)
        if not 200 <= status <= 399:
            raise CheckError(f"answered with status {status}")
        if status >= 300 and (target := self._target_to_follow(location)):
            try:
                status = self._get(_connect([address], deadline)[0], target, timeout_at, deadline)[0]
            except (OSError, CheckError):  # the server has answered once, so only a clear error counts
                return
            if status >= 500:
                change = "with" if len(target) > len(self._target) else "without"
                raise CheckError(f"redirected to its path {change} a final /, which has status {status}")

    def _get(
        self, connection: _socket.socket, target: str, timeout_at: float, deadline: float | None
    ) -> tuple[int, str, float]:
        """Send a request and close the connection. Return the status, the Location and the deadline."""
        try:
            if self._tls is not None:
                self._awaited = "a TLS session"
                connection.settimeout(_time_left(deadline))
                connection = self._tls.wrap_socket(connection, server_hostname=self._tls_name)  # type: ignore[arg-type]
            self._awaited = "an answer"
            connection.settimeout(_time_left(deadline))
            connection.sendall(f"GET {target} HTTP/1.1\r\n{self._headers}".encode())
            status, head, body = _read_head(connection, deadline)
            now = time.monotonic()
            remaining = timeout_at - now
            deadline = deadline or now + remaining * EXTRA_TIME_SHARE
            body_deadline = now + remaining * REDIRECT_BODY_SHARE if 300 <= status <= 399 else deadline
            if status not in (204, 304):
                _discard_body(connection, head, body, min(deadline, body_deadline))
            return status, _header(head, "location"), deadline
        finally:
            connection.close()

    def _target_to_follow(self, location: str) -> str:
        """Return the target of a redirect that only adds or removes the path's final slash, or else ""."""
        path, mark, query = self._target.partition("?")
        other = path[:-1] if path.endswith("/") else f"{path}/"
        target = other + mark + query
        is_absolute = location.endswith(target) and location.removesuffix(target).lower() in self._origins
        is_relative = not path.endswith("/") and location == target[path.rindex("/") + 1 :]
        return target if other and (is_absolute or is_relative) else ""


def _tls_context() -> "ssl.SSLContext":
    import ssl

    # The check asks whether this server answers. An expired certificate would fail it on every node.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _headers(host: str, login: str) -> str:
    lines = [f"Host: {host}", "User-Agent: aisexec", "Accept: */*"]
    if login:
        plain, *escaped = (login if ":" in login else f"{login}:").split("%")
        decoded = plain.encode() + b"".join(bytes.fromhex(part[:2]) + part[2:].encode() for part in escaped)
        lines.append(f"Authorization: Basic {_base64(decoded)}")
    return "\r\n".join([*lines, "Connection: close", "", ""])


def _base64(data: bytes) -> str:
    """Encode without binascii, which would load zlib into every check's process."""
    digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
    bits = "".join(f"{byte:08b}" for byte in data)
    text = "".join(digits[int(bits[at : at + 6].ljust(6, "0"), 2)] for at in range(0, len(bits), 6))
    return text + "=" * (-len(text) % 4)


def _time_left(deadline: float | None) -> float | None:
    """Return the timeout for the next wait. Raises TimeoutError after the deadline."""
    if deadline is None:
        return None
    if (left := deadline - time.monotonic()) <= 0:
        raise TimeoutError
    return left


def _connect(addresses: list[Address], deadline: float | None = None) -> tuple[_socket.socket, Address]:
    """Return a connection to the first address that accepts one, and that address. Raises OSError."""
    attempts: dict[int, tuple[_socket.socket, Address]] = {}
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
                attempts[attempt.fileno()] = attempt, (family, address)
            wait = NEXT_ADDRESS_DELAY if addresses else _time_left(deadline)
            for fd in select.select([], list(attempts), [], wait)[1]:
                if not (code := attempts[fd][0].getsockopt(_socket.SOL_SOCKET, _socket.SO_ERROR)):
                    return attempts.pop(fd)
                errors.append(OSError(code, os.strerror(code)))
                attempts.pop(fd)[0].close()
    finally:
        for attempt, _ in attempts.values():
            attempt.close()
    # A refusal says more than the error of an address family that this node does not use.
    raise max(errors, key=lambda error: (isinstance(error, ConnectionError), error.errno))


def _read_head(connection: _socket.socket, deadline: float | None) -> tuple[int, str, bytes]:
    """Read the headers of the final answer. Return its status, its headers and the bytes read beyond them."""
    unread, size = b"", 0
    while True:
        head, is_complete, rest = min(unread.partition(b"\n\n"), unread.partition(b"\n\r\n"))
        code = b"".join(head.split(None, 2)[1:2])
        is_malformed = is_complete and not (len(code) == 3 and code.isdigit())
        if is_malformed or not b"HTTP/".startswith(unread.lstrip(b"\r")[:5]):
            raise CheckError("answered with something other than HTTP")
        if is_complete and (code == b"101" or not code.startswith(b"1")):
            return int(code), head.decode("latin-1"), rest
        if is_complete:
            unread = rest
        elif size >= HEADERS_MAX:
            raise CheckError(f"sent more than HEADERS_MAX ({HEADERS_MAX} bytes) of headers")
        elif data := _receive(connection, HEADERS_MAX - size, deadline):
            unread += data
            size += len(data)
        else:
            raise CheckError("closed the connection without a complete answer")


def _header(head: str, name: str) -> str:
    fields = (line.partition(":") for line in head.split("\n"))
    return next((value.strip() for key, _, value in fields if key.lower() == name), "")


def _receive(connection: _socket.socket, most: int, deadline: float | None) -> bytes:
    connection.settimeout(_time_left(deadline))
    return connection.recv(most)


def _discard_body(connection: _socket.socket, head: str, start: bytes, deadline: float) -> None:
    """Read the rest of a body. Data that looks like the last chunk only ends the reading early."""
    length = _header(head, "content-length")[:20]
    left = min(int(length) if length.isdecimal() else BODY_MAX, BODY_MAX) - len(start)
    is_chunked = _header(head, "transfer-encoding").lower().endswith("chunked")
    tail = b"\r\n" + start
    try:
        while left > 0 and not (is_chunked and tail.endswith(LAST_CHUNK)):
            if not (data := _receive(connection, HEADERS_MAX, deadline)):
                return
            left -= len(data)
            tail = tail[-len(LAST_CHUNK) :] + data[-len(LAST_CHUNK) :]
    except OSError:  # the status has decided
        pass


def main() -> None:
    problem = repeat(UrlChecker(sys.stdin.read(), float(sys.argv[1])).test)
    os.write(1, problem.encode())
    sys.exit(1 if problem else 0)
