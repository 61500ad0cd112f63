"""Starts that wait for a resource: strays in the way, leftovers, and what the status says about them."""

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import u8
from aisexec.services.base.messages import OLDEST_LEVEL
from aisexec.services.failover.amf.limits import PROBE_INTERVAL
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.advice import Act
from aisexec_ipc.status.health import Health
from tests.harness.failover import NAMES, Failover

PAIR = {"nodes": 2, "quorum": QuorumOptions(two_node=True), "keys": {"quorum.two_node": u8(1)}}
MOUNT, ADDRESS = "mount = /dev/sdb /srv", "address = 192.0.2.50/24"


def service(name, nodes, *lines):
    return f"service {name} {{\n nodes = {nodes}\n" + "".join(f" {line}\n" for line in lines) + "}\n"


MARIADB = service("db", "alpha beta", MOUNT, "unit = mariadb.service")


def started(conf, **options):
    cluster = Failover(conf, **options).start()
    table = cluster.engine().table
    assert cluster.wait(lambda: all(map(table.actives, table.plan)), 20)
    cluster.pass_time(0.5)
    return cluster


def kernel(cluster, name):
    return cluster.node(name).guard.kernel


def mounted_on(cluster, directory="/srv"):
    return [name for name in NAMES[: cluster.count] if kernel(cluster, name).mounts.is_mounted(directory)]


def health(cluster, name, at="beta"):
    return next(found for found in cluster.health(at).services if found.name == name)


def with_step_in(owner, step=MOUNT):
    """Return the services a and b, and the new service c if that has the step."""
    nodes = {"a": "alpha beta", "b": "beta alpha"} | ({"c": "beta gamma"} if owner == "c" else {})
    return "".join(
        service(name, nodes[name], *[step] * (name == owner), f"run = /bin/{name}") for name in nodes
    )


def moved_in_maintenance(owner, step=MOUNT, **options):
    cluster = started(with_step_in("a", step), **options)
    assert cluster.order(Operation.MAINTENANCE_ON, "a") == "OK"
    cluster.reload(with_step_in(owner, step))
    cluster.pass_time(2)
    return cluster


def assert_disk_moves_only_after_maintenance(cluster, target="beta"):
    assert not cluster.wait(lambda: mounted_on(cluster) != ["alpha"], 6)
    assert cluster.order(Operation.MAINTENANCE_OFF, "a") == "OK"
    assert cluster.wait(lambda: target in mounted_on(cluster), 10)
    assert mounted_on(cluster) == [target]


# A server that already runs on the standby.


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("is_reported", [False, True])
def test_copy_on_the_standby_is_stopped_before_the_disk_is_mounted(is_reported):
    cluster = started(MARIADB, **PAIR)
    copy = kernel(cluster, "beta").systemd.start_at_boot("mariadb.service").main
    copy.stop_time = 2.0
    if is_reported:
        cluster.pass_time(PROBE_INTERVAL + 1)
        assert "A second copy runs on beta" in health(cluster, "db").reason
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.wait(lambda: mounted_on(cluster) == ["beta"], 10)
    assert not copy.is_alive
    assert cluster.wait(lambda: cluster.running("db", "unit") == ["beta"], 5)


@pytest.mark.parametrize("is_stray", [False, True], ids=["later", "at boot"])
def test_no_disk_is_mounted_over_a_copy_that_cannot_be_stopped(is_stray):
    cluster = Failover(MARIADB, **PAIR) if is_stray else started(MARIADB, **PAIR)
    copy = kernel(cluster, "beta").systemd.start_at_boot("mariadb.service", can_stop=False)
    cluster.start() if is_stray else cluster.order(Operation.SI_SWAP, "db", "beta")
    assert not cluster.wait(lambda: "beta" in mounted_on(cluster), 10)
    status = health(cluster, "db", "alpha")
    assert (status.state, status.advice.steps[0].act) == (Health.FAILED, Act.STOP_BY_HAND)
    copy.can_stop = True
    copy.main.exit()
    assert cluster.wait(lambda: mounted_on(cluster) == ["beta"], 10)


# Leftovers.


