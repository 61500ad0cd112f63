"""Fuzz the joining of a client's requests, and the decoding and application of joined writes."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from aisexec.services.data.kv._requests import JOINED_ITEMS_MAX, unpack_writes
from aisexec.services.data.kv._transactions import carry_out_each
from aisexec.services.data.kv.joining import join
from aisexec.services.data.kv.store import Lease, Store
from aisexec.services.data.kv.transactions import LIMITS
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import pack_call, pack_request
from tests.fuzz.flat import mutate_binary

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 2.0

SEPARATOR: Final = b"\xfe||\xfe"
"""Divides an input into a client's messages."""
PUT: Final = kv.Put(b"k", b"value", 7, True)
SWAP: Final = kv.Txn((kv.Compare(b"k", kv.Target.MOD, number=2),), (kv.Put(b"k", b"v"),), (kv.Range(b"k"),))
WRITES: Final = (PUT, SWAP, kv.Txn((), (kv.Delete(b"k", b"", True), kv.Put(b"l"))), kv.Delete(b"l"), SWAP)


def fuzz(data: bytes) -> None:
    """Check that the sender and the other nodes get the same store, and that any message is safe to apply."""
    if (joined := join(data.split(SEPARATOR), 0, 1.0)) is not None:
        assert joined.items <= JOINED_ITEMS_MAX
        assert joined.may_write == list(map(kv.may_write, joined.requests))
        assert _applied(joined.requests, True) == _applied(unpack_writes(joined.writes), False)
    try:
        operations = unpack_writes(data)
    except (ValueError, kv.RefusedError):
        return
    assert sum(map(len, map(pack_request, operations))) == len(data)
    _applied(operations, False)


def _applied(operations: Sequence[kv.Operation], has_client: bool) -> object:
    store = Store()
    store.leases[7] = Lease(5)
    results, events, _ = carry_out_each(store, operations, LIMITS, has_client, store.replaced.clear)
    assert len(results) == len(operations)
    assert store.size == sum(len(entry.key) + len(entry.value) for entry in store.entries.values())
    return store.revision, dict(store.entries), events


def seeds() -> Sequence[bytes]:
    """Return series of a client, and messages between nodes."""
    series = (*WRITES, kv.Range(b"k")), (kv.Range(b"k"), kv.Txn((), (kv.Range(b"k"),) * 2), PUT)
    calls = (SEPARATOR.join(pack_call(9, one, deadline=2.0) for one in some) for some in series)
    return [*calls, *(b"".join(map(pack_request, WRITES[:count])) for count in (1, 2, len(WRITES)))]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Corrupt tags, lengths and numbers."""
    return mutate_binary(data, rng)


def inputs() -> SearchStrategy[bytes]:
    """Generate damaged series and random bytes."""
    from tests.fuzz.strategies import damaged, mixed

    return mixed(damaged(seeds(), mutate))
