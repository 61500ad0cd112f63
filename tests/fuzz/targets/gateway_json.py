"""Fuzz the gateway's JSON codec, and the translation of its requests into those of the store."""

from __future__ import annotations

import json
import random
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Any, Final

import gevent

from aisexec_ipc import kv
from aisexec_ipc.kv_codec import Reader, pack_request
from aisexec_ipc.kv_filters import Filtered, pack_filters
from aisexec_tools.gateway import json_codec
from aisexec_tools.gateway.api import METHODS
from aisexec_tools.gateway.errors import CallError
from aisexec_tools.gateway.messages import MESSAGES
from tests.fuzz.flat import mutate_text
from tests.gateway.random_calls import RandomCalls

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 2.0

VALUES: Final = (
    None, True, 0, -1, 0.5, 1e30, float("inf"), float("nan"), 2**31, 2**63 - 1, 2**63, -(2**63) - 1, 10**400,
    "", "1", "=", "AA", "\ud800", "DESCEND", [], [None], [{}], {}, {"key": "YQ=="},
)  # fmt: skip
WORDS: Final = tuple(json.dumps(one).encode() for one in VALUES)
NAMES: Final = tuple(sorted({f'"{one.name}"'.encode() for fields in MESSAGES.values() for one in fields}))


class Ends:
    """The `Store` and the `Client` of a call. The store never answers."""

    needs_leader = is_local = True

    @property
    def watches(self) -> Ends:
        return self

    def call(self, request: kv.Request | Filtered, callback: object, *, is_local: bool = False) -> int:
        if isinstance(request, Filtered):
            pack_filters(request.filters)
            request = request.operation
        # The daemon would close the connection of all clients if it could not decode this.
        assert Reader(pack_request(request)).request() == request
        return 1

    def cancel(self, watch: int) -> None:
        """Do nothing."""

    def end(self, status: object = None) -> None:
        """Do nothing."""


def fuzz(data: bytes) -> None:
    """Check that a body is refused or reaches the store intact. The first byte selects the method."""
    method = METHODS[sum(data[:1]) % len(METHODS)]
    ends: Any = Ends()
    call = method.begin(ends, ends)
    with suppress(CallError):
        for request in json_codec.requests(method.request, data[1:]):
            call.on_request(request)
    call.close()
    gevent.sleep(0)  # lets the greenlet of a watch end


@cache
def seeds() -> Sequence[bytes]:
    """Return random calls, and a watch stream with each kind of request."""
    calls, numbers = RandomCalls(1), {one.json_path: number for number, one in enumerate(METHODS)}
    bodies = [(path, json.dumps(request)) for path, request in (calls.call() for _ in range(60))]
    others = '{"cancelRequest":{"watchId":"1"}}\n{"progress_request":{}}'
    bodies += [("watch", json.dumps(calls.watch(number)) + others) for number in range(4)]
    return [bytes([numbers[path]]) + body.encode() for path, body in bodies]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Change the names of fields, and the types and ranges of values."""
    return data[:1] + mutate_text(data[1:], rng.choice((WORDS, WORDS, NAMES)), rng)


def inputs() -> SearchStrategy[bytes]:
    """Generate damaged calls and random bytes."""
    from tests.fuzz.strategies import damaged, mixed

    return mixed(damaged(seeds(), mutate))
