"""aisexec-pgcheck: the checks of the PostgreSQL recipes.

Each check returns its problem, or "" if it passes. A problem has no changing numbers, because the cluster
multicasts each new text. The cluster also enforces the timeout.

`alive` and `leader` must start quickly, so they import nothing that loads `re`, `enum` or `typing`.
"""

import sys
import time

from aisexec_guard.repeating import repeat
from aisexec_tools.postgresql.api import GATEWAY_ADVICE, RETRY_INTERVAL, RETRY_TIME, UsageError, get

USAGE = """\
usage: aisexec-pgcheck alive URL                    fail if Patroni hangs
       aisexec-pgcheck leader URL                   fail unless this node is Patroni's primary
       aisexec-pgcheck standby DIRECTORY [URL]      fail unless this node's PostgreSQL could take over
       aisexec-pgcheck --version                    print the version

URL is the local Patroni's REST API, such as http://127.0.0.1:8008. DIRECTORY is PostgreSQL's data directory.\
"""

RUNNING_PRIMARY = b'"role": "primary"', b'"state": "running"'


def _get_with_retries(url: str, path: str, *signs: bytes, has_timeout: bool = True) -> tuple[int, bytes]:
    """Repeat a request for up to RETRY_TIME while the status is 503 and the body contains all `signs`."""
    deadline = time.monotonic() + RETRY_TIME
    while True:
        status, body = get(url, path, has_timeout=has_timeout)
        if status != 503 or not all(sign in body for sign in signs) or time.monotonic() >= deadline:
            return status, body
        time.sleep(RETRY_INTERVAL)


def alive(url: str) -> str:
    """Check for a hang. A failure ends the database, so only silence and Patroni's own verdict count."""
    try:
        status, _ = _get_with_retries(url, "/liveness", has_timeout=False)
    except OSError:
        # Patroni opens its port only when it has reached the store. systemd reports an exit, and `leader`
        # reports a wrong URL.
        return ""
    return "Patroni's main loop hangs" if status == 503 else ""


def leader(url: str) -> str:
    """Check that Patroni holds the leader key, which it does before the promotion, and has promoted."""
    # After a clock step, a running primary believes that its key has expired, and knows no other leader.
    status, body = _get_with_retries(url, "/primary", *RUNNING_PRIMARY, b'"cluster_unlocked": true')
    if status != 200:
        return "Patroni is not the leader"
    is_promoted = b'"role": "primary"' in body or b'"role": "master"' in body
    return "" if is_promoted else "Patroni has not promoted PostgreSQL yet"


def _is_leader(url: str) -> bool:
    """Return True if Patroni runs the primary here, so that `standby` need not start psql."""
    try:
        status, body = get(url, "/primary")
    except TimeoutError:
        raise
    except OSError:
        return False
    return status == 200 and all(sign in body for sign in RUNNING_PRIMARY)


def _run(arguments: list[str]) -> str:
    match arguments:
        case ["alive", url]:
            return alive(url)
        case ["leader", url]:
            return leader(url)
        case ["standby", directory]:
            from aisexec_tools.postgresql.standby import standby

            return standby(directory)
        case ["standby", directory, url]:
            if _is_leader(url):
                return ""
            from aisexec_tools.postgresql.candidate import candidate

            return candidate(directory, url)
    raise UsageError("invalid arguments")


def _test(arguments: list[str]) -> str:
    try:
        return _run(arguments)
    except ConnectionRefusedError:
        return f"Patroni does not listen at {arguments[-1]}; if it has started, {GATEWAY_ADVICE}"
    except OSError as error:
        return f"cannot ask Patroni at {arguments[-1]}: {error.strerror or error}"


def main(arguments: list[str]) -> int:
    if "-h" in arguments or "--help" in arguments:
        print(USAGE)
        return 0
    if arguments == ["--version"]:
        from aisexec.version import VERSION

        print(f"aisexec-pgcheck {VERSION}")
        return 0
    try:
        problem = repeat(lambda: _test(arguments))
    except UsageError as error:
        print(f"{USAGE}\naisexec-pgcheck: {error}", file=sys.stderr)
        return 2
    if problem:
        print(problem)
    return 1 if problem else 0
