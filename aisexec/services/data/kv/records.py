"""The key-value store's entries in the journal. A state transfer carries the same records."""

from __future__ import annotations

import struct
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from aisexec.services.data.kv.store import Selection, Stamp, Store
from aisexec_ipc.kv import TO_THE_END, Entry
from aisexec_ipc.kv_codec import Reader

FORMAT: Final = 1
FORMAT_WITH_TOMBSTONES: Final = 2
"""Only while a journal has tombstones. Release 1.4.0 would overlook them, and refuses this format."""
PREFIX: Final = b"kv/"
HEAD_KEY: Final = b"kv/h"
KEY_PREFIX: Final = b"kv/k"
"""Followed by the key. The value is `kv_codec.pack_entry`."""
LEASE_PREFIX: Final = b"kv/l"
"""Followed by the id. The value is LEASE."""
TOMBSTONE_PREFIX: Final = b"kv/t"
"""Followed by a revision. The value has its selections, in which all older entries count as deleted."""

HEAD: Final = struct.Struct("<IQqQQQ")
"""The format, the cluster id, the revision and the stamp."""
LEASE: Final = struct.Struct("<qq")
"""The id and the granted time."""
_SELECTION: Final = struct.Struct("<qqII")
"""The revision, the lease, and the lengths of the key and the end, which follow."""


def lease_key(lease: int) -> bytes:
    """Return the journal key of a lease."""
    return LEASE_PREFIX + lease.to_bytes(8, "little", signed=True)


def tombstone_key(revision: int) -> bytes:
    """Return the journal key of a revision's tombstone."""
    return TOMBSTONE_PREFIX + revision.to_bytes(8, "little")


def pack_tombstone(revision: int, selections: Iterable[Selection]) -> bytes:
    """Encode what a revision has deleted."""
    return b"".join(
        _SELECTION.pack(revision, lease, len(key), len(end)) + key + end for key, end, lease in selections
    )


def unpack_tombstone(data: bytes) -> Iterator[tuple[int, Selection]]:
    """Yield each selection with its revision. Raises ValueError or struct.error if it cannot be read."""
    reader = Reader(data)
    while reader.at < len(data):
        revision, lease, key, end = reader.fields(_SELECTION)
        yield revision, Selection(reader.take(key), reader.take(end), lease)


class Tombstones:
    """Finds the entries that the tombstones of a journal have deleted."""

    def __init__(self, values: Iterable[bytes]) -> None:
        """Raises ValueError or struct.error if a value cannot be read."""
        found = sorted(chain.from_iterable(map(unpack_tombstone, values)))
        self._of_leases = {one.lease: revision for revision, one in found if one.lease}
        ranges = [(revision, key, end or key + b"\0") for revision, (key, end, lease) in found if not lease]
        self._bounds = sorted({b"", *(bound for _, *bounds in ranges for bound in bounds)})
        self._revisions = [0] * len(self._bounds)
        """The revision of the last tombstone for the keys from each bound to the next."""
        for revision, key, end in ranges:
            last = len(self._bounds) if end == TO_THE_END else bisect_left(self._bounds, end)
            for place in range(bisect_left(self._bounds, key), last):
                self._revisions[place] = revision

    def covers(self, entry: Entry) -> bool:
        """Return True if the entry is older than a tombstone for its key or its lease."""
        of_key = self._revisions[bisect_right(self._bounds, entry.key) - 1]
        return entry.mod_revision < max(of_key, self._of_leases.get(entry.lease, 0))


def pack_head(store: Store, version: int = FORMAT) -> bytes:
    """Encode what a store has beside its keys, leases and history."""
    return HEAD.pack(version, store.cluster, store.revision, *store.stamp)


def empty_store(head: bytes) -> Store:
    """Return a store with this head. Raises ValueError or struct.error if the head cannot be read."""
    version, cluster, revision, *stamp = HEAD.unpack_from(head)
    if version not in (FORMAT, FORMAT_WITH_TOMBSTONES):
        raise ValueError(f"format {version} is unknown")
    store = Store()
    store.cluster, store.revision, store.stamp = cluster, revision, Stamp(*stamp)
    return store
