"""The local clients of the event service, and the delivery of events to them."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from aisexec.services.base.service import Client, Context
from aisexec.services.base.slices import Work
from aisexec.services.data.evt.connection import Connection, OpenChannel, subscription_size
from aisexec.services.data.evt.events import Event, Filters, lost_notice
from aisexec.services.data.evt.excess import Excess
from aisexec.services.data.evt.limits import EvtLimits
from aisexec.services.data.evt.messages import ChannelKey
from aisexec.services.data.evt.queue import ENTRIES_PER_PIECE, Budget, Waiting, full_size
from aisexec.services.data.evt.retained import RetainedEvents
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.evt import (
    EVT_DELIVERY,
    EVT_TAKE_RESPONSE,
    LOST_IN_PARTITION,
    EvtDelivery,
    EvtNotice,
    EvtRequest,
    EvtTakeResponse,
)

TAKEN_BYTES_MAX: Final = 512 * 1024
"""Maximum bytes of events in one response, which must fit into the client's ring buffer."""

AVAILABLE: Final = pack_response(EvtNotice.AVAILABLE, CsError.OK)


class Connections:
    """All client connections of this node, indexed by the channels that they subscribe to."""

    def __init__(self, context: Context, limits: EvtLimits, retained: RetainedEvents) -> None:
        self._context = context
        self._retained = retained
        self.by_client: dict[int, Connection] = {}
        self._opens: Counter[ChannelKey] = Counter()
        self.listening: defaultdict[ChannelKey, dict[OpenChannel, None]] = defaultdict(dict)
        """For each channel, the handles that have at least one subscription."""
        self.budget = Budget(limits.clients_bytes)
        self._excess = Excess(context, self.budget)
        self.limits = limits
        self.lost = 0
        """The number of events lost by clients that have since disconnected."""

    def set_limits(self, limits: EvtLimits) -> None:
        """Apply new limits. Queue limits affect only connections made from now on."""
        self.limits = limits
        self.budget.set_limit(limits.clients_bytes)

    def pause(self) -> None:
        """Stop counting the time without a fetch, because a membership change holds the clients up."""
        if self._excess.paused_at is None:
            self._excess.paused_at = self._context.now

    def resume(self) -> None:
        """Count the time without a fetch again."""
        now, paused_at = self._context.now, self._excess.paused_at
        if paused_at is not None:
            for conn in self:
                conn.waiting_since = now - max(0.0, paused_at - conn.waiting_since)
        self._excess.paused_at = None

    def __getitem__(self, client: int) -> Connection:
        return self.by_client[client]

    def __iter__(self) -> Iterator[Connection]:
        return iter(self.by_client.values())

    def connect(self, client: Client) -> None:
        self.by_client[client.id] = Connection(client, self.budget, self.limits, self._lost_notice)

    def disconnect(self, client: Client) -> list[ChannelKey]:
        """Remove a connection, and return the channels that it had open."""
        conn = self.by_client.pop(client.id)
        self.lost += conn.lost
        if conn.sweeping is not None:
            conn.sweeping.cancel()
        keys = [self._close(channel) for channel in list(conn.opens.values())]
        self._sweep(conn, None)
        return keys

    def has_open(self, key: ChannelKey) -> bool:
        """Return whether any local client has the channel open."""
        return self._opens[key] > 0

    def open(self, conn: Connection, number: int, key: ChannelKey, flags: int) -> None:
        """Give a client a handle with this number for the channel."""
        conn.opens[number] = OpenChannel(conn, number, key, flags)
        self._opens[key] += 1

    def close(self, channel: OpenChannel, answer: Callable[[], None]) -> ChannelKey:
        """Close a channel handle, and return the channel's key. Call `answer` when its events are gone."""
        self._finish_sweep(channel.conn)
        had_subscriptions = bool(channel.subscriptions)
        key = self._close(channel)
        if had_subscriptions:
            self._sweep(channel.conn, answer)
        else:
            answer()
        return key

    def _close(self, channel: OpenChannel) -> ChannelKey:
        self._stop_listening(channel)
        channel.conn.close(channel)
        self._opens[channel.channel] -= 1
        assert self._opens[channel.channel] >= 0, "a channel handle was closed twice"
        if not self._opens[channel.channel]:
            del self._opens[channel.channel]
        return channel.channel

    def subscribe(self, channel: OpenChannel, subscription: int, filters: Filters) -> bool:
        """Add a subscription and offer it the retained events. Return False if memory is exhausted."""
        self._finish_sweep(channel.conn)
        size = subscription_size(filters)
        self.budget.used += size
        if not self._excess.make_room(size):
            self.budget.used -= size
            return False
        channel.conn.subscribe(channel, subscription, filters)
        self.listening[channel.channel][channel] = None
        for kept in self._retained.of(channel.channel):
            if kept.until > self._context.now:
                self.offer(channel, kept.event, retained=True, late=True)
        return True

    def unsubscribe(self, channel: OpenChannel, subscription: int, answer: Callable[[], None]) -> None:
        """Remove a subscription, which must exist. Call `answer` when its events are gone or reassigned."""
        self._finish_sweep(channel.conn)
        channel.conn.unsubscribe(channel, subscription)
        if not channel.subscriptions:
            self._stop_listening(channel)
        self._sweep(channel.conn, answer)

    def _sweep(self, conn: Connection, answer: Callable[[], None] | None) -> None:
        """Sweep a queue, in slices if it is long. `answer` is None if the client has gone."""

        def work() -> Work:
            yield from conn.sweep()
            conn.sweeping = None
            if answer is not None:
                answer()

        if len(conn.queue) <= ENTRIES_PER_PIECE:
            for _ in work():
                pass
        elif answer is None:
            conn.sweeping = self._context.slices.start_in_background(work())
        else:
            conn.sweeping = self._context.slices.start(conn, work())

    def _finish_sweep(self, conn: Connection) -> None:
        """Finish the sweep of a client that has not waited for its response, unlike our libraries."""
        while conn.sweeping is not None and conn.sweeping.pending:
            conn.sweeping.advance(self._context.slices.pace.budget)

    def has_subscribers(self, key: ChannelKey) -> bool:
        """Return whether any local client subscribes to the channel."""
        return key in self.listening

    def deliver(self, key: ChannelKey, event: Event, *, retained: bool, late: bool) -> None:
        """Offer an event to all local subscribers of its channel: see `Connection.offer`."""
        for channel in self.listening.get(key, ()):
            self.offer(channel, event, retained=retained, late=late)

    def forget(self, key: ChannelKey, event_id: int) -> None:
        """Forget which subscribers got a retained event that has ended."""
        for channel in self.listening.get(key, ()):
            channel.conn.forget(channel, event_id)

    def warn_of_partition(self, keys: Iterable[ChannelKey]) -> None:
        """Tell the subscribers of these channels that they may have missed another partition's events."""
        for key in keys:
            for channel in self.listening.get(key, ()):
                notice = lost_notice(LOST_IN_PARTITION, self._context.wall_time)
                channel.conn.warn(channel, next(iter(channel.subscriptions)), notice)
                self.notify(channel.conn)

    def take(self, conn: Connection, events: int, size: int) -> None:
        """Answer a client's request for queued events."""
        self._finish_sweep(conn)
        conn.waiting_since = self._context.now
        taken = conn.take(events, min(size, TAKEN_BYTES_MAX))
        conn.notified = False
        self.notify(conn)
        parts = [part for waiting in taken for part in _delivery(waiting)]
        length = EVT_TAKE_RESPONSE.size + sum(map(len, parts))
        head = EvtTakeResponse(EvtRequest.EVENTS_TAKE, length, CsError.OK, len(taken))
        self._context.respond(conn.client.id, b"".join((EVT_TAKE_RESPONSE.pack(head), *parts)))

    def offer(self, channel: OpenChannel, event: Event, *, retained: bool, late: bool) -> None:
        """Offer an event to one handle, and enforce the limits."""
        conn = channel.conn
        if not conn.queue.events:
            conn.waiting_since = self._context.now
        waiting = conn.offer(channel, event, retained=retained, late=late)
        if waiting is None:
            return
        size = full_size(event)
        if not late and conn.queue.has_excess:
            self._excess.on_exceeded(conn, size)
        if not self._excess.make_room(size) and conn.queue.withdraw(waiting):
            conn.lose(waiting)
        self.notify(conn)

    def notify(self, conn: Connection) -> None:
        if not conn.notified and conn.queue:
            conn.notified = True
            self._context.event(conn.client.id, AVAILABLE)

    def _lost_notice(self) -> Event:
        return lost_notice(self._context.nodeid, self._context.wall_time)

    def _stop_listening(self, channel: OpenChannel) -> None:
        self.listening[channel.channel].pop(channel, None)
        if not self.listening[channel.channel]:
            del self.listening[channel.channel]


def _delivery(waiting: Waiting) -> tuple[bytes, bytes, bytes]:
    body = waiting.event.body
    head = EvtDelivery(waiting.open.number, waiting.subscription, len(body))
    return EVT_DELIVERY.pack(head), body, bytes(-len(body) % 8)
