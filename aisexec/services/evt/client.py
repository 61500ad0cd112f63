"""A program that uses the event service: its open channels, subscriptions, and what waits for it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from aisexec.services.base import Client
from aisexec.services.evt.events import Event, EventIds, Filters, matches
from aisexec.services.evt.limits import EvtLimits
from aisexec.services.evt.messages import ChannelKey
from aisexec.services.evt.queue import ENTRY_SIZE, Budget, Queue, Waiting
from aisexec_ipc.layouts.evt import EVENT_ID_LOST

RESERVE_FIRST: Final = 16
RESERVE_GROWTH: Final = 16
RESERVE_MAX: Final = 16_384
"""Event ids reserved for a program that publishes a second time, a third time ..., and at most."""


class OpenChannel:
    """A channel that a program has open, and what it wants to hear there."""

    __slots__ = ("channel", "flags", "number", "program", "seen", "subscriptions", "warned")

    def __init__(self, program: Program, number: int, channel: ChannelKey, flags: int) -> None:
        """number: by which the program knows it."""
        self.program = program
        self.number = number
        self.channel = channel
        self.flags = flags
        self.subscriptions: dict[int, Filters] = {}
        self.seen: set[int] = set()
        """Retained events that were delivered here, or are about to be: none comes twice."""
        self.warned = False
        """A notice that events were lost waits for the program."""

    def match(self, event: Event) -> int | None:
        """The first subscription that wants it."""
        for subscription, filters in self.subscriptions.items():
            if matches(filters, event.patterns):
                return subscription
        return None

    def may_want_back(self, event: Event) -> bool:
        """Could another subscription, a later one included, get an event that is not delivered after all?"""
        return len(self.subscriptions) > 1 or event.id in self.seen


class IdReserve:
    """Ids that a program may give to its events without asking: the more it has used, the more it gets."""

    def __init__(self) -> None:
        self.left = range(0)
        self._size = 0

    def use(self, event_id: int) -> bool:
        """False when it is none of them, or an earlier one."""
        if event_id not in self.left:
            return False
        self.left = range(event_id + 1, self.left.stop)
        return True

    def renew(self, ids: EventIds, wall_time: int) -> tuple[int, int]:
        """A new id, and how many behind it are the program's from now on."""
        first = ids.next(wall_time, 1 + self._size)
        self.left = range(first + 1, first + 1 + self._size)
        self._size = min(max(RESERVE_FIRST, self._size * RESERVE_GROWTH), RESERVE_MAX)
        return first, len(self.left)


class Program:
    """One connection."""

    def __init__(
        self, client: Client, budget: Budget, limits: EvtLimits, notice: Callable[[], Event]
    ) -> None:
        """notice: makes the event that says that others were lost."""
        self.client = client
        self.opens: dict[int, OpenChannel] = {}
        self.queue = Queue(budget, limits.queue_events, limits.queue_bytes)
        self.told = False
        """It knows that events wait, and will ask for them."""
        self.lost = 0
        self.ids = IdReserve()
        self._budget = budget
        self._notice = notice

    def subscribe(self, channel: OpenChannel, subscription: int, filters: Filters) -> bool:
        """False when there is no room for it."""
        if not self._budget.take(_size(filters)):
            return False
        channel.subscriptions[subscription] = filters
        return True

    def unsubscribe(self, channel: OpenChannel, subscription: int) -> None:
        """What waits and no other subscription of this open channel wants is taken back."""
        self._budget.give(_size(channel.subscriptions.pop(subscription)))

        def reassigned(waiting: Waiting) -> Waiting | None:
            if waiting.open is not channel or waiting.subscription != subscription:
                return waiting
            if waiting.event.id == EVENT_ID_LOST:
                other = next(iter(channel.subscriptions), None)
            else:
                other = channel.match(waiting.event)
            return None if other is None else waiting._replace(subscription=other)

        self._take_back(self.queue.change(reassigned))

    def close(self, channel: OpenChannel) -> None:
        """Forget it with all that belongs to it."""
        del self.opens[channel.number]
        self.queue.change(lambda waiting: None if waiting.open is channel else waiting)
        self._budget.give(sum(map(_size, channel.subscriptions.values())))
        self._budget.give(ENTRY_SIZE * len(channel.seen))
        channel.subscriptions.clear()
        channel.seen.clear()

    def offer(self, channel: OpenChannel, event: Event, *, retained: bool, late: bool) -> None:
        """Let it wait for the program if a subscription wants it.

        retained: it is among the events that are kept for later subscribers; late: it comes from there.
        """
        if event.id in channel.seen:
            return
        subscription = channel.match(event)
        if subscription is None:
            return
        if retained:
            channel.seen.add(event.id)
            self._budget.used += ENTRY_SIZE
        lost = self.queue.add(Waiting(channel, subscription, event), retained=late)
        if lost:
            self._lose(lost)

    def take(self, events: int, size: int) -> list[Waiting]:
        """See Queue.take."""
        taken = self.queue.take(events, size)
        for waiting in taken:
            if waiting.event.id == EVENT_ID_LOST:
                waiting.open.warned = False
        return taken

    def forget(self, channel: OpenChannel, event_id: int) -> None:
        """A retained event is over."""
        if event_id in channel.seen:
            channel.seen.remove(event_id)
            self._budget.give(ENTRY_SIZE)

    def _lose(self, lost: Iterable[Waiting]) -> None:
        """One notice at a time for each open channel."""
        for waiting in lost:
            self.lost += 1
            channel = waiting.open
            if not channel.warned:
                channel.warned = True
                self.queue.add_notice(Waiting(channel, waiting.subscription, self._notice()))
        self._take_back(lost)

    def _take_back(self, dropped: Iterable[Waiting]) -> None:
        """They were not delivered after all: a later subscription may get those that are retained."""
        for waiting in dropped:
            self.forget(waiting.open, waiting.event.id)
            if waiting.event.id == EVENT_ID_LOST:
                waiting.open.warned = False


def _size(filters: Filters) -> int:
    return ENTRY_SIZE * (1 + len(filters)) + sum(len(pattern) for _, pattern in filters)
