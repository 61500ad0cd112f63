"""Requests of local clients to the event service: validate each, then answer it or multicast it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial

from aisexec.limits import LOG_INTERVAL
from aisexec.services.base.calls import request_table, requested_name, with_client_state
from aisexec.services.base.service import Client, Context, Request
from aisexec.services.data.evt.channels import Channels
from aisexec.services.data.evt.codec import pack_channel_message, pack_publish
from aisexec.services.data.evt.connection import Connection, OpenChannel
from aisexec.services.data.evt.connections import Connections
from aisexec.services.data.evt.events import EventIds
from aisexec.services.data.evt.messages import ChannelKey, ChannelMessage, Clear, Open, Release, Unlink
from aisexec.services.data.evt.retained import RetainedEvents
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import BadMessageError, pack_response
from aisexec_ipc.layouts.evt import (
    CALLS,
    EVENT_ID_RESERVED_MAX,
    EVT_CHANNEL_REQUEST,
    EVT_CLEAR_REQUEST,
    EVT_EVENT,
    EVT_LIMIT_RESPONSE,
    EVT_OPEN_REQUEST,
    EVT_OPENED_NOTICE,
    EVT_PUBLISH_REQUEST,
    EVT_PUBLISH_RESPONSE,
    EVT_SUBSCRIBE_REQUEST,
    EVT_TAKE_REQUEST,
    EVT_UNLINK_REQUEST,
    EVT_UNSUBSCRIBE_REQUEST,
    EvtEvent,
    EvtFilterType,
    EvtLimitResponse,
    EvtNotice,
    EvtOpenedNotice,
    EvtOpenFlag,
    EvtPriority,
    EvtPublishResponse,
    EvtRequest,
    are_filters_within_limits,
    check_patterns,
    event_size,
    is_within_limits,
    pack_event_tail,
    unpack_filters,
)
from aisexec_ipc.ratelimit import RateLimit
from aisexec_ipc.structure import NamedTuple

Handler = Callable[[Connection, bytes], None]

PUBLISHER, SUBSCRIBER = int(EvtOpenFlag.PUBLISHER), int(EvtOpenFlag.SUBSCRIBER)
"""Open flags as plain integers, which are faster to test for each event than enum members."""

OPEN_FLAGS = PUBLISHER | SUBSCRIBER | int(EvtOpenFlag.CREATE)


class Pending(NamedTuple):
    """A client's request that is answered when its message is delivered."""

    client: int
    request: EvtRequest
    name: bytes = b""
    number: int = 0
    flags: int = 0
    invocation: int = 0


