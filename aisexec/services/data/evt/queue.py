"""The priority queue of events for one client, and the memory budget that all clients share."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from aisexec.services.data.evt.events import Event
from aisexec_ipc.layouts.evt import EvtPriority
from aisexec_ipc.structure import NamedTuple

if TYPE_CHECKING:
    from aisexec.services.data.evt.connection import OpenChannel

ENTRY_SIZE: Final = 160
"""Bytes charged to the budget for one queue entry, or for remembering a delivered retained event."""


class Budget:
    """Accounts for the memory that this node uses for all its clients (evt.clients_bytes)."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.used = 0

    @property
    def is_scarce(self) -> bool:
        """True from three quarters of the limit. The rest is kept for clients within their own limits."""
        return 4 * self.used >= 3 * self.limit

    def take(self, size: int) -> bool:
        """Charge `size` bytes, or return False if that would exceed the limit."""
        if self.used + size > self.limit:
            return False
        self.used += size
        return True

    def release(self, size: int) -> None:
        self.used -= size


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
        self.stretch = 1
        """The factor on both limits. It applies only while the budget is not scarce."""
        # Two lanes for each priority: replayed events, then live ones.
        self.lanes: tuple[deque[Waiting], ...] = tuple(deque() for _ in range(2 * (EvtPriority.LOWEST + 1)))
        self.events = 0
        self.bytes = 0

    def __len__(self) -> int:
        return sum(map(len, self.lanes))

    @property
    def is_filling(self) -> bool:
        """True from half of either limit."""
        return 2 * self.events >= self.events_max or 2 * self.bytes >= self.bytes_max

    @property
    def is_short(self) -> bool:
        """True up to a quarter of both limits."""
        return 4 * self.events <= self.events_max and 4 * self.bytes <= self.bytes_max

    def add(self, waiting: Waiting, *, retained: bool) -> list[Waiting]:
        """Append an entry to its priority, and return the entries lost for lack of room.

        The newest of the least urgent entries is dropped first. If none is less urgent than the new entry,
        the new entry itself is lost.
        """
        event = waiting.event
        size = len(event.body)
        lost = []
        stretch = 1 if self.budget.is_scarce else self.stretch
        # An entry displaces only what it needs. The excess of a stretched queue is left to `trim`.
        events_max = max(self.events_max * stretch, self.events)
        bytes_max = max(self.bytes_max * stretch, self.bytes)
        while not retained and (self.events >= events_max or (self.events and self.bytes + size > bytes_max)):
            victim = self._drop_below(event.priority)
            lost.append(victim or waiting)
            if victim is None:
                return lost
        if not self.budget.take(self._cost(event)):
            return [*lost, waiting]
        self._append(waiting, 2 * event.priority + (not retained))
        return lost

    def trim(self) -> list[Waiting]:
        """Drop and return the least urgent entries that exceed the limits without the stretch."""
        lost = []
        while self.events > self.events_max or (self.events > 1 and self.bytes > self.bytes_max):
            victim = self._drop_below(-1)
            assert victim is not None
            lost.append(victim)
        return lost

    def add_notice(self, waiting: Waiting) -> None:
        """Queue a lost-event notice ahead of all live events, regardless of the limits."""
        self.budget.used += self._cost(waiting.event)
        self._append(waiting, 0)

    def take(self, events: int, size: int) -> list[Waiting]:
        """Dequeue at most `events` entries and `size` bytes, most urgent first. The first may exceed `size`.

        The client drops fetched events when it unsubscribes, so a batch stops before any further event that
        another subscription could still want.
        """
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

    def change(self, fate: Callable[[Waiting], Waiting | None]) -> list[Waiting]:
        """Replace each entry with `fate(entry)`. Drop and return the entries for which that is None."""
        dropped = []
        for number, lane in enumerate(self.lanes):
            for _ in range(len(lane)):
                waiting = lane.popleft()
                changed = fate(waiting)
                if changed is None:
                    self._forget(waiting, number)
                    dropped.append(waiting)
                else:
                    lane.append(changed)
        return dropped

    def _drop_below(self, priority: int) -> Waiting | None:
        for number in range(len(self.lanes) - 1, 2 * priority + 1, -2):
            if self.lanes[number]:
                victim = self.lanes[number].pop()
                self._forget(victim, number)
                return victim
        return None

    def _cost(self, event: Event) -> int:
        return ENTRY_SIZE + (0 if event.waiting else len(event.body))

    def _append(self, waiting: Waiting, lane: int) -> None:
        self.lanes[lane].append(waiting)
        waiting.event.waiting += 1
        if lane % 2:
            self.events += 1
            self.bytes += len(waiting.event.body)

    def _forget(self, waiting: Waiting, lane: int) -> None:
        waiting.event.waiting -= 1
        self.budget.release(self._cost(waiting.event))
        if lane % 2:
            self.events -= 1
            self.bytes -= len(waiting.event.body)
