"""What the daemon answers to dlm_controld's fence agent, and the order in which DLM's users stop."""

from __future__ import annotations

import pytest

from aisexec.icmap import text
from aisexec.services.failover.amf.admin.dlm_fencing import MEMBER_GRACE, NOTICE_DELAY_MAX
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_stops import WATCHDOG
from tests.harness.shared.sim.configurations import FENCE, TWO
from tests.harness.shared.sim.dlm import SERVICES, Agent
from tests.harness.shared.sim.fencing import levels
from tests.harness.shared.sim.records import events


def mounted(cluster):
    return sorted(cluster.running("files", "mount"))


def started(keys=FENCE, nodes=3):
    cluster = Failover(SERVICES, nodes, keys, **({"quorum": TWO} if nodes == 2 else {})).start()
    assert cluster.wait(lambda: len(mounted(cluster)) == nodes, 20)
    cluster.pass_time(NOTICE_DELAY_MAX + 2)
    return cluster


def lose(cluster, name):
    nodeid = NAMES.index(name) + 1
    cluster.node(name).power_off()
    cluster.settle([one for one in cluster.nodes if one != nodeid])


def boot(cluster, name):
    cluster.node(name).power_on()
    cluster.settle(cluster.nodes)
    cluster.pass_time(2)


@pytest.mark.tier("all")
@pytest.mark.parametrize("at", ["beta", "gamma"], ids=["on the fencing node", "on another node"])
def test_agent_waits_for_the_clusters_fence_and_adds_none(at):
    cluster = started()
    cluster.fence_devices.fails = True
    cluster.partition([1], [2, 3])
    cluster.settle([2, 3])
    agent = Agent(cluster, "alpha", at)
    assert agent.poll(10) == "waiting for fencing of alpha"
    cluster.fence_devices.fails = False
    assert agent.poll(30) == "OK"
    cluster.pass_time(15)
    assert agent.ask() == "OK"
    assert cluster.fence_devices.switched == [("alpha", "off")]
    assert "on request" not in str(cluster.log(2) + cluster.log(3))


def test_proof_outlasts_the_nodes_return_but_does_not_cover_a_later_failure():
    cluster = started()
    lose(cluster, "alpha")
    first = Agent(cluster, "alpha")
    cluster.pass_time(3)
    boot(cluster, "alpha")
    assert first.ask() == "OK"
    cluster.pass_time(NOTICE_DELAY_MAX + 2)
    assert "to restart dlm_controld" in Agent(cluster, "alpha").ask()
    cluster.node("beta").machine.ahead -= 3600
    assert "to restart dlm_controld" in Agent(cluster, "alpha").ask()
    assert cluster.fence_devices.switched == [("alpha", "off")]


@pytest.mark.tier("all")
def test_node_that_comes_back_clean_is_neither_fenced_nor_reported_off():
    cluster = started()
    cluster.fence_devices.fails = True
    lose(cluster, "alpha")
    agent = Agent(cluster, "alpha")
    assert agent.poll(3) != "OK"
    boot(cluster, "alpha")
    cluster.fence_devices.fails = False
    assert "has come back without locks" in agent.poll(MEMBER_GRACE + 10, 5)
    cluster.node("alpha").leave()
    assert "has come back without locks" in agent.poll(10)
    assert cluster.fence_devices.switched == []


@pytest.mark.tier("all")
def test_member_that_may_hold_locks_is_fenced_once_after_the_grace_period():
    cluster = started()
    agent = Agent(cluster, "alpha")
    assert "to restart dlm_controld" in agent.poll(MEMBER_GRACE - 6, 3)
    assert cluster.fence_devices.switched == []
    assert agent.poll(20) == "OK"
    assert not cluster.node("alpha").powered
    cluster.pass_time(5)
    assert cluster.fence_devices.switched == [("alpha", "off")]


