"""The entries that a node knows: a bounded set, whose copies merge in any order."""

from __future__ import annotations

from bisect import insort
from collections.abc import Sequence
from operator import attrgetter
from typing import Final

from aisexec.services.history.entries import Entry, pack
from aisexec.services.history.limits import HISTORY_MAX, HISTORY_SERIES_MAX
from aisexec_ipc.history import EventKind

_TIME: Final = attrgetter("time")


class Store:
    """Holds entries in the order of their times. Those of the same time keep the order of their arrival."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.packed: dict[Entry, bytes] = {}
        """The encoding of each of `entries`, so that a write of the file encodes nothing."""
        self._series: dict[tuple[EventKind, str], list[Entry]] = {}
        """The same entries by kind and unit. No list is empty."""

    def series(self, kind: EventKind, unit: str) -> Sequence[Entry]:
        """Return the entries of one kind about one unit, oldest first."""
        return self._series.get((kind, unit), ())

    def add(self, entry: Entry) -> Entry | None:
        """Add a new entry. Return the entry that has been dropped to make room, which may be the same."""
        assert entry not in self.packed
        series = self._series.setdefault((entry.kind, entry.unit), [])
        self.packed[entry] = pack(entry)
        insort(self.entries, entry, key=_TIME)
        insort(series, entry, key=_TIME)
        if len(series) > HISTORY_SERIES_MAX:
            return self._drop(series[0])
        return self._drop(self.entries[0]) if len(self.entries) > HISTORY_MAX else None

    def _drop(self, entry: Entry) -> Entry:
        key = entry.kind, entry.unit
        self.entries.remove(entry)
        self._series[key].remove(entry)
        del self.packed[entry]
        if not self._series[key]:
            del self._series[key]
        return entry
