"""Writes that exceed one message between nodes, while the ring changes."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from aisexec_ipc import kv
from aisexec_ipc.kv_codec import pack_call, split_call
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_tools.sim.cluster.clients import PROGRAMS
from tests.harness.shared.sim.kv_servers import Servers, StoreClient
from tests.harness.shared.sim.nodes import store_of

VALUE = random.Random(1).randbytes(kv.REQUEST_BYTES_MAX - 1)


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    return Servers(3, "", "")


def send(cluster, nodeid, request):
    for part in split_call(pack_call(1, request), MESSAGE_SIZE):
        cluster.clients[nodeid].send(part)


def result(cluster, nodeid):
    answers = cluster.clients[nodeid].answers
    assert cluster.wait(lambda: answers, 10.0)
    return answers.popleft().result


def values(cluster, nodeid):
    return {one.key: one.value for one in cluster.clients[nodeid].ask(kv.Range(b"0", b"9")).entries}


def test_writes_of_several_nodes_that_overfill_the_send_queue_keep_their_order(cluster):
    keys = {1: b"1234", 2: b"5"}
    for nodeid, own in keys.items():
        for key in own:
            send(cluster, nodeid, kv.Put(bytes([key]), VALUE))
    revisions = [result(cluster, 1).revision for _ in keys[1]]
    assert revisions == sorted(revisions)
    assert isinstance(result(cluster, 2), kv.Found)
    assert values(cluster, 3) == {bytes([key]): VALUE for key in b"12345"}


def test_sender_that_fails_halfway_leaves_nothing_and_gets_long_values_when_it_returns(cluster, monkeypatch):
    transmit, sent = cluster._transmit, Counter()

    def lose_the_end(source, target, frame):
        sent[source, target] += len(frame)
        is_data = len(frame) > 1000
        if not is_data or sent[source, target] < (kv.MESSAGE_BYTES_MAX + len(VALUE)) // 2:
            transmit(source, target, frame)

    with monkeypatch.context() as patch:  # otherwise one visit of the token may carry both parts
        patch.setattr(cluster, "_transmit", lose_the_end)
        send(cluster, 1, kv.Put(b"1", VALUE))
        assert cluster.wait(lambda: store_of(cluster, 2)._beginnings, 5.0)
        cluster.nodes[1].end("crash")
    cluster.write(2, b"after", b"")
    assert not store_of(cluster, 2)._beginnings
    send(cluster, 2, kv.Put(b"2", VALUE))
    assert isinstance(result(cluster, 2), kv.Found)
    cluster.nodes[1].start()
    assert cluster.wait(lambda: b"2" in store_of(cluster, 1).replica.store.entries, 30.0)
    cluster.clients[1] = cluster.admit(cluster.nodes[1], 4001, kv.SERVICE_NAME, StoreClient)
    assert values(cluster, 1) == {b"2": VALUE}
