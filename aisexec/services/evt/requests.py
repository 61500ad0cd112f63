"""What programs ask of the event service: checked here, answered here or when all nodes have heard of it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

from aisexec.limits import LOG_INTERVAL
from aisexec.services.base import Client, Context, Request
from aisexec.services.calls import for_program, request_table
from aisexec.services.evt.channels import Channels
from aisexec.services.evt.client import OpenChannel, Program
from aisexec.services.evt.events import EventIds
from aisexec.services.evt.messages import (
    CLEAR,
    OPEN,
    RELEASE,
    UNLINK,
    ChannelKey,
    pack_named,
    pack_publish,
)
from aisexec.services.evt.programs import Programs
from aisexec.services.evt.retained import RetainedEvents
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
    check_patterns,
    event_size,
    is_within_limits,
    pack_event_tail,
    unpack_filters,
)
from aisexec_ipc.layouts.sa import SaName, name_of
from aisexec_ipc.ratelimit import RateLimit

Handler = Callable[[Program, bytes], None]

PUBLISHER, SUBSCRIBER = int(EvtOpenFlag.PUBLISHER), int(EvtOpenFlag.SUBSCRIBER)
"""As plain numbers, since they are looked at for each event."""

OPEN_FLAGS = PUBLISHER | SUBSCRIBER | int(EvtOpenFlag.CREATE)


class Pending(NamedTuple):
    """A call that is answered when its message is delivered."""

    client: int
    request: EvtRequest
    name: bytes = b""
    number: int = 0
    flags: int = 0
    invocation: int = 0


class EvtRequests:
    """The calls of this node's programs."""

    def __init__(
        self, context: Context, channels: Channels, retained: RetainedEvents, programs: Programs
    ) -> None:
        self.context = context
        self.channels = channels
        self.retained = retained
        self.programs = programs
        self.ids = EventIds(context.nodeid)
        self.paused = True
        """The ring is being synchronised: nothing is sent."""
        self._pending: dict[int, Pending] = {}
        self.undecided: dict[int, ChannelKey] = {}
        """Channels that were unlinked while the ring broke, by token: whether they stay so will be seen."""
        self._tokens = 0
        self._unused: dict[ChannelKey, None] = {}
        """Channels that no program here has open any more, and the others do not know it."""
        self.wants_token = False
        """There was no room to tell them."""
        self._complaints = RateLimit(LOG_INTERVAL)

    def handlers(self) -> Mapping[int, Request]:
        """Library calls by id."""
        handlers: dict[EvtRequest, Handler] = {
            EvtRequest.CHANNEL_OPEN: self._open,
            EvtRequest.CHANNEL_OPEN_ASYNC: self._open_async,
            EvtRequest.CHANNEL_CLOSE: self._close,
            EvtRequest.CHANNEL_ABANDON: self._abandon,
            EvtRequest.CHANNEL_UNLINK: self._unlink,
            EvtRequest.PUBLISH: self._publish,
            EvtRequest.SUBSCRIBE: self._subscribe,
            EvtRequest.UNSUBSCRIBE: self._unsubscribe,
            EvtRequest.RETENTION_TIME_CLEAR: self._clear,
            EvtRequest.EVENTS_TAKE: self._take,
            EvtRequest.PUBLISH_SILENTLY: self._publish_silently,
            EvtRequest.LIMIT_GET: self._limit_get,
        }
        served = {
            number: for_program(self.context, self.programs.__getitem__, handler)
            for number, handler in handlers.items()
        }
        return request_table(served, CALLS)

    def disconnected(self, client: Client) -> None:
        """A program has gone: what it had open is closed."""
        self.ids.give_back(self.programs[client.id].ids.left)
        closed = self.programs.disconnect(client)
        for token in [token for token, pending in self._pending.items() if pending.client == client.id]:
            del self._pending[token]
        self._closed(closed)

    def _answer(self, program: Program, request: EvtRequest, error: CsError) -> None:
        self.context.respond(program.client.id, pack_response(request, error))

    def _ask_all(self, pending: Pending, function: int, key: ChannelKey, event_id: int = 0) -> CsError:
        """Multicast what a program wants; it is answered when that is delivered."""
        self._tokens += 1
        create = bool(pending.flags & EvtOpenFlag.CREATE)
        message = pack_named(function, key, token=self._tokens, event_id=event_id, create=create)
        if not self.context.multicast([message]):
            return CsError.TRY_AGAIN
        self._pending[self._tokens] = pending
        return CsError.OK

    # ------------------------------------------------------------- channels

    def _open(self, program: Program, message: bytes) -> None:
        error = self._begin_open(program, message, EvtRequest.CHANNEL_OPEN)
        if error is not CsError.OK:
            self._answer(program, EvtRequest.CHANNEL_OPEN, error)

    def _open_async(self, program: Program, message: bytes) -> None:
        error = self._begin_open(program, message, EvtRequest.CHANNEL_OPEN_ASYNC)
        self._answer(program, EvtRequest.CHANNEL_OPEN_ASYNC, error)

    def _begin_open(self, program: Program, message: bytes, request: EvtRequest) -> CsError:
        wanted = EVT_OPEN_REQUEST.unpack(message)
        name = _name(wanted.name)
        client = program.client.id
        opening = [p.number for p in self._pending.values() if p.client == client and p.number]
        if wanted.flags & ~OPEN_FLAGS:
            return CsError.BAD_FLAGS
        if not name or not wanted.channel or wanted.channel in program.opens or wanted.channel in opening:
            return CsError.INVALID_PARAM
        if len(program.opens) + len(opening) >= self.programs.limits.opens:
            return CsError.NO_RESOURCES
        creates = wanted.flags & EvtOpenFlag.CREATE and self.channels.linked(name) is None
        if creates and len(self.channels) >= self.programs.limits.channels:
            self.complain("channels", f"{len(self.channels)} event channels")
            return CsError.NO_RESOURCES
        pending = Pending(client, request, name, wanted.channel, wanted.flags, wanted.invocation)
        return self._ask_all(pending, OPEN, ChannelKey(name, 0))

    def opened(self, token: int, key: ChannelKey | None, error: CsError) -> None:
        """Our OPEN was delivered; the program may have gone, or no longer want it."""
        pending = self._pending.pop(token, None)
        if pending is None:
            self._closed([] if key is None else [key])
            return
        self._finish_open(pending, key, error)
        self.release_unused()

    def _finish_open(self, pending: Pending, key: ChannelKey | None, error: CsError) -> None:
        program = self.programs[pending.client]
        if key is not None:
            self.programs.open(program, pending.number, key, pending.flags)
        if pending.request is EvtRequest.CHANNEL_OPEN:
            self._answer(program, EvtRequest.CHANNEL_OPEN, error)
            return
        notice = EvtOpenedNotice(
            EvtNotice.CHANNEL_OPENED, EVT_OPENED_NOTICE.size, error, pending.number, pending.invocation
        )
        self.context.event(pending.client, EVT_OPENED_NOTICE.pack(notice))

    def _close(self, program: Program, message: bytes) -> None:
        channel = program.opens.get(EVT_CHANNEL_REQUEST.unpack(message).channel)
        if channel is not None:
            self._closed([self.programs.close(channel)])
        error = CsError.BAD_HANDLE if channel is None else CsError.OK
        self._answer(program, EvtRequest.CHANNEL_CLOSE, error)

    def _abandon(self, program: Program, message: bytes) -> None:
        """The program has given up waiting for an open, which may be done by now."""
        number = EVT_CHANNEL_REQUEST.unpack(message).channel
        if number in program.opens:
            self._closed([self.programs.close(program.opens[number])])
            return
        for token, pending in self._pending.items():
            if pending.client == program.client.id and pending.number == number:
                del self._pending[token]
                if pending.request is EvtRequest.CHANNEL_OPEN:
                    self._answer(program, EvtRequest.CHANNEL_OPEN, CsError.TIMEOUT)
                return

    def _closed(self, keys: Iterable[ChannelKey]) -> None:
        self._unused.update(dict.fromkeys(keys))
        self.release_unused()

    def resume(self) -> None:
        """The ring is synchronised: look anew what others think that we use."""
        self.paused = False
        self._unused = {key: None for key in self.channels if self._counts_as_user(key)}
        self.release_unused()

    def release_unused(self) -> None:
        """Not as long as another program here is about to open the channel: it would lose it."""
        self.wants_token = False
        if self.paused or not self._unlink_again():
            return
        opening = {p.name for p in self._pending.values() if p.number}
        for key in [key for key in self._unused if key.name not in opening]:
            if self._counts_as_user(key) and not self.context.multicast([pack_named(RELEASE, key)]):
                self.wants_token = True
                self.context.want_token()
                return
            del self._unused[key]

    def _counts_as_user(self, key: ChannelKey) -> bool:
        """All others think that a program here has the channel open, but none has."""
        channel = self.channels.get(key)
        return (
            channel is not None
            and self.context.nodeid in channel.users
            and not self.programs.has_open(key)
        )

    def _unlink(self, program: Program, message: bytes) -> None:
        name = _name(EVT_UNLINK_REQUEST.unpack(message).name)
        pending = Pending(program.client.id, EvtRequest.CHANNEL_UNLINK)
        error = self._ask_all(pending, UNLINK, ChannelKey(name, 0)) if name else CsError.INVALID_PARAM
        if error is not CsError.OK:
            self._answer(program, EvtRequest.CHANNEL_UNLINK, error)

    def _unlink_again(self) -> bool:
        """What the others have not got, or have overruled; False when there is no room for it."""
        for token, key in list(self.undecided.items()):
            if key in self.channels and self.channels[key].linked and token in self._pending:
                if not self.context.multicast([pack_named(UNLINK, key, token=token)]):
                    self.wants_token = True
                    self.context.want_token()
                    return False
            else:
                self.done(token, CsError.OK)
            del self.undecided[token]
        return True

    # ------------------------------------------------------------- events

    def _publish(self, program: Program, message: bytes) -> None:
        """Answered as soon as the event is on its way: its id is ours to give."""
        request = EVT_PUBLISH_REQUEST.unpack(message)
        channel = program.opens.get(request.channel)
        error = CsError.BAD_HANDLE if channel is None else self._may_publish(channel, request.event)
        event_id, reserved = request.event.event_id, 0
        if channel is not None and error is CsError.OK:
            if not event_id:
                event_id, reserved = program.ids.renew(self.ids, self.context.wall_time)
            elif not program.ids.use(event_id):
                raise BadMessageError(f"event id {event_id} is not reserved for this program")
            if not self._multicast_event(channel.channel, event_id, request.event, message):
                error = CsError.TRY_AGAIN
        response = EvtPublishResponse(
            EvtRequest.PUBLISH, EVT_PUBLISH_RESPONSE.size, error, event_id, reserved
        )
        self.context.respond(program.client.id, EVT_PUBLISH_RESPONSE.pack(response))

    def _publish_silently(self, program: Program, message: bytes) -> None:
        """What may be wrong here the library knows before; another thread may have closed the channel."""
        request = EVT_PUBLISH_REQUEST.unpack(message)
        event: EvtEvent = request.event
        channel = program.opens.get(request.channel)
        if event.retention_time or not program.ids.use(event.event_id):
            raise BadMessageError(f"event that has to be published with an answer: {event}")
        if channel is not None:
            error = self._may_publish(channel, event)
            if error is not CsError.OK:
                raise BadMessageError(f"event that may not be published: {error.name}")
            self._multicast_event(channel.channel, event.event_id, event, message)

    def _may_publish(self, channel: OpenChannel, event: EvtEvent) -> CsError:
        if not channel.flags & PUBLISHER:
            return CsError.ACCESS
        if not is_within_limits(event):
            return CsError.TOO_BIG
        if event.priority > EvtPriority.LOWEST or event.retention_time < 0:
            return CsError.INVALID_PARAM
        limits = self.programs.limits
        if event.retention_time and (
            len(self.retained) >= limits.retained_events
            or self.retained.bytes + event_size(event) > limits.retained_bytes
        ):
            self.complain(
                "retained_events and evt.retained_bytes",
                f"{len(self.retained)} retained events with {self.retained.bytes} bytes",
            )
            return CsError.NO_RESOURCES
        return CsError.OK

    def _multicast_event(self, key: ChannelKey, event_id: int, event: EvtEvent, request: bytes) -> bool:
        """False when there is no room for it."""
        tail = request[EVT_PUBLISH_REQUEST.size :]
        if EVT_EVENT.size + len(tail) != event_size(event):
            raise BadMessageError(f"{len(tail)} bytes behind {event}")
        check_patterns(tail, event)
        context = self.context
        event = event._replace(
            event_id=event_id, publish_time=context.wall_time, publisher_node=context.nodeid
        )
        return context.multicast(pack_publish(key, event, tail))

    def announce(self, channel: bytes, patterns: Sequence[bytes], data: bytes) -> None:
        """An event of another service; nobody can listen where there is no channel, or it may be lost."""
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

    def _subscribe(self, program: Program, message: bytes) -> None:
        request = EVT_SUBSCRIBE_REQUEST.unpack(message)
        channel = program.opens.get(request.channel)
        error = CsError.OK
        if channel is None:
            error = CsError.BAD_HANDLE
        elif not channel.flags & SUBSCRIBER:
            error = CsError.ACCESS
        elif request.subscription in channel.subscriptions:
            error = CsError.EXIST
        else:
            filters = unpack_filters(message, request.filters)
            if any(kind not in tuple(EvtFilterType) for kind, _ in filters):
                error = CsError.INVALID_PARAM
            elif not self.programs.subscribe(channel, request.subscription, filters):
                self.complain("clients_bytes", f"{self.programs.budget.used} bytes for subscribers")
                error = CsError.NO_RESOURCES
        self._answer(program, EvtRequest.SUBSCRIBE, error)

    def _unsubscribe(self, program: Program, message: bytes) -> None:
        request = EVT_UNSUBSCRIBE_REQUEST.unpack(message)
        channel = program.opens.get(request.channel)
        error = CsError.OK
        if channel is None:
            error = CsError.BAD_HANDLE
        elif request.subscription not in channel.subscriptions:
            error = CsError.NOT_EXIST
        else:
            self.programs.unsubscribe(channel, request.subscription)
        self._answer(program, EvtRequest.UNSUBSCRIBE, error)

    def _clear(self, program: Program, message: bytes) -> None:
        request = EVT_CLEAR_REQUEST.unpack(message)
        channel = program.opens.get(request.channel)
        if channel is None:
            error = CsError.BAD_HANDLE
        elif request.event_id <= EVENT_ID_RESERVED_MAX:
            error = CsError.INVALID_PARAM
        else:
            pending = Pending(program.client.id, EvtRequest.RETENTION_TIME_CLEAR)
            error = self._ask_all(pending, CLEAR, channel.channel, request.event_id)
        if error is not CsError.OK:
            self._answer(program, EvtRequest.RETENTION_TIME_CLEAR, error)

    def _take(self, program: Program, message: bytes) -> None:
        request = EVT_TAKE_REQUEST.unpack(message)
        self.programs.take(program, request.events, request.bytes)

    def _limit_get(self, program: Program, message: bytes) -> None:
        answer = EvtLimitResponse(
            EvtRequest.LIMIT_GET, EVT_LIMIT_RESPONSE.size, CsError.OK, self.programs.limits.channels
        )
        self.context.respond(program.client.id, EVT_LIMIT_RESPONSE.pack(answer))

    def done(self, token: int, error: CsError) -> None:
        """What our message asked for is done; the program may have gone."""
        pending = self._pending.pop(token, None)
        if pending is not None:
            self._answer(self.programs[pending.client], pending.request, error)

    def complain(self, limit: str, text: str) -> None:
        """A program was refused something, or events are not retained."""
        if self._complaints.allow(limit, self.context.now) is not None:
            self.context.log(LOG_WARNING, f"{text}: limit evt.{limit} is reached")


def _name(name: SaName) -> bytes:
    try:
        return name_of(name)
    except ValueError as error:
        raise BadMessageError(str(error)) from None
