"""A service with an exclusive disk is taken over only from a node that is known to have let go of it."""

from __future__ import annotations

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import text
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health, Release
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.services.amf.fenced import device_keys
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_disks import FILES, LONG, confirm_off, health, waits
from tests.harness.shared.sim.clusters import power_cycle
from tests.harness.shared.sim.configurations import FENCE, WEB

WATCHDOG = {"amf.self_fence": text("yes"), "resources.watchdog_device": text("/dev/watchdog")}


def with_line(line):
    return FILES.replace("}", f" {line}\n}}")


def started(conf=FILES + WEB, nodes=3, keys=(), **more):
    cluster = Failover(conf, nodes, keys, **more).start()
    assert cluster.runs("files", "alpha")
    cluster.pass_time(1)
    return cluster


def without_alpha(conf=FILES + WEB):
    cluster = started(conf)
    cluster.node("alpha").power_off()
    assert waits(cluster)
    return cluster


def test_takeover_waits_for_the_operator_and_other_services_do_not():
    cluster = without_alpha()
    assert cluster.running("web") == ["beta"]
    for name in ("beta", "gamma"):
        files, alpha = health(cluster, name), cluster.health(name).nodes[0]
        assert (files.state, files.in_transition, files.may_lose_data) == (Health.FAILED, False, True)
        assert "waits for an operator, because alpha may still have its disk mounted" in files.reason
        assert "may still have the disk of files mounted" in alpha.reason
        firewall = " (if it is running, check that no firewall blocks UDP port 5405 of 192.0.2.1)"
        assert firewall in alpha.next_step
        assert "aisctl node confirm-off alpha" in alpha.next_step.replace(firewall, "") in files.next_step
        assert any("aisctl node confirm-off alpha" in line for line in cluster.why("files", name))
    confirm_off(cluster, "alpha", at="gamma")
    assert cluster.runs("files", "beta", within=1)


@pytest.mark.parametrize("entity", ["db", "gamma"])
def test_takeover_does_not_wait_for_a_change_that_maintenance_defers_in_another_service(entity):
    db = "service db {\n unit = db.service\n nodes = gamma beta\n}\n"
    cluster = started(FILES + db)
    assert cluster.order(Operation.MAINTENANCE_ON, entity) == "OK"
    cluster.reload(FILES + db.replace("db.service", "pg.service"))
    cluster.pass_time(1)
    cluster.node("alpha").power_off()
    assert waits(cluster)
    confirm_off(cluster, "alpha", at="gamma")
    assert cluster.runs("files", "beta", within=1)


def test_status_names_the_operator_before_the_lease_has_expired():
    cluster = started()
    cluster.node("alpha").power_off()
    cluster.settle([2, 3], 10)
    assert cluster.wait(lambda: cluster.engine("beta").table.may_assign, 1)
    files = health(cluster)
    assert (files.state, files.in_transition) == (Health.UNKNOWN, False)
    assert "waits for an operator" in files.reason


def test_unfenced_service_is_degraded_and_what_if_says_who_is_needed():
    cluster = started(FILES + WEB.replace("}", " after = files\n}") + WEB.replace("web", "mail"))
    files = health(cluster)
    assert files.state is Health.DEGRADED
    assert "does not fail over if alpha is lost" in files.reason
    assert "self_fence" in files.next_step and "two_node" in files.next_step  # noqa: PT018
    assert health(cluster, service="mail").state is Health.HEALTHY
    manual = "nobody until alpha is confirmed off; then beta"
    notes = {row.label: row.note for row in cluster.what_if("alpha")}
    assert notes == {"files": manual, "web": manual, "mail": "beta"}


@pytest.mark.parametrize(
    ("keys", "release"),
    [
        (FENCE, Release.FENCE),
        (FENCE | {"amf.fence_required": text("no")}, Release.FENCE),
        (WATCHDOG, Release.TIME),
    ],
)
def test_fence_or_watchdog_makes_the_takeover_automatic(keys, release):
    cluster = started(FILES, keys=keys)
    assert health(cluster).state is Health.HEALTHY
    assert [(row.note, row.presence) for row in cluster.what_if("alpha")] == [("beta", release)]
    cluster.node("alpha").power_off()
    assert cluster.runs("files", "beta", within=LONG)


