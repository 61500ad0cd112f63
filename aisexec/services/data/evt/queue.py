"""The priority queue of events for one client, and the memory budget that all clients share."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from aisexec.services.base.slices import Work
from aisexec.services.data.evt.events import Event
from aisexec_ipc.layouts.evt import EvtPriority
from aisexec_ipc.structure import NamedTuple

if TYPE_CHECKING:
    from aisexec.services.data.evt.connection import OpenChannel

ENTRY_SIZE: Final = 96
"""The bytes that one queue entry takes: a `Waiting`, and its place in a lane."""

EVENT_SIZE: Final = 192
"""The bytes that a queued event takes besides its body. An event is charged once for all queues."""

ENTRY_WORK: Final = 3
"""The cost of examining or dropping one entry, in the unit of `Slices`."""

ENTRIES_PER_PIECE: Final = 256
"""The entries that `Queue.change` examines together."""


class Budget:
    """Accounts for the memory that this node uses for all its clients (evt.clients_bytes)."""

    def __init__(self, limit: int) -> None:
        self.used = 0
        self.set_limit(limit)

    def set_limit(self, limit: int) -> None:
        self.limit = limit
        self.excess_limit = 3 * limit // 4
        """Queues may exceed their own limits up to this use. The rest is kept for the other clients."""


def full_size(event: Event) -> int:
    """Return the bytes that an entry costs if no other queue has its event."""
    return ENTRY_SIZE + EVENT_SIZE + len(event.body)


class Waiting(NamedTuple):
    """A queue entry: an event, and the channel handle and subscription that it is for."""

    open: OpenChannel
    subscription: int
    event: Event


class Queue:
    """The events that wait for one connection, most urgent first.

    Events replayed from the retention store are in memory anyway. They do not count towards the queue's
    limits, and are never dropped for newer ones.
    """

    def __init__(self, budget: Budget, events_max: int, bytes_max: int) -> None:
        self.budget = budget
        self.events_max = events_max
        self.bytes_max = bytes_max
        # Two lanes for each priority: replayed events, then live ones.
        self.lanes: list[deque[Waiting]] = [deque() for _ in range(2 * (EvtPriority.LOWEST + 1))]
        self._changed: dict[int, deque[Waiting]] = {}
        """By its number, the front of the lane that `change` is working on. `lanes` has the rest of it."""
        self.events = 0
        self.bytes = 0

    def __len__(self) -> int:
        return sum(map(len, self.lanes)) + sum(map(len, self._changed.values()))

    @property
    def has_excess(self) -> bool:
        """True beyond either limit. A single event may have any size."""
        return self.events > self.events_max or (self.events > 1 and self.bytes > self.bytes_max)

    @property
    def excess_bytes(self) -> float:
        """The memory of the entries beyond the limits, if all had the same size. Needs `has_excess`."""
        allowed_share = min(self.events_max / self.events, self.bytes_max / self.bytes)
        return (1 - allowed_share) * (self.bytes + self.events * (ENTRY_SIZE + EVENT_SIZE))

    def add(self, waiting: Waiting, *, late: bool) -> None:
        """Append an entry to its priority, regardless of the limits. `late` means that it is replayed."""
        self._append(waiting, 2 * waiting.event.priority + (not late))

    def withdraw(self, waiting: Waiting) -> bool:
        """Remove the entry that was added last. Return False if it has already been dropped."""
        for number, lane in enumerate(self.lanes):
            if lane and lane[-1] is waiting:
                self._forget(lane.pop(), number)
                return True
        return False

    def drop_excess(self, size: int) -> list[Waiting]:
        """Drop and return up to about `size` bytes of the excess, newest of the least urgent first."""
        dropped = []
        for number in range(len(self.lanes) - 1, 0, -2):
            for lane in (self.lanes[number], self._changed.get(number)):
                while lane and size > 0 and self.has_excess:
                    waiting = lane.pop()
                    self._forget(waiting, number)
                    size -= full_size(waiting.event)
                    dropped.append(waiting)
        return dropped

    def add_notice(self, waiting: Waiting) -> None:
        """Queue a lost-event notice ahead of all live events, regardless of the limits."""
        self._append(waiting, 0)

    def take(self, events: int, size: int) -> list[Waiting]:
        """Dequeue at most `events` entries and `size` bytes, most urgent first. The first may exceed `size`.

        The client drops fetched events when it unsubscribes, so a batch stops before any further event that
        another subscription could still want.
        """
        assert not self._changed, "a change of the queue is unfinished"
        taken: list[Waiting] = []
        for number, lane in enumerate(self.lanes):
            while lane and len(taken) < events:
                size -= len(lane[0].event.body)
                if taken and (size < 0 or lane[0].open.may_reassign(lane[0].event)):
                    return taken
                waiting = lane.popleft()
                self._forget(waiting, number)
                taken.append(waiting)
        return taken

    def change(self, fate: Callable[[Waiting], Waiting | None]) -> Work:
        """Replace each entry with `fate(entry)`, or drop it if that is None.

        Between two pieces, entries may be added and dropped, but not taken. A new change may replace an
        unfinished one.
        """
        while self._changed:
            number, front = self._changed.popitem()
            self.lanes[number].extendleft(reversed(front))
        for number, lane in enumerate(self.lanes):
            if not lane:
                continue
            front = self._changed[number] = deque()
            while count := min(len(lane), ENTRIES_PER_PIECE):
                for _ in range(count):
                    waiting = lane.popleft()
                    changed = fate(waiting)
                    if changed is None:
                        self._forget(waiting, number)
                    else:
                        front.append(changed)
                if lane:
                    yield count * ENTRY_WORK
            self.lanes[number] = self._changed.pop(number)

    def _cost(self, event: Event) -> int:
        return ENTRY_SIZE if event.waiting else full_size(event)

    def _append(self, waiting: Waiting, lane: int) -> None:
        self.budget.used += self._cost(waiting.event)
        self.lanes[lane].append(waiting)
        waiting.event.waiting += 1
        if lane % 2:
            self.events += 1
            self.bytes += len(waiting.event.body)

    def _forget(self, waiting: Waiting, lane: int) -> None:
        waiting.event.waiting -= 1
        self.budget.used -= self._cost(waiting.event)
        if lane % 2:
            self.events -= 1
            self.bytes -= len(waiting.event.body)
