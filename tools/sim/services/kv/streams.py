"""The events that each watch has received, and the revisions for which these must be complete."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from math import inf
from typing import NamedTuple

from aisexec_ipc import kv
from aisexec_ipc.kv import Event
from aisexec_tools.sim.services.kv.calls import Call, Observed
from aisexec_tools.sim.services.kv.model import covers


class Stream(NamedTuple):
    """A watch that has begun. It has received all that it will for the revisions `first` to `last`."""

    call: Call
    watch: kv.Watch
    first: int
    last: int
    events: dict[int, list[Event]]

    def expected(self, events: Sequence[Event]) -> list[Event]:
        """Return what the watch should receive of the events of one revision."""
        own = [event for event in events if covers(self.watch, event.entry.key)]
        return own if self.watch.wants_previous else [Event(event.entry, None) for event in own]

    def agrees(self, revision: int, events: Sequence[Event]) -> bool:
        """Return False if the watch has seen something else in this revision."""
        is_covered = self.first <= revision <= self.last
        return not is_covered or self.events.get(revision, []) == self.expected(events)


def batches(call: Call) -> Iterator[tuple[float, Sequence[Event]]]:
    """Yield the events that a call has received, answer by answer, with the time of each."""
    for at, answer in call.answers:
        if isinstance(answer.result, kv.Changes):
            yield at, answer.result.events


def streams(observed: Observed) -> list[Stream]:
    """Return the watches that have begun."""
    statuses: dict[str, list[Call]] = defaultdict(list)
    cancelled: dict[tuple[str, int], float] = {}
    for call in observed.calls:
        if isinstance(call.request, kv.Status) and call.is_done:
            statuses[call.client].append(call)
        elif isinstance(call.request, kv.Cancel):
            cancelled.setdefault((call.client, call.request.call), call.began)
    found = []
    for call in observed.calls:
        if not isinstance(call.request, kv.Watch) or not call.is_done:
            continue
        events: dict[int, list[Event]] = {}
        for event in (event for _, batch in batches(call) for event in batch):
            events.setdefault(event.entry.mod_revision, []).append(event)
        at, last = call.answers[-1]
        end = at if isinstance(last.result, kv.Failure) else inf
        end = min(end, cancelled.get((call.client, call.number), inf))
        progress = [one.header.revision for one in statuses[call.client] if call.ended < one.ended < end]
        first = call.request.revision or call.header.revision + 1
        found.append(Stream(call, call.request, first, max((0, *events, *progress)), events))
    return found
