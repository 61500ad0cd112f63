"""aisexec-pgcheck: the checks of the PostgreSQL recipes.

Each check returns its problem, or "" if it passes. A problem has no changing numbers, because the cluster
multicasts each new text. The cluster also enforces the timeout.

`alive` and `leader` run every second or two, so they import nothing that loads `re`, `enum` or `typing`.
"""

import _socket
import sys

USAGE = """\
usage: aisexec-pgcheck alive URL                    fail if Patroni hangs
       aisexec-pgcheck leader URL                   fail unless this node is Patroni's primary
       aisexec-pgcheck standby DIRECTORY [URL]      fail unless this node's PostgreSQL could take over

URL is the local Patroni's REST API, such as http://127.0.0.1:8008. DIRECTORY is PostgreSQL's data directory.\
"""

RESPONSE_BYTES_MAX = 1 << 20


class UsageError(Exception):
    """The arguments are invalid."""


def get(url: str, path: str) -> tuple[int, bytes]:
    """Return the status and the body of Patroni's response."""
    scheme, _, address = url.rstrip("/").partition("://")
    host, _, port = address.rpartition(":")
    if scheme not in ("http", "https") or not host or not port.isdecimal() or int(port[:6]) > 65535:
        raise UsageError(f"{url!r} is not a URL with a port")
    connection = _socket.socket(_socket.AF_INET6 if ":" in host else _socket.AF_INET)
    try:
        connection.connect((host.strip("[]"), int(port)))
        if scheme == "https":
            connection = _with_tls(connection)
        connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        response = b""
        while received := connection.recv(RESPONSE_BYTES_MAX):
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
    return context.wrap_socket(socket.socket(fileno=connection.detach()))


def alive(url: str) -> str:
    """Check for a hang. A failure ends the database, so only silence and Patroni's own verdict count."""
    try:
        status, _ = get(url, "/liveness")
    except OSError:
        # Patroni opens its port only when it has reached the store. systemd reports an exit, and `leader`
        # reports a wrong URL.
        return ""
    return "Patroni's main loop hangs" if status == 503 else ""


def leader(url: str) -> str:
    """Check that Patroni holds the leader key, which it does before the promotion, and has promoted."""
    status, body = get(url, "/primary")
    if status != 200:
        return "Patroni is not the leader"
    is_promoted = b'"role": "primary"' in body or b'"role": "master"' in body
    return "" if is_promoted else "Patroni has not promoted PostgreSQL yet"


def candidate(url: str) -> str:
    """Check that Patroni would promote this node."""
    import json

    try:
        member = dict(json.loads(get(url, "/patroni")[1]))
    except (ValueError, TypeError):
        raise OSError("the response is not Patroni's") from None
    if member.get("role") in ("primary", "master"):
        return ""
    if member.get("pause"):
        return "Patroni is paused; run patronictl resume"
    # Patroni can choose a synchronous standby that it would never promote.
    tags = member.get("tags", {})
    if tags.get("nofailover", str(tags.get("failover_priority")) == "0"):
        return "Patroni's tags forbid a failover to this node"
    is_recorded = member.get("sync_standby") or member.get("quorum_standby")
    return "" if is_recorded else "Patroni has not recorded this standby as synchronous"


def _run(arguments: list[str]) -> str:
    match arguments:
        case ["alive", url]:
            return alive(url)
        case ["leader", url]:
            return leader(url)
        case ["standby", directory, *urls] if len(urls) <= 1:
            from aisexec_tools.postgresql.standby import standby

            return standby(directory) or (candidate(urls[0]) if urls else "")
    raise UsageError("invalid arguments")


def main(arguments: list[str]) -> int:
    if "-h" in arguments or "--help" in arguments:
        print(USAGE)
        return 0
    try:
        problem = _run(arguments)
    except UsageError as error:
        print(f"{USAGE}\naisexec-pgcheck: {error}", file=sys.stderr)
        return 2
    except OSError as error:
        problem = f"cannot ask Patroni at {arguments[-1]}: {error.strerror or error}"
    if problem:
        print(problem)
    return 1 if problem else 0
