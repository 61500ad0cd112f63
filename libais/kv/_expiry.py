"""A write with a `ttl`, which gives its key a lease of its own."""

from __future__ import annotations

import math
import os

from aisexec_ipc import kv
from libais._common.timeouts import not_seconds


def whole_seconds(ttl: float) -> int:
    """Return a ttl as the store takes it.  Raises ValueError."""
    try:
        is_valid = 0 < ttl <= kv.TTL_MAX
    except TypeError:
        raise not_seconds("ttl", ttl) from None
    if not is_valid:
        raise ValueError(f"the ttl is {ttl}; it must be above 0 and at most {kv.TTL_MAX} seconds")
    return math.ceil(ttl)


def with_ttl(write: kv.Put | kv.Txn, ttl: float | None) -> kv.Request:
    """Return the request of `put` or `compare_and_swap` with which the key expires after `ttl`, if given."""
    if ttl is None:
        return write
    compares, put = (write.compares, write.success[0]) if isinstance(write, kv.Txn) else ((), write)
    if not isinstance(put, kv.Put):
        raise ValueError("a value of None deletes the key, so it takes no ttl")
    if put.lease:
        raise ValueError("pass either ttl or lease, not both: a key with a lease expires with that lease")
    lease = kv.own_lease(put.key, int.from_bytes(os.urandom(kv.LEASE_SERIAL_BITS // 8)))
    return kv.PutWithTtl(put._replace(lease=lease), whole_seconds(ttl), compares)
