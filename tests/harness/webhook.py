"""A webhook on the loopback interface, which records the requests that it gets."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from aisexec.config.types.cluster import WebhookFormat
from tests.harness.failover import described
from tests.harness.pages import ROOT


class Webhook(ThreadingHTTPServer):
    """Answers with the statuses in `statuses`, and then with 200. With None, it does not answer.

    With 0, it closes the connection. As a proxy it answers in the same way, and forwards nothing.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.statuses: list[int | None] = []
        self.requests: list[tuple[str, dict[str, str], Any]] = []
        self.retry_after = ""
        self.closing = threading.Event()


class _Handler(BaseHTTPRequestHandler):
    server: Webhook

    def do_POST(self) -> None:
        text = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        body = json.loads(text) if self.headers.get_content_type() == "application/json" else text
        self.server.requests.append((self.path, dict(self.headers), body))
        status = self.server.statuses.pop(0) if self.server.statuses else 200
        if status is None:
            self.server.closing.wait()
        if not status:
            return
        self.send_response(status)
        self.send_header("Location", "/elsewhere")
        if self.server.retry_after:
            self.send_header("Retry-After", self.server.retry_after)
        self.end_headers()

    def do_CONNECT(self) -> None:
        self.do_POST()

    def log_message(self, *arguments: object) -> None:
        pass


@contextmanager
def serving() -> Iterator[Webhook]:
    """Run a webhook in a thread."""
    with Webhook() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.closing.set()
            server.shutdown()


def documented_alert(name, url):
    """Return the alert of the manual's line for a service, with another server."""
    page = (ROOT / "docs/operating/alerts.md").read_text()
    (line,) = re.findall(rf"`(alert = {name}\+)https?://[^/]+(/\S+)`", page)
    (alert,) = described(f"{url.join(line)}\nservice web {{\n run = /bin/web\n}}\n", 2).alerts
    assert alert.format is WebhookFormat(name)
    return alert
