"""Durable state serves beside one disk that hangs, is slow or is full, and its status is true meanwhile."""

from functools import cache

import pytest

from aisexec.services.durable.agreement import Agreement
from aisexec.services.durable.engine import Durable
from aisexec.services.failover.amf.engine import Amf
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse
from aisexec_tools.sim.services.kv.recorded import observed


def put(at, node, size=0):
    client = f"{node} {round(at * 100)}"
    return f"{at} use {client} kv\n{at} kv.put {client} key{round(at * 100)} {size}\n"


def each(at, verb, nodes=(1, 2, 3)):
    return "".join(f"{at} {verb} {node}\n" for node in nodes)


HEAD = "seed 1\ntimeouts seqno_unchanged_const=3\n"
THREE = "nodes 1 2 3\nquorum provider=1\n" + each(0, "start") + put(1, 1, 2000)
PAIR = "nodes 1 2\nquorum provider=1 two_node=1\nkeys amf.fence=/bin/off\n"
PAIR += each(0, "start", (1, 2)) + put(1, 1)
DEVICE = "nodes 1 2\nquorum provider=1 device=1 qnetd=1\n" + each(0, "start", (1, 2)) + put(1, 1)

HUNG = THREE + "3 stall 3 17\n" + put(5, 2) + "6 leave 1\n7 start 1\n"
# After the power cut, node 3 needs a new segment. Node 2 leaves while node 1 copies, so only 3 is a member.
FULL = THREE + each(2, "unplug") + "2.1 full 3 900\n" + each(2.5, "start") + put(5, 2)
FULL += "5.5 slow-data 1 0.4\n6 leave 1\n7 start 1\n7.5 leave 2\n14 start 2\n"


class Run:
    """Plays a plan with all checkers, and notes what the nodes say just before the faults are healed."""

    def __init__(self, plan, until):
        simulation = Simulation(parse(f"{HEAD}heal {until}\n{plan}"), trace=False)
        simulation.network.later(until - 0.01, lambda: self._look(simulation.network.nodes))
        result = simulation.run()
        assert not result.what
        self._calls = observed(result.history).calls

    def _look(self, nodes):
        services = {nodeid: node.executive.services for nodeid, node in nodes.items() if node.up}
        self.health = {nodeid: one[Amf.id].health.cluster().durable for nodeid, one in services.items()}
        self.keys = {one[Durable.id]._own_status().contents.keys for one in services.values()}
        durable = services[min(services)][Durable.id]
        self.members = durable.view_members if durable.is_writable else None

    def has_served(self, at):
        call = next(call for call in self._calls if at <= call.began < at + 0.5)
        return bool(call.answers) and not call.error and call.answers[0].at < at + 1


def test_restart_beside_a_slow_disk_waits_for_no_detection():
    assert Run(HUNG + put(10, 1), 12).has_served(10)


def test_hung_disk_counts_again_when_it_resumes():
    run = Run(HUNG + put(18, 3) + "22 leave 2\n" + put(24, 1), 26)
    assert (run.has_served(18), run.has_served(24), run.members) == (True, True, {1, 3})


def test_only_member_with_a_full_disk_passes_its_state_on_and_stops_at_once():
    run = Run(FULL + put(30, 2) + "32 leave 3\n" + put(36, 1), 38)
    assert (run.has_served(30), run.has_served(36), set(run.health)) == (True, True, {1, 2})


def test_stop_of_the_only_member_waits_until_another_disk_has_the_state():
    run = Run(FULL + "14.5 leave 3\n" + put(36, 1), 38)
    assert (run.has_served(36), set(run.health)) == (True, {1, 2})


def test_ring_numbers_lost_with_a_hung_disk_do_not_let_an_older_state_win():
    plan = DEVICE + "3 leave 2\n" + put(5, 1) + "6 stall 1 12\n7 start 2\n9 leave 2\n11 start 2\n"
    plan += "16 unplug 2\n16 rewind 1 3\n19 start 1\n" + put(22, 1) + "24 start 2\n"
    run = Run(plan, 27)
    assert (run.has_served(22), run.keys) == (True, {3})


@pytest.mark.parametrize("cluster", [PAIR, DEVICE], ids=["fenced", "quorum device"])
def test_two_disks_that_hang_in_turn_do_not_let_an_older_state_win(cluster):
    plan = cluster + "3 stall 2 15\n" + put(4, 1) + "17 stall 1 12\n20 crash 2\n20.5 start 2\n"
    plan += "22 rewind 2 1\n22.5 start 2\n24 rewind 2 1\n24.5 start 2\n27 unplug 2\n27 rewind 1 3\n"
    run = Run(plan + "30 start 1\n32 confirm-off 1 2\n" + put(35, 1) + "37 start 2\n", 41)
    assert (run.has_served(35), run.keys) == (True, {3})


def test_node_is_not_promoted_beside_two_hung_disks_that_lose_their_ring_numbers():
    plan = THREE + "2.5 leave 1\n" + put(3, 3) + "3.5 leave 2\n4 stall 3 18\n4 stall 2 18\n5.5 start 1\n"
    plan += "6 rewind 1 1\n6.5 start 1\n7 rewind 1 1\n7.5 start 1\n9 start 2\n"
    plan += "13 unplug 1\n13 rewind 2 9\n13 rewind 3 9\n23 start 2\n23 start 3\n"
    run = Run(plan + put(28, 3) + "30 start 1\n", 34)
    assert (run.has_served(28), run.keys) == (True, {3})


