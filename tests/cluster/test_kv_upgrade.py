"""The replicas of the key-value store stay equal while nodes change their release under many transactions."""

from __future__ import annotations

import itertools
import threading
from collections import Counter
from contextlib import closing, contextmanager, suppress

import pytest

import libais
from aisexec_ipc import client, kv
from aisexec_ipc.connection import IpcError
from aisexec_ipc.kv_codec import Assembler, pack_call
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import RESTART_TOKEN, TIMEOUT
from tests.harness.released import BUILD_TIMEOUT, released
from tests.harness.wait import wait_until

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.executed,
    pytest.mark.previous_release,
    pytest.mark.timeout(BUILD_TIMEOUT + 120),
]

IN_FLIGHT = 64
POLL = 0.01


class Writer(threading.Thread):
    """Keeps transactions and deletions in flight on one node. Each transaction writes the key `name` once."""

    def __init__(self, node, name):
        super().__init__(daemon=True)
        self._node, self.key = node, name.encode()
        self.stopping = threading.Event()
        self.counts = Counter()

    def run(self):
        while not self.stopping.wait(POLL):
            with suppress(IpcError):  # the daemon is down or starting
                with inside(self._node):
                    connection = client.connect(kv.SERVICE_NAME, timeout=1.0)
                with closing(connection):
                    self._work(connection)

    def _work(self, connection):
        assembler, numbers, under_way = Assembler(), itertools.count(), set()
        while under_way or not self.stopping.is_set():
            while len(under_way) < IN_FLIGHT and not self.stopping.is_set():
                number = next(numbers)
                shared = b"shared/%d" % (number % 7)
                exists = kv.Compare(shared, kv.Target.VERSION, kv.Relation.GREATER)
                count = kv.Put(self.key)
                txn = kv.Txn((exists,), (count, kv.Range(shared)), (count, kv.Put(shared, self.key)))
                request = txn if number % 4 else kv.Delete(shared)
                self.counts["sent"] += request is txn
                under_way.add(number)
                connection.send(pack_call(number, request))
            connection.wait_event(POLL)
            while (event := connection.take_event()) is not None:
                answer = assembler.feed(event)
                under_way.remove(answer.call)
                self.counts["done"] += isinstance(answer.result, kv.Branch)
            connection.acknowledge()


def wait_for_writes(writers):
    goals = {one: one.counts["done"] + 2 * IN_FLIGHT for one in writers}
    wait_until(lambda: all(one.counts["done"] > goals[one] for one in goals), TIMEOUT, "the nodes write")


def replica_of(node):
    """Each node answers reads from its own copy."""
    with inside(node), libais.connect(timeout=TIMEOUT) as connection:
        found = connection.kv.call(kv.Range(b"\0", kv.TO_THE_END)).result
        return found, connection.kv.call(kv.Status()).result.writes


@contextmanager
def load(cluster, name):
    """Write on all nodes, and then compare the replicas before another ring change could repair them."""
    writers = {nodeid: Writer(node, f"{name}/{nodeid}") for nodeid, node in cluster.nodes.items()}
    for writer in writers.values():
        writer.start()
    try:
        wait_for_writes(writers.values())
        yield writers
        wait_for_writes(writers.values())
    finally:
        for writer in writers.values():
            writer.stopping.set()
    for writer in writers.values():
        writer.join(TIMEOUT)
        assert not writer.is_alive(), "a call has no answer"
    first, *others = map(replica_of, cluster.nodes.values())
    assert others == [first, first]
    versions = {entry.key: entry.version for entry in first[0].entries}
    for writer in writers.values():
        assert writer.counts["done"] <= versions[writer.key] <= writer.counts["sent"]


def test_rolling_upgrade_and_the_return_of_an_old_node_keep_the_replicas_equal(new_cluster):
    old, totem = released(), {"token": RESTART_TOKEN, "token_coefficient": 0}
    cluster = new_cluster("aaa", Settings("knet", totem, {"provider": "corosync_votequorum"}, checkout=old))
    cluster.start()
    # While the last old node is away, the others join transactions. In the first step for node 3, it returns.
    for step, (nodeid, checkout) in enumerate([(1, None), (2, None), (3, old), (3, None)]):
        with load(cluster, f"step{step}") as writers:
            cluster[nodeid].stop()
            wait_for_writes([writer for other, writer in writers.items() if other != nodeid])
            cluster[nodeid].install(checkout)
            cluster.start()