@pytest.mark.tier("all")
def test_two_members_that_ask_about_each_other_leave_a_survivor():
    cluster = started(nodes=2)
    agents = {"alpha": Agent(cluster, "beta", "alpha"), "beta": Agent(cluster, "alpha", "beta")}
    cluster.pass_time(MEMBER_GRACE - 2)
    for _ in range(30):
        answers = [agent.ask() for name, agent in agents.items() if cluster.node(name).powered]
        cluster.pass_time(0.5)
    assert answers == ["OK"]
    assert cluster.fence_devices.switched == [("beta", "off")]


@pytest.mark.tier("all")
def test_release_by_a_watchdog_is_no_proof_so_the_agent_has_the_node_fenced():
    cluster = started({**FENCE, **WATCHDOG})
    cluster.fence_devices.fails = True
    lose(cluster, "alpha")
    agent = Agent(cluster, "alpha")
    assert agent.poll(25) == "waiting for fencing of alpha"
    assert not cluster.engine("beta").table.nodes[1].ready
    cluster.fence_devices.fails = False
    assert agent.poll(15) == "OK"
    assert cluster.fence_devices.switched == [("alpha", "off")]


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        (FENCE, "the maintenance of alpha"),
        (levels("disk"), "fencing does not power off alpha"),
        ({"amf.fence_required": text("no")}, "alpha has no fence device"),
    ],
    ids=["maintenance", "storage fencing", "no fencing"],
)
def test_only_an_operator_ends_the_wait(keys, reason):
    cluster = started(keys)
    if keys is FENCE:
        assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
        cluster.pass_time(1)
    cluster.partition([1], [2, 3])
    cluster.settle([2, 3])
    agent = Agent(cluster, "alpha")
    assert reason in agent.poll(45)  # This outlasts alpha's lease and stop timeouts.
    assert Agent(cluster, "beta", "alpha").ask() == "waiting for quorum"
    assert cluster.node("alpha").powered
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert agent.poll(2) == "OK"


@pytest.mark.parametrize("nodes", [2, 3])
def test_wait_without_a_fence_device_names_the_operator_at_once(nodes):
    cluster = started({"amf.fence_required": text("no")}, nodes)
    lose(cluster, "alpha")
    agent = Agent(cluster, "alpha")
    answer = agent.poll(0.5)
    assert answer.startswith("waiting for an operator, because alpha has no fence device")
    assert "aisctl node confirm-off alpha" in answer
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert agent.poll(2) == "OK"


def test_malformed_requests_are_refused():
    cluster = started()
    for target, time in [("2", ""), ("2", "-1"), ("2", "9" * 250), ("2", "²"), ("1", "5"), ("9", "5")]:
        assert cluster.order(Operation.ENSURE_OFF, target, time).startswith(("the time", "there is no other"))
    assert cluster.fence_devices.switched == []


@pytest.mark.tier("all")
@pytest.mark.parametrize("how", ["standby", "stop", "restart", "stop in maintenance"])
def test_file_system_is_unmounted_before_dlm_stops_and_nothing_is_fenced(how):
    cluster = started()
    alpha, since = cluster.node("alpha"), cluster.now
    if how == "stop in maintenance":
        assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
        cluster.pass_time(1)
    if how == "standby":
        assert cluster.order(Operation.LOCK, "alpha") == "OK"
    else:
        alpha.machine.is_restarting = how == "restart"
        alpha.leave()
    cluster.pass_time(10)
    stopped = [(one.incarnation[0], one.content[0].partition(",")[0]) for one in events(cluster, since)]
    assert stopped == [(1, f"safComp={step}") for step in ("mount", "LVM-activate", "dlm")]
    assert cluster.fence_devices.switched == []


def test_check_of_a_cluster_file_system_does_not_touch_it():
    cluster = started(nodes=2)
    unit = next(one for one in cluster.engine().local.neighbours.units.values() if one.group.label == "files")
    mount = unit.components[-1]
    command = unit.drivers[mount.kind].check_command(mount, mount.check)
    assert command.argv == ("findmnt", "--types", "gfs2", "--source", "/dev/shared/files")
