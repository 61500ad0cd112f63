"""Nodes stop and restart without pauses while another node catches up, and race to fence each other."""

import pytest

from aisexec.node.exit import transfers
from aisexec.services.corosync.cfg import engine as cfg
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.data.evt.engine import Evt
from aisexec.services.data.kv.engine import KeyValue
from aisexec.services.data.msg.engine import Msg
from aisexec.services.durable.engine import Durable
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec_tools.sim.checkers import rolling_restart
from aisexec_tools.sim.cluster.history import Ended, Notified
from aisexec_tools.sim.cluster.node import Node
from aisexec_tools.sim.plans.plan import Step
from tests.conftest import variant
from tests.harness.shared.sim.kv_plans import checked, client, simulate

pytestmark = pytest.mark.tier("test")

FENCED = "seed 3\ntimeouts seqno_unchanged_const=3\n"
"""Every third seed has fence devices."""
TWO = FENCED + "nodes 1 2\nquorum provider=1 two_node=1\n0 start 1\n0 start 2\n"
THREE = FENCED + "nodes 1 2 3\nquorum provider=1\n0 start 1\n0 start 2\n0 start 3\n"
CLUSTERS = {"two": TWO, "three": THREE}
STORE = client(1, 1, "put y 20000", "put z 20000")
VOLATILE = """
1 use 1 11 ckpt
1 ckpt.open 1 11 one end
1 ckpt.create 1 11 a 60000 end
1 ckpt.create 1 11 b 60000 end
1 use 1 12 msg
1 msg.open 1 12 q 1000000 end
1 msg.send 1 12 q 5 30000 0
"""
SERVICES = "1 use 2 13 amf\n"
LOADS = "2 slow-data 1 0.2\n5 restart 1 0.1\n"
"""Node 1 is loading its journal at 6 s."""
COPIES = "2 slow-data 2 0.02\n5 leave 1\n" + client(5.3, 2, "put a 20000") + "5.7 start 1\n"
ALL_DATA = 2, 2, 5
POLL = 0.001


@pytest.fixture
def log(monkeypatch):
    lines = []
    monkeypatch.setattr(Node, "_log", lambda node, subsystem, priority, text: lines.append(text))
    return lines


def when(simulation, condition, action, since=0.0):
    def poll():
        if condition():
            action()
        else:
            simulation.network.later(POLL, poll)

    simulation.network.later(since, poll)


def data_at(simulation, at, nodeid):
    """Return a list that gets the numbers of a node's served keys, complete sections and messages."""
    found = []

    def look():
        services = simulation.network.nodes[nodeid].executive.services
        store, queues = services[KeyValue.id], services[Msg.id].table
        complete = [checkpoint for checkpoint in services[Ckpt.id].registry.table if not checkpoint.incoming]
        keys = len(store.replica.store.entries) if store.is_complete else None
        sections = sum(len(checkpoint.sections) for checkpoint in complete)
        found.append((keys, sections, queues.messages - queues.absent))

    simulation.network.later(at, look)
    return found


def exits(simulation):
    """Return the time of each node's last clean exit."""
    ends = (record for record in simulation.network.history.records if isinstance(record, Ended))
    return {record.incarnation[0]: record.at for record in ends if record.how == "leave"}


def fenced(simulation):
    devices = simulation.network.fence_devices
    return {devices.nodeid_of(name) for name, _ in devices.switched}


def roll(simulation, nodeids, pause):
    """Restart each node `pause` seconds after the one before it has become ready."""
    if nodeids:
        network, node = simulation.network, simulation.network.nodes[nodeids[0]]
        old = node.executive
        node.restart(0.1)
        when(
            simulation,
            lambda: node.executive is not old and node.executive.ready,
            lambda: network.later(pause, lambda: roll(simulation, nodeids[1:], pause)),
        )


