"""Fuzz the gateway's reader of HTTP/1.1 requests."""

from __future__ import annotations

import io
import random
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, cast

from aisexec_tools.gateway.access import is_loopback_host
from aisexec_tools.gateway.errors import CallError
from aisexec_tools.gateway.http_reader import Reader
from aisexec_tools.gateway.limits import BODY_BYTES_MAX, Budget
from tests.fuzz.flat import mutate_text

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

    from aisexec_tools.gateway.peer import Peer

SECONDS = 2.0

POST: Final = b"POST /v3/kv/range HTTP/1.1\r\nHost: localhost:2379\r\n"
SEEDS: Final = (
    POST + b'Content-Length: 14\r\n\r\n{"key":"YQ=="}' + b"GET /health?a=b HTTP/1.0\r\n\r\n",
    POST + b"Transfer-Encoding: chunked\r\n\r\n1;a=b\r\n{\r\n1\r\n}\r\n0\r\n\r\n" + POST + b"\r\n",
    POST + b"Expect: 100-continue\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}",
    b"GET /version HTTP/1.1\r\nHost: [::1]:2379\r\nAccept: a\r\nAccept: b\r\n\r\n",
)
WORDS: Final = (
    b"\r\n", b"\n", b"\r", b"\0", b"\xff", b" ", b":", b"[", b"@", b"0", b"-1", b"+1", b"1_0", b"ffffffff",
    b"9" * 20, b"%d" % BODY_BYTES_MAX, b"chunked", b"Content-Length: 1\r\n", b"Transfer-Encoding: gzip\r\n",
)  # fmt: skip


class Sender:
    """A `Peer` whose client sends some bytes in pieces, and then disconnects."""

    def __init__(self, data: bytes, size: int) -> None:
        self._data, self._size, self.budget = io.BytesIO(data), size, Budget()

    def receive(self) -> bytes:
        if piece := self._data.read(self._size):
            return piece
        raise ConnectionResetError

    def allow(self, seconds: float) -> None:
        """Ignore the deadline."""

    def send(self, data: bytes) -> None:
        assert data.startswith(b"HTTP/1.1 100 ")


def _read_all(data: bytes, size: int) -> list[object]:
    sender = Sender(data, size)
    reader = Reader(cast("Peer", sender), b"")
    found: list[object] = []
    try:
        while True:
            head = reader.head()
            assert not set(b"".join(head.headers.values())) & set(b"\r\n\0")
            found.append((head, is_loopback_host(head.headers.get(b"host", b"")), reader.body(head)))
    except CallError as error:
        found.append(error.status)
    except ConnectionResetError:
        pass
    assert sender.budget.used == 0
    return found


def fuzz(data: bytes) -> None:
    """Check that the requests do not depend on how the bytes arrive, and that all memory is given back."""
    assert _read_all(data, len(data)) == _read_all(data, 3)


def seeds() -> Sequence[bytes]:
    """Return requests with each kind of body, also several on one connection."""
    return SEEDS


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Change line ends, lengths and headers."""
    return mutate_text(data, WORDS, rng)


def inputs() -> SearchStrategy[bytes]:
    """Generate damaged requests and random bytes."""
    from tests.fuzz.strategies import damaged, mixed

    return mixed(damaged(seeds(), mutate))
