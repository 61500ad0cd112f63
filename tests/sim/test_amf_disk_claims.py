"""Services that share several disks do not wait for each other in a cycle."""


from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import service_on

FIRST = "mount = /dev/sdb /srv"
BOTH = f"{FIRST}\n mount = /dev/sdc /logs"


def test_three_services_with_two_disks_take_turns():
    both_elsewhere = BOTH.replace("/srv", "/data")
    services = [("a", "alpha beta", FIRST), ("b", "beta alpha", BOTH), ("c", "alpha beta", both_elsewhere)]
    cluster = Failover(service_on(*services[0])).start()
    assert cluster.runs("a", "alpha")
    cluster.reload("".join(service_on(*fields) for fields in services))
    for operation, name in [(Operation.LOCK, "c"), (Operation.UNLOCK, "c"), (Operation.LOCK, "a")]:
        cluster.pass_time(2)
        assert cluster.order(operation, name) == "OK"
    cluster.pass_time(5)
    assert len({*cluster.running("b"), *cluster.running("c")}) == 1, cluster.why("b") + cluster.why("c")


def test_holder_gets_a_further_disk_before_a_node_that_waits_for_the_holder():
    cluster = Failover(service_on("a", "beta alpha", FIRST)).start()
    assert cluster.runs("a", "beta")
    for name in ("alpha", "beta", "gamma"):  # the node that reloads decides whose claim is delivered first
        for mounts in (FIRST, BOTH):
            cluster.reload(
                service_on("a", "beta alpha", mounts) + service_on("b", "alpha beta", BOTH), at=name
            )
            cluster.pass_time(2)
            assert (cluster.running("a"), cluster.running("b")) == (["beta"], [])
    assert "a uses /dev/sdb on beta" in " ".join(cluster.why("b"))
    assert cluster.order(Operation.LOCK, "a") == "OK"
    assert cluster.runs("b", "alpha")
