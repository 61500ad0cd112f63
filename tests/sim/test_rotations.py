"""How often the token circles for one operation, and that a slow disk does not keep it."""

from __future__ import annotations

from statistics import mean

import pytest

from aisexec.turn.pacing import CLIENT_WAIT, DISK_WAIT
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import pack_call
from aisexec_tools.sim.checkers import pacing
from aisexec_tools.sim.cluster import disk
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.cluster.network import Fault
from aisexec_tools.sim.programs.program import Pending
from aisexec_tools.sim.rehearsal import fixture
from tests.harness.shared.sim.kv_servers import TWO_NODE, Servers, StoreClient

CALLS = 40
LATENCY = 0.00005
FSYNC = 0.002
three_nodes = pytest.mark.parametrize("cluster", [3], indirect=True, ids=["three-nodes"])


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


def move_last_node(cluster, round_trip, fsync=FSYNC):
    """Give the last node a distance, which becomes the time of a rotation, and all disks a least duration."""
    last = max(cluster.nodes)
    cluster.faults[:] = [Fault(delay=round_trip / 2, source=last), Fault(delay=round_trip / 2, target=last)]
    for node in cluster.nodes.values():
        node.disk.latency = fsync


def seconds_per_put(cluster, writer=1, think=0.0002):
    """Return the mean time of a put once the nodes have measured the rotation."""
    times = []
    for _ in range(CALLS):
        times.append(cluster.write(writer, b"key", b"value"))
        cluster.pass_time(think)
    return mean(times[CALLS // 2 :])


@three_nodes
@pytest.mark.parametrize(("writer", "rotation"), [(1, 0.01), (2, 0.01), (3, 0.01), (1, 0.05)])
def test_put_beside_a_distant_node_takes_one_rotation(cluster, writer, rotation):
    """With the waits of a LAN, it takes two."""
    move_last_node(cluster, rotation)
    assert seconds_per_put(cluster, writer) <= 0.7 * 2 * rotation


def test_occasional_put_beside_a_distant_node_takes_one_rotation(cluster):
    move_last_node(cluster, 0.01)
    assert seconds_per_put(cluster, think=0.05) <= 0.7 * 2 * 0.01


def holds_during_puts(cluster, nodeid):
    """Return the seconds for which a node has held the token, at each visit of a series of puts."""
    process, holds = cluster.nodes[nodeid].process, {}
    stats = cluster.nodes[nodeid].executive.totem.stats
    client = cluster.clients[1]

    def is_answered():
        holds.setdefault(stats.orf_token_rx, process.waited)
        return bool(client.answers)

    for _ in range(CALLS):
        client.send(pack_call(1, kv.Put(b"key", b"value")))
        assert cluster.wait(is_answered, 10.0)
        assert not isinstance(client.answers.popleft().result, kv.Failure)
    return list(holds.values())


def test_waits_for_a_slow_disk_are_limited_and_rare_on_a_long_ring(cluster):
    move_last_node(cluster, 0.1)
    seconds_per_put(cluster)
    move_last_node(cluster, 0.1, fsync=0.03)
    holds = holds_during_puts(cluster, 2)
    assert DISK_WAIT < max(holds) <= pacing.HOLD_MAX / 2
    assert sum(hold > DISK_WAIT for hold in holds) <= CALLS.bit_length()


def test_waits_are_short_again_on_a_lan_that_was_slow_and_then_idle(cluster):
    move_last_node(cluster, 0.05)
    seconds_per_put(cluster)
    move_last_node(cluster, 0.0, fsync=0.0)
    seconds_per_put(cluster)
    cluster.pass_time(5.0)
    move_last_node(cluster, 0.0, fsync=0.03)
    assert 0 < max(holds_during_puts(cluster, 2)) <= 1.01 * DISK_WAIT
