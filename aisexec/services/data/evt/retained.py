"""The replicated store of retained events, which later subscribers still get.

Events are immutable and have unique ids. A merge therefore takes the union of the partitions' events, less
those for which any partition has a tombstone.
"""

from __future__ import annotations

import heapq
from collections import OrderedDict, defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from aisexec.services.data.evt.events import SERIAL_MASK, Event
from aisexec.services.data.evt.messages import ChannelKey
from aisexec_ipc.structure import NamedTuple

MASK: Final = 2**64 - 1

SPARE: Final = 1024
"""Number of stale deadlines tolerated, beyond twice the number of events, before the heap is rebuilt."""


class Retained(NamedTuple):
    """A retained event. `until` is its expiry in seconds on the local monotonic clock, or infinity."""

    event: Event
    channel: ChannelKey
    until: float


class Tombstones:
    """The ids of the youngest events that were cleared or have expired."""

    def __init__(self, size: int) -> None:
        """`size` is the maximum number of ids kept."""
        self._size = size
        self._ids: set[int] = set()
        self._oldest: list[tuple[int, int]] = []
        self.digest = 0

    def __contains__(self, event_id: int) -> bool:
        return event_id in self._ids

    def __iter__(self) -> Iterator[int]:
        return iter(sorted(self._ids))

    def add(self, event_id: int) -> None:
        """Add an id. The ids kept do not depend on the order of insertion, so all nodes keep the same."""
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
    """All retained events, oldest first, and the tombstones of former ones."""

    def __init__(self, tombstones: int) -> None:
        """`tombstones` is the maximum number of tombstones kept."""
        self._events: dict[int, Retained] = {}
        self._by_channel: defaultdict[ChannelKey, dict[int, Retained]] = defaultdict(dict)
        self._due: list[tuple[float, int]] = []
        self._digest = 0
        self.bytes = 0
        self.tombstones = Tombstones(tombstones)
        self._ended: OrderedDict[int, None] = OrderedDict()
        """Ids of the events that ended most recently on this node, even if too old for a tombstone."""
        self._ended_max = tombstones

    def __len__(self) -> int:
        return len(self._events)

    def get(self, event_id: int) -> Retained | None:
        return self._events.get(event_id)

    def of(self, channel: ChannelKey) -> list[Retained]:
        """Return the retained events of a channel, oldest first."""
        return list(self._by_channel[channel].values()) if channel in self._by_channel else []

    @property
    def ids(self) -> Iterable[int]:
        """The ids of all retained events, oldest first."""
        return self._events

    @property
    def digest(self) -> int:
        """A hash that is equal on nodes with the same events and tombstones."""
        return self._digest ^ self.tombstones.digest

    def is_new(self, event_id: int) -> bool:
        """Return whether an event is neither retained nor has a tombstone."""
        return event_id not in self._events and event_id not in self.tombstones

    def has_ended(self, event_id: int) -> bool:
        """Return whether the event ended recently on this node. Other nodes may not know that."""
        return event_id in self._ended

    def add(self, kept: Retained) -> None:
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
        """Remove an event and leave a tombstone. Return the event if it was retained."""
        self.tombstones.add(event_id)
        kept = self._take_out(event_id)
        if kept is not None:
            self._ended[event_id] = None
            if len(self._ended) > self._ended_max:
                self._ended.popitem(last=False)
        return kept

    def drop_channel(self, channel: ChannelKey) -> None:
        """Remove all events of a deleted channel, without tombstones."""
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
        """Return the earliest expiry time, or None if no event expires."""
        while self._due and self._due[0][1] not in self._events:
            heapq.heappop(self._due)
        return self._due[0][0] if self._due else None

    def ended(self, now: float, limit: int) -> list[int]:
        """Return the ids of at most `limit` expired events, without removing them."""
        found: list[int] = []
        while len(found) < limit and (end := self.next_end()) is not None and end <= now:
            found.append(heapq.heappop(self._due)[1])
        for event_id in found:
            heapq.heappush(self._due, (self._events[event_id].until, event_id))
        return found


def _mixed(number: int) -> int:
    """Hash an id with the SplitMix64 finaliser, so that consecutive ids do not cancel out under XOR."""
    number = (number ^ number >> 30) * 0xBF58476D1CE4E5B9 & MASK
    number = (number ^ number >> 27) * 0x94D049BB133111EB & MASK
    return number ^ number >> 31
