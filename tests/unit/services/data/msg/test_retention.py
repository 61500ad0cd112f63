"""A retention time that no program has chosen deletes no unread message."""

from __future__ import annotations

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import DEFAULT_RETENTION, MsgRequest
from tests.unit.services.data.msg.support import SECOND, FakeClient, Node, Ring, attributes

HOUR = 3600


def closed_queue(retention):
    ring = Ring(Node(1), Node(2))
    client = FakeClient(ring.nodes[1])
    assert client.open(how=attributes(retention=retention, flags=0)) == CsError.OK
    assert client.close() == CsError.OK
    return ring, client


def pass_hours(ring, hours):
    for _ in range(hours):
        ring.pass_time(HOUR + 1)


def test_unread_messages_outlast_the_default_retention_and_a_join():
    ring, client = closed_queue(DEFAULT_RETENTION)
    client.put(b"unread")
    pass_hours(ring, 2)
    first = Node(3)
    Ring(*ring.nodes, first)
    pass_hours(Ring(first), 2)
    assert first.waiting() == [b"unread"]


def test_an_empty_queue_expires_after_the_default_retention():
    ring, client = closed_queue(DEFAULT_RETENTION)
    ring.pass_time(HOUR - 1)
    assert client.about(MsgRequest.STATUS_GET) == CsError.OK
    ring.pass_time(2)
    assert client.about(MsgRequest.STATUS_GET) == CsError.NOT_EXIST


def test_a_chosen_hour_deletes_unread_messages():
    ring, client = closed_queue(HOUR * SECOND)
    client.put(b"unread")
    pass_hours(ring, 1)
    assert client.about(MsgRequest.STATUS_GET) == CsError.NOT_EXIST


def test_a_message_that_overtakes_the_expiry_stays():
    ring, client = closed_queue(DEFAULT_RETENTION)
    coordinator = ring.nodes[0]
    coordinator.context.pass_time(HOUR + 0.5)
    expiry = coordinator.context.ordinary.popleft()
    assert client.put(b"late") == CsError.OK
    for node in ring.nodes:
        node.deliver(coordinator.nodeid, expiry)
        assert list(node.msg.table.names) == [b"q"]
