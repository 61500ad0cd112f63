"""A node that may be booting gets `amf.boot_time` to join before it is fenced."""

import re
from dataclasses import replace

import pytest

from aisexec.icmap import text, u32
from aisexec.services.base.service import AnomalyError
from aisexec.services.fencing import messages
from aisexec.services.fencing.boot_polls import BOOT_POLL_INTERVAL
from aisexec.totem.settings import Settings
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import NodeState
from aisexec_tools.sim.cluster.boots import boot
from aisexec_tools.sim.plans.world import TAKEOVER, TIMEOUTS
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import WEB

SETTINGS = Settings(**{**TIMEOUTS, "seqno_unchanged_const": 3})
BOOT_TIME = 40
NEVER = 10_000
FENCED = [("gamma", "off")]
GAPS_MS = [0, *(half / 2 for half in range(20, 40)), *range(20, 100, 15)]
"""These put a second shutdown before, into and after the membership change that the first one causes."""


def new_cluster(boot_time=BOOT_TIME, nodes=3):
    keys = {"amf.fence": text("fence_ipmilan username=admin")}
    if boot_time is not None:
        keys["amf.boot_time"] = u32(1000 * boot_time)
    for place in range(nodes):
        keys[f"nodelist.node.{place}.nodeid"] = u32(place + 1)
        keys[f"nodelist.node.{place}.fence"] = text(f"ip=192.0.2.10{place}")
    return Failover(WEB, nodes, keys, SETTINGS)


def running(boot_time=BOOT_TIME):
    cluster = new_cluster(boot_time).start()
    assert cluster.runs("web", "alpha")
    return cluster


def reboot(cluster, **seconds):
    """Shut the named nodes down together, and let each take its time to boot. Return the shutdown's time."""
    for name in seconds:
        cluster.node(name).leave()
    assert cluster.wait(lambda: not any(cluster.node(name).up for name in seconds), 20)
    for name, duration in seconds.items():
        cluster.node(name).power_off()
        boot(cluster.node(name), duration)
    return cluster.now


def waiting():
    """Return a new cluster that has waited for gamma for more than a lease."""
    cluster = new_cluster()
    reboot(cluster, alpha=0, beta=0, gamma=NEVER)
    assert not cluster.wait(lambda: cluster.fence_devices.switched or cluster.running("web"), TAKEOVER + 5)
    return cluster


def assert_is_fenced_at(cluster, time):
    assert cluster.wait(lambda: cluster.fence_devices.switched, time + 2 - cluster.now)
    assert cluster.now > time - 1
    assert cluster.wait(lambda: cluster.running("web"), 20)
    assert cluster.fence_devices.switched == FENCED


def assert_joins(cluster, within):
    assert cluster.wait(lambda: cluster.node("gamma").serving and cluster.running("web"), within)
    assert not cluster.wait(lambda: cluster.fence_devices.switched, TAKEOVER)


def gamma_in_status(cluster, at):
    return next(node for node in cluster.health(at).nodes if node.name == "gamma")


def test_slowest_of_three_rebooted_nodes_is_not_fenced():
    cluster = running(boot_time=None)
    reboot(cluster, alpha=5, beta=6, gamma=125)
    assert_joins(cluster, 135)


@pytest.mark.parametrize("restarts", [False, True])
def test_long_absence_uses_up_the_time_unless_the_remaining_daemon_restarts(restarts):
    cluster = running()
    off = BOOT_TIME + 5
    reboot(cluster, beta=off, gamma=off + 20)
    cluster.pass_time(BOOT_TIME)
    if restarts:
        cluster.node("alpha").leave()
        assert cluster.wait(lambda: not cluster.node("alpha").up, 4)
        cluster.node("alpha").start()
    cluster.pass_time(30)
    assert cluster.fence_devices.switched == ([] if restarts else FENCED)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("first", ["alpha", "beta"], ids=["the fencer reboots", "the fencer stays"])
