"""The status page at / and its live updates at /live.

Warnings, such as a failed redundant link, do not change the headline of the status page. If the daemon or the
exporter has not answered for 5 or 6 seconds, the page says "Stale", shows the last known state, and
reconnects.
"""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from aisexec_tools.monitoring.exporter.server import Answer, Request
from aisexec_tools.monitoring.exporter.watcher import Watcher

KEEP_ALIVE: Final = 2.0
"""Longest time in seconds between two messages. The page takes a longer silence for a lost connection."""


class Page:
    """Serves page.html with a Content-Security-Policy that allows only its own style and script."""

    def __init__(self, watcher: Watcher) -> None:
        self._watcher = watcher
        self._html = Path(__file__).with_name("page.html").read_bytes()
        policy = ["default-src 'none'", "connect-src 'self'", "img-src data:", "frame-ancestors 'none'"]
        policy += [f"{kind}-src {self._hash(kind)}" for kind in ("style", "script")]
        self._headers = {"Content-Security-Policy": "; ".join(policy), "Referrer-Policy": "no-referrer"}

    def _hash(self, kind: str) -> str:
        [content] = re.findall(rb"<%b>(.*?)</%b>" % (kind.encode(), kind.encode()), self._html, re.S)
        return f"'sha256-{base64.b64encode(hashlib.sha256(content).digest()).decode()}'"

    def page(self, request: Request) -> Answer:
        """Answer a request for /."""
        return Answer(self._html, "text/html; charset=utf-8", headers=self._headers)

    def live(self, request: Request) -> Answer:
        """Answer /live with the server-sent events of `Watcher.changes`."""
        return Answer(self._events(), "text/event-stream")

    def _events(self) -> Iterator[bytes]:
        for changes in self._watcher.changes(KEEP_ALIVE):
            yield "".join(f"event: {name}\ndata: {text}\n\n" for name, text in changes.items()).encode()
