"""What the answers tell about the revisions that no acknowledged write has made."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import accumulate
from math import inf

from aisexec_ipc import kv
from aisexec_ipc.kv import Entry, Event
from aisexec_tools.sim.services.kv.calls import Call, Observed, carried_out, operations
from aisexec_tools.sim.services.kv.streams import batches, streams


class _Lowest:
    """Finds the lowest value among the pairs from some place on."""

    def __init__(self, pairs: Sequence[tuple[float, float]]) -> None:
        ordered = sorted(pairs)
        self.places = [place for place, _ in ordered]
        self.values = list(accumulate((value for _, value in reversed(ordered)), min, initial=inf))[::-1]

    def after(self, place: float) -> float:
        return self.values[bisect_right(self.places, place)]


class Clues:
    """Rules out explanations of a revision early, which keeps the search for one short."""

    def __init__(self, observed: Observed) -> None:
        served = observed.served
        self._streams = streams(observed)
        self._written: dict[int, set[Entry]] = defaultdict(set)
        self._lasted: dict[bytes, dict[int, int]] = defaultdict(dict)
        """For each key, and each revision that has written it, the last revision known to have that entry."""
        self._created: dict[int, set[bytes]] = defaultdict(set)
        """The keys that each revision is known to have created."""
        self._existed: dict[bytes, dict[int, int]] = defaultdict(dict)
        """For each key, and each revision that has created it, the last revision known to have written it."""
        seen: list[tuple[float, float]] = [(call.header.revision, call.ended) for call in served]
        for call in served:
            for one, found in carried_out(call.request, call.result):
                at = (one.revision if isinstance(one, kv.Range) else 0) or call.header.revision - 1
                for entry in found.entries:
                    self._note(entry, at)
            seen += [(batch[-1].entry.mod_revision, at) for at, batch in batches(call) if batch]
        self._seen = _Lowest(seen)
        self.last = int(max(self._seen.places, default=1))
        """The highest revision that a client has learned of."""
        nodes = {call.node for call in observed.calls}
        settled = {
            node: _Lowest([(call.began, call.header.revision) for call in served if call.node == node])
            for node in nodes
        }
        self._unknown = [
            (call, settled[call.node].after(min(call.ended, call.deadline)))
            for call in observed.calls
            if call.is_unknown
            and any(isinstance(one, kv.Put | kv.Delete) for one in operations(call.request))
        ]
        """Each write without a known outcome, and the revision of its node's next answer to a later call."""

    def _note(self, entry: Entry, revision: int) -> None:
        if entry.value:
            self._written[entry.mod_revision].add(entry)
        self._created[entry.create_revision].add(entry.key)
        existed = self._existed[entry.key]
        existed[entry.create_revision] = max(entry.mod_revision, existed.get(entry.create_revision, 0))
        lasted = self._lasted[entry.key]
        lasted[entry.mod_revision] = max(revision, lasted.get(entry.mod_revision, 0))

    def first_seen(self, revision: int) -> float:
        """Return the time by which some client knew that the store had reached a revision."""
        return self._seen.values[bisect_left(self._seen.places, revision)]

    def next_seen(self, revision: int) -> int:
        """Return the first revision from this one on that a client has learned of."""
        return int(self._seen.places[bisect_left(self._seen.places, revision)])

    def unknown_writes(self, revision: int) -> Iterator[Call]:
        """Yield the writes without a known outcome that may have made a revision."""
        by = self.first_seen(revision)
        return (call for call, latest in self._unknown if call.began <= by and revision <= latest)

    def allow(self, revision: int, events: Sequence[Event]) -> bool:
        """Return False if some answer shows that a revision does not have these events."""
        if not self._written[revision] <= {event.entry for event in events}:
            return False
        if not self._created[revision] <= {event.entry.key for event in events if event.entry.version == 1}:
            return False
        for event in events:
            for since, until in self._existed[event.entry.key].items():
                if since < revision <= until and event.entry.create_revision != since:
                    return False
            if any(since < revision <= until for since, until in self._lasted[event.entry.key].items()):
                return False
        return all(stream.agrees(revision, events) for stream in self._streams)
