"""A port of the gateway, which stays bound while it refuses connections."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import gevent.socket

from aisexec.config.gateway import Listener

BACKLOG: Final = 1024


class PortError(Exception):
    """The gateway cannot use one of its ports. The text says why."""


class Port:
    """A listener and its socket. The constructor and all methods raise PortError."""

    def __init__(self, listener: Listener) -> None:
        self.listener = listener
        self.bind()

    @property
    def url(self) -> str:
        address, port, has_tls = self.listener
        return f"{'https' if has_tls else 'http'}://{f'[{address}]' if ':' in address else address}:{port}"

    def bind(self) -> None:
        """Reserve the port with a new socket. A port that the kernel has picked stays the same."""
        address, port, _ = self.listener
        with self._explained():
            sock = self._sock = gevent.socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if sock.family == socket.AF_INET6:
                sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            sock.bind((address, port))
        self.listener = self.listener._replace(port=sock.getsockname()[1])

    def listen(self) -> Any:
        """Begin to queue connections, and return the socket."""
        with self._explained():
            self._sock.listen(BACKLOG)
        self._sock.setblocking(False)
        return self._sock

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            address, port, _ = self.listener
            advice = "; stop the other server, such as etcd" if error.errno == errno.EADDRINUSE else ""
            raise PortError(f"cannot listen on {address} port {port}: {error.strerror}{advice}") from None