@pytest.mark.tier("ci")
@pytest.mark.parametrize("pause", [0.0, *(variant(step / 50, tier="all") for step in range(1, 26))])
@pytest.mark.parametrize("kind", ["two idle", "two busy", "three idle", variant("three busy", tier="all")])
def test_restart_right_after_the_previous_node_is_ready(kind, pause):
    cluster, services = kind.split()[0], SERVICES if "busy" in kind else ""
    nodeids = (1, 2) if cluster == "two" else (1, 2, 3)
    slow = "".join(f"2 slow-data {nodeid} 0.02\n" for nodeid in nodeids)
    simulation = simulate(CLUSTERS[cluster] + STORE + VOLATILE + services + slow + "heal 14\n")
    simulation.network.later(6, lambda: roll(simulation, nodeids, pause))
    found = [data_at(simulation, 13.9, nodeid) for nodeid in nodeids]
    checked(simulation)
    assert set(exits(simulation)) == set(nodeids)
    assert (found, fenced(simulation)) == ([[ALL_DATA]] * len(nodeids), set())


@pytest.mark.tier("ci")
def test_volatile_data_alone_delays_a_restart():
    simulation = simulate(TWO + VOLATILE + "heal 8\n")
    simulation.network.later(5, lambda: roll(simulation, (1, 2), 0.0))
    found = data_at(simulation, 7.9, 2)
    checked(simulation)
    assert found[0][1:] == ALL_DATA[1:]


@pytest.mark.tier("ci")
def test_services_keep_running_during_a_wait_of_several_leases(log):
    steps = "2 slow-data 1 1\n5 restart 1 0.1\n6 restart 2 0.1\nheal 16\n"
    simulation = simulate(TWO + STORE + SERVICES + steps)
    checked(simulation)
    assert exits(simulation)[2] > 13
    assert log.count("Leaving services running while the daemon restarts") == 2
    events = (record for record in simulation.network.history.records if isinstance(record, Notified))
    stops = [record.at for record in events if record.event == "ended" and record.incarnation[0] == 2]
    assert not [at for at in stops if 6 < at < exits(simulation)[2]]


@pytest.mark.tier("all")
def test_waiting_node_feeds_its_watchdog():
    steps = "keys amf.self_fence=yes\n2 slow-data 1 3\n5 restart 1 0.1\n8 restart 2 0.1\nheal 25\n"
    simulation = simulate(TWO + STORE + SERVICES + steps)
    watchdog, starving = simulation.network.nodes[2]._watchdog, []
    simulation.network.later(24, lambda: starving.append(watchdog.is_starving))
    checked(simulation)
    assert starving == [False]
    assert exits(simulation)[2] > 24


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("cluster", "stopping"), [("two", (2,)), ("three", (2, 3))])
def test_plain_stop_of_all_holders_leaves_the_data_behind(cluster, stopping):
    stops = "".join(f"6 leave {nodeid}\n15 start {nodeid}\n" for nodeid in stopping)
    simulation = simulate(CLUSTERS[cluster] + STORE + VOLATILE + LOADS + stops + "heal 18\n")
    alone, together = data_at(simulation, 14, 1), data_at(simulation, 17.9, 1)
    checked(simulation)
    assert (together, fenced(simulation)) == ([ALL_DATA], set())
    assert alone == [ALL_DATA if cluster == "two" else (None, *ALL_DATA[1:])]


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("plan", "by"),
    [
        pytest.param(THREE, 6.3, id="another node has a copy"),
        pytest.param(TWO + "6 leave 1\n12 start 1\n", 6.5, id="all stop at once"),
        pytest.param(TWO + "7 leave 1\n12 start 1\n", 7.5, id="the receiver stops"),
        pytest.param(TWO + "7 unplug 1\n12 start 1\n", 10, id="the receiver dies"),
    ],
)
def test_stop_waits_for_no_transfer_that_does_not_need_it(plan, by):
    steps = "2 slow-data 1 1\n5 restart 1 0.1\n6 leave 2\n12 start 2\nheal 13\n"
    simulation = simulate(plan + STORE + VOLATILE + steps)
    checked(simulation)
    assert exits(simulation)[2] < by


