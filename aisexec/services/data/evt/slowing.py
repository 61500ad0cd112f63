"""Slows the publishers of a channel while a subscriber that keeps reading has a long queue.

The libraries send most events without a response, but wait for one after 256 KiB and when their reserved ids
run out. A node slows a publisher by delaying that response, and by cutting the reserve to one id. It never
delays an event, so a slowed publisher may exit, be killed or release a lock like any other.

A slowed publisher is not stopped, and no response waits longer than DELAY_MAX. So its calls do not time out,
its other threads can fetch events through the same connection, and two programs cannot block each other.
A publisher that has paused for DELAY_MAX does not wait, as long as all such events fit into SPARED_SHARE.

The events that are on their way when the slowing begins may not fit into the queue. That is why the queue of
a subscriber that is BEHIND takes QUEUE_STRETCH times its limits.

A node tells the others by SLOW and RESUME. Each synchronisation cancels these requests, and the nodes then
repeat those that still apply.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.evt.codec import pack_channel_message
from aisexec.services.data.evt.connection import Connection, OpenChannel, Pace
from aisexec.services.data.evt.limits import QUEUE_STRETCH
from aisexec.services.data.evt.messages import ChannelKey, Resume, Slow
from aisexec_ipc.structure import NamedTuple

EVENT_TIME: Final = 0.00075
"""The seconds that a subscriber may need for an event. The manual promises less, as machines can be busy."""

FETCH_TIME: Final = 0.0003
BYTES_PER_SECOND: Final = 32 * 1024 * 1024
"""These two give it further time for each fetch, which is not the program's own work."""

LAG_MAX: Final = 2.0
"""A subscriber is too slow once it has needed this many seconds more than those times allow."""

CHECK_INTERVAL: Final = 0.1
"""The lag grows by this at each check. A pause of the daemon thus counts only once against a subscriber."""

SLOWED_EVENT_TIME: Final = 0.0015
"""Once their reserves are cut, all slowed publishers together send one event in this time, unless many."""

CHARGED_EVENTS_MAX: Final = 4
"""The most events that count towards one delay, so that the first delay does not exceed a short timeout."""

DELAY_MAX: Final = 0.1
"""The most seconds by which a response is delayed."""

SPARED_SHARE: Final = 0.25
"""The part of the slowed rate that occasional publishers may add without waiting."""

assert SLOWED_EVENT_TIME > (1 + SPARED_SHARE) * EVENT_TIME, "a fast enough subscriber must catch up"


@dataclass(slots=True)
class Backlog:
    """The state of a subscriber that is BEHIND."""

    lag: float = 0.0
    """The seconds by which it has read more slowly than it should. Faster reading reduces them to 0."""
    channels: dict[ChannelKey, None] = field(default_factory=dict)
    """The channels that it slows now."""


class Delayed(NamedTuple):
    """A response that waits until `due`, or until none of `channels` is slowed."""

    response: bytes
    due: float
    channels: tuple[ChannelKey, ...]


