"""The event service: channels on which programs publish events for all who subscribe (SA Forum B.01.01).

Channels and retained events are the same on all nodes: what changes them is multicast, and every node, ours
included, changes its own when the message is delivered.  Subscriptions are known to the program's node alone.
While the ring is synchronised no such message is sent, so none is delivered then.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar

from aisexec.services.base import AnomalyError, Client, Context, Message, Request, Service
from aisexec.services.evt._events import EventMessages, EventRequests, EventTaking
from aisexec.services.evt.channels import Channels
from aisexec.services.evt.ends import Ends
from aisexec.services.evt.events import Event, seconds_left
from aisexec.services.evt.limits import (
    EVT_CHANNELS_MAX,
    EVT_FORGOTTEN_MAX,
    EVT_RETAINED_BYTES_MAX,
    EVT_RETAINED_EVENTS_MAX,
    read_limits,
)
from aisexec.services.evt.messages import (
    CLEAR,
    EVT_IDS,
    EVT_NAMED,
    EVT_PART,
    EVT_PUBLISH,
    EVT_STATE,
    EXPIRE,
    FORGOTTEN,
    OPEN,
    PUBLISH,
    RELEASE,
    RETAINED,
    SERVICE,
    STATE,
    UNLINK,
    ChannelKey,
    check_event,
    unpack_ids,
    unpack_retained,
)
from aisexec.services.evt.programs import Programs
from aisexec.services.evt.requests import EvtRequests
from aisexec.services.evt.retained import Retained, RetainedEvents
from aisexec.services.evt.sync import StateExchange
from aisexec.services.evt.transfer import Transfer
from aisexec.services.options import ExecutiveOptions
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.evt import EVT_EVENT, SERVICE_NAME, EvtRequest
from aisexec_ipc.layouts.sa import SaName, name_of

EVENT_AT = EVT_PUBLISH.offset_of("event")


class Evt(Service):
    """The engine of one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec event service B.01.01"
    subsystem: ClassVar[str] = "EVT"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.channels = Channels()
        self.retained = RetainedEvents(EVT_FORGOTTEN_MAX)
        self.programs = Programs(context, read_limits(context.map), self.retained)
        self._calls = EvtRequests(context, self.channels, self.retained, self.programs)
        self._ends = Ends(context, self.retained)
        self._transfer = Transfer(context, self.retained)
        self._exchange = StateExchange(())
        self._donors: list[int] = []
        """Who will send its retained events to all."""
        self._ring_seq = 0
        self._breaking = True
        """From here on other members may get other messages."""

    def counters(self) -> Mapping[str, int]:
        """Statistics by name."""
        return {
            "channels": len(self.channels),
            "retained_events": len(self.retained),
            "retained_bytes": self.retained.bytes,
            "waiting_events": sum(len(program.queue) for program in self.programs),
            "lost_events": self.programs.lost + sum(program.lost for program in self.programs),
            "clients_bytes": self.programs.budget.used,
        }

    def announce(self, channel: bytes, patterns: Sequence[bytes], data: bytes) -> None:
        """Publish an event for another service, if there is such a channel."""
        self._calls.announce(channel, patterns, data)

    def start(self) -> None:
        """The configuration is in the map."""
        self.programs.set_limits(read_limits(self.context.map))

    def reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Programs that are connected keep the limits of their queues."""
        self.programs.set_limits(read_limits(self.context.map))

    # ------------------------------------------------------------- clients

    def requests(self) -> Mapping[int, Request]:
        """Library calls by id."""
        table = dict(self._calls.handlers())
        for number, quick in (
            (EvtRequest.PUBLISH, EventRequests),
            (EvtRequest.PUBLISH_SILENTLY, EventRequests),
            (EvtRequest.EVENTS_TAKE, EventTaking),
        ):
            plain = table[number]
            table[number] = plain._replace(handler=quick(self.context, self.programs, plain.handler))
        return table

    def connected(self, client: Client) -> None:
        """A program has connected."""
        self.programs.connect(client)

    def disconnected(self, client: Client) -> None:
        """A program has gone."""
        self._calls.disconnected(client)

    # ------------------------------------------------------------- executive messages

    def messages(self) -> Mapping[int, Message]:
        """By function number."""
        publish = EventMessages(self.context, self.channels, self.programs, self._publish)
        return {
            PUBLISH: Message(publish, EVT_PUBLISH.size),
            OPEN: Message(self._open, EVT_NAMED.size),
            RELEASE: Message(self._release, EVT_NAMED.size),
            UNLINK: Message(self._unlink, EVT_NAMED.size),
            CLEAR: Message(self._clear, EVT_NAMED.size),
            EXPIRE: Message(self._expire, EVT_IDS.size),
            STATE: Message(self._state, EVT_STATE.size),
            RETAINED: Message(self._add_retained, EVT_PART.size),
            FORGOTTEN: Message(self._forget, EVT_IDS.size),
        }

    def _publish(self, nodeid: int, message: bytes) -> None:
        head = EVT_PUBLISH.unpack(message)
        end = len(message) - head.name_size
        key = ChannelKey(message[end:], head.generation)
        retained = head.event.retention_time > 0
        if key not in self.channels or not (retained or self.programs.listen_to(key)):
            return
        check_event(head.event, end - EVENT_AT)
        event = Event(head.event, message[EVENT_AT:end])
        if retained:
            retained = self._retain(key, event, head.event.retention_time)
        self.programs.deliver(key, event, retained=retained, late=False)

    def _retain(self, key: ChannelKey, event: Event, left: int) -> bool:
        """Keep it for `left` nanoseconds; False when there is no room, which is then so on all nodes."""
        self._calls.ids.seen(event.id)
        events, size = len(self.retained), self.retained.bytes + len(event.body)
        if events >= EVT_RETAINED_EVENTS_MAX or size > EVT_RETAINED_BYTES_MAX:
            self.retained.forgotten.add(event.id)
            self._calls.complain("retained", f"{events} retained events in the cluster")
            return False
        self.retained.add(Retained(event, key, self.context.now + seconds_left(left)))
        self._ends.watch()
        return True

    def _open(self, nodeid: int, message: bytes) -> None:
        wanted = EVT_NAMED.unpack(message)
        name = _name(wanted.name)
        key, error = self.channels.linked(name), CsError.OK
        if key is None:
            if not wanted.create:
                error = CsError.NOT_EXIST
            elif len(self.channels) >= EVT_CHANNELS_MAX:
                error = CsError.NO_RESOURCES
            else:
                key = self.channels.create(name)
        if key is not None:
            self.channels[key].users.add(nodeid)
        if nodeid == self.context.nodeid:
            self._calls.opened(wanted.token, key, error)

    def _release(self, nodeid: int, message: bytes) -> None:
        named = EVT_NAMED.unpack(message)
        key = ChannelKey(_name(named.name), named.generation)
        if key in self.channels:
            self.channels[key].users.discard(nodeid)
            self._drop_if_gone(key)

    def _unlink(self, nodeid: int, message: bytes) -> None:
        named = EVT_NAMED.unpack(message)
        key = self.channels.linked(_name(named.name))
        if key is not None:
            self._drop_if_gone(self.channels.unlink(key.name))
        if nodeid != self.context.nodeid:
            return
        if key is not None and self._breaking:
            self._calls.undecided[named.token] = key
        else:
            self._calls.done(named.token, CsError.NOT_EXIST if key is None else CsError.OK)

    def _drop_if_gone(self, key: ChannelKey) -> None:
        if self.channels.drop(key):
            self.retained.drop_channel(key)

    def _clear(self, nodeid: int, message: bytes) -> None:
        named = EVT_NAMED.unpack(message)
        kept = self.retained.get(named.event_id)
        exists = kept is not None and kept.channel == (_name(named.name), named.generation)
        if exists:
            self._end([named.event_id])
            self._transfer.forget(named.event_id)
        if nodeid == self.context.nodeid:
            self._calls.done(named.token, CsError.OK if exists else CsError.NOT_EXIST)

    def _expire(self, nodeid: int, message: bytes) -> None:
        self._end(unpack_ids(message))
        if nodeid == self.context.nodeid:
            self._ends.said()

    def _end(self, event_ids: Iterable[int]) -> None:
        for event_id in event_ids:
            kept = self.retained.remove(event_id)
            if kept is not None:
                self.programs.forget(kept.channel, event_id)

    # ------------------------------------------------------------- synchronisation

    def configuration(self, change: Configuration) -> None:
        """The ring breaks, or a new one begins."""
        if self.channels.quorate_ring == self._ring_seq:
            self.channels.quorate_ring = self.context.newest_quorum.of(self._ring_seq)
        self._breaking = True

    def quorum_changed(self) -> None:
        """All that is known in a ring with quorum counts more than what others know."""
        if self.context.quorate and not self._breaking:
            self.channels.quorate_ring = self._ring_seq

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        """A new ring; `trans` know the same channels as we do."""
        self._ring_seq = ring_id.seq
        self._calls.paused = True
        self._ends.pause()
        self._transfer.stop()
        self._exchange = StateExchange(trans)

    def sync_process(self) -> bool:
        """Say what we know."""
        context = self.context
        return self._exchange.send(
            context.nodeid, context.aisexec_members, self.channels, self.retained.digest, context.multicast
        )

    def _state(self, nodeid: int, message: bytes) -> None:
        self._exchange.receive(nodeid, message)

    def sync_activate(self) -> None:
        """Everybody has spoken: from here on all know the same channels."""
        for key in self.channels.replace(self._exchange.merged):
            self.retained.drop_channel(key)
        self._donors = self._exchange.donors()

    def synchronised(self) -> None:
        """Go on, and bring those up to date who lack events."""
        self._breaking = False
        self.quorum_changed()
        self._calls.resume()
        self._ends.resume()
        if self.context.nodeid in self._donors:
            self._transfer.start()

    def _add_retained(self, nodeid: int, message: bytes) -> None:
        """Events of another partition, or which this node has missed."""
        for copy in unpack_retained(message):
            head = EVT_EVENT.unpack(copy.event)
            if copy.key in self.channels and self.retained.is_new(head.event_id):
                event = Event(head, copy.event)
                if self.retained.has_ended(event.id):
                    self._retain(copy.key, event, 0)  # as all nodes do, until they hear of its end
                    self._ends.knows_more()
                elif self._retain(copy.key, event, copy.left):
                    self.programs.deliver(copy.key, event, retained=True, late=True)
        self._part_delivered(nodeid)

    def _forget(self, nodeid: int, message: bytes) -> None:
        """Events that were over elsewhere before we were together."""
        self._end(unpack_ids(message))
        self._part_delivered(nodeid)

    def _part_delivered(self, nodeid: int) -> None:
        if nodeid == self.context.nodeid:
            self._transfer.delivered()

    # ------------------------------------------------------------- the send queue

    @property
    def wants_token(self) -> bool:
        """Something waits for room in the send queue."""
        return self._calls.wants_token or self._transfer.waits_for_room or self._ends.wants_token

    def token_passed(self) -> None:
        """Try again."""
        if self.wants_token:
            self._calls.release_unused()
            self._transfer.go_on()
            self._ends.say()


def _name(name: SaName) -> bytes:
    try:
        return name_of(name)
    except ValueError as error:
        raise AnomalyError(str(error)) from None