def test_second_node_records_a_view_that_its_peer_has_committed_with_most_votes():
    plan = "nodes 1 2\nquorum provider=1\n0 votes 1 3\n" + each(0, "start", (1, 2)) + put(1, 1)
    assert Run(plan + "2 leave 2\n" + put(4, 1) + "5 start 2\n" + put(8, 2), 10).has_served(8)


@cache
def time_of_first(handler, plan, until, *, promotes=False):
    """Return the time in a plan at which a handler of the agreement first runs, or first promotes a node."""
    usual, times = getattr(Agreement, handler), []
    simulation = Simulation(parse(f"{HEAD}heal {until}\n{plan}"), trace=False)
    began = simulation.network.now

    def spy(agreement, *arguments):
        usual(agreement, *arguments)
        if agreement.promoted or not promotes:
            times.append(simulation.network.now - began)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Agreement, handler, spy)
        simulation.run()
    return times[0]


@pytest.mark.tier("all")
@pytest.mark.parametrize("delay", [0, 0.002, 0.004, 0.01, 0.5, 1.5])
@pytest.mark.parametrize("nodes", [(1, 2, 3), (3,)], ids=["all", "full disk"])
def test_power_loss_during_a_promotion_needs_no_operator(nodes, delay):
    at = time_of_first("on_ready", FULL, 20, promotes=True) + delay
    assert Run(FULL + each(at, "unplug", nodes) + each(25, "start", nodes) + put(45, 2), 47).has_served(45)


@pytest.mark.tier("all")
def test_power_loss_of_all_nodes_just_before_a_promotion_needs_no_operator():
    at = time_of_first("on_ready", FULL, 20)
    assert Run(FULL + each(at, "unplug") + each(25, "start") + put(30, 2), 32).has_served(30)


@pytest.mark.tier("all")
def test_go_on_loses_nothing_if_the_only_member_loses_power_just_before_a_promotion():
    # The first READY promotes nobody, so the others lose the node from which they copy.
    plan = FULL + each(time_of_first("on_ready", FULL, 20), "unplug", (3,)) + "25 start 3\n"
    waiting = Run(plan, 30)
    assert (waiting.members, {one.state for one in waiting.health.values()}) == (None, {Health.FAILED})
    for health in waiting.health.values():
        assert "Node 3 has lost its durable state" in health.reason
        assert "After go-on, the cluster keeps the state of 1: 2 keys" in health.reason
        assert (health.next_step.endswith("aisctl state go-on"), "Bring" in health.next_step) == (True, False)
    run = Run(plan + "30 go-on 2\n" + put(40, 2), 42)
    assert (run.has_served(40), run.keys) == (True, {3})


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("delay", [0, -0.001, -0.0003, 0.001, 0.003, 0.01])
@pytest.mark.parametrize("nodes", [(1, 2), (1,), (2,)], ids=["both", "good disk", "hung disk"])
def test_power_loss_during_a_resignation_needs_no_operator(nodes, delay):
    plan = PAIR + "3 stall 2 15\n" + put(4, 1)
    at = time_of_first("on_resign", plan, 20) + delay
    assert Run(plan + each(at, "unplug", nodes) + each(35, "start", nodes) + put(40, 2), 42).has_served(40)


@pytest.mark.parametrize("cluster", [PAIR, DEVICE], ids=["fenced", "quorum device"])
def test_one_of_two_nodes_goes_on_beside_an_idle_disk_that_hangs(cluster):
    run = Run(cluster + "3 stall 2 25\n" + put(23, 1) + put(24, 2), 26)
    assert (run.has_served(23), run.has_served(24), run.members) == (True, True, {1})
    assert [one.state for one in run.health.values()] == [Health.HEALTHY, Health.DEGRADED]


def test_second_of_two_disks_takes_over_after_it_has_resumed():
    run = Run(PAIR + "3 stall 2 15\n" + put(4, 1) + put(16, 1) + "21 leave 1\n" + put(24, 2), 26)
    assert (run.has_served(16), run.has_served(24)) == (True, True)


def test_node_that_has_resigned_does_not_go_on_alone():
    run = Run(PAIR + "3 stall 2 15\n" + put(4, 1) + put(16, 1) + "17.5 unplug 1\n", 35)
    assert (run.has_served(16), run.members) == (True, None)


def test_two_nodes_restart_in_turn_beside_a_full_disk():
    plan = PAIR + "3 full 2 900\n4 leave 2\n6 start 2\n" + put(9, 1) + "11 leave 1\n14 start 1\n" + put(18, 2)
    run = Run(plan, 20)
    assert (run.has_served(9), run.has_served(18)) == (True, True)


def test_two_nodes_that_need_the_hung_disk_say_so():
    plan = PAIR + "4 leave 1\n7 start 1\n"
    run = Run(plan + "3 stall 2 25\n" + put(23, 1), 25)
    assert not run.has_served(23)
    assert {one.state for one in run.health.values()} == {Health.FAILED}
    assert run.health[1].reason.endswith("cannot be written on 2.")


def test_two_nodes_that_need_the_hung_disk_go_on_once_its_node_is_stopped():
    plan = PAIR + "4 leave 1\n7 start 1\n29 go-on 1\n"
    assert Run(plan + "3 stall 2 35\n23 leave 2\n" + put(31, 1), 33).has_served(31)
