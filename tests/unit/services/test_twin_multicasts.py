"""Compiled multicast delivery must send clients the same events as the Python engine."""

from __future__ import annotations

import random

import pytest

from aisexec.services.base import messages
from aisexec.services.base.service import AnomalyError, Client
from aisexec.services.corosync.cpg.engine import Cpg
from aisexec.services.corosync.cpg.joinlist import MCAST, PARTIAL_MCAST, PROCJOIN, PROCLEAVE
from aisexec.services.data.evs import messages as evs_messages
from aisexec.services.data.evs.engine import Evs
from aisexec.totem.assembly import Assembly
from aisexec.totem.packing import PACKET_HEAD
from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc.layout import Buffer, ShortBufferError
from aisexec_ipc.layouts.calls import BadMessageError
from aisexec_ipc.layouts.cpg import DELIVER_MAX, CpgRequest
from aisexec_ipc.layouts.evs import EvsRequest
from tests.harness.requests import join_request
from tests.harness.shared.unit.evs_requests import groups_request, keys
from tests.unit.services.support import StageContext

pytestmark = pytest.mark.tier("test")

GROUPS = (b"g", b"h", b"", b"x" * 128, b"nul\0inside")
NODES = (1, 2, 3)


class Context(StageContext):
    """A context that closes the open batch before any other event, as the daemon does."""

    def __init__(self, node: Node) -> None:
        super().__init__(1)
        self.node = node

    def event(self, client: int, *parts: Buffer) -> None:
        self.node.take_sent()
        super().event(client, *parts)


class Node:
    """The engine of node 1, and the events that its clients receive."""

    def __init__(self, *, compiled: bool) -> None:
        self.context = Context(self)
        self.cpg = Cpg(self.context)
        self.evs = Evs(self.context)
        self.cpg.multicasts.evs_receivers = self.evs.receivers
        self.assembly = Assembly(self._message, sink=self.cpg.multicasts if compiled else None)
        self.anomalies = 0

    def _message(self, nodeid: int, message: bytes) -> None:
        try:
            self.deliver(nodeid, message[5:])
        except (AnomalyError, BadMessageError, ShortBufferError):
            self.anomalies += 1

    def deliver(self, nodeid: int, message: bytes) -> None:
        ident = messages.EXEC_HEADER.unpack(message).id
        engine = self.evs if ident >> 16 == Evs.id else self.cpg
        entry = engine.messages()[ident & 0xFFFF]
        if len(message) < entry.size:
            raise AnomalyError("short")
        entry.handler(nodeid, message)

    def packet(self, nodeid: int, message: bytes) -> None:
        whole = b"\1\0\1\0a" + message
        head = PACKET_HEAD.struct.pack(0, 0, 0, 0, 1) + len(whole).to_bytes(2, "little")
        self.assembly.packet(nodeid, head + whole)

    def take_sent(self) -> list[tuple[int, bytes]]:
        """Return each client's events, in order."""
        batches, self.context.batches.opened = self.context.batches.opened, []
        self.cpg.multicasts.batch = None
        for batch in batches:
            self._take(batch)
        return sorted(self.context.events, key=lambda event: event[0])

    def _take(self, batch: EventBatch) -> None:
        for clients, first, last in batch.runs():
            for index in range(first, last):
                for client in clients:
                    self.context.event(client, batch.event(index))


def proc(function: int, pid: int, group: bytes) -> bytes:
    header = messages.ExecHeader(messages.exec_id(2, function), messages.CPG_PROC.size)
    return messages.CPG_PROC.pack(messages.CpgProc(header, messages.GroupName(len(group), group), pid, 1))


