"""Events for whoever wants to know: the event service (SA Forum B.01.01).

    evt.publish("weather", b"12 degrees", "europe/rome")

    for event in evt.subscribe("weather", "europe/*"):
        print(event.data)

Events are published on channels, which all nodes share.  Subscribers choose them by their patterns; those
that come later get what is retained.  `publish` and `subscribe` are for the simple cases; `Handle` offers all
that the specification has, and one connection for any number of channels.
Failures are exceptions of `libais.errors`, one class per SaAisErrorT.

Threads, greenlets and fork: as with `libais.cpg`.  For asyncio the calls have twins with an `a` before their
names.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from typing import Any

from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.evt import (
    EVT_CHANNEL_REQUEST,
    EVT_OPEN_REQUEST,
    EVT_OPENED_NOTICE,
    EVT_TAKE_REQUEST,
    EVT_UNLINK_REQUEST,
    SERVICE_NAME,
    EvtChannelRequest,
    EvtNotice,
    EvtOpenFlag,
    EvtOpenRequest,
    EvtPriority,
    EvtRequest,
    EvtTakeRequest,
    EvtUnlinkRequest,
    unpack_taken,
)
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.waiting import Waiter
from libais._call_thread import awaitable, finished
from libais._evt_channel import Channel
from libais._evt_fetched import BYTES_AT_ONCE, Fetched
from libais._evt_types import Event, Filter, FilterType, Opened, Pattern, event_of
from libais._opening import OpeningHandle
from libais._sa_types import Name, packed_name
from libais._types import Dispatch
from libais.errors import LibraryError, MessageError

__all__ = [
    "Channel",
    "Dispatch",
    "Event",
    "Filter",
    "FilterType",
    "Handle",
    "OpenFlag",
    "Opened",
    "Priority",
    "publish",
    "subscribe",
]

OpenFlag = EvtOpenFlag
Priority = EvtPriority

BOTH = OpenFlag.PUBLISHER | OpenFlag.SUBSCRIBER | OpenFlag.CREATE

DeliverCallback = Callable[["Handle", Event], object]
OpenedCallback = Callable[["Handle", Opened], object]


def publish(
    channel: Name,
    data: Buffer = b"",
    patterns: str | bytes | Iterable[str | bytes] = (),
    *,
    retry_for: float = 10.0,
    **attributes: Any,
) -> int:
    """Publish one event over a connection of its own; returns its id.

    The channel is created if need be.  patterns, attributes: as in `Channel.publish`.
    """
    with Handle(retry_for=retry_for) as handle:
        opened = handle.open(channel, OpenFlag.PUBLISHER | OpenFlag.CREATE)
        return opened.publish(data, patterns, **attributes)


def subscribe(
    channel: Name, *patterns: Pattern, timeout: float | None = None, retry_for: float = 10.0
) -> Iterator[Event]:
    """The events on a channel that match, retained ones first, as they come.

    Subscribed at once, not with the first event.  The channel is created if need be.  patterns: as in
    `Channel.subscribe`.  timeout: seconds without an event after which it ends, None for never.
    """
    handle = Handle(retry_for=retry_for)
    try:
        handle.open(channel, OpenFlag.SUBSCRIBER | OpenFlag.CREATE).subscribe(*patterns)
    except BaseException:
        handle.close()
        raise
    return _events_of(handle, timeout)


def _events_of(handle: Handle, timeout: float | None) -> Iterator[Event]:
    with handle:
        for event in handle.events(timeout):
            if isinstance(event, Event):
                yield event


class Handle(OpeningHandle[Event | Opened, Channel]):
    """A connection to the event service.  saEvtInitialize.

    deliver, opened: callbacks of `dispatch`, called with the handle and an `Event` or `Opened`; `events` and
    `aevents` need none of them.
    retry_for, connect_timeout, waiter: as in `libais.cpg.Handle`.
    Raises LibraryError when no executive runs, NotSupportedError when it is corosync, TryAgainError when it
    is not ready yet, AccessError.
    """

    _prefix = "saEvt"

    def __init__(
        self,
        deliver: DeliverCallback | None = None,
        opened: OpenedCallback | None = None,
        *,
        retry_for: float = 0.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        self.deliver = deliver
        self.opened = opened
        self._channels: dict[int, Channel] = {}
        self._available = False
        self._under_way: Future[None] | None = None
        super().__init__(SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter)
        self._fetched = Fetched(self._waiter.lock())

    # --- channels ------------------------------------------------------------------------------

    def open(self, name: Name, flags: OpenFlag = BOTH) -> Channel:
        """Open a channel.  saEvtChannelOpen.

        flags: what is to be done with it; with CREATE it is created unless it exists.
        Raises NotExistError, InvalidParamError, NoResourcesError beyond the limits in section evt of
        corosync.conf.
        """
        what = "saEvtChannelOpen"
        identifier = EvtRequest.CHANNEL_OPEN
        return self._open(what, name, lambda number: _open_request(what, identifier, 0, number, name, flags))

    def open_async(self, invocation: int, name: Name, flags: OpenFlag = BOTH) -> None:
        """`open` without waiting: an `Opened` event with this number tells what came of it.

        saEvtChannelOpenAsync.  Raises what is wrong with the arguments.
        """
        what = "saEvtChannelOpenAsync"
        identifier = EvtRequest.CHANNEL_OPEN_ASYNC
        self._open_async(
            what, name, lambda number: _open_request(what, identifier, invocation, number, name, flags)
        )

    async def aopen(self, name: Name, flags: OpenFlag = BOTH) -> Channel:
        """`open` for asyncio; when it is cancelled nothing stays open."""
        return await self._aopen(lambda: self.open(name, flags))

    def unlink(self, name: Name) -> None:
        """Free the name; the channel lives on until its last user closes it.  saEvtChannelUnlink.

        Raises NotExistError.
        """
        what = "saEvtChannelUnlink"
        packed = packed_name(what, name)
        request = EvtUnlinkRequest(EvtRequest.CHANNEL_UNLINK, EVT_UNLINK_REQUEST.size, packed)
        self._request(what, EVT_UNLINK_REQUEST.pack(request))

    aunlink = awaitable(unlink)

    def _made(self, number: int, name: bytes) -> Channel:
        self._channels = {n: channel for n, channel in self._channels.items() if not channel.closed}
        self._channels[number] = channel = Channel(self, self._fetched, self.call_thread, number, name)
        return channel

    def _give_up(self, number: int) -> None:
        head = EvtChannelRequest(EvtRequest.CHANNEL_ABANDON, EVT_CHANNEL_REQUEST.size, number)
        self._connection.send(EVT_CHANNEL_REQUEST.pack(head))

    # --- events --------------------------------------------------------------------------------

    def _take(self) -> Event | Opened | None:
        while True:
            event = self._fetched.take() or super()._take()
            if event is not None or not self._available:
                return event
            self._fetched.fetch(self._fetch)

    async def _atake(self) -> Event | Opened | None:
        while True:
            if self._under_way is None:
                with self._dispatch_lock:
                    event = self._fetched.take() or super()._take()
                if event is not None or not self._available:
                    return event
                self._under_way = self.call_thread.submit(lambda: self._fetched.fetch(self._fetch))
            # When this task is cancelled meanwhile, the next one waits for the same.
            under_way = self._under_way
            try:
                await finished(under_way)
            finally:
                if under_way.done():
                    self._under_way = None

    def _fetch(self, at_most: int) -> list[Event]:
        """The most urgent events; the executive says by another notice that there are more."""
        what = "saEvtDispatch"
        size = EVT_TAKE_REQUEST.size
        request = EvtTakeRequest(EvtRequest.EVENTS_TAKE, size, at_most, BYTES_AT_ONCE)
        self._available = False
        try:
            answer = self._request(what, EVT_TAKE_REQUEST.pack(request), late=self._fetched_late)
        except BaseException:
            self._available = True
            raise
        return self._unpack_events(answer)

    def _fetched_late(self, answer: bytes) -> None:
        """Whoever had asked was interrupted."""
        if RESPONSE_HEADER.unpack(answer).error == CsError.OK:
            self._fetched.add(self._unpack_events(answer))

    def _unpack_events(self, answer: bytes) -> list[Event]:
        try:
            return [
                event_of(channel, delivery.subscription, packed)
                for delivery, packed in unpack_taken(answer)
                if (channel := self._channels.get(delivery.channel)) is not None
            ]
        except ValueError as error:
            raise MessageError(f"saEvtDispatch: {error}") from None

    def dispatch(self, kind: Dispatch = Dispatch.ALL) -> int:
        """See `ServiceHandle.dispatch`.  Of who wants only one, more urgent events overtake all others."""
        if kind in (Dispatch.ALL, Dispatch.BLOCKING):
            return super().dispatch(kind)
        with self._fetched.one_by_one():
            return super().dispatch(kind)

    def _wait(self, timeout: float | None) -> bool:
        if self._available or self._fetched:
            return True
        if timeout == 0.0:
            return super()._wait(timeout)
        with self._fetched.one_by_one() as found:
            return found or super()._wait(timeout)

    def _acknowledge(self) -> None:
        if not self._available and (self._under_way is None or self._under_way.done()):
            self._fetched.unless_any(super()._acknowledge)

    def _decode(self, message: bytes) -> Opened | None:
        identifier = RESPONSE_HEADER.unpack(message).id
        if identifier == EvtNotice.AVAILABLE:
            self._available = True
            return None
        if identifier != EvtNotice.CHANNEL_OPENED:
            raise LibraryError(f"the executive sent an event of unknown kind {identifier}")
        event = EVT_OPENED_NOTICE.unpack(message)
        outcome = self._outcome("saEvtChannelOpenAsync", event.channel, event.error)
        return Opened(event.invocation, *outcome)

    def _call_back(self, event: Event | Opened) -> None:
        if isinstance(event, Opened):
            if self.opened is not None:
                self.opened(self, event)
        elif self.deliver is not None:
            self.deliver(self, event)


def _open_request(
    what: str, identifier: EvtRequest, invocation: int, number: int, name: Name, flags: OpenFlag
) -> bytes:
    size = EVT_OPEN_REQUEST.size
    request = EvtOpenRequest(identifier, size, number, invocation, flags, packed_name(what, name))
    return EVT_OPEN_REQUEST.pack(request)
