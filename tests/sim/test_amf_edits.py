"""Edits of amf.conf that meet maintenance, slow stops and lost nodes.

Each case also runs as a control, without the ingredient that makes it hard.
"""

import pytest

from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from tests.conftest import variant
from tests.harness.failover import NAMES
from tests.harness.shared.sim.amf_edits import DEVICE, UUID, order, restart_daemon, slow_down, started
from tests.harness.shared.sim.configurations import FENCE, service
from tests.harness.shared.sim.nodes import kernel

with_control = pytest.mark.parametrize("is_control", [False, variant(True)], ids=["case", "control"])


DB, CHANGED_DB = service("db", "unit = db.service"), service("db", "unit = pg.service")
WEB = service("web", "nodes = gamma beta", "run = /bin/web")
BASE, CHANGED_BASE = service("base", "run = /bin/base"), service("base", "run = /bin/base -v")


def stop_db_in_maintenance(cluster):
    order(cluster, Operation.MAINTENANCE_ON, "db")
    kernel(cluster).systemd.stop("db.service")
    assert cluster.wait(lambda: not cluster.running("db", "unit"), 2)


# Damage to data.


def with_disk_in(owner, device=DEVICE):
    """Return the services a and b, and the new service c if it has the disk."""
    mount = {owner: f"mount = {device} /srv"}
    first = service("a", "nodes = alpha beta gamma", mount.get("a"), "run = /bin/a", "stop = /bin/stop-a")
    second = service("b", "nodes = beta gamma alpha", mount.get("b"), "run = /bin/b")
    third = service("c", "nodes = beta gamma", mount.get("c"), "run = /bin/c")
    return first + second + third * (owner == "c")


def mounted_on(cluster):
    return [name for name in NAMES[:3] if kernel(cluster, name).mounts.is_mounted("/srv")]


def assert_disk_moves_to_beta(cluster):
    cluster.wait(lambda: "beta" in mounted_on(cluster), 30)
    assert mounted_on(cluster) == ["beta"]


@with_control
@pytest.mark.parametrize("device", [DEVICE, UUID])
def test_moved_mount_waits_for_the_slow_stop_of_its_old_service(device, is_control):
    cluster = started(with_disk_in("a"), FENCE)
    slow_down(cluster, "/bin/stop-a")
    cluster.reload(with_disk_in("c" if is_control else "b", device))
    assert not cluster.wait(lambda: mounted_on(cluster) != ["alpha"], 4)
    assert_disk_moves_to_beta(cluster)


@pytest.mark.tier("all")
@with_control
@pytest.mark.parametrize("device", [DEVICE, UUID])
def test_moved_mount_waits_for_the_maintenance_of_its_old_service(device, is_control):
    cluster, owner = started(with_disk_in("a"), FENCE), "c" if is_control else "b"
    order(cluster, Operation.MAINTENANCE_ON, "a")
    cluster.reload(with_disk_in(owner, device))
    assert not cluster.wait(lambda: mounted_on(cluster) != ["alpha"], 70)
    (status,) = (status for status in cluster.health("beta").services if status.name == owner)
    assert status.state.name != "HEALTHY"
    assert "alpha" in status.reason
    assert cluster.order(Operation.MAINTENANCE_OFF, "a") == "OK"
    assert_disk_moves_to_beta(cluster)


# Services that share nothing do not wait for each other.


@with_control
def test_added_service_starts_despite_a_deferred_change(is_control):
    cluster = started(DB)
    order(cluster, Operation.MAINTENANCE_ON, "db")
    cluster.reload(DB if is_control else CHANGED_DB)
    cluster.reload((DB if is_control else CHANGED_DB) + WEB)
    assert cluster.runs("web", "gamma")


@with_control
def test_service_that_has_gained_a_node_fails_over_despite_a_deferred_change(is_control):
    cluster = started(DB + WEB.replace("gamma beta", "gamma"), FENCE)
    order(cluster, Operation.MAINTENANCE_ON, "db")
    cluster.reload((DB if is_control else CHANGED_DB) + WEB)
    cluster.pass_time(10)
    cluster.node("gamma").power_off()
    assert cluster.runs("web", "beta")


@with_control
def test_deferred_change_does_not_block_the_failover_of_a_service_with_the_same_agent(is_control):
    agent = "agent = ocf:sim:VirtualDomain port="
    conf = service("vm1", agent + "1") + service("vm2", "nodes = gamma alpha", agent + "9")
    cluster = started(conf, FENCE)
    order(cluster, Operation.MAINTENANCE_ON, "vm1")
    if not is_control:
        cluster.reload(conf.replace("port=1", "port=2"))
    cluster.pass_time(3)
    restart_daemon(cluster, "alpha")
    cluster.node("gamma").power_off()
    assert cluster.wait(lambda: cluster.running("vm2", "VirtualDomain") == ["alpha"], 20)


@with_control
def test_removed_service_that_cannot_stop_blocks_no_failover(is_control):
    cluster = started(service("old", "agent = ocf:sim:Database", "stop = 3s") + WEB)
    cluster.node("alpha").guard.inject("stuck", "old", 10000)
    if is_control:
        order(cluster, Operation.LOCK, "old")
    else:
        cluster.reload(WEB)
    cluster.pass_time(20)
    restart_daemon(cluster, "beta")
    cluster.node("gamma").power_off()
    assert cluster.runs("web", "beta", within=30)
    assert cluster.running("old", "Database") == ["alpha"]