@pytest.mark.parametrize("nodes", [2, 3])
def test_node_is_fenced_once_and_powered_on_again(nodes):
    keys = device_keys({"pdu": "fence_apc ip=a action=reboot"}, "pdu")
    quorum = QuorumOptions(two_node=nodes == 2, wait_for_all=nodes == 2)
    cluster = started(FILES, nodes, keys, quorum=quorum)
    cluster.node("alpha").power_off()
    assert cluster.runs("files", "beta", within=LONG)
    cluster.pass_time(10)
    assert cluster.fence_devices.switched == [("alpha", "off"), ("alpha", "on")]
    assert "Fencing alpha" not in "\n".join(cluster.log(2)).partition("Fenced alpha")[2]


def test_fence_that_is_not_required_is_retried_after_the_lease():
    cluster = started(keys=FENCE | {"amf.fence_required": text("no")})
    cluster.fence_devices.fails = True
    cluster.node("alpha").power_off()
    assert waits(cluster)
    assert cluster.running("web") == ["beta"]
    assert "waits for fencing of alpha" in health(cluster).reason
    cluster.fence_devices.fails = False
    assert cluster.runs("files", "beta", within=120)


def test_two_node_takeover_does_not_take_a_disk():
    two = QuorumOptions(two_node=True, wait_for_all=True)
    cluster = started(nodes=2, keys={"amf.two_node_takeover": text("yes")}, quorum=two)
    cluster.node("alpha").power_off()
    assert waits(cluster)
    assert cluster.running("web") == ["beta"]


def test_accepted_risk_is_healthy_and_waits_for_the_stop_timeout_of_the_mount():
    cluster = started(with_line("unfenced_takeover = yes") + WEB)
    assert health(cluster).state is Health.HEALTHY
    cluster.node("alpha").power_off()
    assert cluster.runs("web", "beta")
    since = cluster.now
    assert cluster.runs("files", "beta", within=LONG)
    assert cluster.now - since == pytest.approx(30, abs=1)


def test_node_that_returns_ends_the_wait():
    cluster = without_alpha()
    cluster.node("alpha").start()
    assert cluster.runs("files", "beta")


def test_node_that_left_cleanly_does_not_block():
    cluster = started()
    cluster.node("alpha").leave()
    assert cluster.runs("files", "beta", within=5)


def test_node_that_left_cleanly_is_not_fenced_in_a_later_ring():
    cluster = started(nodes=5, keys=FENCE)
    for name in ("gamma", "delta"):
        cluster.node(name).leave()
        cluster.pass_time(10)
    assert not any(isinstance(one, Notified) and one.event == "off" for one in cluster.history.records)
    assert not cluster.engine()._ledger.fences.monitor.history.actions


def test_node_that_cannot_run_the_service_does_not_block():
    cluster = started(with_line("nodes = alpha beta"))
    cluster.node("gamma").power_off()
    power_cycle(cluster, "alpha", "beta")
    assert cluster.runs("files", "alpha", within=LONG)


@pytest.mark.parametrize("keys", [{}, WATCHDOG])
def test_cluster_that_restarts_without_a_node_waits_even_with_a_watchdog(keys):
    cluster = started(keys=keys)
    cluster.node("gamma").power_off()
    power_cycle(cluster, "alpha", "beta")
    assert waits(cluster)
    assert cluster.running("web") == ["alpha"]
    confirm_off(cluster, "gamma")
    assert cluster.runs("files", "alpha", within=1)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("restart", ["", "upgrade", "kill"])
