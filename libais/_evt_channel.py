"""An open event channel: publishing on it, and subscribing to what is published."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Sequence
from types import TracebackType
from typing import Any, Self

from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.evt import (
    EVENT_DATA_MAX,
    EVT_CHANNEL_REQUEST,
    EVT_CLEAR_REQUEST,
    EVT_PUBLISH_REQUEST,
    EVT_PUBLISH_RESPONSE,
    EVT_SUBSCRIBE_REQUEST,
    EVT_UNSUBSCRIBE_REQUEST,
    EvtChannelRequest,
    EvtClearRequest,
    EvtEvent,
    EvtPriority,
    EvtPublishRequest,
    EvtRequest,
    EvtSubscribeRequest,
    EvtUnsubscribeRequest,
    pack_event_tail,
    pack_filters,
)
from libais._call_thread import CallThread, awaitable
from libais._evt_fetched import Fetched
from libais._evt_types import Pattern, to_filter, to_patterns
from libais._handle import ServiceHandle
from libais._sa_types import encode, to_time
from libais.errors import BadHandleError, InvalidParamError, TooBigError


class Channel:
    """Made by `Handle.open`; closed as a context manager, or with its handle.

    Each call has a twin for asyncio with an `a` before its name: `await channel.apublish(b"data")`.

    All of them raise BadHandleError after close(), LibraryError when the executive is gone, and TryAgainError
    when it asks to wait longer than the handle's `retry_for`.
    """

    def __init__(
        self, handle: ServiceHandle[Any], fetched: Fetched, call_thread: CallThread, number: int, name: bytes
    ) -> None:
        self.name = name
        self.number = number
        """By which the executive knows it on this connection."""
        self.call_thread = call_thread
        self._handle = handle
        self._fetched = fetched
        self._subscriptions = itertools.count(1)
        self._closed = False

    @property
    def closed(self) -> bool:
        """True after close(), its own or the handle's."""
        return self._closed or self._handle.closed

    def _request(self, what: str, parts: Sequence[Buffer] | Buffer) -> bytes:
        if self._closed:
            raise BadHandleError(f"{what}: the channel is closed")
        return self._handle._request(what, parts)

    def publish(
        self,
        data: Buffer = b"",
        patterns: str | bytes | Iterable[str | bytes] = (),
        *,
        priority: int = EvtPriority.LOWEST,
        retention_time: float | None = 0.0,
        publisher: str | bytes = b"",
    ) -> int:
        """Send an event to all subscribers in the cluster that want it; returns its id.

        data: 65,536 bytes at most.  patterns: by which subscribers choose, one or several.  priority: 0
        comes first, 3 last.  retention_time: seconds for which it is kept for later subscribers, None for
        ever.  publisher: a name for whoever is interested.  saEvtEventPublish.
        Raises AccessError without OpenFlag.PUBLISHER, TooBigError, InvalidParamError, NoResourcesError when
        too much is retained already.
        """
        what = "saEvtEventPublish"
        if len(data) > EVENT_DATA_MAX:
            raise TooBigError(f"{what}: {len(data)} bytes, limit {EVENT_DATA_MAX}")
        if not 0 <= priority <= EvtPriority.LOWEST:
            raise InvalidParamError(f"{what}: there is no priority {priority}")
        packed, name = to_patterns(patterns), encode(publisher)
        tail = pack_event_tail(packed, name, b"")
        event = EvtEvent(
            event_id=0,
            publish_time=0,
            retention_time=to_time(retention_time),
            publisher_node=0,
            patterns=len(packed),
            pattern_bytes=sum(map(len, packed)),
            data_size=len(data),
            publisher_size=min(len(name), 0xFFFF),
            priority=priority,
        )
        size = EVT_PUBLISH_REQUEST.size + len(tail) + len(data)
        head = EVT_PUBLISH_REQUEST.pack(EvtPublishRequest(EvtRequest.PUBLISH, size, self.number, event))
        answer = self._request(what, (head, tail, data))
        return self._handle._unpack(what, EVT_PUBLISH_RESPONSE, answer).event_id

    apublish = awaitable(publish)

    def subscribe(self, *patterns: Pattern, subscription: int | None = None) -> int:
        """Have events delivered; returns the number of the subscription.

        Each of the patterns has to match the one in the same place of an event: text as it is, but for a `*`
        at its beginning or end, bytes exactly, and a `Filter` as it says.  None of them: every event.
        Retained events come first.  subscription: a number of your own.  saEvtEventSubscribe.
        Raises AccessError without OpenFlag.SUBSCRIBER, ExistError for a number that is in use,
        NoResourcesError.
        """
        number = next(self._subscriptions) if subscription is None else subscription
        filters = [(f.type, f.pattern) for f in map(to_filter, patterns)]
        tail = pack_filters(filters)
        size = EVT_SUBSCRIBE_REQUEST.size + len(tail)
        head = EvtSubscribeRequest(EvtRequest.SUBSCRIBE, size, self.number, number, len(filters))
        self._request("saEvtEventSubscribe", (EVT_SUBSCRIBE_REQUEST.pack(head), tail))
        return number

    asubscribe = awaitable(subscribe)

    def unsubscribe(self, subscription: int) -> None:
        """End a subscription, also for events that wait.  saEvtEventUnsubscribe.  Raises NotExistError."""
        request = EvtUnsubscribeRequest(
            EvtRequest.UNSUBSCRIBE, EVT_UNSUBSCRIBE_REQUEST.size, self.number, subscription
        )
        self._request("saEvtEventUnsubscribe", EVT_UNSUBSCRIBE_REQUEST.pack(request))
        self._fetched.forget(lambda event: event.channel is self and event.subscription == subscription)

    aunsubscribe = awaitable(unsubscribe)

    def retention_time_clear(self, event_id: int) -> None:
        """Keep an event no longer for later subscribers.  saEvtEventRetentionTimeClear.

        Raises NotExistError when it is not retained, or not on this channel, InvalidParamError.
        """
        request = EvtClearRequest(
            EvtRequest.RETENTION_TIME_CLEAR, EVT_CLEAR_REQUEST.size, self.number, event_id
        )
        self._request("saEvtEventRetentionTimeClear", EVT_CLEAR_REQUEST.pack(request))

    aretention_time_clear = awaitable(retention_time_clear)

    def close(self) -> None:
        """No more events; twice is harmless.  The channel itself stays.  saEvtChannelClose."""
        if self.closed:
            return
        request = EvtChannelRequest(EvtRequest.CHANNEL_CLOSE, EVT_CHANNEL_REQUEST.size, self.number)
        self._request("saEvtChannelClose", EVT_CHANNEL_REQUEST.pack(request))
        self._closed = True
        self._fetched.forget(lambda event: event.channel is self)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<libais.evt.Channel {self.name!r}{' closed' if self.closed else ''}>"
