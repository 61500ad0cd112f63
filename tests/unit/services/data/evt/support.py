"""Test fixtures: event engines on an in-memory total order, and clients that send them encoded requests."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from aisexec.services.base.messages import EXEC_HEADER, exec_id
from aisexec.services.base.service import Client
from aisexec.services.data.evt.codec import EVT_NAMED, pack_channel_message
from aisexec.services.data.evt.engine import Evt
from aisexec.services.data.evt.messages import ChannelKey, Release
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Layout
from aisexec_ipc.layouts import evt
from aisexec_ipc.layouts.evt import EvtNotice, EvtOpenFlag, EvtRequest
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import pack_name
from tests.unit.services.support import StageContext

BOTH = EvtOpenFlag.PUBLISHER | EvtOpenFlag.SUBSCRIBER | EvtOpenFlag.CREATE
EVERYTHING = [(evt.EvtFilterType.PASS_ALL, b"")]
SECOND = 10**9


def pack(layout: Layout[Any], call: int, *values: Any, tail: bytes = b"") -> bytes:
    return layout.pack(layout.cls(call, layout.size + len(tail), *values)) + tail


def publish_request(
    channel: int,
    data: bytes = b"",
    patterns: Sequence[bytes] = (),
    *,
    priority: int = 3,
    retention: int = 0,
    publisher: bytes = b"",
    event_id: int = 0,
    call: int = EvtRequest.PUBLISH,
) -> bytes:
    sizes = (len(patterns), sum(map(len, patterns)), len(data), len(publisher))
    event = evt.EvtEvent(event_id, 0, retention, 0, *sizes, priority)
    tail = evt.pack_event_tail(patterns, publisher, data)
    return pack(evt.EVT_PUBLISH_REQUEST, call, channel, event, tail=tail)


def message_of_2_1(function: int, key: ChannelKey) -> bytes:
    """Return SLOW or RESUME, which only 2.1.0 sends."""
    named = EVT_NAMED.unpack(pack_channel_message(Release(key)))
    return EVT_NAMED.pack(named._replace(header=named.header._replace(id=exec_id(Evt.id, function))))


class FakeClient:
    """A client connected to one node. `channel` arguments are its own handle numbers."""

    def __init__(self, node: Node, id: int) -> None:
        self.node = node
        self.client = Client(id, id, 0, 0)
        node.evt.on_connected(self.client)

    def call(self, request: bytes) -> bytes:
        """Send a request, deliver all messages, and return the response."""
        answers = self.node.context.answers
        before = len(answers)
        self.send(request)
        self.node.cluster.run()
        mine = [answer for client, answer in answers[before:] if client == self.client.id]
        assert len(mine) == 1
        return mine[0]

    def send(self, request: bytes) -> None:
        call = RESPONSE_HEADER.unpack(request.ljust(24, b"\0")).id
        self.node.evt.requests()[call].handler(self.client, request)

    def error(self, request: bytes) -> CsError:
        return CsError(RESPONSE_HEADER.unpack(self.call(request)).error)

    def open(self, channel: int, name: bytes = b"news", flags: int = BOTH) -> CsError:
        return self.error(open_request(channel, name, flags))

    def close(self, channel: int) -> CsError:
        return self.error(pack(evt.EVT_CHANNEL_REQUEST, EvtRequest.CHANNEL_CLOSE, channel))

    def unlink(self, name: bytes = b"news") -> CsError:
        return self.error(unlink_request(name))

    def publish(self, channel: int, data: bytes = b"", **attributes: Any) -> int:
        answer = evt.EVT_PUBLISH_RESPONSE.unpack(self.call(publish_request(channel, data, **attributes)))
        assert answer.error == CsError.OK
        return answer.event_id

    def subscribe(
        self, channel: int, subscription: int = 1, filters: Sequence[tuple[int, bytes]] = EVERYTHING
    ) -> CsError:
        tail = evt.pack_filters(filters)
        numbers = (channel, subscription, len(filters))
        return self.error(pack(evt.EVT_SUBSCRIBE_REQUEST, EvtRequest.SUBSCRIBE, *numbers, tail=tail))

    def unsubscribe(self, channel: int, subscription: int = 1) -> CsError:
        return self.error(
            pack(evt.EVT_UNSUBSCRIBE_REQUEST, EvtRequest.UNSUBSCRIBE, channel, subscription)
        )

    def clear(self, channel: int, event_id: int) -> CsError:
        return self.error(
            pack(evt.EVT_CLEAR_REQUEST, EvtRequest.RETENTION_TIME_CLEAR, channel, event_id)
        )

    def take_all(self) -> list[tuple[int, int, int, bytes]]:
        """Repeat `take` until no event is queued."""
        taken = []
        while some := self.take():
            taken += some
        return taken

    def take(self, events: int = 1000, size: int = 2**20) -> list[tuple[int, int, int, bytes]]:
        """Fetch one batch, and return (channel, subscription, event id, data) for each event."""
        answer = self.call(pack(evt.EVT_TAKE_REQUEST, EvtRequest.EVENTS_TAKE, events, size))
        return [
            (delivery.channel, delivery.subscription, head.event_id, evt.unpack_data(event, head))
            for delivery, event in evt.unpack_taken(answer)
            for head in (evt.EVT_EVENT.unpack(event),)
        ]

    def data(self) -> list[bytes]:
        """Fetch all queued events, and return their data."""
        return [event[3] for event in self.take_all()]

    def notices(self, kind: EvtNotice) -> list[bytes]:
        mine = [event for client, event in self.node.context.events if client == self.client.id]
        return [event for event in mine if RESPONSE_HEADER.unpack(event).id == kind]

    def exit(self) -> None:
        self.node.evt.on_disconnected(self.client)
        self.node.cluster.run()


def open_request(
    channel: int, name: bytes, flags: int = BOTH, call: int = EvtRequest.CHANNEL_OPEN, invocation: int = 0
) -> bytes:
    return pack(evt.EVT_OPEN_REQUEST, call, channel, invocation, flags, pack_name(name))


def unlink_request(name: bytes = b"news") -> bytes:
    return pack(evt.EVT_UNLINK_REQUEST, EvtRequest.CHANNEL_UNLINK, pack_name(name))


class Node:
    """One event engine with its context."""

    def __init__(self, cluster: Cluster, nodeid: int, limits: dict[str, Any]) -> None:
        self.cluster = cluster
        self.context = StageContext(nodeid)
        self.context.now = cluster.now
        for key, value in limits.items():
            self.context.map.set(f"evt.{key}", value)
        self.evt = Evt(self.context)
        self.evt.start()
        self.ring: tuple[int, ...] = ()
        self.read = 0
        self._programs = 0

    def client(self) -> FakeClient:
        self._programs += 1
        return FakeClient(self, self._programs)

    def deliver(self, nodeid: int, message: bytes) -> None:
        self.evt.messages()[EXEC_HEADER.unpack(message).id & 0xFFFF].handler(nodeid, message)


class Cluster:
    """A set of nodes that form one ring or several."""

    def __init__(self, *nodeids: int, **limits: Any) -> None:
        """`limits` are values for the cmap keys evt.*."""
        self.now = 1000.0
        self._limits = limits
        self._seq = 0
        self.nodes = {nodeid: self._node(nodeid) for nodeid in nodeids}
        self.messages = 0
        self.rings(nodeids)

    def _node(self, nodeid: int) -> Node:
        return Node(self, nodeid, self._limits)

    def __getitem__(self, nodeid: int) -> Node:
        return self.nodes[nodeid]

    def restart(self, nodeid: int) -> Node:
        """Replace a node with an empty one, which stays alone until the next call of `rings`."""
        self.nodes[nodeid] = self._node(nodeid)
        self.rings((nodeid,))
        return self.nodes[nodeid]

    def rings(self, *rings: Sequence[int]) -> None:
        """Form and synchronise new rings. Messages sent earlier are delivered afterwards."""
        for ring in rings:
            self._seq += 4
            nodes = [self.nodes[nodeid] for nodeid in ring]
            waiting = {node: self._taken(node) for node in nodes}
            came_along = {node: [n for n in ring if n in (*node.ring, node.context.nodeid)] for node in nodes}
            for node in nodes:
                node.ring = tuple(ring)
                node.context.members = tuple(ring)
                node.context.aisexec_members = frozenset(ring)
                node.evt.on_configuration(
                    Configuration(False, tuple(ring), (), (), RingId(ring[0], self._seq))
                )
                node.evt.sync_init(came_along[node], ring, RingId(ring[0], self._seq))
            unfinished = list(nodes)
            while unfinished:
                unfinished = [node for node in unfinished if not node.evt.sync_process()]
                self._deliver(nodes)
            for node in nodes:
                node.evt.sync_activate()
            for node in nodes:
                node.evt.on_synchronised()
            for node in nodes:
                node.context.sent[node.read : node.read] = waiting[node]
        self.run()

    def break_off(self, nodeid: int) -> None:
        """Isolate a node so that it alone delivers the messages that it sent last."""
        node = self.nodes[nodeid]
        node.evt.on_configuration(Configuration(True, (nodeid,), (), (), RingId(nodeid, self._seq + 4)))
        for message in self._taken(node):
            node.deliver(nodeid, message)

    def run(self) -> None:
        """Deliver messages until none is in flight."""
        for ring in {node.ring for node in self.nodes.values()}:
            nodes = [self.nodes[nodeid] for nodeid in ring]
            while self._deliver(nodes):
                pass

    def _deliver(self, nodes: Sequence[Node]) -> bool:
        sent = [(node, message) for node in nodes for message in self._taken(node)]
        for sender, message in sent:
            self.messages += 1
            for node in nodes:
                node.deliver(sender.context.nodeid, message)
        return bool(sent)

    def _taken(self, node: Node) -> list[bytes]:
        new = node.context.sent[node.read :]
        node.read = len(node.context.sent)
        return new

    def pass_time(self, seconds: float) -> None:
        self.now += seconds
        for node in self.nodes.values():
            node.context.pass_time(seconds)
        self.run()

    def agreed(self, what: Callable[[Evt], Any]) -> Any:
        """Assert that `what` returns the same on all nodes, and return that value."""
        values = [what(node.evt) for node in self.nodes.values()]
        assert all(value == values[0] for value in values)
        return values[0]