def test_slower_of_two_rebooted_standbys_is_not_fenced(first):
    cluster = running()
    for name in (first, "gamma"):
        assert cluster.order(Operation.LOCK, name) == "OK"
    cluster.pass_time(BOOT_TIME)
    reboot(cluster, **{first: 5, "gamma": BOOT_TIME - 5})
    assert_joins(cluster, BOOT_TIME + 5)


def stop_together(first, second, *, gap_ms, nodes, latency=0.001):
    cluster = new_cluster(nodes=nodes)
    cluster.profile = replace(cluster.profile, latency=latency)
    cluster.start()
    assert cluster.runs("web", "alpha")
    cluster.node(first).leave()
    cluster.pass_time(gap_ms / 1000)
    cluster.node(second).leave()
    assert cluster.wait(lambda: not (cluster.node(first).up or cluster.node(second).up), 4)
    return cluster


@pytest.mark.tier("all")
@pytest.mark.parametrize(("first", "second"), [("delta", "epsilon"), ("epsilon", "delta")])
def test_majority_fences_neither_of_two_nodes_that_stop_together(first, second):
    for gap_ms in GAPS_MS:
        cluster = stop_together(first, second, gap_ms=gap_ms, nodes=5)
        cluster.pass_time(TAKEOVER + 1)
        assert cluster.fence_devices.switched == [], gap_ms
        states = [node.state for node in cluster.health().nodes if not node.is_member]
        assert states == [NodeState.OFF, NodeState.OFF], gap_ms


@pytest.mark.parametrize("gap_ms", [45, 60, 90])
def test_announced_node_is_not_fenced_if_the_synchronisation_takes_a_second(gap_ms):
    cluster = stop_together("epsilon", "delta", gap_ms=gap_ms, nodes=5, latency=0.015)
    assert not cluster.wait(lambda: cluster.fence_devices.switched, TAKEOVER + 3)


@pytest.mark.tier("all")
@pytest.mark.parametrize(("first", "second"), [("beta", "gamma"), ("gamma", "beta")])
def test_slower_of_two_nodes_that_stop_together_gets_its_time_to_boot(first, second):
    for gap_ms in GAPS_MS:
        cluster = stop_together(first, second, gap_ms=gap_ms, nodes=3)
        boot(cluster.node(first), 1)
        boot(cluster.node(second), BOOT_TIME)
        cluster.pass_time(2 * TAKEOVER + 2)
        assert cluster.fence_devices.switched == [], gap_ms


def test_time_for_an_unseen_node_counts_from_the_start_of_the_longest_running_member():
    cluster = new_cluster()
    began = reboot(cluster, alpha=15, beta=0, gamma=NEVER)
    assert_is_fenced_at(cluster, began + BOOT_TIME)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("interruption", ["none", "restart", "both restart", "crash", "power", "reload"])
def test_time_counts_from_a_shutdown_that_only_another_member_saw(interruption):
    cluster = running()
    cluster.pass_time(10)
    began = reboot(cluster, alpha=5, gamma=NEVER)
    cluster.pass_time(15)
    fencer = cluster.node("alpha")
    match interruption:
        case "restart":
            fencer.restart(0.5)
        case "both restart":
            fencer.restart(0.5)
            cluster.node("beta").restart(0.5)
        case "crash":
            fencer.end("crash")
            fencer.start()
        case "power":
            fencer.power_off()
            boot(fencer, 5)
        case "reload":
            cluster.reload(WEB)
    assert_is_fenced_at(cluster, began + BOOT_TIME)


@pytest.mark.parametrize("seconds", [20, 50])
def test_reload_changes_a_running_wait(seconds):
    cluster = waiting()
    for node in cluster.nodes.values():
        node.options = replace(node.options, keys={**node.options.keys, "amf.boot_time": u32(1000 * seconds)})
    cluster.reload(WEB)
    assert_is_fenced_at(cluster, seconds)


