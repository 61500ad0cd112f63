"""A disk is the same disk in whichever service names it."""

from __future__ import annotations

import random

import pytest

from aisexec.services.configuration.distribution.messages import Result
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_disks import confirm_off, health, waits
from tests.harness.shared.sim.configurations import FENCE
from tests.harness.shared.sim.distribution import apply, make, started, write

DISK = "mount = /dev/sdb /srv"


def service(name, *lines):
    return "\n".join([f"service {name} {{", *lines, f"run = /bin/{name}", "}\n"])


def pair(first=DISK, second=DISK, nodes="beta gamma alpha"):
    return service("db", first) + service("web", f"nodes = {nodes}", second)


def mounts(cluster):
    return {node for name in ("db", "web") for node in cluster.running(name, "mount")}


def stays_single(cluster, seconds=3):
    return not cluster.wait(lambda: len(mounts(cluster)) > 1, seconds)


def with_waiting_web(keys=FENCE):
    cluster = started(Failover(pair(second=""), keys=keys))
    cluster.reload(pair())
    assert stays_single(cluster, 1)
    assert mounts(cluster) == {"alpha"}
    return cluster


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("mount", "nodes"),
    [(DISK, "beta gamma alpha"), ("mount = UUID=0a1b /srv", "beta gamma"), (DISK, "beta")],
)
def test_disk_that_moves_to_a_running_service_waits_for_its_lost_node(mount, nodes):
    above = "run = /bin/cache\n"
    cluster = started(Failover(pair(DISK, above, nodes)))
    cluster.node("alpha").power_off()
    cluster.settle([2, 3], 10)
    cluster.reload(pair("", above + mount, nodes), at="beta")
    assert waits(cluster, "web")
    assert cluster.running("web", "cache") == ["beta"]
    assert "alpha may still have its disk mounted" in health(cluster, service="web").reason
    confirm_off(cluster, "alpha")
    assert cluster.wait(lambda: mounts(cluster) == {"beta"}, 2)


def test_only_one_of_two_services_that_start_at_once_mounts_the_disk():
    cluster = Failover(pair(nodes="beta alpha"), 2, FENCE).start()
    assert stays_single(cluster, 8)
    (node,) = mounts(cluster)
    winner, loser = ("db", "web") if node == "alpha" else ("web", "db")
    assert cluster.order(Operation.LOCK, winner) == "OK"
    assert stays_single(cluster)
    assert cluster.running(loser)


def test_status_names_the_service_that_has_the_disk():
    web = health(with_waiting_web(), "gamma", "web")
    assert (web.state, web.in_transition) == (Health.FAILED, False)
    assert "db uses /dev/sdb on alpha" in web.reason
    assert "in only one service" in web.next_step


@pytest.mark.tier("all")
@pytest.mark.parametrize("name", ["alpha", "beta", "gamma"])
def test_holder_keeps_the_disk_through_a_daemon_restart_and_a_reload(name):
    cluster = with_waiting_web()
    cluster.node(name).guard.restart("upgrade")
    assert not cluster.wait(lambda: mounts(cluster) != {"alpha"}, 8)
    cluster.reload(service("mail") + pair())
    assert not cluster.wait(lambda: mounts(cluster) != {"alpha"}, 2)


def test_second_service_waits_for_a_lost_holder():
    cluster = with_waiting_web(keys=())
    cluster.node("alpha").power_off()
    assert waits(cluster, "web")
    confirm_off(cluster, "alpha")
    assert stays_single(cluster)
    assert mounts(cluster)


def test_edit_that_ends_the_conflict_waits_for_the_unmount():
    cluster = with_waiting_web()
    assert cluster.order(Operation.MAINTENANCE_ON, "db") == "OK"
    cluster.reload(pair(first=""))
    assert stays_single(cluster)
    assert cluster.order(Operation.MAINTENANCE_OFF, "db") == "OK"
    assert stays_single(cluster)
    assert mounts(cluster) == {"beta"}


def test_disk_that_is_already_mounted_twice_is_reported_and_nothing_stops():
    db = service("db", "nodes = alpha", DISK)
    cluster = started(Failover(db + service("web", "nodes = beta", DISK), keys=FENCE))
    assert cluster.runs("web", "beta")
    cluster.reload(pair())
    assert not cluster.wait(lambda: mounts(cluster) != {"alpha", "beta"}, 2)
    for name in ("db", "web"):
        found = health(cluster, "gamma", name)
        assert found.state is Health.FAILED
        assert "/dev/sdb is mounted by db on alpha, web on beta" in found.reason


def test_services_that_run_together_share_the_disk_and_move():
    cluster = started(Failover(pair(second="mount = /dev/sdb /www\nwith = db"), keys=FENCE))
    assert cluster.runs("web", "alpha")
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert stays_single(cluster)
    assert cluster.running("db") == cluster.running("web") == ["beta"]


def test_apply_refuses_only_a_new_conflict():
    cluster = make()
    for node in cluster.nodes.values():
        write(node, pair())
    cluster.start().pass_time(1)
    assert apply(cluster, pair() + service("mail")).result is Result.APPLIED
    assert apply(cluster, pair(first=f"{DISK}\nnodes = alpha", nodes="beta")).result is Result.APPLIED
    refusal = apply(cluster, pair(), allows_missing=True)
    assert refusal.result is Result.REFUSED
    assert "db and web both mount /dev/sdb" in refusal.reasons[0]


@pytest.mark.tier("all")
@pytest.mark.parametrize("seed", range(8))
def test_claims_survive_moves_reloads_and_restarts_at_any_moment(seed):
    cluster, dice = with_waiting_web(), random.Random(seed)
    for count in range(60):
        name, node = dice.choice(("db", "web")), dice.choice(NAMES[:3])
        operation = dice.choice((Operation.SI_SWAP, Operation.LOCK, Operation.UNLOCK, Operation.RESTART))
        cluster.order(operation, name, node if operation is Operation.SI_SWAP else "")
        assert stays_single(cluster, dice.choice((0.001, 0.005, 0.2)))
        if count % 15 == 14:
            cluster.node(node).guard.restart("upgrade")
            assert stays_single(cluster, 8)
        elif dice.random() < 0.4:
            cluster.reload(service("mail") * dice.randrange(2) + pair())
    for name in ("db", "web"):
        cluster.order(Operation.UNLOCK, name)
    assert stays_single(cluster)
    assert mounts(cluster)
