"""Each waiting state names its cause on every node, and has a step that is accepted and ends the wait."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import text
from aisexec.services.fencing.device_tests import RETEST_INTERVAL, TEST_INTERVAL
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.layouts.calls import RESPONSE_HEADER
from aisexec_ipc.layouts.votequorum import SERVICE_NAME, SETEXPECTED_REQUEST, VotequorumRequest
from aisexec_ipc.status.advice import (
    WAIT,
    Act,
    Advice,
    Condition,
    Fact,
    Step,
    act,
    bring_back,
    confirm_off,
    power_off,
    repair_fence,
)
from aisexec_ipc.status.health import LOCKS_WAIT, Health, NodeState, Release
from aisexec_tools.common.health import takeover_delay
from tests.harness.failover import NAMES, Failover, described
from tests.harness.shared.sim.amf_disks import FILES
from tests.harness.shared.sim.clusters import three, two
from tests.harness.shared.sim.configurations import TWO, WEB
from tests.harness.shared.sim.fencing import AGENT, levels
from tests.harness.simulated import Client

GAMMAS_DEVICE = "192.0.2.102"


class Tool(Client):
    def event(self, event):
        """Ignore the notification about the expected votes."""


def node(cluster, name, at="alpha"):
    return next(one for one in cluster.health(at).nodes if one.name == name)


def all_steps(health):
    subjects = (*health.problems, *health.services, *health.nodes, health.durable)
    return [step for one in subjects for step in one.advice.steps]


def take(cluster, steps, at="alpha"):
    """Run the commands among some steps, and assert that the daemon accepts them."""
    for step in (one for one in steps if one.act is Act.RUN):
        if step.argv[:3] == ("aisctl", "node", "confirm-off"):
            assert step.argv[3] in [one.name for one in cluster.health(at).nodes], "aisctl looks it up there"
            assert cluster.order(Operation.GONE, step.argv[3], at=step.nodes[0] if step.nodes else at) == "OK"
        else:
            assert step.argv[:2] == ("corosync-quorumtool", "-e")
            layout, program = SETEXPECTED_REQUEST, cluster.admit(cluster.node(at), 4001, SERVICE_NAME, Tool)
            answer = program.call(
                layout.struct.pack(VotequorumRequest.SETEXPECTED, layout.size, int(step.argv[2]))
            )
            assert RESPONSE_HEADER.unpack(answer).error == CsError.OK
            program.exit()
    cluster.pass_time(1)


def test_locks_that_wait_are_a_problem_of_a_cluster_without_services():
    cluster = Failover(WEB, 2, quorum=TWO)
    for one in cluster.nodes.values():
        one.options = replace(one.options, amf=ExecutiveOptions().amf)
    cluster.start()
    cluster.node("beta").power_off()
    cluster.pass_time(20)
    (problem,) = cluster.health().lock_problems
    assert problem.summary == LOCKS_WAIT
    assert problem.reason == "No free lock is granted: waiting for 2 to rejoin."
    assert problem.advice == bring_back("2") | confirm_off("2")
    take(cluster, problem.advice.alternatives[-1])
    assert not cluster.health().problems


def test_lease_is_a_wait_that_needs_no_operator():
    cluster = three({})
    cluster.node("gamma").power_off()
    assert cluster.wait(
        lambda: cluster.engine().table.may_assign and 3 not in cluster.engine().table.present, 10
    )
    (problem,) = cluster.health().problems
    assert "waiting for the lease of gamma to expire" in problem.reason
    assert problem.advice == WAIT
    cluster.pass_time(10)
    assert not cluster.health().problems


def test_server_that_starts_alone_is_told_to_confirm():
    cluster = Failover(WEB, 2, quorum=TWO)
    cluster.node("alpha").start()
    cluster.pass_time(10)
    (problem,) = cluster.health().problems
    assert problem.advice == bring_back("beta") | confirm_off("beta")
    take(cluster, problem.advice.alternatives[-1])
    assert cluster.runs("web", "alpha", within=60)


def test_node_without_a_majority_is_given_its_votes_and_no_command_that_needs_quorum():
    cluster = three({})
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    for name in ("beta", "gamma"):
        cluster.node(name).power_off()
    cluster.pass_time(20)
    health = cluster.health()
    (command,) = (one for one in all_steps(health) if one.act is Act.RUN)
    assert command.argv == ("corosync-quorumtool", "-e", "1")
    assert (command.requires, command.may_lose_data) == ((Condition(Fact.GONE, ("beta", "gamma")),), True)
    assert health.problems[0].advice == bring_back("beta", "gamma") | Advice.of(command)
    take(cluster, [command])
    assert cluster.health().quorate


@pytest.mark.parametrize("count", [2, 3])
def test_removed_nodes_are_listed_while_they_are_awaited_and_are_not_to_be_brought_back(count):
    cluster = two({}) if count == 2 else three({})
    for name in NAMES[:count]:
        cluster.node(name).power_off()
    alpha = cluster.node("alpha")
    quorum = replace(alpha.options.quorum, expected_votes=1, two_node=False, wait_for_all=False)
    alpha.options = replace(alpha.options, addresses={1: "192.0.2.1"}, quorum=quorum, amf=described(WEB, 1))
    alpha.start()
    cluster.pass_time(30)
    health, removed = cluster.health(), ["2", "3"][: count - 1]
    assert [one.name for one in health.nodes if "removed from the nodelist" in one.reason] == removed
    assert not [one for one in all_steps(health) if one.act in (Act.BRING_BACK, Act.START)]
    assert health.problems[0].advice == power_off(*removed)
    take(cluster, health.problems[0].advice.steps)
    assert cluster.runs("web", "alpha", within=60)
    assert [one.name for one in cluster.health().nodes] == ["alpha"]


def test_what_if_promises_no_failover_with_a_broken_fence_device():
    cluster = two(AGENT)
    assert takeover_delay(cluster.what_if("alpha")[0]).endswith("+ fencing")
    cluster.fence_devices.fails = True
    cluster.pass_time(TEST_INTERVAL + 15)
    (row,) = cluster.what_if("alpha")
    assert row.note == "nobody until alpha is confirmed off, because it cannot be fenced; then beta"
    assert (row.nodeid, row.presence, takeover_delay(row)) == (0, Release.OPERATOR, "")
    cluster.node("alpha").power_off()
    assert not cluster.runs("web", "beta", within=30)
    repair = Advice.of(act(Act.REPAIR_FENCE, "alpha"))
    advice = cluster.health("beta").services[0].advice
    assert advice.alternatives == (bring_back("alpha") | repair | confirm_off("alpha")).alternatives
    cluster.fence_devices.fails = False
    assert cluster.runs("web", "beta", within=60)


def test_status_warns_that_a_node_which_has_left_could_not_be_fenced_again():
    cluster = three(AGENT)
    cluster.node("gamma").leave()
    cluster.pass_time(15)
    assert node(cluster, "gamma").reason == "It has left cleanly."
    cluster.fence_devices.unreachable = {GAMMAS_DEVICE}
    cluster.pass_time(TEST_INTERVAL + 15)
    for name in ("alpha", "beta"):
        gamma, health = node(cluster, "gamma", name), cluster.health(name)
        assert (health.state, gamma.state) == (Health.DEGRADED, NodeState.OFF)
        assert "gamma: cannot be fenced" in health.summary
        assert "services wait until it is fenced again, but it cannot be fenced" in gamma.reason
        start = Step(Act.START, ("gamma",), subject="UDP port 5405 of 192.0.2.3")
        assert gamma.advice == Advice.of(start) | repair_fence("gamma")
    assert "nobody until gamma returns or is confirmed off" in cluster.what_if("beta")[0].note
    cluster.node("beta").power_off()
    cluster.pass_time(30)
    cluster.node("beta").start()
    cluster.pass_time(60)
    assert cluster.running("web") == []
    take(cluster, cluster.health().services[0].advice.alternatives[-1])
    assert cluster.wait(lambda: cluster.running("web"), 30)


def test_absent_node_that_is_powered_off_passes_the_test_of_its_device():
    cluster = three(AGENT)
    cluster.fence_devices.unreachable = {GAMMAS_DEVICE}
    cluster.node("gamma").power_off()
    cluster.pass_time(10)
    assert cluster.order(Operation.GONE, "gamma") == "OK"
    cluster.pass_time(15)
    assert node(cluster, "gamma").lacks_fence
    cluster.fence_devices.unreachable = set()
    cluster.pass_time(RETEST_INTERVAL + 1)
    assert not node(cluster, "gamma").lacks_fence


@pytest.mark.tier("all")
@pytest.mark.parametrize("way", ["repair", "power off"])
def test_rejoined_node_that_cannot_free_its_disk_is_named_on_every_node(way):
    cluster = Failover(FILES + WEB).start()
    assert cluster.runs("files", "alpha")
    cluster.node("alpha").guard.inject("busy", "files", 120)
    cluster.partition([1], [2, 3])
    cluster.pass_time(60)
    cluster.heal()
    cluster.pass_time(20)
    for name in NAMES[:3]:
        health = cluster.health(name)
        assert "alpha: cannot stop a service" in health.summary
        files = next(one for one in health.services if one.name == "files")
        assert "mount cannot be stopped: /srv is used by bash" in files.reason
        assert cluster.running("web") == ["beta"]
        for one in (*health.problems, files):
            assert "alpha to stop a service" in one.reason
            assert one.advice.alternatives[0] == (act(Act.REMOVE_CAUSE, "alpha"),)
    if way == "power off":
        steps = cluster.health("alpha").problems[0].advice.alternatives[1]
        cluster.node("alpha").power_off()
        cluster.pass_time(5)
        take(cluster, steps, at="gamma")
    assert cluster.wait(lambda: cluster.running("files"), 60)


def test_spare_that_cannot_unfence_itself_is_no_failover_target():
    names = ("alpha", "beta ip=broken", "gamma")
    own = {f"amf.fence_device.5.node.{place}": text(name) for place, name in enumerate(names)}
    cluster = Failover(WEB.replace("}", " nodes = alpha beta\n}"), 3, levels("disk") | own)
    cluster.fence_devices.unreachable = {"broken"}
    assert cluster.start().runs("web", "alpha")
    cluster.pass_time(2)
    for name in NAMES[:3]:
        (web,) = cluster.health(name).services
        assert web.state is Health.DEGRADED
        assert web.reason.startswith("It has no failover target (beta: the node is not unfenced")
    assert cluster.health("beta").problems[0].advice == Advice.of(act(Act.REPAIR_FENCE, "beta"))


def test_what_if_promises_no_fence_if_only_the_lost_node_knows_the_devices():
    cluster = Failover(WEB, 2, quorum=TWO)
    alpha = cluster.node("alpha")
    alpha.options = replace(alpha.options, keys={**alpha.options.keys, **AGENT})
    assert cluster.start().runs("web", "alpha")
    assert cluster.what_if("alpha")[0].presence == Release.OPERATOR


def test_durable_state_is_not_given_up_while_a_confirmation_would_resume_it():
    cluster = Failover(WEB, 2, {"ckpt.durable": text("*")}, quorum=TWO).start()
    cluster.pass_time(2)
    cluster.node("beta").power_off()
    cluster.pass_time(20)
    durable = cluster.health().durable
    assert (durable.state, durable.advice) == (Health.FAILED, bring_back("beta") | confirm_off("beta"))
    take(cluster, durable.advice.alternatives[-1])
    assert cluster.health().durable.state is Health.HEALTHY


def test_node_that_boots_alone_says_that_its_peer_may_be_running():
    cluster = Failover(WEB, 2, quorum=TWO)
    node = cluster.node("alpha")
    node.options = replace(node.options, names={1: "alpha", 2: "beta"})
    node.start()
    cluster.settle([1])
    assert cluster.wait(lambda: cluster.health().problems, 10)
    assert cluster.health().problems[0].reason == (
        "This node has no quorum until beta has joined or is confirmed off, because it cannot know whether"
        " beta is running services."
    )
