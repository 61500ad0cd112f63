"""Keeps the journal equal to the key-value store. The history and the renewals of leases are not stored."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from aisexec.services.data.kv import records
from aisexec.services.data.kv.records import HEAD_KEY, KEY_PREFIX, LEASE, LEASE_PREFIX
from aisexec.services.data.kv.store import Lease, Store
from aisexec.services.durable.engine import Durable
from aisexec.services.durable.owner import IncompleteError
from aisexec_ipc.kv import Entry
from aisexec_ipc.kv_codec import Reader, pack_entry
from aisexec_ipc.layout import Buffer

COMPARED_AT_ONCE: Final = 256
"""The keys that `compare` handles between two checks of the disk's backlog."""


class Persistence:
    """The store, and what the journal has of it."""

    def __init__(self, durable: Durable) -> None:
        self._durable = durable
        self.store = Store()
        self._entries: dict[bytes, Entry] = {}
        self._others: dict[bytes, bytes] = {}
        """The head and the leases as the journal has them, by journal key."""
        self._may_differ = False
        """True if the store has changed in a way that the journal has not been told."""

    def load(self, entries: Mapping[bytes, Buffer]) -> None:
        """Restore the store from the journal. Raises IncompleteError if that is not possible."""
        if not entries:
            return
        try:
            store = load_store(entries)
        except (KeyError, ValueError, struct.error) as error:
            raise IncompleteError(f"a readable key-value store ({error})") from None
        store.history.compact(store.revision + 1)
        self.store, self._entries = store, dict(store.entries)
        self._others = {key: bytes(value) for key, value in entries.items() if not key.startswith(KEY_PREFIX)}

    def replace(self, store: Store) -> None:
        """Adopt another node's store. The journal follows in `compare`."""
        self.store, self._may_differ = store, True

    def value_of(self, key: bytes) -> Buffer | None:
        """Return what was last written under a journal key."""
        if not key.startswith(KEY_PREFIX):
            return self._others.get(key)
        entry = self._entries.get(key[len(KEY_PREFIX) :])
        return None if entry is None else pack_entry(entry)

    def write(self, keys: Iterable[bytes], leases: Iterable[int]) -> None:
        """Write the keys and leases that a call has changed. The head follows at the end of the batch."""
        if self._durable.journal is None:
            self._may_differ = True
            return
        for lease in leases:
            self._write_lease(lease)
        for key in keys:
            self._write_key(key)

    def write_head(self) -> None:
        """Write the head. A store that has never been used has none."""
        self._write_other(HEAD_KEY, records.pack_head(self.store) if self.store.stamp.calls else None)

    def compare(self) -> Iterator[None]:
        """Write everything that differs. Calls may change the store between the steps."""
        if self._may_differ:
            stored = {LEASE.unpack(value)[0] for key, value in self._others.items() if key != HEAD_KEY}
            for lease in sorted(stored | self.store.leases.keys()):
                self._write_lease(lease)
            gone = [key for key in self._entries if key not in self.store.entries]
            for number, key in enumerate(gone + self.store.keys, 1):
                self._write_key(key)
                if number % COMPARED_AT_ONCE == 0:
                    yield
            self._may_differ = False
        self.write_head()

    def _write_key(self, key: bytes) -> None:
        journal, entry = self._durable.journal, self.store.entries.get(key)
        assert journal is not None
        is_written = entry == self._entries.get(key)
        if entry is not None:
            self._entries[key] = entry  # also if it is equal, so that a replaced store can be freed
            if not is_written:
                journal.put(KEY_PREFIX + key, pack_entry(entry))
        elif not is_written:
            del self._entries[key]
            journal.delete(KEY_PREFIX + key)

    def _write_lease(self, lease: int) -> None:
        found = self.store.leases.get(lease)
        self._write_other(records.lease_key(lease), None if found is None else LEASE.pack(lease, found.ttl))

    def _write_other(self, key: bytes, value: bytes | None) -> None:
        journal = self._durable.journal
        if journal is None or value == self._others.get(key):
            return
        if value is None:
            del self._others[key]
            journal.delete(key)
        else:
            self._others[key] = value
            journal.put(key, value)


def load_store(entries: Mapping[bytes, Buffer]) -> Store:
    """Return the store in these journal entries. May raise KeyError, ValueError or struct.error."""
    store = records.empty_store(bytes(entries[HEAD_KEY]))
    leases = (LEASE.unpack(value) for key, value in entries.items() if key.startswith(LEASE_PREFIX))
    store.leases = {lease: Lease(ttl) for lease, ttl in leases}
    for key in sorted(key for key in entries if key.startswith(KEY_PREFIX)):
        store.append(Reader(bytes(entries[key])).entry())
    return store
