"""Posts an alert to a webhook. Only the notifier process imports this module."""

from __future__ import annotations

import encodings.idna  # noqa: F401  # the resolver would import it after the change of user
import ssl
import time
import urllib.request
from base64 import b64encode
from http import HTTPStatus
from http.client import HTTPException
from typing import Final
from urllib.error import URLError
from urllib.parse import unquote_to_bytes, urlsplit

from aisexec_guard.protocol import Notification

TRY_LATER: Final = (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE)
"""The statuses by which a server says that it has not processed the request."""

RETRY_DELAY: Final = 0.5
"""The seconds before the second attempt. The delay doubles after each one."""

TIME_SHARE: Final = 0.9
"""The part of the timeout that attempts may use. The rest is for reporting why they have failed."""


def post(notification: Notification) -> str:
    """Post the body, and return why that has failed or "".

    The request is repeated only if the server cannot have processed it, so that no alert arrives twice.
    """
    deadline, delay = time.monotonic() + TIME_SHARE * notification.timeout, RETRY_DELAY
    while True:
        problem, may_repeat = _attempt(notification, max(0.01, deadline - time.monotonic()))
        if not may_repeat or time.monotonic() + delay >= deadline:
            return problem
        time.sleep(delay)
        delay *= 2


def _attempt(notification: Notification, timeout: float) -> tuple[str, bool]:
    # Without a redirect handler, the headers never reach another server.
    opener, library = urllib.request.OpenerDirector(), urllib.request
    for handler in (library.ProxyHandler, library.HTTPHandler, library.HTTPSHandler, library.UnknownHandler):
        opener.add_handler(handler())
    try:
        with opener.open(_request(notification), timeout=timeout) as response:
            status = response.status
    except URLError as error:  # the request has not been sent completely
        if isinstance(error.reason, ssl.SSLCertVerificationError):
            return f"the webhook's certificate is not trusted (error {error.reason.verify_code})", False
        return f"cannot reach the webhook: {_describe(error.reason)}", True
    except (OSError, HTTPException, ValueError) as error:
        return f"the webhook did not answer: {_describe(error)}", False
    return ("" if 200 <= status < 300 else f"the webhook answered with status {status}"), status in TRY_LATER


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
