"""The replicated data of the key-value store: keys, leases and history. All members change it alike."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from aisexec.services.data.kv.history import History
from aisexec_ipc.kv import TO_THE_END, Entry, Event, is_in_range

SINGLE_DELETIONS_MAX: Final = 200
"""For more keys than these, building the sorted list again is quicker than deleting each from it."""


class Stamp(NamedTuple):
    """Identifies the contents of a store. Of two with a common past, the newer has the higher stamp."""

    ring_seq: int = 0
    time: int = 0
    """With `ring_seq`, the number of the durable view in which the last writing call was applied."""
    calls: int = 0
    """The number of writing calls so far."""


@dataclass(slots=True)
class Lease:
    """A lease and its keys."""

    ttl: int
    keys: set[bytes] = field(default_factory=set)


class Store:
    """The keys in their order. An operation changes them under the next revision, which `commit` ends."""

    def __init__(self) -> None:
        self.cluster = 0
        self.stamp = Stamp()
        self.revision = 1
        self.entries: dict[bytes, Entry] = {}
        self.keys: list[bytes] = []
        self.leases: dict[int, Lease] = {}
        self.history = History()
        self.size = 0
        """The bytes of all keys and values."""
        self._events: list[Event] = []
        """The changes of the revision that has not ended yet."""

    @property
    def current_revision(self) -> int:
        """The revision that an operation sees, which includes the earlier ones of its transaction."""
        return self.revision + bool(self._events)

    @property
    def lacks_last_events(self) -> bool:
        """True if a watch could not begin at the newest revision, because a restart has lost the history."""
        return self.history.compacted > self.revision

    # Reading.

    def _bounds(self, key: bytes, end: bytes) -> tuple[int, int]:
        first = bisect_left(self.keys, key)
        if not end:
            return first, first + (key in self.entries)
        return first, len(self.keys) if end == TO_THE_END else max(first, bisect_left(self.keys, end))

    def count(self, key: bytes, end: bytes) -> int:
        """Return the number of keys in a range."""
        first, last = self._bounds(key, end)
        return last - first

    def read(self, key: bytes, end: bytes, limit: int = 0) -> list[Entry]:
        """Return the first `limit` entries of a range, or all of them."""
        if not end:
            return [self.entries[key]] if key in self.entries else []
        first, last = self._bounds(key, end)
        keys = self.keys[first : min(last, first + limit) if limit > 0 else last]
        return list(map(self.entries.__getitem__, keys))

    def read_at(self, key: bytes, end: bytes, revision: int, limit: int = 0) -> tuple[int, list[Entry]]:
        """Return `count` and `read` for an earlier revision."""
        assert self.history.compacted <= revision <= self.revision
        since = *reversed(self._events), *self.history.newest_since(revision + 1)
        before = {one.entry.key: one.previous for one in since if is_in_range(one.entry.key, key, end)}
        old = [entry for entry in before.values() if entry is not None]
        total = self.count(key, end) - len(before.keys() & self.entries.keys()) + len(old)
        entries = self.read(key, end, limit + len(before) if limit > 0 else 0)
        if before:
            entries = sorted([*(entry for entry in entries if entry.key not in before), *old])
        return total, entries[:limit] if limit > 0 else entries

    # Writing.

    def put(self, key: bytes, value: bytes, lease: int) -> None:
        """Write a key. Its lease, if any, must exist."""
        previous, revision = self.entries.get(key), self.revision + 1
        if previous is None:
            insort(self.keys, key)
            entry = tuple.__new__(Entry, (key, value, revision, revision, 1, lease))
        else:
            self._uncount(previous)
            key, _, created, _, version, _ = previous
            entry = tuple.__new__(Entry, (key, value, created, revision, version + 1, lease))
        self._count(entry)
        self._events.append(tuple.__new__(Event, (entry, previous)))

    def delete(self, key: bytes, end: bytes) -> list[Entry]:
        """Delete a range, and return what it had."""
        first, last = self._bounds(key, end)
        deleted = [self._remove(one) for one in self.keys[first:last]]
        del self.keys[first:last]
        return deleted

    def revoke(self, lease: int) -> None:
        """Delete a lease and its keys."""
        keys = sorted(self.leases[lease].keys)
        if len(keys) <= SINGLE_DELETIONS_MAX:
            for key in keys:
                self.delete(key, b"")
        else:
            for key in keys:
                self._remove(key)
            self.keys = list(filter(self.entries.__contains__, self.keys))
        del self.leases[lease]

    def _remove(self, key: bytes) -> Entry:
        previous = self.entries.pop(key)
        self._uncount(previous)
        deletion = tuple.__new__(Entry, (key, b"", 0, self.revision + 1, 0, 0))
        self._events.append(tuple.__new__(Event, (deletion, previous)))
        return previous

    def _count(self, entry: Entry) -> None:
        self.entries[entry.key] = entry
        self.size += len(entry.key) + len(entry.value)
        if entry.lease:
            self.leases[entry.lease].keys.add(entry.key)

    def _uncount(self, entry: Entry) -> None:
        self.size -= len(entry.key) + len(entry.value)
        if entry.lease:
            self.leases[entry.lease].keys.discard(entry.key)

    def commit(self) -> Sequence[Event]:
        """End the revision if anything has changed, and return its events."""
        events, self._events = self._events, []
        if events:
            self.revision += 1
            if len(events) > 1:
                _hide_intermediate_entries(events)
            self.history.extend(events)
        return events

    def skip_to(self, revision: int) -> None:
        """Go to a later revision that has no events, and drop the history."""
        assert revision > self.revision
        self.revision = revision
        self.history.compact(revision)

    def append(self, entry: Entry) -> None:
        """Add a stored or transferred entry. Raises ValueError if it is out of order or lacks its lease."""
        if (self.keys and entry.key <= self.keys[-1]) or (entry.lease and entry.lease not in self.leases):
            raise ValueError("a key is out of order, or has an unknown lease")
        self.keys.append(entry.key)
        self._count(entry)


def _hide_intermediate_entries(events: list[Event]) -> None:
    """If a revision puts and then deletes a key, give the deletion the entry from before it, as etcd does."""
    before: dict[bytes, Entry | None] = {}
    for place, event in enumerate(events):
        previous = before.setdefault(event.entry.key, event.previous)
        if previous is not event.previous and event.is_deletion:
            events[place] = Event(event.entry, previous)
