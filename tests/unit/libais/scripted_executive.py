"""A fake daemon that a test drives step by step."""

from __future__ import annotations

import contextlib
import itertools
import os
import shutil
import socket
import tempfile
import threading
from collections.abc import Callable, Iterator

from aisexec_ipc._ring import Ring
from aisexec_ipc.client import Connection, connect
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.headers import (
    CONNECT_REQUEST,
    CONNECT_RESPONSE,
    CONNECTION_TYPE_SHM,
    KEEPS_BACKLOGS,
    ConnectResponse,
)
from aisexec_ipc.limits import MESSAGE_SIZE_MIN
from aisexec_ipc.ringset import create_ring
from aisexec_ipc.waiting import ThreadWaiter, Waiter

TIMEOUT = 10.0
_names = itertools.count()


class ScriptedExecutive:
    """A fake daemon that listens on a unique service name and sends what the test tells it to."""

    def __init__(self, message_size: int = MESSAGE_SIZE_MIN) -> None:
        self.message_size = message_size
        self.mark = KEEPS_BACKLOGS
        self.service = f"aisexec-test-{os.getpid()}-{next(_names)}"
        self.listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.listener.bind(b"\0" + self.service.encode().ljust(107, b"\0"))
        self.listener.listen(8)
        self.directory = tempfile.mkdtemp(prefix="aisexec-test-", dir="/dev/shm")
        self.rings: list[Ring] = []
        self.sock = self.listener

    def accept(self) -> None:
        self.sock, _ = self.listener.accept()
        self.sock.settimeout(TIMEOUT)
        assert len(self.sock.recv(CONNECT_REQUEST.size, socket.MSG_WAITALL)) == CONNECT_REQUEST.size

    def answer(self, error: int = 0, kind: int = CONNECTION_TYPE_SHM) -> None:
        bases = [f"{self.directory}/qb-{name}-{self.service}" for name in ("request", "response", "event")]
        if error == 0:
            self.rings = [create_ring(base, self.message_size) for base in bases]
        names = map(os.fsencode, bases)
        response = ConnectResponse(
            -1, CONNECT_RESPONSE.size, error, kind, self.message_size, self.mark << 32, *names
        )
        self.sock.sendall(CONNECT_RESPONSE.pack(response))

    def connect(self, waiter: Waiter | None = None) -> Connection:
        with self.serving(self.answer):
            return connect(self.service, waiter=waiter or ThreadWaiter(), timeout=TIMEOUT)

    @contextlib.contextmanager
    def serving(self, *steps: Callable[[], object]) -> Iterator[None]:
        """Accept a client and run `steps` in a thread, concurrently with the `with` block."""

        def run() -> None:
            self.accept()
            for step in steps:
                step()

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            thread.join(TIMEOUT)
            assert not thread.is_alive()

    def request(self) -> bytes:
        request = self.rings[0].read(int(TIMEOUT * 1000))
        assert request is not None
        self.sock.recv(1)
        return request

    def respond(self, error: int = CsError.OK, identifier: int = 0) -> None:
        assert self.rings[1].write(pack_response(identifier, error))

    def event(self, message: bytes) -> None:
        assert self.rings[2].write(message)
        self.sock.send(b"\0")

    def hang_up(self) -> None:
        self.sock.shutdown(socket.SHUT_RDWR)
        self.sock.close()

    def close(self) -> None:
        for ring in self.rings:
            ring.close(unlink=True)
        self.sock.close()
        self.listener.close()
        shutil.rmtree(self.directory, ignore_errors=True)
