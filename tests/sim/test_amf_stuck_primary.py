"""A primary that cannot be stopped may go on writing, so a replica that leaves meanwhile is stale."""

from math import inf

import pytest

from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_edits import order
from tests.harness.shared.sim.amf_promotion import primary_of, promoted
from tests.harness.shared.sim.configurations import service
from tests.harness.shared.sim.replicated_database import Database

STEPS = "address = 192.0.2.10/24", "agent = ocf:heartbeat:pgsql", "standby = all", "stop = 2s"
DB = service("db", "nodes = alpha beta", *STEPS)


def current(cluster, at):
    table = cluster.engine(at).table
    return {NAMES[nodeid - 1] for nodeid in table.replica_record(table.cluster.groups[0]).current}


def fail_to_stop(cluster, primary, fault="wedged"):
    """Make the primary's stop fail, and return the node of its replica."""
    guard = cluster.node(primary).guard
    guard.inject(fault, "db", 1000)
    if fault == "wedged":
        guard.kill_guard()
        assert cluster.wait(lambda: cluster.engine(primary).local.host.guard_stop_failure, 60)
    else:
        order(cluster, Operation.LOCK, primary)
    cluster.pass_time(3)
    assert primary in cluster.running("db", "pgsql")
    return "beta" if primary == "alpha" else "alpha"


@pytest.mark.tier("all")
@pytest.mark.parametrize("fault", ["wedged", "stuck"])
def test_replica_that_was_away_from_a_stuck_primary_is_not_promoted(fault):
    # The failed stop of the second agent keeps the first from being demoted.
    cluster = Failover(service("db", "nodes = alpha beta", *STEPS, "agent = ocf:sim:Database"), 3)
    primary = primary_of(cluster)
    replica = fail_to_stop(cluster, primary, fault)
    assert current(cluster, "gamma") == {primary, replica}
    cluster.node(replica).power_off()
    cluster.pass_time(10)
    cluster.node(primary).power_off()
    cluster.node(replica).power_on()
    assert not cluster.wait(lambda: replica in promoted(cluster), 30)
    assert cluster.order(Operation.PROMOTE_WITH_DATA_LOSS, "db", replica, at=replica) == "OK"
    assert cluster.wait(lambda: replica in promoted(cluster), 5)


def test_stuck_primary_continues_alone_only_once_the_record_is_stored():
    database = Database("three", DB)
    cluster, primary = database.cluster, database.first
    replica = fail_to_stop(cluster, primary)
    cluster.node("gamma").disk.fill(inf)
    cluster.node(replica).power_off()
    cluster.pass_time(10)
    with pytest.raises(AssertionError, match="no answer"):
        database.disconnect(primary, replica)
    cluster.node("gamma").disk.heal()
    assert database.disconnect(primary, replica)


def test_successor_of_a_stuck_primary_updates_the_record():
    cluster = Failover(service("db", *STEPS), 3)
    assert primary_of(cluster) == "gamma"
    cluster.node("gamma").guard.inject("wedged", "db", 1000)
    cluster.partition([1, 2], [3])
    assert cluster.wait(lambda: set(cluster.running("db", "address")) - {"gamma"}, 60)
    (primary,) = set(promoted(cluster)) - {"gamma"}
    cluster.heal()
    assert cluster.wait(lambda: cluster.engine().table.is_stuck(3), 30)
    cluster.pass_time(1)
    assert cluster.engine().table.conflicts(0, NAMES.index(primary))
    replica = "beta" if primary == "alpha" else "alpha"
    assert current(cluster, primary) == {primary, replica}
    order(cluster, Operation.LOCK, replica)
    assert cluster.wait(lambda: current(cluster, primary) == {primary}, 5)
