"""One client of the event service: its open channels, subscriptions and queued events."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import Final

from aisexec.services.base.service import Client
from aisexec.services.data.evt.events import Event, EventIds, Filters, matches
from aisexec.services.data.evt.limits import EvtLimits
from aisexec.services.data.evt.messages import ChannelKey
from aisexec.services.data.evt.queue import ENTRY_SIZE, Budget, Queue, Waiting
from aisexec_ipc.layouts.evt import EVENT_ID_LOST

RESERVE_FIRST: Final = 16
RESERVE_GROWTH: Final = 16
RESERVE_MAX: Final = 4096
"""A client's reserve of event ids starts at RESERVE_FIRST and grows by RESERVE_GROWTH up to this size.

The reserve limits the events that a client can send before it is slowed.
"""


class Pace(Enum):
    """How a client reads its events, which decides whether it may slow publishers. See `slowing`."""

    NEVER_READ = auto()
    KEEPING_UP = auto()
    BEHIND = auto()
    """Its queue has been half full, and not empty since. Only such a client slows publishers."""
    TOO_SLOW = auto()
    """Slowing the publishers has not helped. This lasts until its queue is empty."""


class OpenChannel:
    """A channel that a client has open, with the client's subscriptions on it."""

    __slots__ = ("channel", "conn", "flags", "number", "seen", "subscriptions", "warned")

    def __init__(self, conn: Connection, number: int, channel: ChannelKey, flags: int) -> None:
        """`number` is the client's handle for the channel."""
        self.conn = conn
        self.number = number
        self.channel = channel
        self.flags = flags
        self.subscriptions: dict[int, Filters] = {}
        self.seen: set[int] = set()
        """Ids of retained events that were queued for this handle, so that none is delivered twice."""
        self.warned = False
        """True while a lost-event notice for this handle is queued."""

    def match(self, event: Event) -> int | None:
        """Return the first subscription whose filters match the event, or None."""
        for subscription, filters in self.subscriptions.items():
            if matches(filters, event.patterns):
                return subscription
        return None

    def may_reassign(self, event: Event) -> bool:
        """Return whether another subscription, present or future, could get the event on unsubscribe."""
        return len(self.subscriptions) > 1 or event.id in self.seen


class IdReserve:
    """Event ids that a client may use without a round trip. The reserve grows with each renewal."""

    def __init__(self) -> None:
        self.left = range(0)
        self._size = 0

    def use(self, event_id: int) -> bool:
        """Use up the reserve through `event_id`. Return False if that id is not in the reserve."""
        if event_id not in self.left:
            return False
        self.left = range(event_id + 1, self.left.stop)
        return True

    def renew(self, ids: EventIds, wall_time: int) -> tuple[int, int]:
        """Return a new event id, and the number of following ids that are now reserved for the client."""
        first = ids.next(wall_time, 1 + self._size)
        self.left = range(first + 1, first + 1 + self._size)
        self._size = min(max(RESERVE_FIRST, self._size * RESERVE_GROWTH), RESERVE_MAX)
        return first, len(self.left)

    def cut(self) -> int:
        """Keep only the next id, let the reserve grow again from there, and return the number of ids left.

        One id must stay, because a response that reserves none tells the client to keep its old reserve.
        """
        self.left = self.left[:1]
        self._size = 1
        return len(self.left)