@pytest.mark.parametrize("owner", ["b", "c"], ids=["running service", "new service"])
def test_every_node_prints_the_wait_and_its_advice_ends_it(owner):
    cluster = moved_in_maintenance(owner)
    for name in NAMES[:3]:
        status = health(cluster, owner, name)
        assert (
            status.reason == "Its start waits for alpha to stop /dev/sdb, which a had in an earlier amf.conf."
        )
        assert status.advice.steps[0].argv == ("aisctl", "maintenance", "off", "--service", "a")
        assert status.reason in " ".join(cluster.why(owner, name))
    assert_disk_moves_only_after_maintenance(cluster)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("names", ["alpha", "beta", "alpha beta"])
def test_wait_outlasts_daemon_restarts(names):
    cluster = started(with_step_in("a"), **PAIR)
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.reload(with_step_in("b", "mount = UUID=0000-0001 /srv"))
    for name in names.split():
        cluster.node(name).guard.restart("upgrade")
    assert not cluster.wait(lambda: mounted_on(cluster) != ["alpha"], 10)
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    assert cluster.wait(lambda: "beta" in mounted_on(cluster), 10)
    assert mounted_on(cluster) == ["beta"]


def test_services_can_swap_their_mounts():
    def conf(first, second):
        return service("a", "alpha beta", first) + service("b", "beta alpha", second)

    other = "mount = /dev/sdc /data"
    cluster = started(conf(MOUNT, other), **PAIR)
    cluster.reload(conf(other, MOUNT))
    assert cluster.wait(lambda: mounted_on(cluster) + mounted_on(cluster, "/data") == ["beta", "alpha"], 5)


def test_only_a_moved_step_waits_for_a_lost_peer():
    cluster = started(with_step_in("a", ADDRESS), **PAIR)
    cluster.node("alpha").power_off()
    cluster.pass_time(3)
    cluster.reload(with_step_in("a", ADDRESS).replace("/bin/b", "/bin/b -v"), at="beta")
    cluster.pass_time(2)
    assert cluster.running("b") == ["beta"]
    cluster.reload(with_step_in("b", ADDRESS), at="beta")
    assert not cluster.wait(lambda: cluster.running("b", "address"), 10)
    assert "confirm-off alpha" in health(cluster, "b").next_step
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.wait(lambda: cluster.running("b", "address"), 10)


def test_status_names_a_removed_service_that_maintenance_keeps_running():
    cluster = started(MARIADB + service("web", "beta", "run = /bin/web"), **PAIR)
    assert cluster.order(Operation.MAINTENANCE_ON, "cluster") == "OK"
    cluster.reload(service("web", "beta", "run = /bin/web"))
    assert not cluster.wait(lambda: not mounted_on(cluster), 8)
    cluster.node("alpha").guard.restart("upgrade")
    assert not cluster.wait(lambda: not mounted_on(cluster), 8)
    assert "maintenance ends: db on " in " ".join(cluster.health("beta").warnings)
    assert cluster.order(Operation.MAINTENANCE_OFF, "cluster") == "OK"
    assert cluster.wait(lambda: not mounted_on(cluster), 5)


@pytest.mark.parametrize("owner", ["b", "c"], ids=["running service", "new service"])
def test_node_of_the_previous_release_rejoins_during_a_wait(owner):
    cluster = moved_in_maintenance(owner)
    gamma = cluster.node("gamma")
    gamma.leave()
    assert cluster.wait(lambda: not gamma.up, 10)
    gamma.is_previous_release = True
    gamma.start()
    assert cluster.wait(lambda: cluster.engine().context.protocol_level == OLDEST_LEVEL, 10)
    assert cluster.wait(lambda: cluster.engine("gamma").table.may_assign, 10)
    if owner == "c":
        assert cluster.order(Operation.LOCK, "c/beta") == "OK"
        cluster.pass_time(1)
        table = cluster.engine("gamma").table
        assert table.awaited_leftovers == {2: {1}}
        assert not any(assignment.may_be_active for assignment in table.assignments[2].values())
    assert_disk_moves_only_after_maintenance(cluster, "gamma" if owner == "c" else "beta")
