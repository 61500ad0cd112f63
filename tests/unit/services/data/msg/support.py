"""Test fixtures: message engines on an in-memory total order that can split and merge, and their clients."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any

from aisexec.services.base.messages import EXEC_HEADER
from aisexec.services.base.service import AnomalyError, Client
from aisexec.services.data.msg.engine import Msg
from aisexec.services.data.msg.items import MSG_STORED, content_of
from aisexec.services.data.msg.queue import Queue
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layout import Buffer, Layout, ShortBufferError
from aisexec_ipc.layouts import msg
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgAttributes, MsgMessage, MsgNotice, MsgOpenFlag, MsgPolicy, MsgRequest
from aisexec_ipc.layouts.sa import TIME_END, pack_name
from tests.unit.services.support import StageContext

SECOND = 10**9
PERSISTENT = 1
SIZES = (1000, 1000, 1000, 0)


class MsgContext(StageContext):
    """A context that queues multicasts, keeping those of a synchronisation in a separate queue."""

    def __init__(self, nodeid: int, now: float) -> None:
        super().__init__(nodeid)
        self.now = now
        self.ordinary: deque[bytes] = deque()
        self.urgent: deque[bytes] = deque()
        self.synchronising = True
        self.between = False
        """True between two rings, when nothing can be sent."""

    def multicast(self, parts: Sequence[Buffer], *, safe: bool = False) -> bool:
        if self.between:
            return False
        queue = self.urgent if self.synchronising else self.ordinary
        if len(queue) >= self.room:
            return False
        queue.append(b"".join(parts))
        return True


def pack(layout: Layout[Any], call: int, *values: Any, tail: bytes = b"") -> bytes:
    return layout.pack(layout.cls(call, layout.size + len(tail), *values)) + tail


def attributes(
    sizes: Sequence[int] = SIZES, retention: int = TIME_END, flags: int = PERSISTENT
) -> MsgAttributes:
    return MsgAttributes(tuple(sizes), retention, flags)


class Node:
    """One message engine with its context."""

    def __init__(self, nodeid: int, now: float = 1.0, durable: Any = None) -> None:
        self.nodeid = nodeid
        self.context = MsgContext(nodeid, now)
        self.durable = durable
        self.msg = Msg(self.context, durable=durable)
        self.msg.start()
        self.handlers = self.msg.messages()
        self.requests = self.msg.requests()
        self.anomalies: list[str] = []
        self.ring: Ring | None = None
        self.origin: object = None
        """The ring in which the node last synchronised."""
        self.clients = 0

    def deliver(self, nodeid: int, message: bytes) -> None:
        """Deliver a message as the executive does, recording anomalies."""
        entry = self.handlers.get(EXEC_HEADER.unpack(message).id & 0xFFFF)
        try:
            assert entry is not None
            assert len(message) >= entry.size
            entry.handler(nodeid, message)
        except (AnomalyError, BadMessageError, ShortBufferError) as error:
            self.anomalies.append(str(error))

    def waiting(self, name: bytes = b"q") -> list[bytes]:
        """Return the data of all messages in a queue."""
        queue = self.msg.table.names[name]
        return [data_of(content_of(item)) for area in queue.areas for item in area.messages]

    def content(self) -> dict[bytes, Any]:
        """Return the replicated state, for comparison between nodes."""
        table = self.msg.table
        return {
            **{name: _content(queue) for name, queue in table.names.items()},
            b"groups": {
                name: (group.policy, group.next, [queue.name for queue in group.queues])
                for name, group in table.groups.items()
            },
            b"counts": (table.messages, table.bytes, len(table.queues), sorted(table.opened)),
            b"asked": dict(table.awaited),
        }


def _content(queue: Queue) -> Any:
    usage = queue.usage
    return queue.key, queue.flags, queue.retention, queue.opener, usage, [area.first for area in queue.areas]


def data_of(stored: bytes) -> bytes:
    if not stored:
        return b"(not here)"
    return stored[MSG_STORED.size + MSG_STORED.unpack(stored).message.sender_size :]


class Ring:
    """A set of nodes that share one total order."""

    last = 4

    def __init__(self, *nodes: Node, synchronise: bool = True) -> None:
        self.nodes = nodes
        Ring.last += 4
        self.seq = Ring.last
        members = tuple(sorted(node.nodeid for node in nodes))
        ring_id = RingId(min(members), self.seq)
        for node in nodes:
            node.ring = self
            node.context.members = members
            node.context.aisexec_members = frozenset(members)
            node.context.synchronising = True
            trans = tuple(other.nodeid for other in nodes if other.origin is node.origin or other is node)
            node.msg.on_configuration(Configuration(True, trans, (), (), ring_id))
            node.msg.on_configuration(Configuration(False, members, (), (), ring_id))
            node.msg.sync_init(trans, members, ring_id)
        if synchronise:
            self.synchronise()

    def synchronise(self) -> None:
        """Synchronise the nodes, and deliver all messages that follow."""
        self.synchronise_only()
        self.run()

    def synchronise_only(self) -> None:
        """Synchronise the nodes, but leave the messages that follow undelivered."""
        unfinished = list(self.nodes)
        while unfinished:
            unfinished = [node for node in unfinished if not node.msg.sync_process()]
            self.step(urgent=True)
        while self.step(urgent=True):
            pass
        for node in self.nodes:
            node.msg.sync_activate()
            node.origin = self
        for node in self.nodes:
            node.context.synchronising = False
            node.msg.on_synchronised()

    def step(self, *, urgent: bool = False) -> bool:
        """Deliver one message from each node, and return whether there was any."""
        some = False
        for sender in self.nodes:
            queue = sender.context.urgent if urgent else sender.context.ordinary
            if queue:
                some = True
                message = queue.popleft()
                for node in self.nodes:
                    node.deliver(sender.nodeid, message)
            if not urgent and sender.msg.wants_token:
                sender.msg.on_token_passed()
        return some

    def run(self) -> None:
        """Deliver messages until none is in flight."""
        while self.step():
            pass

    def pass_time(self, seconds: float) -> None:
        """Advance the clocks of all nodes, and deliver the resulting messages."""
        for node in self.nodes:
            node.context.pass_time(seconds)
        self.run()

    def agree(self) -> bool:
        """Assert that all nodes have the same state."""
        self.pass_time(0.01)
        contents = [node.content() for node in self.nodes]
        assert all(content == contents[0] for content in contents), contents
        assert not any(node.anomalies for node in self.nodes), [node.anomalies for node in self.nodes]
        return True


class FakeClient:
    """A client connected to one node."""

    def __init__(self, node: Node, pid: int = 0) -> None:
        self.node = node
        node.clients += 1
        self.client = Client(node.clients, pid or 1000 + node.clients, 0, 0)
        node.msg.on_connected(self.client)
        self.seen = 0

    def send(self, request: bytes) -> None:
        """Send a request without waiting for the response."""
        self.node.requests[RESPONSE_HEADER.unpack(request.ljust(24, b"\0")).id].handler(self.client, request)

    def answers(self) -> list[bytes]:
        """Return the responses that have arrived since the last call."""
        listed = [answer for client, answer in self.node.context.answers if client == self.client.id]
        new, self.seen = listed[self.seen :], len(listed)
        return new

    def call(self, request: bytes) -> bytes:
        """Send a request, deliver all messages, and return the response."""
        self.answers()
        self.send(request)
        assert self.node.ring is not None
        self.node.ring.run()
        (answer,) = self.answers()
        return answer

    def error(self, request: bytes) -> CsError:
        return CsError(RESPONSE_HEADER.unpack(self.call(request)).error)

    def open(
        self,
        number: int = 1,
        name: bytes = b"q",
        flags: int = MsgOpenFlag.CREATE,
        how: MsgAttributes | None = None,
    ) -> CsError:
        request = (number, how or attributes(), flags, pack_name(name))
        return self.error(pack(msg.MSG_OPEN_REQUEST, MsgRequest.QUEUE_OPEN, *request))

    def close(self, number: int = 1) -> CsError:
        return self.error(pack(msg.MSG_QUEUE_REQUEST, MsgRequest.QUEUE_CLOSE, number))

    def about(self, call: MsgRequest, name: bytes = b"q") -> CsError:
        return self.error(pack(msg.MSG_NAME_REQUEST, call, pack_name(name)))

    def status(self, name: bytes = b"q") -> msg.MsgStatusResponse:
        return msg.MSG_STATUS_RESPONSE.unpack(
            self.call(pack(msg.MSG_NAME_REQUEST, MsgRequest.STATUS_GET, pack_name(name)))
        )

    def put(self, data: bytes, name: bytes = b"q", priority: int = 1, **how: Any) -> CsError:
        return self.error(send_request(data, name, priority, **how))

    def get(self, number: int = 1, timeout: int = 0, room: int = msg.ANY_SIZE) -> tuple[CsError, bytes]:
        answer = self.call(get_request(number, timeout, room))
        return received(answer)

    def group(self, policy: MsgPolicy = MsgPolicy.ROUND_ROBIN, name: bytes = b"g") -> CsError:
        return self.error(
            pack(msg.MSG_GROUP_CREATE_REQUEST, MsgRequest.GROUP_CREATE, policy, pack_name(name))
        )

    def insert(self, queue: bytes, name: bytes = b"g", call: MsgRequest = MsgRequest.GROUP_INSERT) -> CsError:
        return self.error(pack(msg.MSG_MEMBER_REQUEST, call, pack_name(name), pack_name(queue)))

    def track(self, flags: int, room: int = 0, name: bytes = b"g") -> bytes:
        return self.call(pack(msg.MSG_TRACK_REQUEST, MsgRequest.GROUP_TRACK, flags, room, pack_name(name)))

    def notices(self, kind: MsgNotice) -> list[bytes]:
        mine = [event for client, event in self.node.context.events if client == self.client.id]
        return [event for event in mine if RESPONSE_HEADER.unpack(event).id == kind]

    def exit(self) -> None:
        self.node.msg.on_disconnected(self.client)
        assert self.node.ring is not None
        self.node.ring.run()


def send_request(
    data: bytes,
    name: bytes = b"q",
    priority: int = 1,
    *,
    call: MsgRequest = MsgRequest.SEND,
    invocation: int = 0,
    timeout: int = SECOND,
    room: int = msg.ANY_SIZE,
    flags: int = 0,
    sender: bytes = b"",
) -> bytes:
    about = MsgMessage(7, 8, len(data), len(sender), priority)
    return pack(
        msg.MSG_SEND_REQUEST,
        call,
        invocation,
        timeout,
        room,
        flags,
        about,
        pack_name(name),
        tail=sender + data,
    )


def reply_request(
    sender_id: int, data: bytes, *, call: MsgRequest = MsgRequest.REPLY, flags: int = 0
) -> bytes:
    about = MsgMessage(1, 1, len(data), 0, 0)
    return pack(msg.MSG_REPLY_REQUEST, call, 5, sender_id, flags, about, tail=data)


def get_request(number: int = 1, timeout: int = 0, room: int = msg.ANY_SIZE) -> bytes:
    return pack(msg.MSG_GET_REQUEST, MsgRequest.GET, number, timeout, room)


def wait_request(ticket: int, call: MsgRequest = MsgRequest.WAIT) -> bytes:
    return pack(msg.MSG_WAIT_REQUEST, call, ticket)


def received(answer: bytes) -> tuple[CsError, bytes]:
    """Return the error code and data of a response to a receiving call."""
    head = msg.MSG_RECEIVED_RESPONSE.unpack(answer)
    if head.error != CsError.OK:
        return CsError(head.error), b""
    assert head.size == len(answer)
    _, data = msg.parts_of(answer, msg.MSG_RECEIVED_RESPONSE.size, head.message)
    return CsError.OK, data


def split(nodes: Iterable[Node], *parts: Sequence[int]) -> list[Ring]:
    """Form one ring for each list of node ids."""
    by_id = {node.nodeid: node for node in nodes}
    return [Ring(*(by_id[nodeid] for nodeid in part)) for part in parts]