# Maintenance and order.


@with_control
def test_failing_node_check_does_not_start_a_service_in_maintenance(is_control):
    check = "node_check disk {\n space = /srv 10%\n every = 1s\n}\n"
    db = service("db", "unit = db.service", "node_checks = disk", "" if is_control else "with = base")
    cluster = started(check + BASE + db)
    stop_db_in_maintenance(cluster)
    cluster.node("alpha").guard.software.failing_checks.add("disk")
    assert not cluster.wait(lambda: cluster.running("db", "unit"), 30)


@with_control
def test_change_of_a_needed_service_does_not_start_a_service_in_maintenance(is_control):
    db = service("db", "unit = db.service", "" if is_control else "after = base")
    cluster = started(BASE + db)
    stop_db_in_maintenance(cluster)
    cluster.reload(CHANGED_BASE + db)
    assert not cluster.wait(lambda: cluster.running("db", "unit"), 20)


@with_control
def test_removed_service_stops_only_after_the_maintenance_of_the_cluster(is_control):
    cluster = started(DB + WEB)
    unit = kernel(cluster).systemd.unit("db.service")
    order(cluster, Operation.MAINTENANCE_ON, "cluster")
    cluster.reload(CHANGED_DB + WEB if is_control else WEB)
    assert not cluster.wait(lambda: unit.state != "active", 20)
    order(cluster, Operation.MAINTENANCE_OFF, "cluster")
    assert cluster.wait(lambda: unit.state == "inactive", 10)


@with_control
def test_removed_dependent_stops_before_its_changed_base(is_control):
    app = service("app", "run = /bin/app", "stop = /bin/stop-app", "with = base", "after = base")
    cluster = started(BASE + app)
    slow_down(cluster, "/bin/stop-app")
    cluster.reload(CHANGED_BASE + app * is_control)
    assert cluster.wait(lambda: not cluster.running("base"), 20)
    assert not cluster.running("app")


@pytest.mark.parametrize("successor", ["gamma", "alpha"])
def test_failover_passes_over_a_standby_in_maintenance(successor):
    nodes = "nodes = alpha beta" + " gamma" * (successor == "gamma")
    cluster = started(service("web", nodes, "run = /bin/web"), FENCE)
    order(cluster, Operation.MAINTENANCE_ON, "beta")
    cluster.node("alpha").power_off()
    cluster.pass_time(10)
    cluster.node("alpha").start()
    assert cluster.runs("web", successor), cluster.why("web", "beta")
    assert cluster.order(Operation.MAINTENANCE_OFF, "beta", at=successor) == "OK"
    assert not cluster.wait(lambda: cluster.running("web") != [successor], 3)


def test_maintenance_continues_if_the_only_node_that_knows_of_its_end_is_lost():
    steps = "0 conf.add db unit1\n0 conf.nodes db 1,2\n8 maintain cluster on\n8.5 cable 1 out\n"
    steps += "16 maintain cluster off\n16.1 destroy 1\n20 cable 1 in\n"
    head = NEW_DEPENDENCY.partition("0 conf.")[0].replace("heal 11", "heal 20")
    result = run(parse(head + steps))
    assert not result.failed, result.what
    (period,) = result.history.edits.maintenances
    assert period.ended_at < 20 < period.end_for([2])


NEW_DEPENDENCY = """
seed 1
nodes 1 2
network latency=0.01
init fence=1
heal 11
0 conf.add base program1
0 conf.add db unit1
0 conf.with db base
0 conf.after db base
0 conf.add web ip1
0 conf.nodes web 2,1
8 maintain db on
9 conf.{}
9 conf.apply
11 maintain db off
11 conf.apply
"""


@pytest.mark.parametrize(
    "edit", ["rename base other", "nodes base 2", variant("with db web"), variant("with base web")]
)
def test_new_dependency_is_refused_until_the_maintenance_ends(edit):
    result = run(parse(NEW_DEPENDENCY.format(edit)))
    assert not result.failed, result.what
    _, refused, advised, applied = result.history.logbook
    assert " ".join(advised.argv).removesuffix(" --no-wait") in refused.errors
    assert (refused.status, applied.status) == (1, 0)


@pytest.mark.tier("all")
def test_stopping_a_needed_service_in_its_maintenance_leaves_the_dependent_running():
    steps = "8 maintain base on\n9 stop-by-hand base\n"
    result = run(parse(NEW_DEPENDENCY.partition("9 conf.")[0].replace("program1", "unit2") + steps))
    assert not result.failed, result.what
    assert any(holding.is_stopped_by_hand for holding in result.history.edits.holdings)


def test_taking_a_node_from_all_services_is_refused_until_its_maintenance_ends():
    steps = "0 conf.add db unit1\n0 conf.nodes db 2,1\n8 maintain node2 on\n9 conf.nodes db 1\n9 conf.apply\n"
    steps += "11 maintain node2 off\n11 conf.apply\n"
    result = run(parse(NEW_DEPENDENCY.partition("0 conf.")[0] + steps))
    assert not result.failed, result.what
    _, refused, advised, applied = result.history.logbook
    assert " ".join(advised.argv).removesuffix(" --no-wait") in refused.errors
    assert (refused.status, applied.status) == (1, 0)
