"""The tests of fence devices, the history of fence actions, and what the status says of an absent node."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from aisexec.icmap import text, u32
from aisexec.services.base.machine import NoMachine
from aisexec.services.base.service import AnomalyError
from aisexec.services.fencing import messages
from aisexec.services.fencing.device_tests import RETEST_INTERVAL, TEST_COMPONENT, TEST_INTERVAL
from aisexec.services.fencing.fence_topology import TEST_REQUEST_KEY
from aisexec.services.fencing.history import FenceHistory
from aisexec.services.fencing.messages import FENCE_HISTORY_MAX, Action, Failure, Report
from aisexec_ipc.layouts.amf import AmfRequest, Entity, Operation
from aisexec_ipc.status.health import Health, NodeState
from aisexec_tools.sim.cluster import fence_devices
from aisexec_tools.sim.cluster.fence_devices import FENCE_COMPONENTS, HANGS
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.alerts import sent, started
from tests.harness.shared.sim.clusters import three, two
from tests.harness.shared.sim.configurations import FENCE, TWO, WEB
from tests.harness.shared.sim.fencing import AGENT, levels
from tests.harness.shared.sim.records import events

SOON = 12.0
"""Seconds in which the first tests have failed twice."""


def fence_test(cluster, name):
    """Do to the daemon what `aisctl node fence-test` does."""
    cluster.node(name).executive.map.set(TEST_REQUEST_KEY, u32(round(1000 * cluster.now)))
    cluster.node(name).carry_out()


def states(cluster):
    return {cluster.health(name).services[0].state for name in NAMES[: cluster.count]}


def node(cluster, name, at):
    return next(one for one in cluster.health(at).nodes if one.name == name)


def history(cluster, at, entity=""):
    rows = cluster.rows(AmfRequest.HISTORY, entity, at)
    return [f"{row.of} {row.note}" for row in reversed(rows) if row.entity is Entity.NODE]


def watch_commands(cluster):
    """Return the list that gets the caller, the node and the action of each command for a device."""
    calls, switch = [], cluster.fence_devices.switch

    def watched(command, caller):
        calls.append((NAMES[caller - 1], *fence_devices.Action.of(command)[1:3]))
        return switch(command, caller)

    cluster.fence_devices.switch = watched
    return calls


def commands(cluster):
    """Return the components of the fence commands that are running on any node."""
    names = (one.component for node in cluster.nodes.values() for one in node.guard.kernel.processes)
    return [name for name in names if name.startswith(FENCE_COMPONENTS)]


def is_testing(cluster):
    return any(name.startswith(TEST_COMPONENT) for name in commands(cluster))


def test_broken_device_degrades_the_service_on_every_node_until_it_is_repaired():
    cluster = two(AGENT)
    cluster.pass_time(SOON)
    assert states(cluster) == {Health.HEALTHY}
    cluster.fence_devices.fails, since = True, cluster.now
    cluster.pass_time(TEST_INTERVAL + 5)
    assert states(cluster) == {Health.DEGRADED}
    assert cluster.health().services[0].reason == (
        "It cannot fail over safely, because alpha cannot be fenced:"
        " on beta, fence_ipmilan exited with status 1."
    )
    assert sum("The fence test for alpha failed" in line for line in cluster.log(2)) == 1
    cluster.fence_devices.fails = False
    cluster.pass_time(RETEST_INTERVAL + 1)
    assert [cluster.health(name).summary for name in ("alpha", "beta")] == ["healthy"] * 2
    assert not cluster.fence_devices.switched
    assert not events(cluster, since)


def test_each_device_is_tested_by_the_node_that_would_use_it_and_again_after_a_reload():
    cluster = three(AGENT)
    calls = watch_commands(cluster)
    expected = [("alpha", "beta", "status"), ("alpha", "gamma", "status"), ("beta", "alpha", "status")]
    cluster.pass_time(SOON)
    assert sorted(calls) == expected
    cluster.reload(WEB)
    cluster.pass_time(SOON)
    assert sorted(calls[3:]) == expected
    cluster.node("alpha").leave()
    cluster.pass_time(SOON)
    assert [one[:2] for one in sorted(calls[6:])] == [("beta", "alpha"), ("beta", "gamma"), ("gamma", "beta")]


@pytest.mark.parametrize(
    ("written", "broken", "is_degraded"),
    [
        ("board, pdu_a + pdu_b", {"board"}, False),
        ("board, pdu_a + pdu_b", {"board", "b"}, True),
        ("crash, board", {"board"}, True),
        ("board, disk", {"board"}, True),
    ],
)
def test_one_level_that_can_power_the_peer_off_is_enough(written, broken, is_degraded):
    cluster = two(levels(written))
    cluster.fence_devices.unreachable = broken
    cluster.pass_time(SOON + 2)
    assert states(cluster) == {Health.DEGRADED if is_degraded else Health.HEALTHY}
    assert "on beta, board (fence_ipmilan) exited with status 1" in node(cluster, "alpha", "alpha").reason
    assert not cluster.fence_devices.switched


def test_takeover_by_time_needs_no_device():
    cluster = three(AGENT, **{"amf.fence_required": text("no")})
    cluster.fence_devices.fails = True
    cluster.pass_time(SOON)
    assert cluster.health("gamma").summary == "healthy"
    assert node(cluster, "alpha", "gamma").reason.startswith("It cannot be fenced")


def test_broken_device_of_the_standby_degrades_only_the_cluster_and_is_alerted():
    cluster = started(nodes=2, keys=AGENT, quorum=TWO)
    cluster.fence_devices.unreachable = {"192.0.2.101"}
    fence_test(cluster, "alpha")
    cluster.pass_time(SOON)
    health = cluster.health("beta")
    assert (health.state, health.summary) == (Health.DEGRADED, "beta: cannot be fenced")
    cluster.fence_devices.unreachable = set()
    cluster.pass_time(RETEST_INTERVAL + 3)
    assert sent(cluster) == [("alpha", "fencing_broken", "beta"), ("alpha", "fencing_recovered", "beta")]


def test_device_does_not_count_as_repaired_while_no_member_has_tested_it():
    conf = "alert a {\n run = /bin/page\n events = fencing\n}\n" + WEB
    cluster = started(conf, nodes=2, keys=AGENT, quorum=TWO)
    cluster.fence_devices.unreachable = {"192.0.2.100"}
    cluster.pass_time(SOON)
    cluster.node("beta").leave()
    cluster.pass_time(5)
    cluster.node("beta").start()
    cluster.pass_time(SOON)
    assert sent(cluster, "a") == [("alpha", "fencing_broken", "alpha")]


def test_fence_test_makes_its_node_test_all_devices_and_the_others_theirs():
    cluster = three(AGENT)
    cluster.pass_time(SOON)
    cluster.fence_devices.fails = True
    fence_test(cluster, "gamma")
    cluster.pass_time(SOON)
    assert states(cluster) == {Health.DEGRADED}
    assert "on gamma, fence_ipmilan exited" in node(cluster, "beta", "alpha").reason
    cluster.fence_devices.fails = False
    fence_test(cluster, "alpha")
    cluster.pass_time(8)
    assert {one.reason for one in cluster.health().nodes} == {""}


def test_single_failure_is_not_reported_and_a_custom_command_is_never_run():
    cluster, custom = two(AGENT), two(FENCE)
    calls, custom_calls = watch_commands(cluster), watch_commands(custom)
    cluster.fence_devices.fails = True
    assert cluster.wait(lambda: calls, SOON)
    cluster.fence_devices.fails = False
    cluster.pass_time(SOON)
    custom.pass_time(SOON)
    assert not any("fence test" in line for line in cluster.log(1))
    assert not custom_calls


@pytest.mark.parametrize("cause", ["lost", "request"])
def test_hanging_tests_end_before_a_node_is_fenced(cause):
    cluster = three(AGENT)
    cluster.fence_devices.delay = HANGS
    assert cluster.wait(lambda: len(commands(cluster)) == 2, SOON)
    cluster.fence_devices.delay = 5.0
    if cause == "lost":
        cluster.partition([1, 2], [3])
    else:
        assert cluster.order(Operation.FENCE, "beta", at="gamma") == "OK"
    assert cluster.wait(lambda: any(name.startswith("fence=") for name in commands(cluster)), 3.0)
    assert cluster.wait(lambda: not is_testing(cluster), 0.05)
    assert not cluster.wait(lambda: is_testing(cluster), 9.5)
    assert cluster.fence_devices.switched == [("gamma" if cause == "lost" else "beta", "off")]
    assert cluster.wait(lambda: is_testing(cluster), 2 * SOON)


def test_device_that_has_failed_its_test_is_still_used():
    cluster = two(AGENT)
    cluster.fence_devices.fails = True
    cluster.pass_time(SOON)
    assert states(cluster) == {Health.DEGRADED}
    cluster.fence_devices.fails = False
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta", within=3.0)


def test_node_that_joins_learns_the_failures_the_history_and_the_departures():
    cluster = Failover(WEB, 5, levels("board")).start()
    assert cluster.runs("web", "alpha")
    cluster.node("epsilon").leave()
    cluster.pass_time(2)
    cluster.node("delta").power_off()
    cluster.pass_time(3)
    cluster.fence_devices.fails = True
    fence_test(cluster, "beta")
    cluster.pass_time(6)
    assert node(cluster, "epsilon", "gamma").reason == "It has left cleanly."
    cluster.node("epsilon").start()
    cluster.pass_time(1.5)
    assert cluster.health("epsilon").services[0].state is Health.DEGRADED
    assert node(cluster, "delta", "epsilon").reason == "It has been fenced."
    fenced = ["delta fenced by alpha (node lost): powered off with board (fence_ipmilan)"]
    assert history(cluster, "epsilon") == history(cluster, "beta", "delta") == fenced
    assert history(cluster, "beta", "gamma") == history(cluster, "beta", "web") == []


def test_history_has_the_first_failure_and_the_operators_word():
    cluster = three(AGENT)
    cluster.fence_devices.fails = True
    cluster.node("alpha").power_off()
    cluster.pass_time(10)
    assert cluster.order(Operation.GONE, "alpha", at="gamma") == "OK"
    assert cluster.runs("web", "beta")
    assert history(cluster, "beta") == [
        "alpha could not be fenced by beta (node lost): fence_ipmilan exited with status 1",
        "alpha confirmed off by an operator on gamma",
    ]
    assert node(cluster, "alpha", "beta").reason == "An operator has confirmed that it is off."
    cluster.node("alpha").power_on()
    cluster.settle(cluster.nodes)
    cluster.pass_time(1)
    cluster.node("alpha").leave()
    cluster.pass_time(2)
    assert node(cluster, "alpha", "beta").reason == "It has left cleanly."


def test_node_that_has_never_joined_is_named_as_such_until_it_is_confirmed_off():
    cluster = Failover(WEB, 2, quorum=TWO)
    cluster.node("alpha").start()
    cluster.pass_time(3)
    assert node(cluster, "beta", "alpha").reason.startswith("It has not joined since this node's daemon")
    assert cluster.order(Operation.GONE, "beta") == "OK"
    assert cluster.runs("web", "alpha")
    beta = node(cluster, "beta", "alpha")
    assert beta.state is NodeState.OFF
    assert beta.reason == (
        "An operator has confirmed that it is off. If the other nodes lose quorum or restart, services wait"
        " until it returns or is confirmed off."
    )


def test_history_keeps_the_newest_actions_whatever_their_order():
    context = SimpleNamespace(machine=NoMachine())
    actions, kept = [Action(time, 1, "alpha", "fenced") for time in range(150)], FenceHistory(context)
    kept.add(actions[75:], is_shared=True)
    kept.add(actions[:80], is_shared=False)
    assert kept.actions == actions[-FENCE_HISTORY_MAX:]
    assert kept.unshared == set(actions[-FENCE_HISTORY_MAX:80])
    restarted = FenceHistory(context)
    restarted.load()
    assert restarted.actions == kept.actions


@pytest.mark.parametrize(
    "report",
    [
        Report(failures=(Failure(1, "board", "two\nlines"),)),
        Report(actions=(Action(2**63, 1, "alpha", "fenced"),)),
        Report(departures=((1, 9),)),
        Report(is_fencing=10**400),
    ],
)
def test_malformed_report_is_an_anomaly(report):
    with pytest.raises(AnomalyError):
        messages.decode(messages.encode(report))
