"""A node that returns fetches only what it lacks, works in short steps, and can go back to its journal."""

import pytest

from aisexec.services.data.msg.records import load_queues
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgOpenFlag, MsgRequest
from tests.unit.services.data.msg.support import FakeClient, Node, Ring, send_request
from tests.unit.services.data.msg.test_persistence import Service, content, load

pytestmark = pytest.mark.tier("test")

DURABLE = MsgOpenFlag.CREATE | MsgOpenFlag.DURABLE


class Disk(Service):
    """A durable service that commits at once."""

    accepts_changes, is_loading, sources, stored = True, False, frozenset(), 2**62

    def join(self, owner):
        self.owner = owner

    def progress(self):
        pass

    def load(self, entries):
        self.entries = dict(entries)
        load(self.owner, entries)


def started(nodeid, entries=()):
    node = Node(nodeid, durable=Disk())
    node.durable.load(entries)
    return node


def merge(sources, *nodes):
    """Synchronise a ring, and leave the transfer of contents undelivered."""
    for node in nodes:
        node.durable.sources = frozenset(sources)
    ring = Ring(*nodes, synchronise=False)
    ring.synchronise_only()
    return ring


def finish(ring):
    """Finish the catch-up, and check that all tables and journals are equal."""
    assert ring.agree()
    expected = sorted(content(queue) for queue in ring.nodes[0].msg.table if queue.durable)
    for node in ring.nodes:
        assert node.durable.owner.is_complete
        list(node.durable.owner.compare())
        assert sorted(content(queue) for queue, _ in load_queues(node.durable.entries)) == expected
    return ring


def cluster(size):
    nodes = [started(nodeid) for nodeid in range(1, size + 1)]
    finish(merge((), *nodes))
    return nodes


def test_node_whose_source_has_died_is_incomplete_until_it_goes_back_to_its_journal():
    source, node = cluster(2)
    reader = FakeClient(node)
    assert reader.open(flags=DURABLE) == reader.open(2, b"volatile") == reader.group() == CsError.OK
    assert reader.insert(b"q") == reader.put(b"old") == reader.put(b"kept", b"volatile") == CsError.OK
    merge({2}, node)
    finish(merge({1}, source))
    assert FakeClient(source).put(b"new") == CsError.OK
    merge({1}, source, node)
    assert not node.durable.owner.is_complete
    node.durable.is_writable = False
    merge((), node)
    assert not node.durable.owner.is_complete
    node.durable.load(node.durable.entries)
    assert node.durable.owner.is_complete
    node.durable.is_writable = True
    finish(merge({2}, node))
    assert reader.put(b"to the group", b"g") == CsError.OK
    assert [reader.get(number)[1] for number in (1, 1, 1, 2)] == [b"old", b"to the group", b"", b"kept"]


def test_rollback_reaches_the_other_members_and_fails_the_sends_that_it_undoes():
    nodes = cluster(2)
    clients = [FakeClient(node) for node in nodes]
    assert clients[0].open(flags=DURABLE) == clients[0].put(b"old") == CsError.OK
    journal = dict(nodes[0].durable.entries)
    assert clients[0].get()[1] == b"old"
    for client in clients:
        client.node.durable.stored = 0
        client.send(send_request(b"undone"))
    nodes[0].ring.run()
    nodes[0].durable.load(journal)
    finish(merge({1}, *nodes))
    assert [node.waiting() for node in nodes] == [[b"old"]] * 2
    assert [RESPONSE_HEADER.unpack(client.answers()[0]).error for client in clients] == [CsError.TIMEOUT] * 2


def test_rollback_unites_a_queue_with_the_volatile_queue_that_has_taken_its_name():
    (node,) = cluster(1)
    client = FakeClient(node)
    assert client.open(flags=DURABLE) == client.put(b"durable") == client.close() == CsError.OK
    journal = dict(node.durable.entries)
    assert client.about(MsgRequest.QUEUE_UNLINK) == client.open(2) == client.put(b"volatile") == CsError.OK
    node.durable.load(journal)
    finish(merge({1}, node))
    assert [client.get(2)[1] for _ in range(2)] == [b"durable", b"volatile"]