class Connection:
    """The state of one client connection."""

    def __init__(
        self, client: Client, budget: Budget, limits: EvtLimits, notice: Callable[[], Event]
    ) -> None:
        """`notice` creates the event that reports lost events."""
        self.client = client
        self.opens: dict[int, OpenChannel] = {}
        self.queue = Queue(budget, limits.queue_events, limits.queue_bytes)
        self.notified = False
        """True if the client was notified of queued events and has not fetched them yet."""
        self.lost = 0
        self.ids = IdReserve()
        self.pace = Pace.NEVER_READ
        self.slowed_events: Counter[ChannelKey] = Counter()
        """The events that the client has published on slowed channels since it last waited for that."""
        self.continued_at = -math.inf
        """The time of the client's last response on a slowed channel."""
        self._budget = budget
        self._notice = notice

    def shares_process(self, other: Connection) -> bool:
        """Return whether both belong to one process. All processes outside our PID namespace have pid 0."""
        return other is self or other.client.pid == self.client.pid != 0

    def subscribe(self, channel: OpenChannel, subscription: int, filters: Filters) -> bool:
        """Add a subscription. Return False if it would exceed evt.clients_bytes."""
        if not self._budget.take(_size(filters)):
            return False
        channel.subscriptions[subscription] = filters
        return True

    def unsubscribe(self, channel: OpenChannel, subscription: int) -> None:
        """Remove a subscription. Its queued events go to another matching subscription or are dropped."""
        self._budget.release(_size(channel.subscriptions.pop(subscription)))

        def reassigned(waiting: Waiting) -> Waiting | None:
            if waiting.open is not channel or waiting.subscription != subscription:
                return waiting
            if waiting.event.id == EVENT_ID_LOST:
                other = next(iter(channel.subscriptions), None)
            else:
                other = channel.match(waiting.event)
            return None if other is None else waiting._replace(subscription=other)

        self._mark_undelivered(self.queue.change(reassigned))

    def close(self, channel: OpenChannel) -> None:
        """Close a channel handle, dropping its subscriptions and queued events."""
        del self.opens[channel.number]
        del self.slowed_events[channel.channel]
        self.queue.change(lambda waiting: None if waiting.open is channel else waiting)
        self._budget.release(sum(map(_size, channel.subscriptions.values())))
        self._budget.release(ENTRY_SIZE * len(channel.seen))
        channel.subscriptions.clear()
        channel.seen.clear()

    def offer(self, channel: OpenChannel, event: Event, *, retained: bool, late: bool) -> bool:
        """Queue an event if a subscription matches it. Return False if the handle does not want it.

        `retained` means that the event is in the retention store; `late`, that it is replayed from there.
        """
        if event.id in channel.seen:
            return False
        subscription = channel.match(event)
        if subscription is None:
            return False
        if retained:
            channel.seen.add(event.id)
            self._budget.used += ENTRY_SIZE
        lost = self.queue.add(Waiting(channel, subscription, event), retained=late)
        if lost:
            self._lose(lost)
        return True

    def trim(self) -> None:
        """Lose the events that only a stretched queue has room for."""
        self._lose(self.queue.trim())

    def warn(self, channel: OpenChannel, subscription: int, notice: Event) -> None:
        """Queue a lost-event notice for a handle, unless it has one."""
        if not channel.warned:
            channel.warned = True
            self.queue.add_notice(Waiting(channel, subscription, notice))

    def take(self, events: int, size: int) -> list[Waiting]:
        """Dequeue events as `Queue.take` does, and note which lost-event notices were among them."""
        taken = self.queue.take(events, size)
        for waiting in taken:
            if waiting.event.id == EVENT_ID_LOST:
                waiting.open.warned = False
        return taken

    def forget(self, channel: OpenChannel, event_id: int) -> None:
        """Forget that a retained event was queued for a channel handle."""
        if event_id in channel.seen:
            channel.seen.remove(event_id)
            self._budget.release(ENTRY_SIZE)

    def _lose(self, lost: Iterable[Waiting]) -> None:
        """Count lost events, and queue a notice for each affected handle that has none yet."""
        for waiting in lost:
            self.lost += 1
            if not waiting.open.warned:
                self.warn(waiting.open, waiting.subscription, self._notice())
        self._mark_undelivered(lost)

    def _mark_undelivered(self, dropped: Iterable[Waiting]) -> None:
        """Mark dropped events as undelivered, so that a later subscription can get the retained ones."""
        for waiting in dropped:
            self.forget(waiting.open, waiting.event.id)
            if waiting.event.id == EVENT_ID_LOST:
                waiting.open.warned = False


def _size(filters: Filters) -> int:
    return ENTRY_SIZE * (1 + len(filters)) + sum(len(pattern) for _, pattern in filters)
