"""The watches of this node's clients. They are told only of committed revisions."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Final, TypeAlias

from aisexec.services.data.kv.answers import Answers
from aisexec.services.data.kv.bulk_events import BulkEvents, within
from aisexec.services.data.kv.deliveries import Delivery, Run, Watcher
from aisexec.services.data.kv.range_index import RangeIndex
from aisexec_ipc.kv import TO_THE_END, Answer, Event, Failure, Header, Watch
from aisexec_ipc.structure import NamedTuple

SELECTED_AT_ONCE: Final = 16
"""So few events of a range are selected at once, so that they keep no others in memory."""


class Caller(NamedTuple):
    """A client, and the number that it has given to a call."""

    client: int
    number: int


class _Group:
    """The watches of one client on one key or range."""

    __slots__ = ("_listed", "_watchers", "client", "end", "key")

    def __init__(self, client: int, key: bytes, end: bytes) -> None:
        self.client, self.key, self.end = client, key, end
        self._watchers: dict[int, Watcher] = {}
        self._listed: tuple[Watcher, ...] = ()

    def __bool__(self) -> bool:
        return bool(self._watchers)

    @property
    def watchers(self) -> tuple[Watcher, ...]:
        """The present watches. Later changes leave the result alone."""
        self._listed = self._listed or tuple(self._watchers.values())
        return self._listed

    def add(self, watcher: Watcher) -> None:
        self._watchers[watcher.number], self._listed = watcher, ()

    def remove(self, number: int) -> Watcher:
        self._listed = ()
        return self._watchers.pop(number)


_Groups: TypeAlias = dict[int, _Group]
"""The groups on one key or range, by client."""


class Watches:
    """Finds the watches of each event. Those on other keys or prefixes add nothing to the cost of that."""

    def __init__(self, answers: Answers) -> None:
        self._answers = answers
        self._groups: dict[Caller, _Group] = {}
        self._of_keys: dict[bytes, _Groups] = {}
        self._of_ranges: dict[tuple[bytes, bytes], _Groups] = {}
        self._index = RangeIndex()
        """Invariant: it has the ranges of `_of_ranges`."""

    def __len__(self) -> int:
        return len(self._groups)

    def add(self, caller: Caller, watch: Watch, missed: Sequence[Event], header: Header) -> None:
        """Start a watch at the committed `header`, with the events that it has asked for until then."""
        self.cancel(caller)
        if watch.end:
            if (watch.key, watch.end) not in self._of_ranges:
                self._index.add((watch.key, watch.end))
            groups = self._of_ranges.setdefault((watch.key, watch.end), {})
        else:
            groups = self._of_keys.setdefault(watch.key, {})
        if caller.client not in groups:
            groups[caller.client] = _Group(caller.client, watch.key, watch.end)
        group = self._groups[caller] = groups[caller.client]
        watcher = Watcher(caller.number, watch.revision, watch.wants_previous)
        group.add(watcher)
        if missed:
            delivery = Delivery(header)
            delivery.add(group, (watcher,), lambda: missed)
            self._answers.send_missed(caller.client, delivery, len(missed))

    def cancel(self, caller: Caller) -> None:
        """End a watch, if it exists, without an answer and without its unsent events."""
        if caller in self._groups:
            self._remove(caller).is_cancelled = True

    def _remove(self, caller: Caller) -> Watcher:
        group = self._groups.pop(caller)
        watcher = group.remove(caller.number)
        if not group:
            groups = self._of_ranges[group.key, group.end] if group.end else self._of_keys[group.key]
            del groups[caller.client]
            if not groups and group.end:
                del self._of_ranges[group.key, group.end]
                self._index.remove((group.key, group.end))
            elif not groups:
                del self._of_keys[group.key]
        return watcher

    def forget(self, client: int) -> None:
        """End the watches of a client that has disconnected."""
        for caller in [caller for caller in self._groups if caller.client == client]:
            self._remove(caller)

    def end_all(self, failure: Failure, header: Header) -> None:
        """End every watch behind its unsent events, because it may miss later ones."""
        for caller in list(self._groups):
            self._remove(caller)
            self._answers.send_behind_events(caller.client, Answer(caller.number, header, failure))

    def publish(self, events: Sequence[Event], header: Header) -> None:
        """Send the events of one or more whole revisions, of which the last is that of `header`."""
        deliveries: dict[int, Delivery] = {}
        for groups, run in self._bulk_runs(events) if isinstance(events, BulkEvents) else self._runs(events):
            for client, group in groups.items():
                if client not in deliveries:
                    deliveries[client] = self._answers.open_delivery(client, header)
                deliveries[client].add(group, group.watchers, run)
        for client, delivery in deliveries.items():
            self._answers.on_delivery_grown(client, delivery)

    def _bulk_runs(self, events: BulkEvents) -> Iterator[tuple[_Groups, Run]]:
        if not (self._groups and events):
            return
        lowest, highest = events.bounds()
        for key, groups in self._of_keys.items():
            if lowest <= key <= highest:
                yield groups, partial(within, events, key, b"")
        for (key, end), groups in self._of_ranges.items():
            if key <= highest and (end > lowest or end == TO_THE_END):
                yield groups, partial(within, events, key, end)

    def _runs(self, events: Sequence[Event]) -> Iterator[tuple[_Groups, Run]]:
        found: dict[bytes, list[Event]] = {}
        for event in events if self._of_keys else ():
            if event.entry.key in self._of_keys:
                found.setdefault(event.entry.key, []).append(event)
        for key, own in found.items():
            yield self._of_keys[key], own.copy
        if not self._of_ranges:
            return
        # There may be thousands of events, so a range must not look at each.
        order = sorted(range(len(events)), key=lambda place: events[place].entry.key)
        keys = [events[place].entry.key for place in order]
        shared: dict[range, Run] = {}
        for key, end in self._index.candidates(keys):
            if key <= keys[-1] and (end > keys[0] or end == TO_THE_END):
                stop = len(keys) if end == TO_THE_END else bisect_left(keys, end)
                ranks = range(bisect_left(keys, key), stop)
                if not ranks:
                    continue
                if ranks not in shared:
                    run = partial(_select, events, order, ranks)
                    shared[ranks] = run if len(ranks) > SELECTED_AT_ONCE else run().copy
                yield self._of_ranges[key, end], shared[ranks]


def _select(events: Sequence[Event], order: Sequence[int], ranks: Iterable[int]) -> list[Event]:
    """Return the events that have these ranks in the order of their keys, in their own order."""
    return [events[place] for place in sorted(map(order.__getitem__, ranks))]
