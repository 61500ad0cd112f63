"""A web page that counts its visitors: python3 page.py [PORT]

The count is kept in a checkpoint, so it survives a failover to another node.
"""

from __future__ import annotations

import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from libais import ckpt

PORT = 8000


class Page(BaseHTTPRequestHandler):
    """Handles one visit."""

    state: ckpt.Mapping

    def do_GET(self) -> None:
        """Increment the count and send it to the visitor."""
        visits = int(self.state.get("visits", b"0")) + 1
        self.state["visits"] = str(visits).encode()
        text = f"You are visitor {visits}. This page comes from {os.environ.get('SA_AMF_NODE', 'here')}.\n"
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_: object) -> None:
        """Suppress the access log."""


def main() -> None:
    """Serve the page until the process is stopped."""
    port = int(sys.argv[1]) if len(sys.argv) > 1 else PORT
    with ckpt.Handle(retry_for=60) as handle, handle.mapping("page") as state:
        Page.state = state
        ThreadingHTTPServer(("", port), Page).serve_forever()


if __name__ == "__main__":
    main()
