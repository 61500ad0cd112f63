"""A node loads and copies durable data slowly, while it is a member and the other nodes go on serving."""

import errno

import pytest

from aisexec.icmap import text
from aisexec.services.data.kv import catch_up
from aisexec.services.data.kv.engine import KeyValue
from aisexec.services.data.kv.key_timers import Times
from aisexec.services.durable.engine import Durable
from aisexec_ipc import kv
from aisexec_ipc.state_keys import AWAITED_KEY, COPYING, FORCE_RESUME_KEY, LOADING
from aisexec_tools.sim.services.kv.recorded import observed
from tests.harness.shared.sim.catching_up import FILLED, THREE, TWO, sample, state_of
from tests.harness.shared.sim.kv_plans import checked, client, reads, simulate
from tests.harness.shared.sim.nodes import executive


def store_of(simulation, nodeid):
    return executive(simulation, nodeid).services[KeyValue.id]


def go_on(simulation, when):
    def force():
        keys = executive(simulation, 1).map
        keys.set(FORCE_RESUME_KEY, text(keys.text(AWAITED_KEY)))

    simulation.network.later(when, force)


def slowest(calls, node, since):
    own = [call for call in calls if call.node == node and call.began >= since and call.answers]
    assert len(own) > 50
    assert not [call for call in own if call.error in (kv.Error.TIMEOUT, kv.Error.NO_QUORUM)]
    return max(call.answers[0].at - call.began for call in own)


@pytest.mark.parametrize(("cluster", "last"), [(THREE, 3), (TWO, 2)], ids=["three", "two"])
def test_loading_node_is_a_member_and_the_others_serve(cluster, last):
    steps = f"2 slow-data {last} 0.2\n3 leave {last}\n4 start {last}\n" + client(3.5, 1, "work 120 0.05")
    simulation = simulate(cluster + FILLED + steps + client(19, last, "read") + "heal 18\n")
    during, after = state_of(simulation, last, 4.6), state_of(simulation, last, 17)
    calls = checked(simulation)
    assert (during, after) == ([(True, LOADING)], [(True, "")])
    assert slowest(calls, 1, 3.5) < 0.5
    assert {b"y", b"z"} <= set(reads(calls, 19)[0])


def test_others_serve_while_a_new_disk_is_filled_and_it_counts_only_afterwards():
    steps = "2 slow-data 1 0.05\n2 slow-data 3 0.05\n3 lose 3\n3.1 start 3\n"
    work = client(3.5, 2, "lease l 2 8", "work 150 0.05") + client(4, 3, "watch")
    simulation = simulate(THREE + FILLED + steps + work + client(26, 3, "read") + "heal 25\n")

    def members():
        return set(executive(simulation, 1).services[Durable.id].view_members)

    during, counted = state_of(simulation, 3, 6), [sample(simulation, at, members) for at in (6, 24)]
    stores = sample(simulation, 24, lambda: [store_of(simulation, n) for n in (1, 3)])
    calls = checked(simulation)
    assert (during, counted) == ([(True, COPYING)], [[{1, 2}], [{1, 2, 3}]])
    assert slowest(calls, 2, 3.5) < 0.5
    first, late = (one.replica.store for one in stores[0])
    assert (late.stamp, dict(late.entries), late.leases) == (first.stamp, dict(first.entries), first.leases)
    assert list(late.history) == list(first.history)


def test_copy_slows_down_the_calls_that_a_receiver_would_have_to_keep(monkeypatch):
    monkeypatch.setattr(catch_up, "KEPT_BYTES_FREE", 1000)
    steps = "2 slow-data 1 0.02\n3 lose 3\n3.1 start 3\n"
    work = "".join(client(4 + tenth / 10, 2, "put a 2000") for tenth in range(15))
    simulation = simulate(THREE + FILLED + steps + work + "heal 15\n")
    kept = sample(simulation, 5.5, lambda: [type(one[0]) for one in store_of(simulation, 3)._catch_up._kept])
    calls = checked(simulation)
    assert kept[0].count(Times) == 1
    assert 3 < len([kind for kind in kept[0] if kind is not Times]) < 12
    assert not [call for call in calls if call.error]


def test_after_a_power_cut_the_only_newest_copy_does_not_serve_alone():
    ahead = "2 stall 2 9\n2 stall 3 9\n" + client(2.1, 1, "put a 0")
    outage = "".join(f"2.5 unplug {n}\n2.6 slow-data {n} 0.02\n12 start {n}\n" for n in (1, 2, 3))
    simulation = simulate(THREE + FILLED + client(1.5, 1, "put b 0") + ahead + outage + "heal 25\n")
    stalled = [simulation.network.nodes[n].disk for n in (2, 3)]
    simulation.network.later(2.4, lambda: [disk._cached.clear() for disk in stalled])
    seen = []

    def look():
        stores = [store_of(simulation, n) for n in (1, 2, 3)]
        seen.append(sum(one._has_store for one in stores))

    for step in range(200):
        simulation.network.later(12.01 + step * 0.03, look)
    checked(simulation)
    assert set(seen) == {0, 3}


