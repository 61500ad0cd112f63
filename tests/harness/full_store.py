"""Fills the key-value store of the local node.

    python -m tests.harness.full_store KEYS
"""

from __future__ import annotations

import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from aisexec_ipc import kv as wire
from libais import kv
from libais.errors import TimedOutError, TryAgainError
from tests.harness.wait import wait_until

FULL = 290_000
"""This many keys leave about 7 MB of the store for other clients."""
PREFIX = b"full/"
KEY_BYTES, ENTRY_BYTES = 40, 900
VALUE = b"v" * (ENTRY_BYTES - KEY_BYTES)
WRITERS = 4
TIMEOUT = 300.0
PAUSED = TimedOutError, TryAgainError, kv.OutcomeUnknownError
"""The errors of a call while the store is paused."""


def attempt(store, request):
    """Return the answer to a call, or None if the store is paused."""
    with suppress(*PAUSED):
        return store.call(request, TIMEOUT)
    return None


def served(store, request):
    """Repeat a call until the store answers it, and return the result."""
    return wait_until(lambda: attempt(store, request), TIMEOUT, "the store serves").result


def count(store):
    """Return how many of the keys of `fill` the store has."""
    return served(store, wire.Range(PREFIX, wire.prefix_end(PREFIX), count_only=True)).total


def fill(store, keys, value=VALUE):
    """Write this many keys, in no particular order. A second call overwrites the same keys."""

    def write(first):
        numbers = range(first, min(first + wire.OPERATIONS_MAX, keys))
        names = (b"%b%d/" % (PREFIX, number * 7919 % 1_000_003) for number in numbers)
        served(store, wire.Txn((), tuple(wire.Put(name.ljust(KEY_BYTES, b"x"), value) for name in names)))

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(write, range(0, keys, wire.OPERATIONS_MAX)))
    assert count(store) >= keys


if __name__ == "__main__":
    with kv.Handle(retry_for=TIMEOUT) as handle:
        fill(handle, int(sys.argv[1]))
