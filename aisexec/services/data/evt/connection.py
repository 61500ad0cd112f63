"""One client of the event service: its open channels, subscriptions and queued events."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.base.service import Client
from aisexec.services.base.slices import Job, Work
from aisexec.services.data.evt.events import Event, EventIds, Filters, matches
from aisexec.services.data.evt.limits import EvtLimits
from aisexec.services.data.evt.messages import ChannelKey
from aisexec.services.data.evt.queue import Budget, Queue, Waiting
from aisexec_ipc.layouts.evt import EVENT_ID_LOST

RESERVE_FIRST: Final = 16
RESERVE_GROWTH: Final = 16
RESERVE_MAX: Final = 4096
"""A client's reserve of event ids starts at RESERVE_FIRST and grows by RESERVE_GROWTH up to this size."""

RECORD_SIZE: Final = 160
"""The bytes charged for a subscription, for each filter, and for remembering a delivered retained event."""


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
        patterns = event.patterns if any(self.subscriptions.values()) else ()
        for subscription, filters in self.subscriptions.items():
            if matches(filters, patterns):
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
        self.subscriptions = 0
        """The number of subscriptions on all handles."""
        self.waiting_since = 0.0
        """The time of the last fetch, or of the first event that was queued after it."""
        self.may_exceed = False
        """True if `Excess` watches the queue and lets it grow, so that the fast path need not ask."""
        self.sweeping: Job | None = None
        """The unfinished `sweep`. The client gets the response to its request only after it."""
        self._budget = budget
        self._notice = notice

    def subscribe(self, channel: OpenChannel, subscription: int, filters: Filters) -> None:
        """Add a subscription, whose `subscription_size` the caller has charged."""
        channel.subscriptions[subscription] = filters
        self.subscriptions += 1

    def unsubscribe(self, channel: OpenChannel, subscription: int) -> None:
        """Remove a subscription. Its events stay queued until `sweep`."""
        self._budget.used -= subscription_size(channel.subscriptions.pop(subscription))
        self.subscriptions -= 1

    def close(self, channel: OpenChannel) -> None:
        """Close a channel handle and remove its subscriptions. Its events stay queued until `sweep`."""
        del self.opens[channel.number]
        for subscription in list(channel.subscriptions):
            self.unsubscribe(channel, subscription)
        self._budget.used -= RECORD_SIZE * len(channel.seen)
        channel.seen.clear()

    def sweep(self) -> Work:
        """Give the queued events of removed subscriptions to another matching subscription, or drop them."""
        return self.queue.change(self._reassigned)

    def _reassigned(self, waiting: Waiting) -> Waiting | None:
        channel, subscription, event = waiting
        if subscription in channel.subscriptions:
            return waiting
        if event.id == EVENT_ID_LOST:
            other = next(iter(channel.subscriptions), None)
            channel.warned = other is not None
        else:
            other = channel.match(event) if channel.subscriptions else None
        if other is not None:
            return Waiting(channel, other, event)
        if channel.seen:
            self.forget(channel, event.id)  # a later subscription may get the retained event
        return None

    def offer(self, channel: OpenChannel, event: Event, *, retained: bool, late: bool) -> Waiting | None:
        """Queue an event regardless of the limits. Return its entry, or None if the handle does not want it.

        `retained` means that the event is in the retention store; `late`, that it is replayed from there.
        """
        if event.id in channel.seen:
            return None
        subscription = channel.match(event)
        if subscription is None:
            return None
        if retained:
            channel.seen.add(event.id)
            self._budget.used += RECORD_SIZE
        waiting = Waiting(channel, subscription, event)
        self.queue.add(waiting, late=late)
        return waiting

    def lose_excess(self, size: int) -> int:
        """Lose events as `Queue.drop_excess` does, and return their number."""
        dropped = self.queue.drop_excess(size)
        for waiting in dropped:
            if (wanted := self._reassigned(waiting)) is not None:
                self.lose(wanted)
        return len(dropped)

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
            self._budget.used -= RECORD_SIZE

    def lose(self, waiting: Waiting) -> None:
        """Count a dropped entry as lost, and queue a notice for its handle unless that has one."""
        self.lost += 1
        if not waiting.open.warned:
            self.warn(waiting.open, waiting.subscription, self._notice())
        self.forget(waiting.open, waiting.event.id)  # a later subscription may get the retained event


def subscription_size(filters: Filters) -> int:
    """Return the bytes that a subscription is charged."""
    return RECORD_SIZE * (1 + len(filters)) + sum(len(pattern) for _, pattern in filters)
