"""The advice for durable state beside a bad disk never discards a change that a member still has."""

import os
from math import inf

import pytest

from aisexec.services.base.machine import Pace
from aisexec.services.durable.engine import Durable
from aisexec.services.durable.writer import Writer
from aisexec_ipc.state_keys import CATCHING_UP_KEY, COPYING, WAITING_TO_WRITE
from aisexec_ipc.status.advice import Act, act
from aisexec_ipc.status.health import NoticeKind
from tests.sim.pairs import events
from tests.sim.pairs.durable_sequence import (
    Sequence,
    StoreCluster,
    all_sequences,
    follow_advice,
    play,
    read_back,
)
from tests.sim.pairs.table import Defect, Layout

SEED = int(os.environ.get("AISEXEC_PAIRS_SEED", "4"))

MISSED_KEYS = 5

SLOW_COPY = Pace(part_bytes=16, part_pause=0.5)

SAMPLE = (
    "two_fenced-full_disk-writer-late-stale-4",
    "two_fenced-damaged_disk-writer-late-writer-4",
    "three_unfenced-hung_disk-third-late-stale-4",
    "three_fenced-slow_disk-stale-early-writer-4",
)


@pytest.mark.tier("all")
@pytest.mark.parametrize("sequence", list(all_sequences(SEED)), ids=str)
def test_two_nodes_are_lost_in_turn(sequence):
    assert play(sequence) == []


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("name", SAMPLE)
def test_sampled_sequence(name):
    assert play(Sequence.named(name)) == []


def test_sequence_finds_a_copy_that_counts_only_once_it_is_written(monkeypatch):
    end_view = Writer._end_view

    def forget_unwritten_copy(writer):
        writer._has_ring_state &= writer.writes
        end_view(writer)

    monkeypatch.setattr(Writer, "_end_view", forget_unwritten_copy)
    assert any("lacks the acknowledged keys" in text for text in play(Sequence.named(SAMPLE[0])))


def test_sequence_finds_the_advice_to_wait_for_a_bad_disk(monkeypatch):
    monkeypatch.setattr(Durable, "_has_blocked_copy", False)
    assert any("a wait that does not end" in text for text in play(Sequence.named(SAMPLE[0])))


@pytest.fixture
def cluster():
    """While one of two nodes reboots, the other acknowledges writes, and then its disk hangs."""
    with StoreCluster(Layout.TWO_FENCED, Defect.HUNG_DISK, SEED) as cluster:
        bad, good = cluster.nodes
        cluster.stop(good)
        events.power_loss(cluster, good)
        for _ in range(MISSED_KEYS):
            assert cluster.write(bad)
        cluster.begin_defect()
        yield cluster


def await_phase(cluster, node, phase):
    assert cluster.site.wait(events.SERVE_TIME, lambda: node.executive.map.text(CATCHING_UP_KEY) == phase)


def copy_into_memory(cluster, node):
    cluster.boot(node)
    await_phase(cluster, node, WAITING_TO_WRITE)


def assert_nothing_is_lost(cluster):
    assert [*follow_advice(cluster), *read_back(cluster)] == []


@pytest.mark.parametrize("is_previous_release", [False, True], ids=["current", "previous release"])
def test_go_on_keeps_a_copy_that_is_only_in_memory(cluster, is_previous_release):
    bad, good = cluster.nodes
    if is_previous_release:
        bad.is_previous_release = True
        events.power_loss(cluster, bad)
        cluster.boot(bad)
    copy_into_memory(cluster, good)
    cluster.stop(bad)
    assert not cluster.write(good)
    command = cluster.aisctl(good, "state", "go-on")
    assert f"keeps the state of {good.name}: {1 + MISSED_KEYS} keys" in command.output + command.errors
    assert_nothing_is_lost(cluster)


def test_go_on_keeps_the_copy_of_a_node_with_a_new_disk(cluster):
    _, good = cluster.nodes
    good.replace_disk()
    copy_into_memory(cluster, good)
    assert_nothing_is_lost(cluster)


def test_status_names_the_disk_that_a_copy_waits_for(cluster):
    bad, good = cluster.nodes
    copy_into_memory(cluster, good)
    for node in cluster.nodes:
        (notice,) = (one for one in cluster.health(node).notices if one.kind is NoticeKind.CATCHING_UP)
        assert f"waits for the disk of {bad.name}" in notice.reason
        assert notice.advice.steps == (act(Act.REPAIR_DISK, bad.name),)
    cluster.site.do(bad.heal)
    await_phase(cluster, good, "")
    assert cluster.write(good)


@pytest.mark.parametrize("waits", [True, False], ids=["as it is", "planted fault"])
def test_node_with_the_bad_disk_stops_only_after_the_copy(cluster, waits, monkeypatch):
    if not waits:
        monkeypatch.setattr(Durable, "_unfinished_copies", frozenset())
    bad, good = cluster.nodes
    bad.machine.pace = good.machine.pace = SLOW_COPY
    cluster.site.do(good.start)
    await_phase(cluster, good, COPYING)
    cluster.stop(bad)
    bad.machine.pace = good.machine.pace = Pace()
    assert list(follow_advice(cluster)) == []
    assert (cluster.acknowledged <= cluster.probes.keys(good)) == waits


def cut_power_of_source(cluster):
    events.power_loss(cluster, cluster.bad)


def replace_disk_of_source(cluster):
    cluster.stop(cluster.bad)
    cluster.bad.replace_disk()
    cluster.boot(cluster.bad)


def restart_receiver(cluster):
    events.restart(cluster, cluster.nodes[1])


def reload(cluster):
    cluster.site.do(cluster.nodes[1].reload)


def cut_power_during_go_on(cluster):
    bad, good = cluster.nodes
    cluster.stop(bad)
    assert not cluster.write(good)
    good.disk.stall(inf)
    cluster.aisctl(good, "state", "go-on")
    events.power_loss(cluster, good)
    for node in cluster.nodes:
        cluster.site.do(node.heal)
        cluster.boot(node)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    "event", [cut_power_of_source, replace_disk_of_source, restart_receiver, reload, cut_power_during_go_on]
)
def test_event_while_the_copy_is_only_in_memory(cluster, event):
    copy_into_memory(cluster, cluster.nodes[1])
    event(cluster)
    assert_nothing_is_lost(cluster)
