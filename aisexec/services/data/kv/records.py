"""The key-value store's entries in the journal. A state transfer carries the same records."""

from __future__ import annotations

import struct
from typing import Final

from aisexec.services.data.kv.store import Stamp, Store

FORMAT: Final = 1
PREFIX: Final = b"kv/"
HEAD_KEY: Final = b"kv/h"
KEY_PREFIX: Final = b"kv/k"
"""Followed by the key. The value is `kv_codec.pack_entry`."""
LEASE_PREFIX: Final = b"kv/l"
"""Followed by the id. The value is LEASE."""

HEAD: Final = struct.Struct("<IQqQQQ")
"""The format, the cluster id, the revision and the stamp."""
LEASE: Final = struct.Struct("<qq")
"""The id and the granted time."""


def lease_key(lease: int) -> bytes:
    """Return the journal key of a lease."""
    return LEASE_PREFIX + lease.to_bytes(8, "little", signed=True)


def pack_head(store: Store) -> bytes:
    """Encode what a store has beside its keys, leases and history."""
    return HEAD.pack(FORMAT, store.cluster, store.revision, *store.stamp)


def empty_store(head: bytes) -> Store:
    """Return a store with this head. Raises ValueError or struct.error if the head cannot be read."""
    version, cluster, revision, *stamp = HEAD.unpack_from(head)
    if version != FORMAT:
        raise ValueError(f"format {version} is unknown")
    store = Store()
    store.cluster, store.revision, store.stamp = cluster, revision, Stamp(*stamp)
    return store
