"""The watches of this node's clients. They are told only of committed revisions."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from typing import Final, NamedTuple

from aisexec.services.data.kv.bulk_events import BulkEvents, within
from aisexec.services.data.kv.history import size_of
from aisexec_ipc.kv import TO_THE_END, Changes, Event, Failure, Result, Watch

BATCH_BYTES: Final = 256 * 1024
"""An answer with old events takes no further revision beyond this size."""
EVENT_OVERHEAD: Final = 128

Versions = tuple[Sequence[Event], Sequence[Event]]
"""Some events without their previous entries, and with them."""


class Caller(NamedTuple):
    """A client, and the number that it has given to a call."""

    client: int
    number: int


class Watches:
    """Finds the watches of each event."""

    def __init__(self, answer: Callable[[Caller, Result], None]) -> None:
        self._answer = answer
        self._watches: dict[Caller, Watch] = {}
        self._of_keys: dict[bytes, dict[Caller, None]] = {}
        self._of_ranges: dict[tuple[bytes, bytes], dict[Caller, None]] = {}

    def __len__(self) -> int:
        return len(self._watches)

    def add(self, caller: Caller, watch: Watch, missed: Sequence[Event], revision: int) -> None:
        """Start a watch at the committed `revision`, with the events that it has asked for until then."""
        self.remove(caller)
        self._watches[caller] = watch
        if watch.end:
            self._of_ranges.setdefault((watch.key, watch.end), {})[caller] = None
        else:
            self._of_keys.setdefault(watch.key, {})[caller] = None
        if isinstance(missed, BulkEvents):
            self._tell_bulk([caller], missed, revision)
            return
        for batch in batches(missed):
            self._tell([caller], _versions(batch), range(len(batch)), revision)

    def remove(self, caller: Caller) -> None:
        """End a watch, if it exists, without an answer."""
        watch = self._watches.pop(caller, None)
        if watch is None:
            return
        callers = self._of_ranges[watch.key, watch.end] if watch.end else self._of_keys[watch.key]
        del callers[caller]
        if not callers and watch.end:
            del self._of_ranges[watch.key, watch.end]
        elif not callers:
            del self._of_keys[watch.key]

    def forget(self, client: int) -> None:
        """End the watches of a client that has disconnected."""
        for caller in [caller for caller in self._watches if caller.client == client]:
            self.remove(caller)

    def end_all(self, failure: Failure) -> None:
        """End every watch, because it may miss events."""
        for caller in list(self._watches):
            self.remove(caller)
            self._answer(caller, failure)

    def publish(self, events: Sequence[Event], revision: int) -> None:
        """Send the events of one or more whole revisions, of which `revision` is the last."""
        if not self._watches:
            return
        if isinstance(events, BulkEvents):
            for key, callers in self._of_keys.items():
                self._tell_bulk(callers, within(events, key, b""), revision)
            for (key, end), callers in self._of_ranges.items():
                self._tell_bulk(callers, within(events, key, end), revision)
            return
        versions = _versions(events)
        found: dict[Caller, list[int]] = {}
        for place, event in enumerate(events):
            for caller in self._of_keys.get(event.entry.key, ()):
                found.setdefault(caller, []).append(place)
        for caller, places in found.items():
            self._tell([caller], versions, places, revision)
        if not self._of_ranges:
            return
        # One revision may have thousands of keys, so a range must not look at each event.
        order = sorted(range(len(events)), key=lambda place: events[place].entry.key)
        keys = [events[place].entry.key for place in order]
        for (key, end), callers in self._of_ranges.items():
            if key <= keys[-1] and (end > keys[0] or end == TO_THE_END):
                places = order[bisect_left(keys, key) : None if end == TO_THE_END else bisect_left(keys, end)]
                if places:
                    self._tell(callers, versions, sorted(places), revision)

    def _tell_bulk(self, to: Iterable[Caller], events: Sequence[Event], revision: int) -> None:
        assert isinstance(events, BulkEvents)
        if events:
            versions = Changes(events.without_previous()), Changes(events)
            for caller in to:
                if revision >= self._watches[caller].revision:
                    self._answer(caller, versions[self._watches[caller].wants_previous])

    def _tell(self, to: Iterable[Caller], versions: Versions, places: Sequence[int], revision: int) -> None:
        """Send the events at these places. Watches that want the same version share one answer."""
        made: dict[tuple[bool, int], Changes] = {}
        for caller in to:
            watch = self._watches[caller]
            if revision >= watch.revision:
                events = versions[watch.wants_previous]
                first = 0
                if events[places[0]].entry.mod_revision < watch.revision:
                    first = bisect_left(places, watch.revision, key=lambda at: events[at].entry.mod_revision)
                wanted = watch.wants_previous, first
                if wanted not in made:
                    made[wanted] = Changes(tuple(map(events.__getitem__, places[first:])))
                if made[wanted].events:
                    self._answer(caller, made[wanted])


def _versions(events: Sequence[Event]) -> Versions:
    return [tuple.__new__(Event, (event.entry, None)) for event in events], events


def batches(events: Sequence[Event]) -> Iterator[list[Event]]:
    """Yield old events in groups of whole revisions, so that a watch gets few answers for them."""
    batch: list[Event] = []
    size = 0
    for _, of_revision in groupby(events, lambda event: event.entry.mod_revision):
        for event in of_revision:
            batch.append(event)
            size += size_of(event) + EVENT_OVERHEAD
        if size >= BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch
