"""The events that one client's watches have yet to get. They become answers only when they are sent.

So a client that is behind gets many revisions in one answer, and watches of one range share its encoding.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, groupby
from typing import Final, TypeAlias

from aisexec.services.data.kv.bulk_events import BulkEvents
from aisexec.services.data.kv.history import size_of
from aisexec_ipc.kv import Answer, Changes, Event, Header
from aisexec_ipc.kv_codec import answer_head, answer_pieces, in_parts, result_pieces

BATCH_BYTES: Final = 256 * 1024
"""An answer takes no further revision beyond this size."""
EVENT_OVERHEAD: Final = 128
SHARED_BYTES_MAX: Final = 2 * BATCH_BYTES
"""A longer answer is encoded for each watch in turn, because encoding it at once would be a long step."""
RUN_BYTES: Final = 512
"""The estimated memory of a run with one small event, or of a group in a delivery."""
REFERENCE_BYTES: Final = 8

Run: TypeAlias = Callable[[], Sequence[Event]]
"""Selects the events of one or more whole revisions that lie in a range."""


@dataclass(slots=True)
class Watcher:
    """One watch of a client."""

    number: int
    first_revision: int
    wants_previous: bool
    is_cancelled: bool = False


class Delivery:
    """Some consecutive revisions for the watches of one client."""

    def __init__(self, header: Header) -> None:
        self._header = header
        self._runs: dict[Hashable, tuple[Sequence[Watcher], list[Run]]] = {}
        self._last_run: Run | None = None
        self.memory = 0
        """An estimate of the bytes that `add` has taken, without keys and values."""

    def add(self, group: Hashable, watchers: Sequence[Watcher], run: Run) -> None:
        """Add later events for a group of watches. The group gains no watch during a delivery."""
        if group in self._runs:
            self._runs[group][1].append(run)
        else:
            self._runs[group] = watchers, [run]
            self.memory += RUN_BYTES + REFERENCE_BYTES * len(watchers)
        self.memory += REFERENCE_BYTES if run is self._last_run else RUN_BYTES
        self._last_run = run

    def parts(self, size: int) -> Iterator[bytes]:
        """Yield the IPC events of all answers. An empty one stands for work without a result."""
        self._last_run = None
        for group in list(self._runs):
            watchers, runs = self._runs.pop(group)
            yield b""
            for is_bulk, selected in groupby(_selections(runs), lambda events: type(events) is BulkEvents):
                for events in selected if is_bulk else batches(chain.from_iterable(selected)):
                    yield from self._answers(watchers, events, size) if events else (b"",)

    def _answers(self, watchers: Sequence[Watcher], events: Sequence[Event], size: int) -> Iterator[bytes]:
        last = next(reversed(events)).entry.mod_revision
        header = self._header._replace(revision=last)
        if isinstance(events, BulkEvents):
            for watcher in watchers:
                if watcher.is_cancelled or watcher.first_revision > last:
                    yield b""
                    continue
                changes = Changes(events if watcher.wants_previous else events.without_previous())
                yield from in_parts(answer_pieces(Answer(watcher.number, header, changes)), size)
            return
        is_shared = len(watchers) > 1 and sum(map(size_of, events)) <= SHARED_BYTES_MAX
        encoded: dict[tuple[bool, int], Iterable[bytes]] = {}
        for watcher in watchers:
            first = 0
            if watcher.first_revision > events[0].entry.mod_revision:
                first = bisect_left(events, watcher.first_revision, key=_revision_of)
            if watcher.is_cancelled or first == len(events):
                yield b""
                continue
            pieces = encoded.get((watcher.wants_previous, first))
            if pieces is None:
                own = events[first:]
                pieces = result_pieces(Changes(own if watcher.wants_previous else _without_previous(own)))
                if is_shared:
                    pieces = encoded[watcher.wants_previous, first] = (b"".join(pieces),)
            yield from in_parts(chain((answer_head(watcher.number, header),), pieces), size)


def _selections(runs: list[Run]) -> Iterator[Sequence[Event]]:
    """Yield the events of each run, and free it."""
    runs.reverse()
    while runs:
        yield runs.pop()()


def _revision_of(event: Event) -> int:
    return event.entry.mod_revision


def _without_previous(events: Sequence[Event]) -> list[Event]:
    return [tuple.__new__(Event, (event.entry, None)) for event in events]


def batches(events: Iterable[Event]) -> Iterator[list[Event]]:
    """Yield events in groups of whole revisions, so that a watch gets few answers for them."""
    batch: list[Event] = []
    size = 0
    for _, of_revision in groupby(events, _revision_of):
        for event in of_revision:
            batch.append(event)
            size += size_of(event) + EVENT_OVERHEAD
        if size >= BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch
