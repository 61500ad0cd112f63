"""The event service (SA Forum B.01.01): publish and subscribe on named channels.

Channels and retained events are replicated: a change is multicast, and every node, including the sender,
applies it on delivery. Subscriptions are local to the client's node. No change is sent or delivered during
synchronisation. The package's docstring describes the protocol.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import ClassVar

from aisexec.config.types.options import ExecutiveOptions
from aisexec.services.base.replicas import Replicas
from aisexec.services.base.service import Client, Context, Message, Request, Service
from aisexec.services.data.evt import codec
from aisexec.services.data.evt._events import EventMessages, EventRequests, EventTaking
from aisexec.services.data.evt.channels import Channels
from aisexec.services.data.evt.codec import EVT_IDS, EVT_NAMED, EVT_PART, EVT_PUBLISH, EVT_STATE, Function
from aisexec.services.data.evt.connections import Connections
from aisexec.services.data.evt.events import Event, seconds_left
from aisexec.services.data.evt.expiry import Expiry
from aisexec.services.data.evt.limits import (
    EVT_CHANNELS_MAX,
    EVT_RETAINED_BYTES_MAX,
    EVT_RETAINED_EVENTS_MAX,
    EVT_TOMBSTONES_MAX,
    read_limits,
)
from aisexec.services.data.evt.messages import SERVICE, ChannelKey
from aisexec.services.data.evt.requests import EvtRequests
from aisexec.services.data.evt.retained import Retained, RetainedEvents
from aisexec.services.data.evt.sync import StateExchange
from aisexec.services.data.evt.transfer import Transfer
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.evt import EVT_EVENT, SERVICE_NAME, EvtRequest


class Evt(Service):
    """The event service on one node."""

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec event service B.01.01"
    subsystem: ClassVar[str] = "EVT"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.channels = Channels()
        self.retained = RetainedEvents(EVT_TOMBSTONES_MAX)
        self.connections = Connections(context, read_limits(context.map), self.retained)
        self._calls = EvtRequests(context, self.channels, self.retained, self.connections)
        self._expiry = Expiry(context, self.retained)
        self._transfer = Transfer(context, self.retained)
        self._exchange = StateExchange(())
        self._donors: list[int] = []
        """The nodes that send their retained events to all members after the last synchronisation."""
        self._failed: set[int] = set()
        """The absent nodes that have not left cleanly, and so may have gone on publishing."""
        self._ring_seq = 0
        self._synchronised = False
        """False from a transitional configuration until synchronisation ends."""

    def replicas(self) -> Iterator[Replicas]:
        if len(self.retained):
            members = self.context.members_with(self.id)
            holders = {self.context.nodeid} if self._transfer.unfinished else members
            yield Replicas("retained events", holders, members - holders)

    def counters(self) -> Mapping[str, int]:
        return {
            "channels": len(self.channels),
            "retained_events": len(self.retained),
            "retained_bytes": self.retained.bytes,
            "waiting_events": sum(len(conn.queue) for conn in self.connections),
            "lost_events": self.connections.lost + sum(conn.lost for conn in self.connections),
            "clients_bytes": self.connections.budget.used,
        }

    def announce(self, channel: bytes, patterns: Sequence[bytes], data: bytes) -> None:
        """Publish an event on behalf of another service, if the channel exists."""
        self._calls.announce(channel, patterns, data)

    def start(self) -> None:
        self.connections.set_limits(read_limits(self.context.map))

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Read the limits again. Connected clients keep their old queue limits."""
        self.connections.set_limits(read_limits(self.context.map))

    # ------------------------------------------------------------- clients

    def requests(self) -> Mapping[int, Request]:
        """Return the request handlers by request id, with the compiled fast paths in front."""
        table = dict(self._calls.handlers())
        for number, fast_path in (
            (EvtRequest.PUBLISH, EventRequests),
            (EvtRequest.PUBLISH_SILENTLY, EventRequests),
            (EvtRequest.EVENTS_TAKE, EventTaking),
        ):
            plain = table[number]
            table[number] = plain._replace(handler=fast_path(self.context, self.connections, plain.handler))
        return table

    def on_connected(self, client: Client) -> None:
        self.connections.connect(client)

    def on_disconnected(self, client: Client) -> None:
        self._calls.disconnected(client)

    # ------------------------------------------------------------- executive messages

    def messages(self) -> Mapping[int, Message]:
        publish = EventMessages(self.context, self.channels, self.connections, self._on_publish)
        return {
            Function.PUBLISH: Message(publish, EVT_PUBLISH.size),
            Function.OPEN: Message(self._on_open, EVT_NAMED.size),
            Function.RELEASE: Message(self._on_release, EVT_NAMED.size),
            Function.UNLINK: Message(self._on_unlink, EVT_NAMED.size),
            Function.CLEAR: Message(self._on_clear, EVT_NAMED.size),
            Function.EXPIRE: Message(self._on_expire, EVT_IDS.size),
            Function.STATE: Message(self._on_state, EVT_STATE.size),
            Function.RETAINED: Message(self._on_retained, EVT_PART.size),
            Function.FORGET: Message(self._on_forget, EVT_IDS.size),
            Function.SLOW: Message(_ignore, EVT_NAMED.size),
            Function.RESUME: Message(_ignore, EVT_NAMED.size),
        }

    def _on_publish(self, nodeid: int, message: bytes) -> None:
        key, head, body = codec.unpack_publish(message)
        retained = head.retention_time > 0
        if key not in self.channels or not (retained or self.connections.has_subscribers(key)):
            return
        codec.check_event(head, len(body))
        event = Event(head, body)
        if retained:
            retained = self._retain(key, event, head.retention_time)
        self.connections.deliver(key, event, retained=retained, late=False)
        if not retained:
            event.compact()

    def _retain(self, key: ChannelKey, event: Event, left: int) -> bool:
        """Retain an event for `left` nanoseconds. If the store is full, return False, as all nodes do."""
        self._calls.ids.seen(event.id)
        events, size = len(self.retained), self.retained.bytes + len(event.body)
        if events >= EVT_RETAINED_EVENTS_MAX or size > EVT_RETAINED_BYTES_MAX:
            self.retained.tombstones.add(event.id)
            limit = f"of {EVT_RETAINED_EVENTS_MAX} events or {EVT_RETAINED_BYTES_MAX} bytes"
            self._calls.warn_of_limit(limit, f"Event delivered but not retained ({events} retained)")
            return False
        self.retained.add(Retained(event, key, self.context.now + seconds_left(left)))
        self._expiry.watch()
        return True

    def _on_open(self, nodeid: int, message: bytes) -> None:
        token, name, create = codec.unpack_open(message)
        key, error = self.channels.linked(name), CsError.OK
        if key is None:
            if not create:
                error = CsError.NOT_EXIST
            elif len(self.channels) >= EVT_CHANNELS_MAX:
                error = CsError.NO_RESOURCES
            else:
                key = self.channels.create(name)
        if key is not None:
            self.channels[key].users.add(nodeid)
        if nodeid == self.context.nodeid:
            self._calls.opened(token, key, error)

    def _on_release(self, nodeid: int, message: bytes) -> None:
        key = codec.unpack_release(message).channel
        if key in self.channels:
            self.channels[key].users.discard(nodeid)
            self._drop_if_gone(key)

    def _on_unlink(self, nodeid: int, message: bytes) -> None:
        token, channel = codec.unpack_unlink(message)
        key = self.channels.linked(channel.name)
        if key is not None:
            self._drop_if_gone(self.channels.unlink(key.name))
        if nodeid != self.context.nodeid:
            return
        if key is not None and not self._synchronised:
            self._calls.undecided[token] = key
        else:
            self._calls.done(token, CsError.NOT_EXIST if key is None else CsError.OK)

    def _drop_if_gone(self, key: ChannelKey) -> None:
        if self.channels.drop(key):
            self.retained.drop_channel(key)

    def _on_clear(self, nodeid: int, message: bytes) -> None:
        token, channel, event_id = codec.unpack_clear(message)
        kept = self.retained.get(event_id)
        exists = kept is not None and kept.channel == channel
        if exists:
            self._remove_events([event_id])
            self._transfer.forget(event_id)
        if nodeid == self.context.nodeid:
            self._calls.done(token, CsError.OK if exists else CsError.NOT_EXIST)

    def _on_expire(self, nodeid: int, message: bytes) -> None:
        self._remove_events(codec.unpack_ids(message))
        if nodeid == self.context.nodeid:
            self._expiry.on_delivered()

    def _remove_events(self, event_ids: Iterable[int]) -> None:
        for event_id in event_ids:
            kept = self.retained.remove(event_id)
            if kept is not None:
                kept.event.compact()
                self.connections.forget(kept.channel, event_id)

    # ------------------------------------------------------------- synchronisation

    def on_configuration(self, change: Configuration) -> None:
        """Note that the membership is changing, and record whether the old ring was quorate."""
        if self.channels.quorate_ring == self._ring_seq:
            self.channels.quorate_ring = self.context.newest_quorum.of(self._ring_seq)
        self._synchronised = False
        self._failed.update(change.failed)
        self.connections.pause()

    def on_quorum_changed(self) -> None:
        """Record a quorate ring: its channel table takes precedence in a later merge."""
        if self.context.quorate and self._synchronised:
            self.channels.quorate_ring = self._ring_seq

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        """Stop sending and start the state exchange. The nodes in `trans` have the same channels."""
        self._ring_seq = ring_id.seq
        self._calls.paused = True
        self._expiry.pause()
        self._transfer.stop()
        self._exchange = StateExchange(trans)

    def sync_process(self) -> bool:
        context = self.context
        return self._exchange.send(
            context.nodeid, context.aisexec_members, self.channels, self.retained.digest, context.multicast
        )

    def _on_state(self, nodeid: int, message: bytes) -> None:
        self._exchange.receive(nodeid, codec.unpack_state(message))

    def sync_activate(self) -> None:
        """Install the merged channel table, which is the same on all members."""
        for key in self.channels.replace(self._exchange.merged):
            self.retained.drop_channel(key)
        self._donors = self._exchange.donors()
        self._warn_of_missed_events()

    def _warn_of_missed_events(self) -> None:
        """Tell the subscribers that may have missed events of the nodes that have joined."""
        members = self._exchange.digests.keys()
        if self._failed.isdisjoint(members):
            keys = self._exchange.channels_of_other_partitions(self.context.nodeid)
        else:  # a node that was cut off and then restarted no longer knows its channels
            keys = list(self.channels)
        self._failed -= members
        self.connections.warn_of_partition(keys)

    def on_synchronised(self) -> None:
        """Resume service, and start sending retained events if this node is a donor."""
        self._synchronised = True
        self.on_quorum_changed()
        self._calls.resume()
        self.connections.resume()
        self._expiry.resume()
        if self.context.nodeid in self._donors:
            self._transfer.start()

    def _on_retained(self, nodeid: int, message: bytes) -> None:
        """Add the transferred retained events that this node does not have."""
        for copy in codec.unpack_retained(message):
            head = EVT_EVENT.unpack(copy.event)
            if copy.key in self.channels and self.retained.is_new(head.event_id):
                event = Event(head, copy.event)
                if self.retained.has_ended(event.id):
                    # Already ended here. Retain it as all nodes do, and then multicast its expiry.
                    self._retain(copy.key, event, 0)
                    self._expiry.on_ended_event_returned()
                elif self._retain(copy.key, event, copy.left):
                    self.connections.deliver(copy.key, event, retained=True, late=True)
        if nodeid == self.context.nodeid:
            self._transfer.on_delivered()

    def _on_forget(self, nodeid: int, message: bytes) -> None:
        """Remove events that were cleared or expired in another partition."""
        self._remove_events(codec.unpack_ids(message))
        if nodeid == self.context.nodeid:
            self._transfer.on_delivered()

    # ------------------------------------------------------------- the send queue

    @property
    def wants_token(self) -> bool:
        return self._calls.wants_token or self._transfer.waits_for_room or self._expiry.wants_token

    def on_token_passed(self) -> None:
        if self.wants_token:
            self._calls.release_unused()
            self._transfer.send_next()
            self._expiry.expire_due()


def _ignore(nodeid: int, message: bytes) -> None:
    """Accept a message that would otherwise be logged as unknown."""