class Slowing:
    """Decides which channels are slowed, and delays the responses to their local publishers."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.channels: dict[ChannelKey, set[Connection | int]] = {}
        """The slowed channels, each with the local subscribers and the other nodes that demand it."""
        self._backlogs: dict[Connection, Backlog] = {}
        self._delayed: dict[Connection, Delayed] = {}
        """The delayed responses, in the order of their times."""
        self._spared_until = 0.0
        """The time until which the responses to occasional publishers have used up their share."""
        self._announced: set[ChannelKey] = set()
        """The channels for which this node's last message was SLOW."""
        self._unannounced: dict[ChannelKey, None] = {}
        """The channels whose local subscribers have changed since then."""
        self._check: Alarm | None = None
        self._next_response: Alarm | None = None
        self._is_synchronised = False
        self._is_exiting = False

    # ------------------------------------------------------------- subscribers

    def on_filling(self, channel: OpenChannel) -> None:
        """Handle an event for a subscriber whose queue is at least half full."""
        conn, key = channel.conn, channel.channel
        if conn.pace is Pace.KEEPING_UP:
            self._set_pace(conn, Pace.BEHIND)
        if conn.pace is Pace.BEHIND and key not in self._backlogs[conn].channels:
            self._backlogs[conn].channels[key] = None
            self.channels.setdefault(key, set()).add(conn)
            self._unannounced[key] = None
            self.announce()

    def on_overflow(self, conn: Connection) -> None:
        """Give up on a subscriber that has lost events although it slows their publishers."""
        if conn.pace is Pace.BEHIND:
            self._set_pace(conn, Pace.TOO_SLOW)

    def on_fetched(self, conn: Connection, events: int, size: int) -> None:
        """Handle a fetch of `events` events with `size` bytes. It does nothing while KEEPING_UP."""
        if conn.pace is Pace.NEVER_READ:
            self._set_pace(conn, Pace.KEEPING_UP)
        elif conn.pace is Pace.BEHIND:
            backlog = self._backlogs[conn]
            allowed = FETCH_TIME + events * EVENT_TIME + size / BYTES_PER_SECOND
            backlog.lag = max(0.0, backlog.lag - allowed)
        self.on_shrunk(conn)

    def on_shrunk(self, conn: Connection) -> None:
        """Handle the removal of events from a subscriber's queue."""
        if conn.pace in (Pace.BEHIND, Pace.TOO_SLOW) and not conn.queue:
            self._set_pace(conn, Pace.KEEPING_UP)
        elif conn.pace is Pace.BEHIND and conn.queue.is_short:
            self._stop_slowing(conn)

    def _set_pace(self, conn: Connection, pace: Pace) -> None:
        if conn.pace is Pace.BEHIND:
            self._stop_slowing(conn)
            del self._backlogs[conn]
        conn.pace = pace
        conn.queue.stretch = QUEUE_STRETCH if pace is Pace.BEHIND else 1
        if pace is Pace.BEHIND:
            self._backlogs[conn] = Backlog()
            self._check_later()
        elif pace is Pace.TOO_SLOW:
            conn.trim()  # a stopped subscriber would keep this share of evt.clients_bytes from the others

    def _stop_slowing(self, conn: Connection) -> None:
        channels = self._backlogs[conn].channels
        for key in channels:
            self._withdraw(key, conn)
        self._unannounced.update(channels)
        channels.clear()
        self.announce()

    def _check_later(self) -> None:
        if self._backlogs and not (self._check and self._check.pending):
            self._check = self._context.call_later(CHECK_INTERVAL, self._check_lags)

    def _check_lags(self) -> None:
        # During synchronisation, subscribers are not notified of their events, and so cannot read.
        for conn, backlog in list(self._backlogs.items()) if self._is_synchronised else ():
            backlog.lag += CHECK_INTERVAL
            if backlog.lag > LAG_MAX:
                self._set_pace(conn, Pace.TOO_SLOW)
        self._check_later()

    # ------------------------------------------------------------- publishers

    def on_published(self, conn: Connection, key: ChannelKey) -> None:
        """Count an event of a local publisher towards the delay of its next response."""
        if self._slows(conn, key):
            conn.slowed_events[key] += 1

    def must_wait(self, conn: Connection) -> bool:
        """Return whether `respond` would delay a response to this client."""
        return not self._is_exiting and any(self._slows(conn, key) for key in conn.slowed_events)

    def respond(self, conn: Connection, response: bytes) -> None:
        """Send a response that lets a publisher continue, after the time that its events have cost."""
        if conn in self._delayed:  # only a client without our libraries has two calls in flight
            self._send(conn)
        must_wait = self.must_wait(conn)
        events, conn.slowed_events = conn.slowed_events, Counter()
        if not must_wait:
            self._context.respond(conn.client.id, response)
            return
        now = self._context.now
        # Every member may have publishers, so each takes only its share of the rate.
        event_time = SLOWED_EVENT_TIME * len(self._context.members)
        if now >= conn.continued_at + DELAY_MAX and self._spared_until < now + DELAY_MAX:
            conn.continued_at = now
            self._spared_until = max(self._spared_until, now) + event_time / SPARED_SHARE
            self._context.respond(conn.client.id, response)
            return
        previous = next(reversed(self._delayed.values())).due if self._delayed else now
        cost = min(events.total(), CHARGED_EVENTS_MAX) * event_time
        self._delayed[conn] = Delayed(response, min(previous + cost, now + DELAY_MAX), tuple(events))
        self._respond_later()

    def _slows(self, conn: Connection, key: ChannelKey) -> bool:
        """Return whether a publisher is slowed. Its own process may read only after the call has returned."""
        causes = self.channels.get(key, ())
        return any(isinstance(cause, int) or not cause.shares_process(conn) for cause in causes)

    def _withdraw(self, key: ChannelKey, cause: Connection | int) -> None:
        self.channels[key].remove(cause)
        if self.channels[key]:
            return
        del self.channels[key]
        for conn, delayed in list(self._delayed.items()):
            if self.channels.keys().isdisjoint(delayed.channels):
                self._send(conn)

    def _respond_later(self) -> None:
        if not self._delayed:
            return
        due = next(iter(self._delayed.values())).due
        if self._next_response and self._next_response.pending:
            if self._next_response.due <= due:
                return
            self._next_response.cancel()
        self._next_response = self._context.call_later(due - self._context.now, self._send_first)

    def _send_first(self) -> None:
        assert self._next_response is not None
        until = max(self._context.now, self._next_response.due) + 1e-6  # the alarm's time is rounded
        for conn, delayed in list(self._delayed.items()):
            if delayed.due > until:
                break
            self._send(conn)
        self._respond_later()

    def _send(self, conn: Connection) -> None:
        conn.continued_at = self._context.now
        self._context.respond(conn.client.id, self._delayed.pop(conn).response)

    def on_disconnected(self, conn: Connection) -> None:
        """Forget a client, both as a publisher and as a subscriber."""
        self._delayed.pop(conn, None)
        self._set_pace(conn, Pace.NEVER_READ)

    def on_exit(self) -> None:
        """Delay no more responses, because the daemon's exit would turn them into errors."""
        self._is_exiting = True
        for conn in list(self._delayed):
            self._send(conn)

    # ------------------------------------------------------------- other nodes

    def on_message(self, nodeid: int, message: Slow | Resume) -> None:
        """Handle a node's demand to slow a channel, or the end of that demand."""
        key = message.channel
        if nodeid == self._context.nodeid:
            return
        if isinstance(message, Slow):
            self.channels.setdefault(key, set()).add(nodeid)
        elif nodeid in self.channels.get(key, ()):
            self._withdraw(key, nodeid)

    @property
    def wants_token(self) -> bool:
        """True while a message waits for room in the send queue."""
        return self._is_synchronised and bool(self._unannounced)

    def announce(self) -> None:
        """Tell the other nodes for which channels the demand of the local subscribers has changed."""
        if not self._is_synchronised:
            return
        for key in list(self._unannounced):
            is_needed = any(isinstance(cause, Connection) for cause in self.channels.get(key, ()))
            if is_needed != (key in self._announced):
                message = Slow(key) if is_needed else Resume(key)
                if not self._context.multicast([pack_channel_message(message)]):
                    self._context.want_token()
                    return
                self._announced ^= {key}
            del self._unannounced[key]

    def pause(self) -> None:
        """Send nothing until `resume`, because the membership is changing."""
        self._is_synchronised = False

    def resume(self) -> None:
        """Begin a new ring, in which all messages from before the synchronisation have been delivered."""
        self._is_synchronised = True
        for key, causes in list(self.channels.items()):
            for nodeid in [cause for cause in causes if isinstance(cause, int)]:
                self._withdraw(key, nodeid)
        self._announced.clear()
        self._unannounced = dict.fromkeys(self.channels)
        self.announce()
