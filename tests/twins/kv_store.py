"""The reference for aisexec.services.data.kv._writes. Each class overrides all compiled methods."""

from __future__ import annotations

from bisect import bisect_right, insort
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from aisexec.services.data.kv import entries, history, store
from aisexec.services.data.kv.history import size_of
from aisexec_ipc.kv import OWN_LEASE_MIN, Entry, Event


class Entries(entries.Entries):
    def get(self, key: bytes, default: Any = None) -> Any:
        """Return the entry of a key, or `default`."""
        return self._chunks[bisect_right(self._fences, key)].entries.get(key, default)

    def put(self, entry: Entry) -> None:
        """Add an entry, or replace that of its key."""
        key = entry.key
        number = bisect_right(self._fences, key)
        chunk = self._chunks[number]
        previous, growth = chunk.entries.get(key), len(entry.value)
        if previous is None:
            insort(chunk.keys, key)
            self._count, growth = self._count + 1, growth + len(key)
        else:
            growth -= len(previous.value)
            if previous.lease:
                chunk.add_lease(previous.lease, -1)
        if entry.lease:
            chunk.add_lease(entry.lease, 1)
        chunk.entries[key] = entry
        chunk.size += growth
        self.size += growth
        if len(chunk.keys) > entries.CHUNK_KEYS_MAX:
            self._split(number)


@dataclass(slots=True)
class Revision:
    number: int
    events: Any
    size: int
    earlier: int


class History(history.History):
    def extend(self, number: int, events: Sequence[Event], size: int) -> None:
        own: Any = self._revisions
        if own and own[-1].number == number:
            own[-1].events += events
            own[-1].size += size
        else:
            own.append(Revision(number, events, size, self._added))
        self._added += len(events)
        self._bytes += size
        earlier_min = self._added - history.HISTORY_EVENTS_MAX
        while len(own) > 1 and (own[0].earlier < earlier_min or self._bytes > history.HISTORY_BYTES_MAX):
            self.compact(own[0].number + 1)
        if self._dropped:
            self._free_some()

    def compact(self, revision: int) -> None:
        own, self.compacted = self._revisions, revision
        while own and own[0].number < revision:
            oldest = own.popleft()
            self._bytes -= oldest.size
            self._on_dropped(oldest.events)


class Store(store.Store):
    def __init__(self) -> None:
        super().__init__()
        self.entries, self.history = Entries(), History()

    def count(self, key: bytes, end: bytes) -> int:
        """Return the number of keys in a range."""
        return self.entries.count(key, end) if end else int(self.entries.get(key) is not None)

    def read(self, key: bytes, end: bytes, limit: int = 0) -> list[Entry]:
        """Return the first `limit` entries of a range, or all of them."""
        if not end:
            return [entry] if (entry := self.entries.get(key)) else []
        return self.entries.read(key, end, limit)

    def put(self, key: bytes, value: bytes, lease: int) -> Entry | None:
        """Write a key, and return its previous entry. Its lease, if any, must exist."""
        previous: Entry | None = self.entries.get(key)
        revision = self.revision + 1
        if previous is None:
            entry = tuple.__new__(Entry, (key, value, revision, revision, 1, lease))
        else:
            key, _, created, _, version, _ = previous
            entry = tuple.__new__(Entry, (key, value, created, revision, version + 1, lease))
            if previous.lease >= OWN_LEASE_MIN:
                self.replaced.append(previous)
        self._set(entry, previous)
        event = tuple.__new__(Event, (entry, previous))
        self._events.append(event)
        self._event_bytes += size_of(event)
        return previous

    def _set(self, entry: Entry, previous: Entry | None) -> None:
        self.entries.put(entry)
        if previous is not None and previous.lease in self.leases:
            self.leases[previous.lease].keys.discard(entry.key)
        if entry.lease in self.leases:
            self.leases[entry.lease].keys.add(entry.key)

    def commit(self) -> Sequence[Event]:
        events: Any = self._events
        self._events = []
        if events:
            self.revision += 1
            if self.selections:
                events = self._with_deletions(events)
            self.history.extend(self.revision, events, self._event_bytes)
            self._event_bytes, self.selections = 0, []
        return events