def test_loading_node_is_not_taken_for_an_empty_one():
    others = "3 lose 1\n3 lose 2\n3 crash 3\n3 slow-data 3 0.3\n4 start 1\n4 start 2\n4 start 3\n"
    simulation = simulate(THREE + FILLED + others + client(4.5, 1, "put a 0") + "heal 20\n")
    durable = sample(simulation, 5.5, lambda: executive(simulation, 1).services[Durable.id].is_writable)
    awaited = sample(simulation, 5.5, lambda: executive(simulation, 1).map.text(AWAITED_KEY))
    checked(simulation)
    assert (durable, awaited) == ([False], [""])


def test_node_that_was_given_up_does_not_resume_with_the_vote_of_a_loading_node():
    alone = "2 leave 1\n" + client(3, 2, "put a 0") + "4 unplug 2\n5 start 1\n"
    both = "12 crash 1\n12 slow-data 1 0.3\n13 start 1\n13 start 2\n" + client(14, 2, "read")
    plan = TWO.replace("two_node=1", "two_node=1 wait_for_all=0") + FILLED + alone + both + "heal 25\n"
    simulation = simulate(plan)
    go_on(simulation, 10)
    writable = sample(simulation, 14.5, lambda: executive(simulation, 2).services[Durable.id].is_writable)
    simulation.run()
    assert writable == [False]


def test_volatile_queues_and_checkpoints_wait_only_while_the_journal_is_loading():
    def refusals(simulation):
        admit = executive(simulation, 3).client_admit
        return [admit(name, 1, 0, 0) for name in ("ckpt", "msg", "cpg", "lck")]

    simulation = simulate(THREE + FILLED + "2 slow-data 3 0.3\n3 crash 3\n4 start 3\nheal 20\n")
    seen = [sample(simulation, at, lambda: refusals(simulation)) for at in (5, 19)]
    state = state_of(simulation, 3, 5)
    checked(simulation)
    assert state == [(True, LOADING)]
    assert seen == [[[errno.EAGAIN, errno.EAGAIN, 0, 0]], [[0, 0, 0, 0]]]


def test_newer_epoch_of_a_loading_node_wins_over_the_node_that_was_given_up():
    alone = "2 leave 1\n" + client(3, 2, "put a 0") + "4 unplug 2\n5 start 1\n" + client(11, 1, "put g 0")
    both = "12 crash 1\n12 slow-data 1 0.3\n13 start 2\n22 start 1\n" + client(31, 1, "read")
    plan = TWO.replace("two_node=1", "two_node=1 wait_for_all=0") + FILLED + alone + both + "heal 30\n"
    simulation = simulate(plan)
    go_on(simulation, 10)
    assert reads(observed(simulation.run().history).calls, 31) == [[b"g", b"y", b"z"]]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("content", [b"", b"0\n", b"99999\n"])
def test_node_loads_in_the_background_whatever_the_epoch_file_says(content):
    steps = "2 slow-data 3 0.2\n3 leave 3\n4 start 3\n" + client(4.5, 2, "put a 0")
    mixed = THREE.replace("0 start 1", "0 release 1 previous\n0 start 1")
    simulation = simulate(mixed + FILLED + steps + "heal 15\n")
    state = state_of(simulation, 3, 4.4)
    disk = simulation.network.nodes[3].disk
    simulation.network.later(3.9, lambda: disk.store("durable_epoch", content))
    calls = checked(simulation)
    assert (state, disk.load("durable_epoch")) == ([(True, LOADING)], b"")
    assert not [call for call in calls if call.error]


def test_both_halves_rank_a_loading_leader_last_in_a_fence_race():
    steps = "keys kv.leader_key=y\n2 slow-data 2 0.3\n3 leave 2\n4 start 2\n5 partition 1/2 9\nheal 20\n"
    simulation = simulate(TWO + FILLED + steps)

    def ranks():
        stores = [store_of(simulation, n) for n in (1, 2)]
        return [[one.fence_rank(n, f"node{n}") for n in (1, 2)] for one in stores]

    seen = [sample(simulation, at, ranks) for at in (4.9, 13.5, 19.5)]
    checked(simulation)
    assert seen == [[[[0, -1], [0, -1]]]] * 2 + [[[[0, 0], [0, 0]]]]


def test_no_lease_expires_while_renewals_wait_for_a_second_disk():
    steps = "2 slow-data 2 0.05\n3 lose 3\n3.1 start 3\n5 leave 1\n2 slow-data 1 0.05\n"
    simulation = simulate(THREE + FILLED + steps + client(4.5, 2, "lease l 2 0") + "heal 25\n")

    def look():
        is_waiting = executive(simulation, 2).services[Durable.id].awaits_second_disk
        return is_waiting, len(store_of(simulation, 2).replica.store.leases)

    seen = [sample(simulation, at, look) for at in (8, 24)]
    checked(simulation)
    assert seen == [[(True, 1)], [(False, 0)]]
