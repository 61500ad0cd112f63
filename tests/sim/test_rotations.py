"""How often the token circles for one operation, and that a slow disk does not keep it."""

from __future__ import annotations

import pytest

from aisexec.turn.pacing import CLIENT_WAIT, DISK_WAIT
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import pack_call
from aisexec_tools.sim.cluster import disk
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.programs.program import Pending
from aisexec_tools.sim.rehearsal import fixture
from tests.harness.shared.sim.kv_servers import TWO_NODE, Servers, StoreClient

CALLS = 40
LATENCY = 0.00005


@pytest.fixture(params=[2, 3], ids=["two-nodes", "three-nodes"])
def cluster(request, monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    monkeypatch.setattr(fixture, "LATENCY", LATENCY)
    monkeypatch.setattr(disk, "SYNC_TIME", 0.001)
    return Servers(request.param, TWO_NODE if request.param == 2 else "")


def rotations_per_call(cluster, request, think):
    stats = cluster.nodes[1].executive.totem.stats
    before = stats.orf_token_rx
    for _ in range(CALLS):
        assert not isinstance(cluster.clients[2].ask(request), kv.Failure)
        cluster.pass_time(think)
    return (stats.orf_token_rx - before) / CALLS


@pytest.mark.parametrize(
    ("call", "think", "most"),
    [
        (kv.Put(b"key", b"value"), 0.0002, 2.5),
        (kv.Put(b"key", b"value"), 0.03, 4.5),
        (kv.Range(b"key"), 0.0002, 2.0),
        (kv.Range(b"key"), 0.03, 3.5),
    ],
    ids=["writes", "occasional-writes", "reads", "occasional-reads"],
)
def test_call_takes_few_rotations(cluster, call, think, most):
    assert rotations_per_call(cluster, call, think) <= most


def test_reads_take_one_rotation_again_after_a_late_one(cluster, monkeypatch):
    """A token that circles takes the CPU from the client, whose next call is then late, too."""
    client, stats, tokens = cluster.clients[2], cluster.nodes[1].executive.totem.stats, []

    def read():
        client.want(Pending("", pack_call(1, kv.Range(b"key")), answered=False))

    def on_ready():
        has_token_circled = stats.orf_token_rx > tokens[-1]
        client.node.later(CLIENT_WAIT * has_token_circled, read)

    def on_answer(event):
        tokens.append(stats.orf_token_rx)
        client.node.later(CLIENT_WAIT * (5 if len(tokens) == CALLS else 0.8), on_ready)

    monkeypatch.setattr(client, "event", on_answer)
    read()
    assert cluster.wait(lambda: len(tokens) == 3 * CALLS, 1.0)
    assert tokens[-1] - tokens[-1 - CALLS] <= 1.25 * CALLS


def test_token_does_not_circle_while_disks_are_slow(cluster, monkeypatch):
    monkeypatch.setattr(disk, "SYNC_TIME", 0.05)
    assert rotations_per_call(cluster, kv.Put(b"key", b"value"), 0.0002) <= 5


def test_stalled_disks_do_not_delay_other_messages(cluster):
    for node in cluster.nodes.values():
        node.disk.stall(1.0)
    cluster.clients[2].send(pack_call(1, kv.Put(b"key", b"value")))
    cluster.pass_time(5 * DISK_WAIT)
    for node in cluster.nodes.values():
        core = node.executive.core
        sent = core.stats.mcast_tx
        node.process.do(lambda node=node: (node.executive.totem.submit(b"other", [b"x"]), node.carry_out()))
        assert cluster.wait(lambda core=core, sent=sent: core.stats.mcast_tx > sent, DISK_WAIT / 2)
    assert not cluster.clients[2].answers
