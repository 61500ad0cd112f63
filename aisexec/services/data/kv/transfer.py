"""Gives all nodes of a ring the same key-value store once durable state has resumed.

There is no merge. Durable state names the nodes that have every committed change, and the newest of their
stores replaces all that differ from it. The store is paused while one of `Durable.needed_nodes` gets its
copy. All other nodes get theirs in the background (`catch_up`).
Nodes that have only missed the end of its history get that history, and keep their other keys.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator, Set
from itertools import chain
from typing import Final

from aisexec.services.base.machine import Pace
from aisexec.services.data.kv import records
from aisexec.services.data.kv.history import size_of
from aisexec.services.data.kv.records import LEASE
from aisexec.services.data.kv.store import Lease, Stamp, Store
from aisexec_ipc.kv import TO_THE_END
from aisexec_ipc.kv_codec import Reader, pack_entry, pack_event
from aisexec_ipc.structure import NamedTuple

_RECORD: Final = struct.Struct("<cI")
"""The kind of a record, and its length."""
_COMPACTED: Final = struct.Struct("<q")


class Have(NamedTuple):
    """What one node has. Nodes with equal values have the same keys, leases and history."""

    stamp: Stamp
    compacted: int


def choose_sender(haves: dict[int, Have], sources: Set[int]) -> int:
    """Return the source with the newest store, and among those the one with the longest history."""
    return max(sources, key=lambda nodeid: (haves[nodeid].stamp, -haves[nodeid].compacted, -nodeid))


def parts_of(store: Store, *, has_keys: bool = True, pace: Callable[[], Pace] = Pace) -> Iterator[bytes]:
    """Return the bodies of the PART messages for the store as it is now. It may change while they are taken.
    """
    leases = [(number, lease.ttl) for number, lease in store.leases.items()]
    entries = store.entries.read(b"", TO_THE_END) if has_keys else ()
    events = chain.from_iterable([events for _, events in store.history.revisions_since(0)])
    found = chain(
        [(b"h", records.pack_head(store)), (b"c", _COMPACTED.pack(store.history.compacted))],
        ((b"l", LEASE.pack(*lease)) for lease in leases),
        ((b"k", pack_entry(entry)) for entry in entries) if has_keys else [(b"o", b"")],
        ((b"e", pack_event(event)) for event in events),
    )
    return _parts(found, pace)


def _parts(found: Iterable[tuple[bytes, bytes]], pace: Callable[[], Pace]) -> Iterator[bytes]:
    unsent, size = bytearray(), pace().part_bytes
    for kind, data in found:
        unsent += _RECORD.pack(kind, len(data)) + data
        while len(unsent) > size:
            yield b"\0" + unsent[:size]
            del unsent[:size]
            size = pace().part_bytes
    yield b"\1" + unsent


class Receiver:
    """Builds a store from parts, beside the node's own, which stays if the ring breaks."""

    def __init__(self, own: Store) -> None:
        self.store = Store()
        self._own = own
        self._keeps_own_keys = False
        self._unread = bytearray()

    def feed(self, data: bytes) -> None:
        """Take the next bytes. Raises ValueError or struct.error if they are malformed."""
        unread, at = self._unread, 0
        unread += data
        while at + _RECORD.size <= len(unread):
            kind, length = _RECORD.unpack_from(unread, at)
            end = at + _RECORD.size + length
            if end > len(unread):
                break
            self._add(kind, bytes(unread[at + _RECORD.size : end]))
            at = end
        del unread[:at]

    def _add(self, kind: bytes, data: bytes) -> None:
        if kind == b"k":
            entry = Reader(data).entry()
            own = self._own.entries.get(entry.key)
            self.store.append(own if own == entry else entry)  # the two stores share what is equal
        elif kind == b"o":
            self._keeps_own_keys = True
            self.store.copy_keys(self._own)
        elif kind == b"e":
            event = Reader(data).event()
            self.store.history.extend(event.entry.mod_revision, [event], size_of(event))
            if self._keeps_own_keys and event.entry.mod_revision > self._own.revision:
                self.store.replay(event)
        elif kind == b"l":
            lease, ttl = LEASE.unpack(data)
            self.store.leases[lease] = Lease(ttl)
        elif kind == b"c":
            self.store.history.compact(*_COMPACTED.unpack(data))
        else:
            self.store = records.empty_store(data)
