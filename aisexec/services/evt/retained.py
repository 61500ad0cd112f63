"""Events that are kept for subscribers that come later, the same on all nodes.

They never change and are known by their ids, so two partitions merge by adding up what they have, without
what one of them has dropped on purpose: that is remembered for a while.
"""

from __future__ import annotations

import heapq
from collections import OrderedDict, defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from aisexec.services.evt.events import SERIAL_MASK, Event
from aisexec.services.evt.messages import ChannelKey

MASK: Final = 2**64 - 1

SPARE: Final = 1024
"""Deadlines of events that were cleared before, which are kept without looking."""


class Retained(NamedTuple):
    """`until`: seconds on this node's monotonic clock, infinite for ever."""

    event: Event
    channel: ChannelKey
    until: float


class Forgotten:
    """Ids of events that were cleared or have expired, the latest ones."""

    def __init__(self, size: int) -> None:
        """size: ids kept."""
        self._size = size
        self._ids: set[int] = set()
        self._oldest: list[tuple[int, int]] = []
        self.digest = 0

    def __contains__(self, event_id: int) -> bool:
        return event_id in self._ids

    def __iter__(self) -> Iterator[int]:
        return iter(sorted(self._ids))

    def add(self, event_id: int) -> None:
        """Which ones are kept depends on what was added alone, not on the order: nodes agree on it."""
        if event_id in self._ids:
            return
        self._ids.add(event_id)
        self.digest ^= _mixed(~event_id & MASK)
        heapq.heappush(self._oldest, (event_id & SERIAL_MASK, event_id))
        if len(self._ids) > self._size:
            oldest = heapq.heappop(self._oldest)[1]
            self._ids.remove(oldest)
            self.digest ^= _mixed(~oldest & MASK)


class RetainedEvents:
    """All of them, the oldest first."""

    def __init__(self, forgotten: int) -> None:
        """forgotten: how many ids of former events are remembered."""
        self._events: dict[int, Retained] = {}
        self._by_channel: defaultdict[ChannelKey, dict[int, Retained]] = defaultdict(dict)
        self._due: list[tuple[float, int]] = []
        self._digest = 0
        self.bytes = 0
        self.forgotten = Forgotten(forgotten)
        self._ended: OrderedDict[int, None] = OrderedDict()
        """As many ids, of those that have ended last here: `forgotten` has no room for one that is old."""
        self._ended_max = forgotten

    def __len__(self) -> int:
        return len(self._events)

    def get(self, event_id: int) -> Retained | None:
        """None when there is no such event, or no more."""
        return self._events.get(event_id)

    def of(self, channel: ChannelKey) -> list[Retained]:
        """Those of one channel."""
        return list(self._by_channel[channel].values()) if channel in self._by_channel else []

    @property
    def ids(self) -> Iterable[int]:
        """Of all."""
        return self._events

    @property
    def digest(self) -> int:
        """Equal on nodes that have, and remember, the same."""
        return self._digest ^ self.forgotten.digest

    def is_new(self, event_id: int) -> bool:
        """Neither here nor forgotten."""
        return event_id not in self._events and event_id not in self.forgotten

    def has_ended(self, event_id: int) -> bool:
        """As far as this node knows; others may not."""
        return event_id in self._ended

    def add(self, kept: Retained) -> None:
        """A new one."""
        event = kept.event
        self._events[event.id] = self._by_channel[kept.channel][event.id] = kept
        self._digest ^= _mixed(event.id)
        self.bytes += len(event.body)
        if kept.until != float("inf"):
            heapq.heappush(self._due, (kept.until, event.id))
            if len(self._due) > 2 * len(self._events) + SPARE:
                self._due = [entry for entry in self._due if entry[1] in self._events]
                heapq.heapify(self._due)

    def remove(self, event_id: int) -> Retained | None:
        """It is over, and is not to come back."""
        self.forgotten.add(event_id)
        kept = self._take_out(event_id)
        if kept is not None:
            self._ended[event_id] = None
            if len(self._ended) > self._ended_max:
                self._ended.popitem(last=False)
        return kept

    def drop_channel(self, channel: ChannelKey) -> None:
        """Its events go with it."""
        for kept in self.of(channel):
            self._take_out(kept.event.id)

    def _take_out(self, event_id: int) -> Retained | None:
        kept = self._events.pop(event_id, None)
        if kept is not None:
            siblings = self._by_channel[kept.channel]
            del siblings[event_id]
            if not siblings:
                del self._by_channel[kept.channel]
            self._digest ^= _mixed(event_id)
            self.bytes -= len(kept.event.body)
        return kept

    def next_end(self) -> float | None:
        """When the first one ends."""
        while self._due and self._due[0][1] not in self._events:
            heapq.heappop(self._due)
        return self._due[0][0] if self._due else None

    def ended(self, now: float, limit: int) -> list[int]:
        """Ids of those that are over, at most so many; they stay until they are removed."""
        found: list[int] = []
        while len(found) < limit and (end := self.next_end()) is not None and end <= now:
            found.append(heapq.heappop(self._due)[1])
        for event_id in found:
            heapq.heappush(self._due, (self._events[event_id].until, event_id))
        return found


def _mixed(number: int) -> int:
    """Spread over 64 bits (the finaliser of SplitMix64), so that neighbours do not cancel each other out."""
    number = (number ^ number >> 30) * 0xBF58476D1CE4E5B9 & MASK
    number = (number ^ number >> 27) * 0x94D049BB133111EB & MASK
    return number ^ number >> 31
