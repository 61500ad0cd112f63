"""Events that wait for one program, the most urgent first, and the memory that programs may make us use."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple

from aisexec.services.evt.events import Event
from aisexec_ipc.layouts.evt import EvtPriority

if TYPE_CHECKING:
    from aisexec.services.evt.client import OpenChannel

ENTRY_SIZE: Final = 160
"""Bytes that are counted for an event's place in a queue, or for remembering that it was there."""


class Budget:
    """Bytes that are kept for programs, of all together."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.used = 0

    def take(self, size: int) -> bool:
        """False when there are not so many left."""
        if self.used + size > self.limit:
            return False
        self.used += size
        return True

    def give(self, size: int) -> None:
        """They are no longer used."""
        self.used -= size


class Waiting(NamedTuple):
    """An event's place in a queue."""

    open: OpenChannel
    subscription: int
    event: Event


class Queue:
    """Of one connection.

    What comes from the store of retained events is kept there anyway, so it does not count for the limits
    of the queue, and is not dropped for newer ones.
    """

    def __init__(self, budget: Budget, events_max: int, bytes_max: int) -> None:
        self.budget = budget
        self.events_max = events_max
        self.bytes_max = bytes_max
        # For each priority first what was retained, then what is new.
        self.lanes: tuple[deque[Waiting], ...] = tuple(deque() for _ in range(2 * (EvtPriority.LOWEST + 1)))
        self.events = 0
        self.bytes = 0

    def __len__(self) -> int:
        return sum(map(len, self.lanes))

    def add(self, waiting: Waiting, *, retained: bool) -> list[Waiting]:
        """Put it behind all that are as urgent; returns what was lost for want of room, perhaps itself.

        What is least urgent goes first, the latest before the older ones; the new one if nothing is less
        urgent than that.
        """
        event = waiting.event
        size = len(event.body)
        lost = []
        while not retained and (
            self.events >= self.events_max or (self.events and self.bytes + size > self.bytes_max)
        ):
            victim = self._drop_below(event.priority)
            lost.append(victim or waiting)
            if victim is None:
                return lost
        if not self.budget.take(self._cost(event)):
            return [*lost, waiting]
        self._append(waiting, 2 * event.priority + (not retained))
        return lost

    def add_notice(self, waiting: Waiting) -> None:
        """Put it in front of all that is new; there is always room for it."""
        self.budget.used += self._cost(waiting.event)
        self._append(waiting, 0)

    def take(self, events: int, size: int) -> list[Waiting]:
        """The most urgent ones: at most so many, and so many bytes but for the first.

        Behind the first come only such that the program may drop when it unsubscribes before their turn.
        """
        taken: list[Waiting] = []
        for number, lane in enumerate(self.lanes):
            while lane and len(taken) < events:
                size -= len(lane[0].event.body)
                if taken and (size < 0 or lane[0].open.may_want_back(lane[0].event)):
                    return taken
                waiting = lane.popleft()
                self._forget(waiting, number)
                taken.append(waiting)
        return taken

    def change(self, fate: Callable[[Waiting], Waiting | None]) -> list[Waiting]:
        """Put what `fate` says in the place of each event; returns those it has nothing for."""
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
        self.budget.give(self._cost(waiting.event))
        if lane % 2:
            self.events -= 1
            self.bytes -= len(waiting.event.body)
