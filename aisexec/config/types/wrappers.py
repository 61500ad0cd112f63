"""The shell scripts that wrap commands, and their removal from what an operator reads."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import META
from aisexec_guard.protocol import KILL_UNIT as KILL_UNIT

UNLESS_MISSING: Final = ("/bin/sh", "-c", '"$@" || { status=$?; [ $status = 5 ] || exit $status; }', "sh")
"""A prefix for a command that stops a unit. systemctl exits with 5 only if the unit neither exists nor runs,
and such a unit counts as stopped.
"""

STOP_REPLICA: Final = (
    "/bin/sh",
    "-c",
    f'"$0" "$1" && exit; failure=$?; {META}name=monitor "$0" monitor;'
    f' case $? in 8|9|191) {META}name=demote "$0" demote; exec "$0" "$1";; esac; exit $failure',
)
"""A prefix for the command that stops a replica. It demotes a promoted one that the agent refuses to stop.

The guard stops a primary by itself when the lease expires. It tries the stop first, because a demotion may
restart the database, and all actions share the stop timeout for which the other nodes wait.
"""

_PING_IN_TURN: Final = """\
command -v ping >/dev/null || { echo "ping is not installed"; exit 127; }
for host; do ping -n -c1 -W1 "$host" >/dev/null 2>&1 && exit 0; done
echo "no answer from $*"; exit 1
"""
PING: Final = ("/bin/sh", "-c", _PING_IN_TURN, "node_check")
"""A prefix for the hosts of a `ping` check. It is part of the configuration digest, so it must not change.

The daemon runs it only if guard/pinger.py cannot run.
"""

DRAIN: Final = ("/bin/sh", "-c", '[ ! -e "$1" ] || { echo "$1 exists"; exit 1; }', "node_check")
"""A prefix for the file of a `drain` check. It is part of the configuration digest, so it must not change.

The daemon recognises such a check by this prefix.
"""

_ASK_URL_ONCE: Final = """\
import base64, http.client, sys, urllib.parse as parse
url = parse.urlsplit(sys.argv[1] if sys.argv[1:] else input())
server = http.client.HTTPConnection(url.hostname, url.port or 80)
server.connect()
if url.scheme == "http":
    login = base64.b64encode(parse.unquote_to_bytes(f"{url.username}:{url.password or ''}"))
    headers = {"Authorization": b"Basic " + login} if "@" in url.netloc else {}
    server.request("GET", url.path + "?" * bool(url.query) + url.query, headers=headers)
    status = server.getresponse().status
    sys.exit(f"the server answered with status {status}" if status >= 400 else 0)
"""
ASK_URL: Final = ("python3", "-I", "-S", "-c", _ASK_URL_ONCE)
"""A prefix for the URL of a check. It is part of the configuration digest, so it must not change.

It only marks the check, and is never run. The name for the Host header, if the check has one, precedes the
URL in the same argument, with a space. Release 2.1.0 then tests only the connection.
"""

_ASK_WITHOUT_AISEXEC: Final = """\
import sys, time
timeout_at = time.monotonic() + float(sys.argv[1])
import base64, http.client, signal, urllib.parse as parse
name, _, text = input().rpartition(" ")
url = parse.urlsplit(text)
port = url.port or (443 if url.scheme == "https" else 80)
headers = {"Host": name or url.netloc.rpartition("@")[2]}
if "@" in url.netloc:
    login = parse.unquote_to_bytes(f"{url.username}:{url.password or ''}")
    headers["Authorization"] = b"Basic " + base64.b64encode(login)
def get(host, path):
    server = http.client.HTTPConnection(host, port)
    server.connect()
    if url.scheme == "tcp":
        sys.exit()
    host = server.sock.getpeername()[0]
    if url.scheme == "https":
        tls = http.client.ssl._create_unverified_context()
        server.sock = tls.wrap_socket(server.sock, server_hostname=name or url.hostname)
    server.request("GET", path + "?" * bool(url.query) + url.query, headers=headers)
    return host, server.getresponse()
host, answer = get(url.hostname, url.path)
problem = f"the server answered with status {answer.status}" * (answer.status >= 400)
def allow(seconds, on_expiry):
    signal.signal(signal.SIGALRM, on_expiry)
    signal.setitimer(signal.ITIMER_REAL, max(0.001, seconds))
left = timeout_at - time.monotonic()
try:
    try:
        allow(left / (20 if answer.status // 100 == 3 else 3), signal.default_int_handler)
        answer.read(1 << 24)
    except (Exception, KeyboardInterrupt):
        pass
    allow(timeout_at - left * 2 / 3 - time.monotonic(), lambda *_: sys.exit(problem or 0))
    answer.close()
    path = url.path[:-1] if url.path.endswith("/") else url.path + "/"
    to = parse.urlsplit(parse.urljoin(text, answer.getheader("Location", "")))
    is_here = to.hostname in (name.lower(), url.hostname) and to.port in (None, port)
    if answer.status // 100 == 3 and is_here and (to.scheme, to[2:4]) == (url.scheme, (path, url.query)):
        answer = get(host, path or "/")[1]
        problem = f"the server answered with status {answer.status}" * (answer.status >= 500)
        answer.read(1 << 24)
finally:
    signal.setitimer(signal.ITIMER_REAL, 0)
    sys.exit(problem or 0)
"""
URL_CHECKER_FALLBACK: Final = ("python3", "-I", "-S", "-c", _ASK_WITHOUT_AISEXEC)
"""Runs where guard/url_checker.py cannot, with the same argument and input."""


def url_of(argv: tuple[str, ...]) -> str:
    """Return the URL of a check, or "" if the check is a command."""
    return argv[-1].rpartition(" ")[2] if argv[:-1] == ASK_URL else ""


_SHOWN_AS: Final = {KILL_UNIT: "systemctl stop ", UNLESS_MISSING: "", STOP_REPLICA: ""}


def without_wrappers(text: str) -> str:
    """Return a text from the guard, which quotes whole command lines, with only the wrapped commands.

    The daemon does this, because the guard may be of an older release.
    """
    for wrapper, shown in _SHOWN_AS.items():
        text = text.replace(" ".join(wrapper) + " ", shown)
    return text
