"""The `Channel` class, which publishes and subscribes on an open event channel."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Sequence

import libais
from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.evt import (
    EVT_CHANNEL_REQUEST,
    EVT_CLEAR_REQUEST,
    EVT_PUBLISH_RESPONSE,
    EVT_SUBSCRIBE_REQUEST,
    EVT_UNSUBSCRIBE_REQUEST,
    PATTERN_BYTES_MAX,
    PATTERNS_MAX,
    EvtChannelRequest,
    EvtClearRequest,
    EvtPriority,
    EvtPublishResponse,
    EvtRequest,
    EvtSubscribeRequest,
    EvtUnsubscribeRequest,
    are_filters_within_limits,
    pack_filters,
)
from libais._common.call_thread import awaitable
from libais._common.changes import change
from libais._common.closing import Closing
from libais._common.finalizers import postponable_ending, postponable_write
from libais.errors import BadHandleError, NoResourcesError
from libais.evt._sender import PUBLISH_CALL, OutgoingEvent
from libais.evt._types import Pattern, to_filter


class Channel(Closing):
    """An open event channel, returned by `Handle.open`.  Close it with `close`, a `with` block or its handle.

    Every method has an asyncio variant with the prefix `a`: `await channel.apublish(b"data")`.

    Every method raises BadHandleError after close(), LibraryError if the daemon has exited, and TryAgainError
    if the daemon stays unavailable for longer than the handle's `retry_for`.
    """

    def __init__(self, handle: libais.evt.Handle, number: int, name: bytes) -> None:
        self.name = name
        self.number = number
        """The number that identifies the channel on this connection."""
        self.call_thread = handle.call_thread
        self._handle = handle
        self._fetched = handle._fetched
        self._subscriptions = itertools.count(1)
        self._closed = False
        self._has_published = False
        """True once the daemon has accepted an event, which shows that the channel is open for publishing."""

    @property
    def _parent(self) -> object:
        return self._handle

    @property
    def closed(self) -> bool:
        """True if the channel or its handle has been closed."""
        return self._closed or self._handle.closed

    def _request(
        self,
        what: str,
        parts: Sequence[Buffer] | Buffer,
        on_response: Callable[[bytes], object] | None = None,
    ) -> bytes:
        if self._closed:
            raise BadHandleError(f"{what}: the channel is closed")
        return self._handle._request(what, parts, on_response=on_response)

    @postponable_write
    @change
    def publish(
        self,
        data: str | Buffer = b"",
        patterns: str | bytes | Iterable[str | bytes] = (),
        *,
        priority: int = EvtPriority.LOWEST,
        retention_time: float | None = 0.0,
        publisher: str | bytes = b"",
    ) -> int:
        """Publish an event to all matching subscribers in the cluster, and return its id (saEvtEventPublish).

        The call never waits for a subscriber.
        data: at most 65,536 bytes.  Text is encoded as UTF-8.
        patterns: one or more strings that subscribers' filters are matched against.
        priority: 0 (delivered first) to 3 (delivered last).
        retention_time: seconds for which the event is kept for later subscribers; None means indefinitely.
        publisher: an optional name that is passed on to subscribers.
        Raises AccessError without OpenFlag.PUBLISHER, TooBigError, InvalidParamError, and NoResourcesError if
        the limit on retained events is reached.
        """
        event = OutgoingEvent(
            data, patterns, priority=priority, retention_time=retention_time, publisher=publisher
        )
        return event.id if self._try_publish(event) else self._publish(event)

    @change
    async def apublish(
        self,
        data: str | Buffer = b"",
        patterns: str | bytes | Iterable[str | bytes] = (),
        *,
        priority: int = EvtPriority.LOWEST,
        retention_time: float | None = 0.0,
        publisher: str | bytes = b"",
    ) -> int:
        """The asyncio form of `publish`.  Cancelling it does not stop a call that has already started."""
        event = OutgoingEvent(
            data, patterns, priority=priority, retention_time=retention_time, publisher=publisher
        )
        if self.call_thread.is_idle and await self._atry_publish(event):
            return event.id
        return await self._apublish(event)

    def _try_publish(self, event: OutgoingEvent) -> bool:
        """Send an event if that needs no wait.  After False, call `_publish`."""
        return self._may_publish and self._handle._sender.try_send(self.number, event)

    async def _atry_publish(self, event: OutgoingEvent) -> bool:
        return self._may_publish and await self._handle._sender.atry_send(self.number, event)

    def _publish_together(self, events: Sequence[OutgoingEvent]) -> list[bool]:
        """Send the events of several callers, and return for each whether it has been sent."""
        if self._may_publish:
            self._handle._sender.send_together(self.number, events)
        return [event.id != 0 for event in events]

    def _publish(self, event: OutgoingEvent) -> int:
        def request(parts: Sequence[Buffer], on_response: Callable[[bytes], object]) -> EvtPublishResponse:
            answer = self._request(PUBLISH_CALL, parts, on_response)
            self._has_published = True
            return self._handle._unpack(PUBLISH_CALL, EVT_PUBLISH_RESPONSE, answer)

        self._handle._sender.send(self.number, event, self._may_publish, request)
        return event.id

    _apublish = awaitable(_publish)

    @property
    def _may_publish(self) -> bool:
        return self._has_published and not self._closed

    def subscribe(self, *patterns: Pattern, subscription: int | None = None) -> int:
        """Subscribe to matching events, and return the subscription's number (saEvtEventSubscribe).

        Each pattern must match the event's pattern at the same position.  A str matches exactly, except that
        a leading or trailing `*` is a wildcard.  Bytes match exactly, and a `Filter` matches by its type.
        Without patterns, every event matches.  Retained events are delivered first.
        subscription: a number to use instead of a generated one.
        Raises AccessError without OpenFlag.SUBSCRIBER, ExistError if the number is in use, and
        NoResourcesError, for example above 1,024 patterns or 65,536 bytes of them.
        """
        number = next(self._subscriptions) if subscription is None else subscription
        filters = [(f.type, f.pattern) for f in map(to_filter, patterns)]
        tail = pack_filters(filters)
        size = EVT_SUBSCRIBE_REQUEST.size + len(tail)
        if not are_filters_within_limits(len(filters), size):  # the daemon would not name the limit
            pattern_bytes = sum(len(pattern) for _, pattern in filters)
            raise NoResourcesError(
                f"saEvtEventSubscribe: {len(filters)} filters of {pattern_bytes} bytes",
                advice=f"use at most {PATTERNS_MAX} filters of {PATTERN_BYTES_MAX} bytes in total",
            )
        head = EvtSubscribeRequest(EvtRequest.SUBSCRIBE, size, self.number, number, len(filters))
        self._request("saEvtEventSubscribe", (EVT_SUBSCRIBE_REQUEST.pack(head), tail))
        return number

    asubscribe = awaitable(subscribe)

    @postponable_ending
    def unsubscribe(self, subscription: int) -> None:
        """Cancel a subscription and drop its undelivered events (saEvtEventUnsubscribe).

        Raises NotExistError for an unknown subscription.
        """
        request = EvtUnsubscribeRequest(
            EvtRequest.UNSUBSCRIBE, EVT_UNSUBSCRIBE_REQUEST.size, self.number, subscription
        )
        self._request("saEvtEventUnsubscribe", EVT_UNSUBSCRIBE_REQUEST.pack(request))
        self._fetched.forget(lambda event: event.channel is self and event.subscription == subscription)

    aunsubscribe = awaitable(unsubscribe)

    @change
    def retention_time_clear(self, event_id: int) -> None:
        """Stop retaining an event for later subscribers (saEvtEventRetentionTimeClear).

        Raises InvalidParamError, or NotExistError if the event is not retained on this channel.
        """
        request = EvtClearRequest(
            EvtRequest.RETENTION_TIME_CLEAR, EVT_CLEAR_REQUEST.size, self.number, event_id
        )
        self._request("saEvtEventRetentionTimeClear", EVT_CLEAR_REQUEST.pack(request))

    aretention_time_clear = change(awaitable(retention_time_clear))

    @postponable_ending
    def close(self) -> None:
        """Close the channel without deleting it (saEvtChannelClose).  Closing it again has no effect."""
        if self.closed:
            return
        request = EvtChannelRequest(EvtRequest.CHANNEL_CLOSE, EVT_CHANNEL_REQUEST.size, self.number)
        self._request("saEvtChannelClose", EVT_CHANNEL_REQUEST.pack(request))
        self._closed = True
        self._fetched.forget(lambda event: event.channel is self)

    async def aclose(self) -> None:
        """The asyncio form of `close`.  It follows the calls that have been started."""
        await awaitable(type(self).close)(self)

    def __repr__(self) -> str:
        return f"<libais.evt.Channel {self.name!r}{' closed' if self.closed else ''}>"