@pytest.mark.tier("ci")
def test_slow_stop_waits_for_a_node_that_has_restarted_meanwhile():
    steps = "2 slow-data 1 0.3\n14 start 2\nheal 15\n"
    simulation = simulate(TWO + STORE + VOLATILE + steps)
    nodes = simulation.network.nodes
    simulation.network.later(5, lambda: nodes[2].leave(lingering=1.5))
    simulation.network.later(5.1, lambda: nodes[1].leave(lingering=0.2))
    simulation.network.later(5.7, nodes[1].start)
    found = data_at(simulation, 13.9, 1)
    checked(simulation)
    assert found == [ALL_DATA]


@pytest.mark.tier("ci")
def test_slow_stop_waits_for_each_synchronisation_afresh(monkeypatch):
    monkeypatch.setattr(transfers, "SYNC_TIMEOUT", 1.0)
    simulation = simulate(TWO + VOLATILE + "5 leave 1\n6.5 slow 1 0.01 2\n7 start 1\n10 start 2\nheal 11\n")
    network, node = simulation.network, simulation.network.nodes[2]

    def in_synchronisation(since, action):
        when(simulation, lambda: node.executive.sync.running, action, since)

    network.later(4, lambda: node.executive.services[Ledger.id].context.form_new_ring())
    in_synchronisation(4, lambda: node.leave(lingering=20.0))
    in_synchronisation(7, lambda: setattr(node, "_lingers_until", 0.0))
    found = data_at(simulation, 9.9, 1)
    checked(simulation)
    assert 7 < exits(simulation)[2] < 9
    assert found[0][1:] == ALL_DATA[1:]


def test_retained_events_alone_delay_a_restart(log):
    events = "1 use 1 11 evt\n1 evt.open 1 11 news\n1.5 evt.publish 1 11 10 40000 9\n"
    simulation = simulate(TWO + events + "heal 11\n")
    network, found = simulation.network, []
    network.later(5, lambda: roll(simulation, (1, 2), 0.0))
    for node in network.nodes.values():
        network.later(8, lambda node=node: found.append(len(node.executive.services[Evt.id].retained)))
    checked(simulation)
    assert any("for the transfer of retained events to node 1" in line for line in log)
    assert (found, set(exits(simulation))) == ([10, 10], {1, 2})


@pytest.mark.tier("ci")
def test_kill_by_another_node_ends_the_wait_and_keeps_the_store(log):
    steps = "2 slow-data 1 0.5\n5 restart 1 0.1\n6 restart 2 0.1\n8 start 2\nheal 25\n"
    simulation = simulate(TWO + STORE + steps)
    network, requests = simulation.network, []

    def shut_down(reason, exit_code, *, leave):
        """Stand in for the driver, because the simulator only records such a request."""
        requests.append((exit_code, leave, network.now < 7.5))
        network.later(0, lambda: network.nodes[2].end("crash"))

    def kill():
        assert any(line.startswith("Shutdown waits") for line in log)
        killer, victim = (network.nodes[nodeid].executive.services[cfg.Cfg.id] for nodeid in (1, 2))
        victim.context.shut_down = shut_down
        command = cfg.CfgKillNode(killer.header(cfg.KILL_NODE, cfg.CFG_KILL_NODE.size), 2, cfg.Name(0, b""))
        network.nodes[1].process.do(lambda: killer._send(cfg.CFG_KILL_NODE.pack(command)))

    network.later(7, kill)
    found = data_at(simulation, 24.9, 1)
    checked(simulation)
    assert requests == [(cfg.EXIT_KILLED, False, True)]
    assert (found[0][0], set(exits(simulation))) == (ALL_DATA[0], {1})


@pytest.mark.tier("ci")
def test_stop_does_not_wait_for_a_failing_disk():
    steps = "5.5 full 1 20\n6 leave 2\n26 start 2\nheal 27\n"
    simulation = simulate(TWO + STORE + VOLATILE + LOADS + steps)
    found = data_at(simulation, 20, 1)
    checked(simulation)
    assert exits(simulation)[2] < 15
    assert found[0][1:] == ALL_DATA[1:]