def test_service_moves_after_a_spare_node_is_lost(restart):
    cluster = started(nodes=5)
    cluster.node("gamma").power_off()
    cluster.pass_time(10)
    if restart:
        cluster.node("beta").guard.restart(restart)
        cluster.pass_time(10)
    assert cluster.order(Operation.LOCK, "files") == "OK"
    assert cluster.runs("files")
    assert cluster.order(Operation.LOCK, "alpha") == cluster.order(Operation.UNLOCK, "files") == "OK"
    assert cluster.runs("files", "beta", within=1)


def test_holder_keeps_the_service_through_a_restart_of_its_daemon():
    cluster = started()
    cluster.node("gamma").power_off()
    cluster.pass_time(10)
    cluster.node("alpha").guard.restart("upgrade")
    cluster.pass_time(10)
    assert cluster.running("files") == ["alpha"]
    assert cluster.order(Operation.SI_SWAP, "files", "beta") == "OK"
    assert cluster.runs("files", "beta", within=1)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("keys", "resumes"), [({}, True), (WATCHDOG, False)])
def test_last_holder_resumes_after_a_loss_of_quorum_unless_it_could_be_replaced(keys, resumes):
    cluster = started(keys=keys)
    cluster.node("gamma").power_off()
    cluster.pass_time(20)
    power_cycle(cluster, "beta")
    assert cluster.running("files") == []
    assert waits(cluster) is not resumes


@pytest.mark.tier("all")
def test_node_that_has_been_back_counts_again():
    cluster = started()
    cluster.node("gamma").power_off()
    cluster.pass_time(10)
    cluster.node("gamma").start()
    cluster.pass_time(10)
    assert cluster.order(Operation.SI_SWAP, "files", "gamma") == "OK"
    assert cluster.runs("files", "gamma")
    cluster.node("gamma").power_off()
    assert waits(cluster)


def test_waiting_service_can_be_moved_and_stopped():
    cluster = without_alpha()
    assert cluster.order(Operation.LOCK, "beta", at="beta") == "OK"
    assert waits(cluster)
    assert cluster.order(Operation.LOCK, "files", at="beta") == "OK"
    cluster.pass_time(1)
    assert health(cluster).state is Health.STOPPED
    confirm_off(cluster, "alpha")
    assert cluster.order(Operation.UNLOCK, "files", at="beta") == "OK"
    assert cluster.runs("files", "gamma", within=1)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("name", ["files", "share"])
def test_reload_that_removes_the_lost_node_or_renames_the_service_does_not_end_the_wait(name):
    cluster = without_alpha()
    cluster.reload(with_line("nodes = beta gamma").replace("files", name) + WEB, at="beta")
    assert waits(cluster, name)
    confirm_off(cluster, "alpha")
    assert cluster.runs(name, "beta", within=1)


def test_reload_that_accepts_the_risk_ends_the_wait():
    cluster = without_alpha()
    cluster.reload(with_line("unfenced_takeover = yes") + WEB, at="beta")
    assert cluster.runs("files", "beta", within=5)


def test_disk_that_is_added_while_a_node_is_lost_is_mounted():
    cluster = Failover(WEB).start()
    cluster.node("gamma").power_off()
    cluster.pass_time(10)
    cluster.reload(FILES + WEB)
    assert cluster.runs("files", "alpha", within=5)


def test_replica_runs_but_is_not_promoted_while_its_mount_waits():
    conf = FILES.replace(" mount", " agent = ocf:linbit:drbd drbd_resource=r0\n standby = all\n mount")
    cluster = Failover(conf).start()
    assert cluster.wait(lambda: cluster.running("files", "mount"), 20)
    cluster.pass_time(3)
    (old,) = cluster.running("files", "mount")
    others = [name for name in NAMES[:3] if name != old]
    cluster.node(old).power_off()
    assert waits(cluster)
    assert sorted(cluster.running("files", "drbd")) == others
    runners = [one for name in others for one in cluster.engine(name).local.runners.values()]
    assert not any(one.unit.role.may_write for one in runners)
    confirm_off(cluster, old, at=others[0])
    assert cluster.wait(lambda: cluster.running("files", "mount"), 5)
