"""Tests the core of the C client library with many threads, signals, timeouts, fork and a dying daemon."""

from __future__ import annotations

import os
import shutil
import struct
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import gevent
import pytest
from gevent.hub import get_hub

from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.ringset import Credentials
from aisexec_ipc.server.connection import Connection
from aisexec_ipc.server.server import Server

ROOT = Path(__file__).parents[3]
SERVICE = f"aisexec-core-{os.getpid()}"
ECHO, LATER, NEVER, EVENTS = range(1, 5)
NUMBERS = struct.Struct("<II")
TIMEOUT = 60.0


class Handler:
    """Implements the service that tests/c/client_core.c connects to."""

    def __init__(self) -> None:
        self.connections: dict[int, Connection] = {}

    def admit(self, service: str, creds: Credentials) -> int:
        return 0

    def opened(self, conn: Connection) -> None:
        self.connections[conn.id] = conn

    def hung_up(self, conn: Connection) -> None:
        pass

    def closed(self, conn: Connection) -> None:
        del self.connections[conn.id]

    def turn_over(self) -> None:
        pass

    def requests(self, conn: Connection, messages: list[bytes], deadline: float) -> int:
        for message in messages:
            self.request(conn, REQUEST_HEADER.unpack(message).id, message[RESPONSE_HEADER.size :])
        return len(messages)

    def request(self, conn: Connection, identifier: int, body: bytes) -> None:
        number, size = NUMBERS.unpack_from(body)
        if identifier == ECHO:
            conn.respond(packed(ECHO, body))
        elif identifier == LATER:
            gevent.spawn_later(number / 1000, conn.respond, packed(LATER, body))
        elif identifier == NEVER:
            conn.event(packed(NEVER, body))
        elif identifier == EVENTS:
            for each in range(number, number + size):
                length = each * 13 % 6000
                conn.event(packed(EVENTS, NUMBERS.pack(each, length) + bytes(length)))
            conn.respond(packed(EVENTS, body))


def packed(identifier: int, body: bytes) -> bytes:
    return RESPONSE_HEADER.pack(ResponseHeader(identifier, RESPONSE_HEADER.size + len(body), 1)) + body


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if shutil.which("cc") is None:
        pytest.skip("needs a C compiler (cc)")
    path = tmp_path_factory.mktemp("core") / "client_core"
    parts = ("handles", "handshake", "connection", "fork", "timed_lock", "call", "dispatch")
    core = [f"libais/src/{name}.c" for name in parts]
    ring = [f"ipc/{name}.c" for name in ("guard", "semaphore", "ring", "ring_files")]
    folders = ["-Ilibais/include", "-Ilibais/src", "-Iipc"]
    flags = ["-std=gnu11", "-O1", "-g", "-Wall", "-Wextra", "-Werror", "-pthread", *folders]
    extra = os.environ.get("AISEXEC_CORE_FLAGS", "").split()
    subprocess.run(
        ["cc", *flags, *extra, "-o", str(path), "tests/c/client_core.c", *core, *ring], cwd=ROOT, check=True
    )
    return path


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    logged: list[str] = []
    server = Server(
        get_hub().loop,
        [SERVICE],
        Handler(),
        log=lambda priority, text: logged.append(text),
        run_dir=str(tmp_path),
    )
    server.start()
    try:
        yield server
    finally:
        server.stop()


@pytest.mark.tier("all")
def test_threads_signals_timeouts_fork_and_death(program: Path, server: Server, tmp_path: Path) -> None:
    output = tmp_path / "output"
    with output.open("w") as file:
        process = subprocess.Popen([program, SERVICE], stdout=file, stderr=subprocess.STDOUT)
    end = time.monotonic() + TIMEOUT
    while process.poll() is None and not output.read_text().endswith("waiting\n"):
        assert time.monotonic() < end, output.read_text()
        gevent.sleep(0.005)
    server.stop()
    assert process.wait(TIMEOUT) == 0, output.read_text()
    assert output.read_text().splitlines() == [
        "handles",
        "watched",
        "used together: 15000 events",
        "timed out",
        "shut",
        "forked",
        "waiting",
        "executive gone",
    ]
