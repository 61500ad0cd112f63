"""A fake container runtime: a server in the test's process, and its client `SOCKET run|stop`.

As with docker, a container outlives the client that has started it. The client runs without this package.
"""

from __future__ import annotations

import os
import shlex
import socket
import socketserver
import sys
import threading
from contextlib import suppress
from pathlib import Path


class Runtime(socketserver.ThreadingUnixStreamServer):
    """Keeps one container for each node."""

    daemon_threads = True

    def __init__(self, path: Path) -> None:
        super().__init__(str(path), _Request)
        self.command = shlex.join([sys.executable, "-I", "-S", __file__, str(path)])
        self.running: set[str] = set()
        self.starts = 0
        self.most = 0
        """The most containers that have run at once."""
        self.stop_time = 0.0
        self.refuses_stop = False
        self.status_when_missing = 0
        self.changed = threading.Condition()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def end(self, *nodes: str) -> None:
        with self.changed:
            self.running.difference_update(nodes)
            self.changed.notify_all()

    def close(self) -> None:
        self.end(*self.running)
        self.shutdown()
        self.server_close()


class _Request(socketserver.BaseRequestHandler):
    server: Runtime

    def handle(self) -> None:
        runtime, status = self.server, 0
        action, node = self.request.recv(100).decode().split()
        with runtime.changed:
            if action == "run":
                runtime.running.add(node)
                runtime.starts += 1
                runtime.most = max(runtime.most, len(runtime.running))
                runtime.changed.wait_for(lambda: node not in runtime.running)
            elif node not in runtime.running:
                status = runtime.status_when_missing
            elif runtime.refuses_stop:
                status = 1
            else:
                runtime.changed.wait_for(lambda: node not in runtime.running, runtime.stop_time)
                runtime.end(node)
        with suppress(BrokenPipeError):  # the client has been killed
            self.request.send(bytes([status]))


if __name__ == "__main__":
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(sys.argv[1])
        connection.send(f"{sys.argv[2]} {os.environ['SA_AMF_NODE']}".encode())
        sys.exit(connection.recv(1)[0])
