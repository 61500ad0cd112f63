"""A replica whose node cannot write to its state directory does not keep the others from being promoted."""

from math import inf

from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_promotion import DB, primary_of, promoted
from tests.harness.shared.sim.configurations import FENCE, TWO

NO_DISK = "cannot store a promotion"


def fill_disk(cluster, name):
    cluster.node(name).disk.fill(inf)
    cluster.node(name).machine.probe_disk()
    cluster.pass_time(2)


def test_primary_returns_from_a_reboot_while_the_disk_of_its_replica_is_full():
    cluster = Failover(DB, 2, FENCE, quorum=TWO)
    primary = primary_of(cluster)
    (replica,) = set(NAMES[:2]) - {primary}
    fill_disk(cluster, replica)
    assert NO_DISK in "".join(cluster.why("db", primary))
    cluster.node(primary).power_off()
    assert not cluster.wait(lambda: promoted(cluster), 10)
    cluster.node(primary).power_on()
    assert cluster.wait(lambda: promoted(cluster) == [primary], 10)


def test_replica_is_promoted_once_its_disk_has_room():
    cluster = Failover(DB, 2, FENCE, quorum=TWO)
    primary = primary_of(cluster)
    (replica,) = set(NAMES[:2]) - {primary}
    fill_disk(cluster, replica)
    cluster.node(primary).power_off()
    assert not cluster.wait(lambda: promoted(cluster), 10)
    cluster.node(replica).disk.heal()
    assert cluster.wait(lambda: promoted(cluster) == [replica], 5)


def test_promotion_is_given_up_if_the_fault_shows_only_then():
    cluster = Failover(DB, 3)
    primary = primary_of(cluster)
    worse, better = sorted(set(NAMES[:3]) - {primary})  # the simulated scores rise with the node id
    cluster.node(better).disk.fill(inf)
    cluster.order(Operation.LOCK, primary)
    assert cluster.wait(lambda: promoted(cluster) == [worse], 10)


def test_primary_with_a_full_disk_stays_promoted_while_daemons_restart():
    cluster = Failover(DB, 3)
    primary = primary_of(cluster)
    fill_disk(cluster, primary)
    for name in NAMES[:3]:
        cluster.node(name).restart(0.2)
        cluster.pass_time(2)
        assert promoted(cluster) == [primary]