def test_node_that_only_another_member_saw_vanish_gets_one_lease():
    cluster = running()
    began = reboot(cluster, alpha=8)
    cluster.pass_time(1)
    cluster.node("gamma").end("crash")
    assert_is_fenced_at(cluster, began + 8 + TAKEOVER)


def test_earlier_shutdown_does_not_count_for_a_node_that_has_returned():
    cluster = running()
    reboot(cluster, gamma=1)
    assert_joins(cluster, 10)
    cluster.node("gamma").end("crash")
    cluster.node("beta").power_off()
    boot(cluster.node("beta"), 5)
    assert_is_fenced_at(cluster, cluster.now + 5 + TAKEOVER)


@pytest.mark.parametrize("case", ["no boot time", "off"])
def test_node_gets_exactly_one_lease(case):
    cluster = new_cluster(0 if case == "no boot time" else BOOT_TIME)
    began = reboot(cluster, alpha=0, beta=0, gamma=NEVER)
    if case == "off":
        cluster.node("gamma").power_off()
    assert_is_fenced_at(cluster, began + TAKEOVER)


def test_device_is_asked_until_it_reports_the_node_as_off():
    cluster = waiting()
    cluster.fence_devices.fails = True
    cluster.node("gamma").power_off()
    assert not cluster.wait(lambda: cluster.running("web"), 2 * BOOT_POLL_INTERVAL)
    cluster.fence_devices.fails = False
    assert cluster.wait(lambda: cluster.fence_devices.switched == FENCED, BOOT_POLL_INTERVAL + 1)


def test_report_of_a_device_that_is_slower_than_the_lease_ends_the_wait_on_all_members():
    cluster = new_cluster(boot_time=None)
    delay = cluster.fence_devices.delay = TAKEOVER + 2
    cluster.node("gamma").power_off()
    reboot(cluster, alpha=0, beta=0)
    cluster.pass_time(TAKEOVER + delay + 2)
    assert "waits for fencing of gamma" in gamma_in_status(cluster, "beta").reason
    assert cluster.runs("web", "alpha", within=2 * delay + 20)


@pytest.mark.parametrize("at", ["alpha", "beta"])
def test_dlm_ends_the_wait(at):
    cluster = waiting()
    fail_time = str(cluster.engine(at).context.wall_time // 10**9)
    assert cluster.order(Operation.ENSURE_OFF, "3", fail_time, at=at) == "waiting for fencing of gamma"
    assert_is_fenced_at(cluster, cluster.now)


@pytest.mark.parametrize("at", ["alpha", "beta"])
def test_status_names_the_time_left_and_the_command_that_ends_the_wait(at):
    cluster = waiting()
    gamma = gamma_in_status(cluster, at)
    seconds = re.search(r"gamma to boot, or else its fencing in ([\d.]+) s", gamma.reason)[1]
    assert float(seconds) == pytest.approx(BOOT_TIME - cluster.now, abs=0.5)
    assert "if it is not booting, run: aisctl node fence gamma" in gamma.advice.text
    assert "gamma to boot" in " ".join(cluster.why("web", at))
    assert cluster.order(Operation.FENCE, "gamma", at=at) == "OK"
    assert_is_fenced_at(cluster, cluster.now)


def test_advice_that_replaces_a_fence_covers_all_nodes_that_wait_for_one():
    cluster = new_cluster(nodes=5)
    reboot(cluster, alpha=0, beta=0, gamma=0, delta=NEVER, epsilon=NEVER)
    cluster.pass_time(TAKEOVER + 5)
    (web,) = cluster.health().services
    assert "aisctl node confirm-off delta; aisctl node confirm-off epsilon" in web.advice.text


@pytest.mark.parametrize("age", [-1, 10**400, "1"], ids=["negative", "huge", "text"])
def test_malformed_report_is_refused(age):
    with pytest.raises(AnomalyError):
        messages.decode_boot_report(messages.encode(messages.BootReport(1, 0, ((3, age),))))
