"""Posts an alert to a webhook. Only the notifier process imports this module.

A post is retried after a connection failure, status 408 or 429, or a server error other than 501 and 505. A
`Retry-After` header can extend the alert's timeout by up to 120 s.
"""

from __future__ import annotations

import encodings.idna  # noqa: F401  # the resolver would import it after the change of user
import re
import signal
import ssl
import time
import urllib.request
from base64 import b64encode
from email.utils import mktime_tz, parsedate_tz
from http import HTTPStatus
from http.client import HTTPException, InvalidURL
from typing import Final, NamedTuple
from urllib.error import URLError
from urllib.parse import unquote_to_bytes, urlsplit

from aisexec_guard.protocol import RETRY_AFTER_MAX, Notification

TRY_LATER: Final = frozenset({408, 429, *range(500, 600)}) - {501, 505}
"""The statuses after which the same request may succeed."""

RETRY_DELAY: Final = 0.5
"""The seconds before the second attempt. The delay doubles after each one."""

TIME_SHARE: Final = 0.9
"""The part of the timeout that attempts may use. The rest is for reporting why they have failed."""

_TUNNEL_REFUSED: Final = re.compile(r"Tunnel connection failed: (\d{3})")
"""http.client has a proxy's status only in the text of an OSError."""


class _Outcome(NamedTuple):
    problem: str
    may_repeat: bool = False
    retry_after: float = 0.0


def post(notification: Notification) -> str:
    """Post the body, and return why that has failed or "".

    A server that fails may have processed the request. It is repeated anyway, because a loss is worse.
    """
    deadline, delay = time.monotonic() + TIME_SHARE * notification.timeout, RETRY_DELAY
    allowance = RETRY_AFTER_MAX
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    while True:
        left = max(0.01, deadline - time.monotonic())
        # The socket's timeout limits neither the resolver nor a server that answers byte by byte.
        signal.setitimer(signal.ITIMER_REAL, left + (1 - TIME_SHARE) * notification.timeout)
        problem, may_repeat, retry_after = _attempt(notification, left)
        signal.setitimer(signal.ITIMER_REAL, 0)
        if not may_repeat:
            return problem
        granted, pause = min(retry_after, allowance), max(retry_after, delay)
        deadline, allowance = deadline + granted, allowance - granted
        if time.monotonic() + pause >= deadline:
            limit = f", and asks to wait longer than RETRY_AFTER_MAX ({RETRY_AFTER_MAX:.0f} s)"
            return problem + (limit if granted < retry_after else "")
        time.sleep(pause)
        delay *= 2


def _attempt(notification: Notification, timeout: float) -> _Outcome:
    # Without a redirect handler, the headers never reach another server.
    opener, library = urllib.request.OpenerDirector(), urllib.request
    for handler in (library.ProxyHandler, library.HTTPHandler, library.HTTPSHandler, library.UnknownHandler):
        opener.add_handler(handler())
    try:
        with opener.open(_request(notification), timeout=timeout) as response:
            status, retry_after = response.status, response.headers.get("Retry-After", "")
    except URLError as error:  # the request has not been sent completely
        if isinstance(error.reason, ssl.SSLCertVerificationError):
            return _Outcome(f"the webhook's certificate is not trusted (error {error.reason.verify_code})")
        if refused := _TUNNEL_REFUSED.match(str(error.reason)):
            return _refusal("proxy", int(refused[1]))
        return _Outcome(f"cannot reach the webhook: {_describe(error.reason)}", True)
    except (ValueError, InvalidURL):
        return _Outcome("the URL of the webhook or of its proxy is not valid")
    except (OSError, HTTPException) as error:
        return _Outcome(f"the webhook did not answer: {_describe(error)}", True)
    return _Outcome("") if 200 <= status < 300 else _refusal("webhook", status, _seconds(retry_after))


def _refusal(who: str, status: int, retry_after: float = 0.0) -> _Outcome:
    if status == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
        return _Outcome(f"the proxy answered with status {status}; check the user and password in its URL")
    return _Outcome(f"the {who} answered with status {status}", status in TRY_LATER, retry_after)


def _seconds(retry_after: str) -> float:
    """Return the wait that a Retry-After header asks for, in seconds or as a date. It is 0 if malformed."""
    if re.fullmatch(r"[0-9]+(\.[0-9]+)?", retry_after.strip()):
        return float(retry_after)
    try:
        date = parsedate_tz(retry_after)
        return max(0.0, mktime_tz(date) - time.time()) if date else 0.0
    except (ValueError, OverflowError):
        return 0.0


def _request(notification: Notification) -> urllib.request.Request:
    parts = urlsplit(notification.url)
    login, _, host = parts.netloc.rpartition("@")
    headers = {"Content-Type": "application/json", "User-Agent": "aisexec"}
    if login:
        credentials = unquote_to_bytes(login if ":" in login else f"{login}:")
        headers["Authorization"] = f"Basic {b64encode(credentials).decode()}"
    url = parts._replace(netloc=host).geturl()
    return urllib.request.Request(url, notification.body.encode(), headers | notification.headers)


def _describe(error: object) -> str:
    """Describe an error without its message, which may quote the URL."""
    if isinstance(error, TimeoutError):
        return "timed out"
    if isinstance(error, ssl.SSLError):
        return f"TLS error {error.reason}"
    return getattr(error, "strerror", None) or type(error).__name__
