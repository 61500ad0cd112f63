"""The nodes' reports decide whether a systemd mount unit is an exclusive disk."""

import pytest

from aisexec.services.failover.amf.cluster.disks import DISKS_FILE
from aisexec.services.failover.amf.limits import PROBE_INTERVAL
from aisexec_ipc.status.health import Health
from tests.harness.failover import NAMES, Failover
from tests.harness.shared.sim.amf_disks import confirm_off, health
from tests.harness.shared.sim.clusters import power_cycle
from tests.harness.shared.sim.configurations import FENCE, WEB

FILES = "service files {\n unit = srv.mount\n stop = 1s\n run = /bin/program\n}\n"
DISK, NFS, UNKNOWN = "/dev/sdb", "nas:/srv", ""
TAKEOVER = 12
"""Seconds within which a takeover by time is complete."""


def systemd(cluster, name):
    return cluster.node(name).guard.kernel.systemd


def prepared(*sources, conf=FILES, keys=()):
    cluster = Failover(conf, len(sources), keys)
    for name, source in zip(NAMES, sources, strict=False):
        systemd(cluster, name).unit("srv.mount").source = source
    return cluster


def started(*sources, **options):
    cluster = prepared(*sources, **options).start()
    assert cluster.runs("files", "alpha")
    cluster.pass_time(1)
    return cluster


def assert_waits_for_alpha(cluster):
    assert not cluster.wait(lambda: set(cluster.running("files")) - {"alpha"}, TAKEOVER)
    for name in ("beta", "gamma"):
        assert "alpha may still have its disk mounted" in health(cluster, name).reason
    confirm_off(cluster, "alpha")
    assert cluster.runs("files", "beta", within=2)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("sources", [(DISK, DISK, DISK), (DISK, NFS, NFS), (NFS, NFS, UNKNOWN)])
def test_one_report_of_a_disk_makes_the_takeover_wait(sources):
    cluster = started(*sources)
    assert "does not fail over if alpha is lost" in health(cluster).reason
    cluster.node("alpha").power_off()
    assert_waits_for_alpha(cluster)


def test_pool_of_the_zfs_agent_waits():
    conf = FILES.replace("unit = srv.mount", "agent = ocf:heartbeat:ZFS pool=tank")
    cluster = Failover(conf).start()
    assert cluster.runs("files", "alpha")
    cluster.pass_time(1)
    cluster.node("alpha").power_off()
    assert_waits_for_alpha(cluster)


@pytest.mark.parametrize(
    ("source", "options"),
    [(NFS, {}), (DISK, {"keys": FENCE}), (DISK, {"conf": FILES.replace("}", "unfenced_takeover = yes\n}")})],
)
def test_takeover_needs_no_operator(source, options):
    cluster = started(source, source, source, **options)
    assert health(cluster).state is Health.HEALTHY
    cluster.node("alpha").power_off()
    assert cluster.runs("files", "beta", within=TAKEOVER)


def test_node_examines_its_unit_before_a_takeover():
    cluster = started(NFS, NFS, NFS)
    systemd(cluster, "beta").unit("srv.mount").source = DISK
    cluster.node("alpha").power_off()
    assert_waits_for_alpha(cluster)


@pytest.mark.parametrize("damaged", ["", "beta"])
def test_report_of_an_absent_node_is_stored_and_passed_on(damaged):
    cluster = started(DISK, NFS, NFS)
    if damaged:
        cluster.node(damaged).disk.store(DISKS_FILE, b"[")
        cluster.pass_time(1)
    cluster.node("alpha").power_off()
    power_cycle(cluster, "beta", "gamma")
    cluster.pass_time(TAKEOVER)
    assert_waits_for_alpha(cluster)


def test_report_counts_after_its_node_is_removed_from_the_service():
    cluster = started(DISK, NFS, NFS)
    cluster.node("alpha").power_off()
    cluster.pass_time(5)
    cluster.reload(FILES.replace("}", "nodes = beta gamma\n}") + WEB, at="beta")
    assert_waits_for_alpha(cluster)


@pytest.mark.tier("all")
def test_corrected_unit_is_noticed_and_a_stalled_systemd_changes_nothing():
    cluster = started(NFS, NFS, UNKNOWN)
    systemd(cluster, "gamma").unit("srv.mount").source = NFS
    systemd(cluster, "beta").stall(2 * PROBE_INTERVAL)
    cluster.pass_time(1.8 * PROBE_INTERVAL)
    assert [row.note for row in cluster.what_if("alpha")] == ["beta"]


@pytest.mark.parametrize(("source", "mounts"), [(NFS, 2), (DISK, 1)])
def test_unit_in_two_services_is_mounted_twice_only_if_harmless(source, mounts):
    other = FILES.replace("files", "other").replace("}", "nodes = beta alpha\n}")
    cluster = prepared(source, source, source, conf=FILES + other).start()
    cluster.pass_time(5)
    assert len({*cluster.running("files"), *cluster.running("other")}) == mounts
