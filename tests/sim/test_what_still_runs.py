"""Services that outlive their definition or their daemon: slow stops, stuck strays, returns to corosync."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.cluster import NOTHING
from aisexec.config.types.quorum import QuorumOptions
from aisexec.services.ledger.engine import Ledger
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Notified
from tests.harness import failover
from tests.harness.failover import Failover, described
from tests.harness.shared.sim.clusters import started
from tests.harness.shared.sim.configurations import VM_AGENT, VM_PROGRAM, one_step

UNIT = "unit = db.service"
PAIR = {"nodes": 2, "quorum": QuorumOptions(two_node=True)}


def restart(cluster):
    alpha = cluster.node("alpha")
    alpha.end("crash")
    cluster.pass_time(0.2)
    alpha.start()
    cluster.pass_time(1.5)


def prevent_stop(cluster, name, seconds):
    for fault in ("stuck", "wedged"):
        cluster.node("alpha").guard.inject(fault, name, seconds)


def ledger_on_beta(cluster):
    return cluster.node("beta").executive.services[Ledger.id]


def recorded_stop(cluster):
    """Return the seconds and the digest of alpha's stop times, as beta knows them."""
    times = ledger_on_beta(cluster).facts.times[1]
    return times.stop_ms / 1000, times.digest


@pytest.mark.parametrize(
    ("new", "restarts"),
    [
        pytest.param(one_step("vm", VM_PROGRAM), False, id="replaced"),
        pytest.param(one_step("vm", VM_PROGRAM), True, id="replaced, restart"),
        pytest.param(one_step("vm", VM_AGENT.replace("15s", "2s")), True, id="shorter, restart"),
        pytest.param(one_step("vm", VM_AGENT, "beta gamma"), False, id="moved"),
    ],
)
def test_stop_time_is_lowered_when_the_old_component_has_stopped_and_no_sooner(new, restarts):
    cluster = started(one_step("vm", VM_AGENT) + one_step("web", VM_PROGRAM))
    prevent_stop(cluster, "vm", 35)
    cluster.reload(new + one_step("web", VM_PROGRAM))
    if restarts:
        restart(cluster)
    cluster.pass_time(32)
    assert recorded_stop(cluster) == (15, 0)
    assert cluster.wait(lambda: recorded_stop(cluster)[0] <= 2 and recorded_stop(cluster)[1], 30)


def test_service_does_not_move_while_its_removed_step_is_an_orphan():
    kept = "address = 192.0.2.50/24"
    cluster = started(one_step("vm", f"{kept}\n {VM_AGENT}") + one_step("db", VM_AGENT, "alpha beta"))
    prevent_stop(cluster, "vm", 1000)
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    prevent_stop(cluster, "db", 1000)
    cluster.reload(one_step("vm", kept) + one_step("db", VM_AGENT, "beta"))
    restart(cluster)
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha", at="beta") == "OK"
    assert cluster.order(Operation.SI_SWAP, "vm", "beta", at="beta") == "OK"
    cluster.pass_time(8)
    events = (one for one in cluster.history.records if isinstance(one, Notified) and one.event == "runs")
    assert {one.incarnation[0] for one in events if one.content[0].endswith("=vm")} == {1}
    assert cluster.running("vm", "VirtualDomain") == ["alpha"]


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    "new",
    [one_step("db", UNIT, "alpha"), one_step("db2", UNIT), one_step("db", VM_PROGRAM, "alpha beta gamma")],
    ids=["moved", "renamed", "replaced"],
)
def test_reload_does_not_forget_a_stray_that_cannot_be_stopped(new):
    cluster = Failover(one_step("db", UNIT) + one_step("web", VM_PROGRAM))
    systemds = [cluster.node(name).guard.kernel.systemd for name in ("beta", "gamma")]
    strays = [one.start_at_boot("db.service", can_stop=False) for one in systemds]
    cluster.start().pass_time(8)
    before = len(cluster.history.records)

    def has_started():
        events = (one for one in cluster.history.records[before:] if isinstance(one, Notified))
        return any(one.event == "runs" and "safApp=db" in one.content[0] for one in events)

    cluster.reload(new + one_step("web", VM_PROGRAM))
    cluster.pass_time(8)
    restart(cluster)  # a new ring makes the nodes compare the table with what they run
    cluster.pass_time(5)
    assert not has_started()
    for unit in strays:
        unit.can_stop = True
    assert cluster.wait(has_started, 20)


@pytest.mark.parametrize("more", [{}, PAIR], ids=["three", "two_node"])
def test_clean_return_to_corosync_blocks_nothing(more):
    cluster = started(one_step("vm", VM_PROGRAM), **more)
    alpha, beta = cluster.node("alpha"), cluster.node("beta")
    alpha.leave()
    assert cluster.runs("vm", "beta")
    assert cluster.wait(lambda: not alpha.up, 10)
    alpha.is_corosync = True
    alpha.start()
    cluster.pass_time(3)
    assert "corosync" not in " ".join(cluster.why("vm", at="beta"))
    beta.leave()
    assert cluster.wait(lambda: not beta.up, 10)
    beta.start()
    cluster.pass_time(5)
    assert cluster.wait(lambda: cluster.running("vm"), 30)