def mcast(draw: random.Random) -> bytes:
    body = draw.randbytes(draw.choice((0, 1, 64, 2000)))
    function = MCAST if draw.random() < 0.95 else PARTIAL_MCAST
    header = messages.ExecHeader(messages.exec_id(2, function), messages.CPG_MCAST.size + len(body))
    group = draw.choice(GROUPS)
    name = messages.GroupName(len(group) if draw.random() < 0.97 else 129, group)
    msglen = len(body) if draw.random() < 0.95 else draw.choice((len(body) + 1, DELIVER_MAX + 1, 0))
    source = messages.Source(draw.choice(NODES), draw.randrange(9))
    message = messages.CPG_MCAST.pack(
        messages.CpgMcast(header, name, msglen, draw.randrange(1, 5), source)
    )
    return (message + body)[: draw.randrange(200) if draw.random() < 0.03 else None]


@pytest.mark.tier("ci", from_seed=1)
@pytest.mark.tier("ci", from_seed=10)
@pytest.mark.parametrize("seed", range(40))
def test_cpg_clients_get_the_same_events(seed: int) -> None:
    draw = random.Random(seed)
    pair = [Node(compiled=True), Node(compiled=False)]
    for client in range(6):
        group = draw.choice(GROUPS)
        for node in pair:
            node.cpg.on_connected(Client(client, client, 0, 0))
            handler = node.cpg.requests()[CpgRequest.JOIN].handler
            handler(Client(client, client, 0, 0), join_request(group, client))
            node.deliver(1, proc(PROCJOIN, client, group))
    for _ in range(200):
        nodeid, what = draw.choice(NODES), draw.random()
        message = mcast(draw)
        if what < 0.1:
            message = proc(draw.choice((PROCJOIN, PROCLEAVE)), draw.randrange(1, 9), draw.choice(GROUPS))
        elif what < 0.12:
            client = draw.randrange(6)
            for node in pair:
                if client in node.cpg._clients:
                    node.cpg.on_disconnected(Client(client, client, 0, 0))
            continue
        for node in pair:
            node.packet(nodeid, message)
    assert pair[0].take_sent() == pair[1].take_sent()
    assert pair[0].anomalies == pair[1].anomalies
    assert pair[0].context.events


def evs_mcast(draw: random.Random) -> bytes:
    groups = [draw.choice("abcdef") for _ in range(draw.choice((0, 1, 1, 2, 5, 60, 61)))]
    count = len(groups) if draw.random() < 0.95 else draw.choice((len(groups) + 1, 1 << 31))
    header = messages.ExecHeader(messages.exec_id(Evs.id, evs_messages.MCAST), 0)
    head = evs_messages.EVS_MCAST.pack(evs_messages.EvsMcast(header, count))
    size = draw.choice((0, 1, 64, 2000, 60_000))
    return (head + keys(groups) + bytes(size))[: draw.randrange(120) if draw.random() < 0.05 else None]


@pytest.mark.tier("ci", from_seed=1)
@pytest.mark.parametrize("seed", range(10))
def test_evs_clients_get_the_same_events(seed: int) -> None:
    draw = random.Random(seed)
    pair = [Node(compiled=True), Node(compiled=False)]
    clients = [Client(number, number, 0, 0) for number in range(4)]
    for node in pair:
        for client in clients:
            node.evs.on_connected(client)
    for _ in range(100):
        nodeid, message = draw.choice(NODES), evs_mcast(draw)
        if draw.random() < 0.1:
            client, request = draw.choice(clients), groups_request(EvsRequest.JOIN, draw.choice("abcdef"))
            for node in pair:
                node.evs.requests()[EvsRequest.JOIN].handler(client, request)
        for node in pair:
            node.packet(nodeid, message)
    assert pair[0].take_sent() == pair[1].take_sent()
    assert pair[0].anomalies == pair[1].anomalies > 0
    assert len(pair[0].context.events) > len(clients)


def test_other_events_close_the_batch() -> None:
    batch = EventBatch()
    one, two = (1,), (1, 2)
    for receivers, event in ((one, b"a"), (one, b"b"), (two, b"c"), (one, b"")):
        batch.add(receivers, event)
    assert batch.runs() == [(one, 0, 2), (two, 2, 3), (one, 3, 4)]
    assert [batch.event(i) for i in range(len(batch))] == [b"a", b"b", b"c", b""]
    assert batch.size == 3
    with pytest.raises(IndexError):
        batch.event(4)
