"""Clients on the host that write increasing numbers all the time, and remember which were acknowledged."""

from __future__ import annotations

import contextlib
import itertools
import socket
import struct
import threading
from collections.abc import Iterator
from typing import BinaryIO

from tests.harness.wait import wait_until
from tests.vm.machine import TIMEOUT
from tests.vm.switch import Switch

PAUSE = 0.2
"""The pause between two writes, in seconds. It leaves the guests some CPU time."""
RECONNECT_PAUSE = 1.0
REPLY_TIMEOUT = 20.0


class Writer:
    """Writes from a thread, and reconnects after any failure. A subclass speaks the server's protocol."""

    def __init__(self, switch: Switch, address: tuple[str, int]) -> None:
        self.acknowledged: dict[int, str] = {}
        """For each acknowledged number, the name of the guest that has stored it."""
        self._switch = switch
        self._address = address
        self._problem: OSError | None = None
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._write_forever, daemon=True)
        self._thread.start()

    def store(self, stream: BinaryIO, number: int) -> str:
        """Store a number, and return the name of the guest that has acknowledged it."""
        raise NotImplementedError

    def fetch(self, stream: BinaryIO) -> set[int]:
        """Return all stored numbers."""
        raise NotImplementedError

    def log_in(self, stream: BinaryIO) -> None:
        """Prepare a new connection."""

    def wait_for_writes(self, guest: str, count: int = 5, timeout: float = 2 * TIMEOUT) -> None:
        """Wait until that guest has acknowledged further writes."""
        before = len(self.acknowledged)
        wait_until(
            lambda: list(self.acknowledged.values())[before:].count(guest) >= count,
            timeout,
            lambda: f"{guest} acknowledges writes; the last error was {self._problem!r}",
            PAUSE,
        )

    def check(self, guest: str) -> None:
        """Wait until that guest accepts writes, and assert that it has all that were ever acknowledged."""
        self.wait_for_writes(guest)
        expected = dict(self.acknowledged)
        with self._connect(TIMEOUT) as stream:
            found = self.fetch(stream)
        lost = {number: name for number, name in expected.items() if number not in found}
        assert not lost, f"{len(lost)} of {len(expected)} acknowledged writes are lost: {lost}"

    def close(self) -> None:
        self._stopping.set()
        self._thread.join()

    @contextlib.contextmanager
    def _connect(self, timeout: float) -> Iterator[BinaryIO]:
        with self._switch.inside():
            connection = socket.socket()
        with connection, connection.makefile("rwb") as stream:
            connection.settimeout(timeout)
            connection.connect(self._address)
            self.log_in(stream)
            yield stream

    def _write_forever(self) -> None:
        numbers = itertools.count(1)
        while not self._stopping.wait(RECONNECT_PAUSE):
            try:
                with self._connect(REPLY_TIMEOUT) as stream:
                    while not self._stopping.wait(PAUSE):
                        number = next(numbers)
                        self.acknowledged[number] = self.store(stream, number)
            except OSError as error:
                self._problem = error


class PostgresWriter(Writer):
    """Commits a row for each number. The server must trust the user postgres."""

    def log_in(self, stream: BinaryIO) -> None:
        self._exchange(stream, b"", struct.pack("!I", 3 << 16) + b"user\0postgres\0\0")
        self._query(stream, "create table if not exists written (number int)")

    def store(self, stream: BinaryIO, number: int) -> str:
        host = "pg_read_file('/proc/sys/kernel/hostname')"
        (name,) = self._query(stream, f"insert into written values ({number}) returning {host}")
        return name.strip()

    def fetch(self, stream: BinaryIO) -> set[int]:
        return set(map(int, self._query(stream, "select number from written")))

    def _query(self, stream: BinaryIO, statement: str) -> list[str]:
        return self._exchange(stream, b"Q", statement.encode() + b"\0")

    @staticmethod
    def _exchange(stream: BinaryIO, kind: bytes, body: bytes) -> list[str]:
        """Send a message, and return the rows' only column at ReadyForQuery, which follows the commit."""
        stream.write(kind + struct.pack("!I", 4 + len(body)) + body)
        stream.flush()
        rows = []
        while len(head := stream.read(5)) == 5:
            kind, size = struct.unpack("!cI", head)
            body = stream.read(size - 4)
            if kind == b"Z":
                return rows
            if kind == b"E":
                raise ConnectionError(body.replace(b"\0", b" ").decode())
            if kind == b"D":
                rows.append(body[6:].decode())
        raise ConnectionError("the server has closed the connection")


class DurableWriter(Writer):
    """Stores each number in a durable checkpoint and a durable queue, through durable_server.py."""

    def store(self, stream: BinaryIO, number: int) -> str:
        return self._ask(stream, str(number))

    def fetch(self, stream: BinaryIO) -> set[int]:
        return set(map(int, self._ask(stream, "list").split()))

    @staticmethod
    def _ask(stream: BinaryIO, request: str) -> str:
        stream.write(f"{request}\n".encode())
        stream.flush()
        if not (reply := stream.readline()).endswith(b"\n"):
            raise ConnectionError("the server has closed the connection")
        return reply.decode().strip()