@pytest.mark.tier("ci")
def test_wait_ends_at_its_bound_and_logs_the_consequence(monkeypatch, log):
    for module in (transfers, rolling_restart):
        monkeypatch.setattr(module, "TRANSFER_TIMEOUT", 3.0)
    steps = "2 slow-data 1 1\n5 restart 1 0.1\n6 restart 2 0.1\nheal 12\n"
    simulation = simulate(TWO + STORE + steps)
    checked(simulation)
    assert 8.9 < exits(simulation)[2] < 9.3
    expected = "Stopping after 3 s without finishing the transfer of durable state to node 1. Volatile data"
    assert sum(line.startswith(expected) for line in log) == 1


@pytest.mark.tier("ci")
def test_announced_restart_outlasts_new_rings_and_counts_from_the_exit():
    simulation = simulate(TWO + SERVICES + "heal 20\n")
    network, node = simulation.network, simulation.network.nodes[2]

    def restart():
        node.machine.is_restarting = True
        node.leave(lingering=8.0)

    network.later(6, restart)
    network.later(7, lambda: network.nodes[1].executive.services[Ledger.id].context.form_new_ring())
    network.later(15, node.start)
    checked(simulation)
    assert exits(simulation)[2] > 13.9
    assert not fenced(simulation)


@pytest.mark.tier("ci")
@pytest.mark.parametrize("behind", [LOADS, COPIES], ids=["loading", "copying"])
@pytest.mark.parametrize(("unaware", "loser"), [(None, 1), (1, 2), (2, 1)])
def test_current_store_wins_a_fence_race_unless_a_node_cannot_know_that(monkeypatch, behind, unaware, loser):
    def may_be_behind(durable, *nodeids, current=Durable.may_be_behind):
        """Ignore a catch-up on one node, so that the two nodes disagree about it."""
        return durable.context.nodeid != unaware and current(durable, *nodeids)

    monkeypatch.setattr(Durable, "may_be_behind", may_be_behind)
    simulation = simulate(TWO + STORE + behind + "6.2 partition 1/2 12\nheal 19\n")
    found = data_at(simulation, 17, 2)
    checked(simulation)
    assert fenced(simulation) == {loser}
    assert unaware or found[0][0]


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    "behind", [LOADS, COPIES + "6.2 restart 1 0.1\n"], ids=["loading", "restarted while copying"]
)
def test_halves_never_choose_the_same_delay_during_a_catch_up(behind):
    simulation = simulate(TWO + STORE + behind + "heal 14\n")
    network, seen = simulation.network, []

    def look():
        fences = {nodeid: network.nodes[nodeid].executive.services[Ledger.id].fences for nodeid in (1, 2)}
        seen.append((fences[1].race_delay(1, 2), fences[2].race_delay(2, 1)))
        if network.now < 7 or seen[-1] != seen[0]:
            network.later(POLL / 5, look)

    network.later(4.9, look)
    checked(simulation)
    assert seen[0] == seen[-1] == (0, 5)
    assert set(seen) == {(0, 5), (10, 5)}


@pytest.mark.tier("ci")
@pytest.mark.parametrize("wait_for_all", [1, variant(0, tier="all")])
@pytest.mark.parametrize("ms", [ms if ms in (7, 12) else variant(ms, tier="all") for ms in range(14)])
def test_link_failure_during_a_rejoin_fences_at_most_one_node_and_keeps_the_store(ms, wait_for_all):
    head = TWO.replace("two_node=1", f"two_node=1 wait_for_all={wait_for_all}")
    simulation = simulate(head + STORE + COPIES + "32 start 1\n32 start 2\nheal 37\n")
    network, expected = simulation.network, []
    returning, peer = network.nodes[1], network.nodes[2]

    def note_loser():
        has_returned = peer.executive.services[Ledger.id].decision.absences[1].wait.released != Use.ALL
        expected.append({1} if has_returned else {2} if returning.executive.quorate else set())

    def cut_link():
        simulation.conductor.do(Step(network.now, "partition", ("1/2", "24")))
        network.later(3, note_loser)

    when(simulation, lambda: peer.executive.sync.running, lambda: network.later(ms / 1000, cut_link), 5.7)
    found = [data_at(simulation, 36.9, nodeid) for nodeid in (1, 2)]
    checked(simulation)
    assert [fenced(simulation)] == expected
    assert found == [[(3, 0, 0)]] * 2
