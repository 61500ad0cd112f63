"""What tests/sim/test_amf_replica_disks.py shares with other tests."""

from tests.harness.shared.sim.amf_promotion import promoted


def primary_of(cluster):
    """Start the cluster, and return its primary once the other replicas are current."""
    cluster.start()
    assert cluster.wait(lambda: cluster.running("db", "address"), 20)
    cluster.pass_time(1)
    (primary,) = promoted(cluster)
    return primary
