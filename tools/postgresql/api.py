"""A client for Patroni's REST API that starts faster than `http.client`."""

import _socket

GATEWAY_ADVICE = "check that aisexec-gateway is running"
RESPONSE_BYTES_MAX = 1 << 20
RECEIVE_SIZE = 1 << 14
RESPONSE_TIMEOUT = 10.0

RETRY_INTERVAL = 0.5
RETRY_TIME = 3.0
"""The seconds for which a check repeats a request whose bad answer may come from a step of the wall clock.

Patroni's next loop corrects that answer. Two checks in a row, as `fall = 2` demands, outlast a `loop_wait`
of 5 s.
"""


class UsageError(Exception):
    """The arguments are invalid."""


def get(url: str, path: str, *, has_timeout: bool = True) -> tuple[int, bytes]:
    """Return the status and the body of Patroni's response.

    The URL's scheme is only tried first, because Patroni and amf.conf cannot change to TLS at once.
    """
    scheme, _, address = url.rstrip("/").partition("://")
    host, _, port = address.rpartition(":")
    if scheme not in ("http", "https") or not host or not port.isdecimal() or int(port[:6]) > 65535:
        raise UsageError(f"{url!r} is not a URL with a port")
    timeout = RESPONSE_TIMEOUT if has_timeout else None
    try:
        return _request(host, int(port), path, timeout, uses_tls=scheme == "https")
    except (ConnectionRefusedError, TimeoutError):
        raise
    except OSError as error:
        try:
            return _request(host, int(port), path, timeout, uses_tls=scheme != "https")
        except OSError:
            raise error from None


def _request(host: str, port: int, path: str, timeout: float | None, *, uses_tls: bool) -> tuple[int, bytes]:
    connection = _socket.socket(_socket.AF_INET6 if ":" in host else _socket.AF_INET)
    try:
        connection.settimeout(timeout)
        connection.connect((host.strip("[]"), port))
        if uses_tls:
            connection = _with_tls(connection)
        connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        response = b""
        while received := connection.recv(RECEIVE_SIZE):
            response += received
            if len(response) > RESPONSE_BYTES_MAX:
                raise OSError("the response is too long")
    finally:
        connection.close()
    if not (response.startswith(b"HTTP/1.") and response[9:12].isdigit()):
        raise OSError("the response is not HTTP")
    return int(response[9:12]), response.partition(b"\r\n\r\n")[2]


def _with_tls(connection: _socket.socket) -> _socket.socket:
    """Start TLS without verification: no secret is sent, and certificates rarely name a loopback address."""
    import socket
    import ssl

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    plain = socket.socket(fileno=connection.detach())
    plain.settimeout(connection.gettimeout())
    return context.wrap_socket(plain)
