"""Fuzz the decoder and the validation of the key-value store's requests."""

from __future__ import annotations

import random
import struct
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from aisexec.services.data.kv.validation import validate
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import Reader, pack_request, read_suffix
from aisexec_ipc.layouts.calls import BadMessageError
from tests.fuzz.flat import mutate_binary

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 2.0

OPERATIONS: Final = (kv.Range(b"a", b"z", 2, 3), kv.Put(b"k", b"v", 7, True), kv.Delete(b"b", b"d"))
COMPARE: Final = kv.Compare(b"k", kv.Target.VALUE, kv.Relation.LESS, 0, b"v", b"z")


def fuzz(data: bytes) -> None:
    """Check that a request is refused, or keeps to the limits and survives being encoded again."""
    reader = Reader(data)
    try:
        request = reader.request()
    except (BadMessageError, struct.error, kv.RefusedError):
        return
    packed = pack_request(request)
    assert len(packed) == reader.at <= len(data)
    assert repr(Reader(packed).request()) == repr(request)
    call, _ = read_suffix(request, reader.rest())
    assert repr(call.operation if isinstance(call, kv.PutWithTtl) else call) == repr(request)
    assert _depth(request) <= kv.DEPTH_MAX
    with suppress(kv.RefusedError):
        validate(request)
        if isinstance(request, kv.Txn):
            for branch in (request.success, request.failure):
                keys = [one.key for one in branch if isinstance(one, kv.Put)]
                assert len(set(keys)) == len(keys) <= kv.OPERATIONS_MAX
                assert all(keys)


def _depth(request: kv.Request) -> int:
    if not isinstance(request, kv.Txn):
        return 0
    return 1 + max(map(_depth, request.success + request.failure), default=0)


def seeds() -> Sequence[bytes]:
    """Return each kind of request, and transactions up to the deepest."""
    nested = [kv.Txn((COMPARE,), OPERATIONS, (kv.Put(b"a"), kv.Put(b"b", keeps_value=True)))]
    while len(nested) < kv.DEPTH_MAX:
        nested.append(kv.Txn((), (nested[-1], kv.Put(b"%d" % len(nested)))))
    others = (
        kv.Watch(b"a", b"b", 5, True), kv.Compact(3), kv.Advance(3), kv.Grant(5, 6), kv.Revoke(6),
        kv.Renew(6), kv.TimeToLive(6, True), kv.ListLeases(), kv.Status(), kv.Cancel(9),
    )  # fmt: skip
    put = kv.Put(b"k", b"v", kv.own_lease(b"k", 1))
    with_ttl = kv.PutWithTtl(put, 5), kv.PutWithTtl(put, 5, (COMPARE,))
    return list(map(pack_request, (*nested, *OPERATIONS, *with_ttl, *others)))


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Corrupt tags, lengths and numbers."""
    return mutate_binary(data, rng)


def inputs() -> SearchStrategy[bytes]:
    """Generate damaged requests and random bytes."""
    from tests.fuzz.strategies import damaged, mixed

    return mixed(damaged(seeds(), mutate))
