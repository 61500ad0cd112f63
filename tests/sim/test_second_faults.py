"""Particular faults that hit a cluster while a node catches up."""

import pytest

from aisexec_ipc import kv
from aisexec_ipc.state_keys import CATCHING_UP_KEY, COPYING, DISK_KEY
from aisexec_tools.sim.cluster.history import Delivered
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.durable.acknowledged import acknowledged
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.kv.recorded import observed
from tests.harness.shared.sim.catching_up import sample
from tests.harness.shared.sim.kv_plans import checked, each, reads, simulate
from tests.harness.shared.sim.nodes import executive
from tests.sim.catch_up_plans import (
    ADVICE,
    BOTH_LOSE_POWER,
    JOBS,
    LONG_COPY,
    ONLY_SOURCE_IS_LOST,
    PLAIN_RESTART,
    PROBED_AT,
    RETURNS_AT,
    catch_up,
    client,
    probes,
    writes,
)

OLD_KEYS = [b"changed", b"kept", b"probe", b"removed"]
"""What node 2 had before it left, and the probe's key."""


def history_of(plan):
    result = run(parse(plan))
    assert not result.failed, result.crash or result.what
    return result.history


def last_state(history, nodeid):
    return [disk.state for disk in history.disks[-1].disks if disk.nodeid == nodeid][-1]


def acknowledged_between(history, begin, end):
    return [write.what for write in acknowledged(history) if begin <= write.at < end]


def test_go_on_keeps_the_old_state_after_both_nodes_lose_power_during_a_copy():
    history = history_of(BOTH_LOSE_POWER)
    assert reads(observed(history).calls, PROBED_AT) == [OLD_KEYS]
    contents = last_state(history, 2).contents
    assert sorted(key for _, key in contents.sections) == OLD_KEYS
    assert len(contents.messages) == 2 * len(OLD_KEYS)


def test_restarted_node_does_not_fetch_the_jobs_that_it_has():
    history = history_of(PLAIN_RESTART + "heal 6\n")
    received = (record for record in history.incarnations()[2, 1] if isinstance(record, Delivered))
    assert sum(len(history.messages[record.message]) for record in received) < JOBS * 1000 / 10
    assert len(last_state(history, 2).contents.messages) == JOBS


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("delay", [0.0, 0.005, 0.02])
def test_all_jobs_are_left_if_the_source_dies_after_a_plain_restart(delay):
    simulation = simulate(PLAIN_RESTART + ADVICE + "heal 13\n")
    network = simulation.network

    def unplug_when_copying():
        if executive(simulation, 2).map.text(CATCHING_UP_KEY) == COPYING:
            network.later(delay, network.nodes[1].power_off)
        else:
            network.later(0.0005, unplug_when_copying)

    network.later(RETURNS_AT + 0.001, unplug_when_copying)
    checked(simulation)
    assert network.history.alive == (2,)
    assert len(last_state(network.history, 2).contents.messages) == JOBS


def test_no_write_is_acknowledged_that_only_one_of_three_disks_has():
    history = history_of(ONLY_SOURCE_IS_LOST)
    assert not acknowledged_between(history, RETURNS_AT, 5)
    assert reads(observed(history).calls, PROBED_AT) == [[b"changed", b"kept", b"large", *OLD_KEYS[2:]]]


def test_writes_wait_for_the_second_disk_and_then_succeed():
    history = history_of(LONG_COPY + "heal 10\n")
    assert not acknowledged_between(history, RETURNS_AT, 4.6)
    assert len(acknowledged_between(history, 4.6, 10)) == 4


@pytest.mark.tier("all")
def test_writes_are_refused_while_the_second_disk_fails():
    plan = catch_up("two of three") + "2.9 full 2 9\n" + writes(4, 1, "refused") + probes()
    history = history_of(plan)
    assert not acknowledged_between(history, RETURNS_AT, 11.9)
    calls = observed(history).calls
    (put,) = (call for call in calls if isinstance(call.request, kv.Put) and call.request.key == b"refused")
    assert put.error is kv.Error.TIMEOUT
    (keys,) = reads(calls, PROBED_AT)
    assert (b"probe" in keys, b"refused" in keys) == (True, False)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("segments", [0, 1], ids=["full at the start", "room for the view only"])
@pytest.mark.parametrize("source", ["stays", "is lost"])
def test_without_room_for_both_states_a_node_keeps_the_old_one_and_reports_it(segments, source):
    outage = "5.5 unplug 1\n5.5 unplug 2\n7 start 2\n" + ADVICE if source == "is lost" else ""
    simulation = simulate(catch_up("two") + outage + probes())
    network, disk = simulation.network, simulation.network.nodes[2].disk

    def fill_after(newest):
        if max(disk.peek().segments) >= newest + segments:
            disk.fill(6.5 - network.now)
        else:
            network.later(0.001, lambda: fill_after(newest))

    def look():
        network.sample_disks()
        return executive(simulation, 2).map.text(DISK_KEY), last_state(network.history, 2)

    network.later(2.9, lambda: fill_after(max(disk.peek().segments)))
    seen = sample(simulation, 5.4, look)
    result = simulation.run()
    network.end()
    assert not result.failed, result.crash or result.what
    ((failure, state),) = seen
    assert "No space left" in failure
    assert sorted(state.contents.keys) == [b"changed", b"kept", b"removed"]
    (keys,) = reads(observed(result.history).calls, PROBED_AT)
    assert keys == OLD_KEYS if outage else b"missed" in keys
    assert sorted(last_state(result.history, 2).contents.keys) == keys


def test_four_nodes_resume_after_a_power_cut_during_the_first_use():
    nodes = 1, 2, 3, 4
    plan = "seed 1\nnodes 1 2 3 4\nquorum provider=1\nheal 10\n" + each(0, "start", nodes)
    plan += "3 stall 3 2\n3 stall 4 2\n" + client(3.1, 1, "kv", "put a 0")
    plan += each(4, "unplug", nodes) + each(6, "start", nodes) + client(14, 2, "kv", "put b 0", "read")
    assert reads(observed(history_of(plan)).calls, 14) in ([[b"b"]], [[b"a", b"b"]])
