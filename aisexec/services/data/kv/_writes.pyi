"""The parts of the store that every put goes through.  tests/twins/kv_store.py is the reference.

Each class is the base of one in Python, which has the rarer operations and the methods that are called back.
"""

from collections import deque
from collections.abc import Sequence
from typing import Any, Final, final

from aisexec_ipc.kv import Entry, Event

class EntryTable:
    """The base of `Entries`."""

    _chunks: list[Any]
    _fences: list[bytes]
    _count: int
    size: int
    """The bytes of all keys and values."""

    def __init__(self, chunk_keys_max: int) -> None: ...
    def get(self, key: bytes, default: Any = None) -> Any:
        """Return the entry of a key, or `default`."""

    def put(self, entry: Entry) -> None:
        """Add an entry, or replace that of its key.  Calls `_split` for a chunk that has become too long."""

@final
class Revision:
    """One revision in the history."""

    number: Final[int]
    events: Final[Sequence[Event]]
    size: Final[int]
    earlier: Final[int]
    """The number of all events that were added before these."""

class RevisionLog:
    """The base of `History`."""

    _revisions: Final[deque[Revision]]
    _dropped: Final[deque[Any]]
    """What `_on_dropped` has kept.  While there is some, `extend` calls `_free_some`."""
    _bytes: int
    _added: int
    compacted: int

    def __init__(self, events_max: int, bytes_max: int) -> None: ...
    def extend(self, number: int, events: Sequence[Event], size: int) -> None:
        """Add events of the revision `number`, for which `size_of` sums to `size`.

        The oldest revisions make room, but the newest one stays whatever its size.
        """

    def compact(self, revision: int) -> None:
        """Drop the events before a revision.  Calls `_on_dropped` for those that are not in a list."""

class StoreCore:
    """The base of `Store`."""

    revision: int
    entries: EntryTable
    history: RevisionLog
    leases: dict[int, Any]
    _events: list[Any]
    """The changes of the revision that has not ended yet, each an `Event` or `Deletions`."""
    _event_bytes: int
    selections: list[Any]
    """The `Selection` of each deletion among those changes."""
    replaced: list[Entry]
    """The overwritten or deleted entries that may have had their own lease.  The caller empties it."""

    def __init__(self, entries: EntryTable, history: RevisionLog) -> None: ...
    def count(self, key: bytes, end: bytes) -> int:
        """Return the number of keys in a range."""

    def read(self, key: bytes, end: bytes, limit: int = 0) -> list[Entry]:
        """Return the first `limit` entries of a range, or all of them."""

    def put(self, key: bytes, value: bytes, lease: int) -> Entry | None:
        """Write a key, and return its previous entry.  Its lease, if any, must exist."""

    def _set(self, entry: Entry, previous: Entry | None) -> None:
        """Put an entry into `entries`, and move its key to its lease."""

    def commit(self) -> Sequence[Event]:
        """End the revision if anything has changed, and return its events.  Calls `_with_deletions`."""
