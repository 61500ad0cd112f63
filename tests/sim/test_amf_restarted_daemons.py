"""A restarted daemon has forgotten earlier definitions. That must neither end a wait nor begin one."""

import pytest

from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES, Failover
from tests.sim.test_amf_disks import confirm_off, power_cycle

pytestmark = pytest.mark.tier("ci")

MOUNT = "mount = /dev/sdb /srv"


def service(name, nodes, step=""):
    return f"service {name} {{\n nodes = {nodes}\n {step}\n run = /bin/{name}\n}}\n"


def mounted_on(cluster):
    return [name for name in NAMES[:3] if cluster.node(name).guard.kernel.mounts.is_mounted("/srv")]


def test_service_moves_while_a_node_in_maintenance_is_absent():
    cluster = Failover(service("db", "alpha beta") + service("web", "gamma beta"), 5).start()
    assert cluster.runs("web", "gamma")
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.pass_time(2)
    cluster.node("alpha").power_off()
    cluster.pass_time(8)
    cluster.node("beta").guard.restart("upgrade")
    cluster.pass_time(8)
    assert cluster.order(Operation.SI_SWAP, "web", "beta", at="gamma") == "OK"
    assert cluster.runs("web", "beta")


EDITS = {
    "line removed": service("a", "beta alpha"),
    "node removed": service("a", "gamma", MOUNT) + service("c", "beta"),
    "mount inserted": service("a", "beta alpha", f"mount = /dev/sdc /logs\n {MOUNT}"),
}


@pytest.mark.parametrize("edit", EDITS)
def test_disk_of_two_services_is_mounted_once_after_its_holder_restarts(edit):
    first, second = service("a", "beta alpha", MOUNT), service("b", "alpha beta gamma", MOUNT)
    cluster = Failover(first, 3).start()
    assert cluster.runs("a", "beta")
    cluster.reload(first + second)
    cluster.pass_time(2)
    assert cluster.order(Operation.MAINTENANCE_ON, "beta") == "OK"
    cluster.reload(EDITS[edit] + second)
    cluster.pass_time(2)
    assert mounted_on(cluster) == ["beta"]
    cluster.node("beta").guard.restart("upgrade")
    assert not cluster.wait(lambda: len(mounted_on(cluster)) > 1, 10)
    assert cluster.order(Operation.MAINTENANCE_OFF, "beta") == "OK"
    assert not cluster.wait(lambda: len(mounted_on(cluster)) > 1, 5)
    assert mounted_on(cluster)


def test_moved_disk_waits_for_a_lost_node_that_has_reported_it():
    cluster = Failover(service("a", "alpha", MOUNT) + service("b", "beta gamma"), 3).start()
    assert cluster.runs("a", "alpha")
    cluster.pass_time(2)
    assert cluster.order(Operation.MAINTENANCE_ON, "a") == "OK"
    cluster.reload(service("a", "alpha") + service("b", "beta gamma", MOUNT))
    cluster.pass_time(2)
    for name in ("beta", "gamma"):
        cluster.node(name).guard.restart("upgrade")
        cluster.pass_time(8)
    cluster.node("alpha").power_off()
    assert not cluster.wait(lambda: {"beta", "gamma"} & set(mounted_on(cluster)), 30)
    confirm_off(cluster, "alpha")
    assert cluster.wait(lambda: cluster.running("b"), 20), cluster.why("b", "beta")


@pytest.mark.parametrize(("change", "end"), [("reload", "return"), ("restart", "confirm-off")])
def test_former_host_of_a_disk_outlasts_restarts_until_it_has_let_go(change, end):
    cluster = Failover(service("a", "alpha", MOUNT) + service("b", "beta gamma"), 3)
    if change == "restart":
        cluster.with_own_files()
    assert cluster.start().runs("a", "alpha")
    cluster.pass_time(2)
    cluster.node("alpha").power_off()
    cluster.pass_time(8)
    moved = service("b", "beta gamma", "mount = UUID=1 /srv")
    if change == "reload":
        cluster.reload(moved, at="beta")
        cluster.pass_time(1)
    else:
        cluster.conf(moved)
    power_cycle(cluster, "beta", "gamma")
    assert not cluster.wait(lambda: mounted_on(cluster), 25)
    if end == "return":
        cluster.node("alpha").start()
    else:
        confirm_off(cluster, "alpha")
    assert cluster.wait(lambda: mounted_on(cluster), 10), cluster.why("b", "beta")
    cluster.pass_time(2)
    if end == "return":
        cluster.node("alpha").power_off()
    power_cycle(cluster, "beta", "gamma")
    assert cluster.wait(lambda: mounted_on(cluster), 25), cluster.why("b", "beta")
