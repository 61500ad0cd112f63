"""The programs of this node that use the event service, and events on their way to them."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Final

from aisexec.services.base import Client, Context
from aisexec.services.evt.client import OpenChannel, Program
from aisexec.services.evt.events import Event, Filters, lost_notice
from aisexec.services.evt.limits import EvtLimits
from aisexec.services.evt.messages import ChannelKey
from aisexec.services.evt.queue import Budget, Waiting
from aisexec.services.evt.retained import RetainedEvents
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.evt import (
    EVT_DELIVERY,
    EVT_TAKE_RESPONSE,
    EvtDelivery,
    EvtNotice,
    EvtRequest,
    EvtTakeResponse,
)

TAKEN_BYTES_MAX: Final = 512 * 1024
"""Bytes of events in one answer, which has to fit into the program's ring."""

AVAILABLE: Final = pack_response(EvtNotice.AVAILABLE, CsError.OK)


class Programs:
    """All of them."""

    def __init__(self, context: Context, limits: EvtLimits, retained: RetainedEvents) -> None:
        self._context = context
        self._retained = retained
        self.by_client: dict[int, Program] = {}
        self._opens: Counter[ChannelKey] = Counter()
        self.listening: defaultdict[ChannelKey, dict[OpenChannel, None]] = defaultdict(dict)
        """Open channels with subscriptions."""
        self.budget = Budget(limits.clients_bytes)
        self.limits = limits
        self.lost = 0
        """Events that programs which have gone did not take in time."""

    def set_limits(self, limits: EvtLimits) -> None:
        """For programs that connect from now on."""
        self.limits = limits
        self.budget.limit = limits.clients_bytes

    def __getitem__(self, client: int) -> Program:
        return self.by_client[client]

    def __iter__(self) -> Iterator[Program]:
        return iter(self.by_client.values())

    def connect(self, client: Client) -> None:
        """A new one."""
        self.by_client[client.id] = Program(client, self.budget, self.limits, self._lost_notice)

    def disconnect(self, client: Client) -> list[ChannelKey]:
        """It has gone; returns the channels that it had open."""
        program = self.by_client.pop(client.id)
        self.lost += program.lost
        return [self.close(channel) for channel in list(program.opens.values())]

    def has_open(self, key: ChannelKey) -> bool:
        """Does any program here?"""
        return self._opens[key] > 0

    def open(self, program: Program, number: int, key: ChannelKey, flags: int) -> None:
        """The program knows the channel by this number from now on."""
        program.opens[number] = OpenChannel(program, number, key, flags)
        self._opens[key] += 1

    def close(self, channel: OpenChannel) -> ChannelKey:
        """Returns which channel it was."""
        self.listening[channel.channel].pop(channel, None)
        self._tidy(channel.channel)
        channel.program.close(channel)
        self._opens[channel.channel] -= 1
        if not self._opens[channel.channel]:
            del self._opens[channel.channel]
        return channel.channel

    def subscribe(self, channel: OpenChannel, subscription: int, filters: Filters) -> bool:
        """Events from now on, and those that are retained; False when there is no room."""
        if not channel.program.subscribe(channel, subscription, filters):
            return False
        self.listening[channel.channel][channel] = None
        for kept in self._retained.of(channel.channel):
            if kept.until > self._context.now:
                self.offer(channel, kept.event, retained=True, late=True)
        return True

    def unsubscribe(self, channel: OpenChannel, subscription: int) -> None:
        """The program must have this subscription."""
        channel.program.unsubscribe(channel, subscription)
        if not channel.subscriptions:
            self.listening[channel.channel].pop(channel, None)
            self._tidy(channel.channel)

    def listen_to(self, key: ChannelKey) -> bool:
        """Has anybody here subscribed to something on this channel?"""
        return key in self.listening

    def deliver(self, key: ChannelKey, event: Event, *, retained: bool, late: bool) -> None:
        """To all whose subscriptions match; see Program.offer."""
        for channel in self.listening.get(key, ()):
            self.offer(channel, event, retained=retained, late=late)

    def forget(self, key: ChannelKey, event_id: int) -> None:
        """A retained event is over."""
        for channel in self.listening.get(key, ()):
            channel.program.forget(channel, event_id)

    def take(self, program: Program, events: int, size: int) -> None:
        """Answer a program that asks for events."""
        taken = program.take(events, min(size, TAKEN_BYTES_MAX))
        program.told = False
        self.tell(program)
        parts = [part for waiting in taken for part in _delivery(waiting)]
        length = EVT_TAKE_RESPONSE.size + sum(map(len, parts))
        head = EvtTakeResponse(EvtRequest.EVENTS_TAKE, length, CsError.OK, len(taken))
        self._context.respond(program.client.id, b"".join((EVT_TAKE_RESPONSE.pack(head), *parts)))

    def offer(self, channel: OpenChannel, event: Event, *, retained: bool, late: bool) -> None:
        channel.program.offer(channel, event, retained=retained, late=late)
        self.tell(channel.program)

    def tell(self, program: Program) -> None:
        if not program.told and program.queue:
            program.told = True
            self._context.event(program.client.id, AVAILABLE)

    def _lost_notice(self) -> Event:
        return lost_notice(self._context.nodeid, self._context.wall_time)

    def _tidy(self, key: ChannelKey) -> None:
        if not self.listening[key]:
            del self.listening[key]


def _delivery(waiting: Waiting) -> tuple[bytes, bytes, bytes]:
    body = waiting.event.body
    head = EvtDelivery(waiting.open.number, waiting.subscription, len(body))
    return EVT_DELIVERY.pack(head), body, bytes(-len(body) % 8)