def crash_during_slow_stop(text, new):
    """Let alpha's daemon crash, and reload the others while its guard is still stopping `vm`."""
    cluster = started(text)
    for fault in ("slow", "stuck"):
        cluster.node("alpha").guard.inject(fault, "vm", 1000)
    cluster.node("alpha").end("crash")
    cluster.pass_time(1.5)
    cluster.reload(new, at="beta")
    return cluster


def assert_moves_only_after_stop(cluster):
    def hosts():
        return cluster.running("vm", "VirtualDomain")

    assert hosts() == ["alpha"]
    assert cluster.wait(lambda: hosts() != ["alpha"], 30)
    assert hosts() == []
    assert cluster.wait(hosts, 30)


def test_node_does_not_report_its_orphans_stopped_before_its_guard_has_reported():
    cluster = crash_during_slow_stop(one_step("vm", VM_AGENT), one_step("vm", VM_AGENT, "beta gamma"))
    cluster.pass_time(3.5)
    cluster.node("alpha").start()
    cluster.pass_time(1.5)
    cluster.partition([1], [2, 3])
    assert_moves_only_after_stop(cluster)


def test_claim_does_not_erase_an_orphan_that_still_runs():
    cluster = crash_during_slow_stop(one_step("vm", VM_AGENT), one_step("vm", VM_AGENT, "beta gamma"))
    cluster.node("alpha").start()
    cluster.pass_time(0.4)
    cluster.reload(one_step("vm", VM_AGENT, "beta alpha gamma"))
    assert not cluster.wait(lambda: cluster.running("vm", "VirtualDomain") != ["alpha"], 20)
    assert "waits for alpha to stop" in cluster.health("beta").services[0].reason
    cluster.partition([1], [2, 3])  # only the end of the lease ends the orphan
    assert_moves_only_after_stop(cluster)


@pytest.mark.tier("all")
def test_member_stays_a_suspect_although_no_service_is_defined(monkeypatch):
    cluster = started(one_step("vm", VM_AGENT))
    cluster.node("alpha").guard.inject("slow", "vm", 1000)
    cluster.node("alpha").end("crash")
    cluster.pass_time(1.5)
    monkeypatch.setattr(
        failover, "described", lambda text, count: described(text, count) if text else NOTHING
    )
    cluster.reload("", at="beta")
    cluster.pass_time(3)
    for name in ("beta", "gamma"):
        cluster.node(name).end("crash")
    cluster.pass_time(0.2)
    for node in cluster.nodes.values():
        node.start()
    cluster.pass_time(1.5)
    cluster.partition([1], [2, 3])
    cluster.pass_time(2)
    cluster.reload(one_step("vm", VM_AGENT), at="beta")
    assert_moves_only_after_stop(cluster)


def test_no_timeout_clears_a_mismatched_member_that_cannot_stop_an_orphan():
    cluster = started(one_step("vm", VM_AGENT.replace("15s", "3s")), **PAIR)
    cluster.node("alpha").guard.inject("stuck", "vm", 20)
    cluster.node("alpha").options = replace(cluster.node("alpha").options, amf=NOTHING)
    for node in cluster.nodes.values():
        node.end("crash")
    cluster.pass_time(0.2)
    for node in cluster.nodes.values():
        node.start()
    assert cluster.wait(lambda: ledger_on_beta(cluster).fences.failed_stops.members == {1}, 10)
    assert_moves_only_after_stop(cluster)


def test_stray_stays_an_orphan_when_a_reload_gives_its_service_back_to_the_node():
    cluster = Failover(one_step("db", UNIT))
    systemds = [cluster.node(name).guard.kernel.systemd for name in ("beta", "gamma")]
    strays = [one.start_at_boot("db.service", can_stop=False) for one in systemds]
    cluster.start().pass_time(8)
    for nodes in ("alpha", "alpha beta gamma"):
        cluster.reload(one_step("db", UNIT, nodes))
        cluster.pass_time(4)
        assert not cluster.engine().table.actives(0)
    for unit in strays:
        unit.can_stop = True
    assert cluster.wait(lambda: cluster.engine().table.actives(0), 20)


def test_restart_with_a_full_disk_does_not_lower_the_stop_time():
    cluster = Failover(one_step("vm", VM_AGENT))
    cluster.node("alpha").disk.fill(100)
    cluster.start().pass_time(5)
    prevent_stop(cluster, "vm", 35)
    cluster.reload(one_step("vm", VM_AGENT.replace("15s", "2s")))
    restart(cluster)
    assert not cluster.node("alpha").disk.load("ledger")
    assert recorded_stop(cluster) == (15, 0)
    assert cluster.wait(lambda: recorded_stop(cluster)[0] <= 2, 60)