class EvtRequests:
    """Handles the requests of all local clients."""

    def __init__(
        self, context: Context, channels: Channels, retained: RetainedEvents, connections: Connections
    ) -> None:
        self.context = context
        self.channels = channels
        self.retained = retained
        self.connections = connections
        self.ids = EventIds(context.nodeid)
        self.paused = True
        """True during synchronisation, when nothing may be sent."""
        self._pending: dict[int, Pending] = {}
        self.undecided: dict[int, ChannelKey] = {}
        """Channels unlinked during a membership change, by token. The merge may overrule the unlink."""
        self._tokens = 0
        self._unused: dict[ChannelKey, None] = {}
        """Channels that no local client has open any more, and whose Release has not been sent yet."""
        self.wants_token = False
        """True while a Release or a repeated Unlink waits for room in the send queue."""
        self._warnings = RateLimit(LOG_INTERVAL)

    def handlers(self) -> Mapping[int, Request]:
        handlers: dict[EvtRequest, Handler] = {
            EvtRequest.CHANNEL_OPEN: self._on_open,
            EvtRequest.CHANNEL_OPEN_ASYNC: self._on_open_async,
            EvtRequest.CHANNEL_CLOSE: self._on_close,
            EvtRequest.CHANNEL_ABANDON: self._on_abandon,
            EvtRequest.CHANNEL_UNLINK: self._on_unlink,
            EvtRequest.PUBLISH: self._on_publish,
            EvtRequest.SUBSCRIBE: self._on_subscribe,
            EvtRequest.UNSUBSCRIBE: self._on_unsubscribe,
            EvtRequest.RETENTION_TIME_CLEAR: self._on_clear,
            EvtRequest.EVENTS_TAKE: self._on_take,
            EvtRequest.PUBLISH_SILENTLY: self._on_publish_silently,
            EvtRequest.LIMIT_GET: self._on_limit_get,
        }
        served = {
            number: with_client_state(self.context, self.connections.__getitem__, handler)
            for number, handler in handlers.items()
        }
        return request_table(served, CALLS)

    def disconnected(self, client: Client) -> None:
        """Close a departed client's channels and forget its pending requests."""
        self.ids.give_back(self.connections[client.id].ids.left)
        closed = self.connections.disconnect(client)
        for token in [token for token, pending in self._pending.items() if pending.client == client.id]:
            del self._pending[token]
        self._closed(closed)

    def _answer(self, conn: Connection, request: EvtRequest, error: CsError) -> None:
        self.context.respond(conn.client.id, pack_response(request, error))

    def _multicast(self, message: ChannelMessage) -> bool:
        return self.context.multicast([pack_channel_message(message)])

    def _submit(self, pending: Pending, message: Callable[[int], ChannelMessage]) -> CsError:
        """Multicast `message(token)` with a new token. `pending` is answered on delivery."""
        self._tokens += 1
        if not self._multicast(message(self._tokens)):
            return CsError.TRY_AGAIN
        self._pending[self._tokens] = pending
        return CsError.OK

    # ------------------------------------------------------------- channels

    def _on_open(self, conn: Connection, message: bytes) -> None:
        error = self._begin_open(conn, message, EvtRequest.CHANNEL_OPEN)
        if error is not CsError.OK:
            self._answer(conn, EvtRequest.CHANNEL_OPEN, error)

    def _on_open_async(self, conn: Connection, message: bytes) -> None:
        error = self._begin_open(conn, message, EvtRequest.CHANNEL_OPEN_ASYNC)
        self._answer(conn, EvtRequest.CHANNEL_OPEN_ASYNC, error)

    def _begin_open(self, conn: Connection, message: bytes, request: EvtRequest) -> CsError:
        wanted = EVT_OPEN_REQUEST.unpack(message)
        name = requested_name(wanted.name)
        client = conn.client.id
        opening = [p.number for p in self._pending.values() if p.client == client and p.number]
        if wanted.flags & ~OPEN_FLAGS:
            return CsError.BAD_FLAGS
        if not name or not wanted.channel or wanted.channel in conn.opens or wanted.channel in opening:
            return CsError.INVALID_PARAM
        if len(conn.opens) + len(opening) >= self.connections.limits.opens:
            return CsError.NO_RESOURCES
        creates = wanted.flags & EvtOpenFlag.CREATE and self.channels.linked(name) is None
        if creates and len(self.channels) >= self.connections.limits.channels:
            self.warn_of_limit("evt.channels", f"Cannot create a channel ({len(self.channels)} exist)")
            return CsError.NO_RESOURCES
        pending = Pending(client, request, name, wanted.channel, wanted.flags, wanted.invocation)
        create = bool(wanted.flags & EvtOpenFlag.CREATE)
        return self._submit(pending, lambda token: Open(token, name, create))

    def opened(self, token: int, key: ChannelKey | None, error: CsError) -> None:
        """Finish a local open. If its client has left or abandoned it, release the channel."""
        pending = self._pending.pop(token, None)
        if pending is None:
            self._closed([] if key is None else [key])
            return
        self._finish_open(pending, key, error)
        self.release_unused()

    def _finish_open(self, pending: Pending, key: ChannelKey | None, error: CsError) -> None:
        conn = self.connections[pending.client]
        if key is not None:
            self.connections.open(conn, pending.number, key, pending.flags)
        if pending.request is EvtRequest.CHANNEL_OPEN:
            self._answer(conn, EvtRequest.CHANNEL_OPEN, error)
            return
        notice = EvtOpenedNotice(
            EvtNotice.CHANNEL_OPENED, EVT_OPENED_NOTICE.size, error, pending.number, pending.invocation
        )
        self.context.event(pending.client, EVT_OPENED_NOTICE.pack(notice))

    def _on_close(self, conn: Connection, message: bytes) -> None:
        channel = conn.opens.get(EVT_CHANNEL_REQUEST.unpack(message).channel)
        if channel is None:
            self._answer(conn, EvtRequest.CHANNEL_CLOSE, CsError.BAD_HANDLE)
            return
        answer = partial(self._answer, conn, EvtRequest.CHANNEL_CLOSE, CsError.OK)
        self._closed([self.connections.close(channel, answer)])

    def _on_abandon(self, conn: Connection, message: bytes) -> None:
        """Cancel an open that timed out in the client, or close the channel if it has completed."""
        number = EVT_CHANNEL_REQUEST.unpack(message).channel
        if number in conn.opens:
            self._closed([self.connections.close(conn.opens[number], lambda: None)])
            return
        for token, pending in self._pending.items():
            if pending.client == conn.client.id and pending.number == number:
                del self._pending[token]
                if pending.request is EvtRequest.CHANNEL_OPEN:
                    self._answer(conn, EvtRequest.CHANNEL_OPEN, CsError.TIMEOUT)
                return

    def _closed(self, keys: Iterable[ChannelKey]) -> None:
        self._unused.update(dict.fromkeys(keys))
        self.release_unused()

    def resume(self) -> None:
        """Resume after synchronisation; release channels that this node is listed for but does not use."""
        self.paused = False
        self._unused = {key: None for key in self.channels if self._is_stale_user(key)}
        self.release_unused()

    def release_unused(self) -> None:
        """Multicast a Release for each unused channel, unless a local client is opening it again."""
        self.wants_token = False
        if self.paused or not self._unlink_again():
            return
        opening = {p.name for p in self._pending.values() if p.number}
        for key in [key for key in self._unused if key.name not in opening]:
            if self._is_stale_user(key) and not self._multicast(Release(key)):
                self.wants_token = True
                self.context.want_token()
                return
            del self._unused[key]

    def _is_stale_user(self, key: ChannelKey) -> bool:
        """Return whether this node is listed as a user of a channel that no local client has open."""
        channel = self.channels.get(key)
        return (
            channel is not None
            and self.context.nodeid in channel.users
            and not self.connections.has_open(key)
        )

    def _on_unlink(self, conn: Connection, message: bytes) -> None:
        name = requested_name(EVT_UNLINK_REQUEST.unpack(message).name)
        pending = Pending(conn.client.id, EvtRequest.CHANNEL_UNLINK)
        key = ChannelKey(name, 0)
        error = self._submit(pending, lambda token: Unlink(token, key)) if name else CsError.INVALID_PARAM
        if error is not CsError.OK:
            self._answer(conn, EvtRequest.CHANNEL_UNLINK, error)

    def _unlink_again(self) -> bool:
        """Repeat the unlinks that a merge has lost or overruled. Return False if the send queue is full."""
        for token, key in list(self.undecided.items()):
            if key in self.channels and self.channels[key].linked and token in self._pending:
                if not self._multicast(Unlink(token, key)):
                    self.wants_token = True
                    self.context.want_token()
                    return False
            else:
                self.done(token, CsError.OK)
            del self.undecided[token]
        return True

    # ------------------------------------------------------------- events

    def _on_publish(self, conn: Connection, message: bytes) -> None:
        """Publish an event and answer before its delivery: its id is allocated locally."""
        request = EVT_PUBLISH_REQUEST.unpack(message)
        channel = conn.opens.get(request.channel)
        error = CsError.BAD_HANDLE if channel is None else self._may_publish(channel, request.event)
        event_id, reserved = request.event.event_id, 0
        if channel is not None and error is CsError.OK:
            if not event_id:
                event_id, reserved = conn.ids.renew(self.ids, self.context.wall_time)
            elif not conn.ids.use(event_id):
                raise BadMessageError(f"event id {event_id} is not reserved for this client")
            if not self._multicast_event(channel, event_id, request.event, message):
                error = CsError.TRY_AGAIN
        response = EvtPublishResponse(
            EvtRequest.PUBLISH, EVT_PUBLISH_RESPONSE.size, error, event_id, reserved
        )
        self.context.respond(conn.client.id, EVT_PUBLISH_RESPONSE.pack(response))

    def _on_publish_silently(self, conn: Connection, message: bytes) -> None:
        """Publish an event without a response.

        The library has validated the request, but another thread may have closed the channel since.
        """
        request = EVT_PUBLISH_REQUEST.unpack(message)
        event: EvtEvent = request.event
        channel = conn.opens.get(request.channel)
        if event.retention_time or not conn.ids.use(event.event_id):
            raise BadMessageError(f"PUBLISH_SILENTLY needs a reserved id and no retention: {event}")
        if channel is not None:
            error = self._may_publish(channel, event)
            if error is not CsError.OK:
                raise BadMessageError(f"PUBLISH_SILENTLY with an invalid event: {error.name}")
            self._multicast_event(channel, event.event_id, event, message)

    def _may_publish(self, channel: OpenChannel, event: EvtEvent) -> CsError:
        if not channel.flags & PUBLISHER:
            return CsError.ACCESS
        if not is_within_limits(event):
            return CsError.TOO_BIG
        if event.priority > EvtPriority.LOWEST or event.retention_time < 0:
            return CsError.INVALID_PARAM
        limits = self.connections.limits
        if event.retention_time and (
            len(self.retained) >= limits.retained_events
            or self.retained.bytes + event_size(event) > limits.retained_bytes
        ):
            self.warn_of_limit(
                "evt.retained_events or evt.retained_bytes",
                f"Cannot retain an event ({len(self.retained)} retained, {self.retained.bytes} bytes)",
            )
            return CsError.NO_RESOURCES
        return CsError.OK

    def _multicast_event(self, channel: OpenChannel, event_id: int, event: EvtEvent, request: bytes) -> bool:
        """Stamp and multicast an event. Return False if the send queue is full."""
        tail = request[EVT_PUBLISH_REQUEST.size :]
        if EVT_EVENT.size + len(tail) != event_size(event):
            raise BadMessageError(f"payload of {len(tail)} bytes does not match {event}")
        check_patterns(tail, event)
        context = self.context
        event = event._replace(
            event_id=event_id, publish_time=context.wall_time, publisher_node=context.nodeid
        )
        return context.multicast(pack_publish(channel.channel, event, tail))

    def announce(self, channel: bytes, patterns: Sequence[bytes], data: bytes) -> None:
        """Publish an event for another service. It is dropped if there is no such channel or no room."""
        key = self.channels.linked(channel)
        if key is None:
            return
        context = self.context
        event = EvtEvent(
            event_id=self.ids.next(context.wall_time),
            publish_time=context.wall_time,
            retention_time=0,
            publisher_node=context.nodeid,
            patterns=len(patterns),
            pattern_bytes=sum(map(len, patterns)),
            data_size=len(data),
            publisher_size=0,
            priority=EvtPriority.LOWEST,
        )
        context.multicast(pack_publish(key, event, pack_event_tail(patterns, b"", data)))

    def _on_subscribe(self, conn: Connection, message: bytes) -> None:
        request = EVT_SUBSCRIBE_REQUEST.unpack(message)
        channel = conn.opens.get(request.channel)
        error = CsError.OK
        if channel is None:
            error = CsError.BAD_HANDLE
        elif not channel.flags & SUBSCRIBER:
            error = CsError.ACCESS
        elif request.subscription in channel.subscriptions:
            error = CsError.EXIST
        elif not are_filters_within_limits(request.filters, len(message)):
            error = CsError.NO_RESOURCES
        else:
            filters = unpack_filters(message, request.filters)
            if any(kind not in tuple(EvtFilterType) for kind, _ in filters):
                error = CsError.INVALID_PARAM
            elif not self.connections.subscribe(channel, request.subscription, filters):
                used = self.connections.budget.used
                self.warn_of_limit("evt.clients_bytes", f"Cannot subscribe (clients use {used} bytes)")
                error = CsError.NO_RESOURCES
        self._answer(conn, EvtRequest.SUBSCRIBE, error)

    def _on_unsubscribe(self, conn: Connection, message: bytes) -> None:
        request = EVT_UNSUBSCRIBE_REQUEST.unpack(message)
        channel = conn.opens.get(request.channel)
        answer = partial(self._answer, conn, EvtRequest.UNSUBSCRIBE)
        if channel is None:
            answer(CsError.BAD_HANDLE)
        elif request.subscription not in channel.subscriptions:
            answer(CsError.NOT_EXIST)
        else:
            self.connections.unsubscribe(channel, request.subscription, partial(answer, CsError.OK))

    def _on_clear(self, conn: Connection, message: bytes) -> None:
        request = EVT_CLEAR_REQUEST.unpack(message)
        channel = conn.opens.get(request.channel)
        if channel is None:
            error = CsError.BAD_HANDLE
        elif request.event_id <= EVENT_ID_RESERVED_MAX:
            error = CsError.INVALID_PARAM
        else:
            pending = Pending(conn.client.id, EvtRequest.RETENTION_TIME_CLEAR)
            error = self._submit(pending, lambda token: Clear(token, channel.channel, request.event_id))
        if error is not CsError.OK:
            self._answer(conn, EvtRequest.RETENTION_TIME_CLEAR, error)

    def _on_take(self, conn: Connection, message: bytes) -> None:
        request = EVT_TAKE_REQUEST.unpack(message)
        self.connections.take(conn, request.events, request.bytes)

    def _on_limit_get(self, conn: Connection, message: bytes) -> None:
        """Answer with the limits. The Python library also calls this to wait for its published events."""
        answer = EvtLimitResponse(
            EvtRequest.LIMIT_GET, EVT_LIMIT_RESPONSE.size, CsError.OK, self.connections.limits.channels
        )
        self.context.respond(conn.client.id, EVT_LIMIT_RESPONSE.pack(answer))

    def done(self, token: int, error: CsError) -> None:
        """Answer the request with this token, unless its client has left."""
        pending = self._pending.pop(token, None)
        if pending is not None:
            self._answer(self.connections[pending.client], pending.request, error)

    def warn_of_limit(self, limit: str, text: str) -> None:
        """Log, at a limited rate, that `limit` was reached. `text` says what was refused."""
        if self._warnings.allow(limit, self.context.now) is not None:
            advice = "Unlink unused channels, or raise the limit"
            self.context.log(LOG_WARNING, f"{text}: limit {limit} is reached. {advice}")
