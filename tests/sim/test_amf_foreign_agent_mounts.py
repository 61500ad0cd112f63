"""Exclusive disks of agents and mount units that a node has mounted outside cluster control."""

import pytest

from aisexec.services.failover.amf.limits import LOOKUP_INTERVAL
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.guard.mounts import ROOT_DISK
from tests.harness.failover import Failover

AGENT = "agent = ocf:heartbeat:Filesystem device=/dev/sdb directory=/srv"
UNIT = "unit = srv.mount"
DISKS = [
    (AGENT, "/dev/sdb", "ext4"),
    ("agent = ocf:heartbeat:ZFS pool=tank", "tank/db", "zfs"),
    (UNIT, "/dev/sdb", "ext4"),
]
NOTICE = LOOKUP_INTERVAL + 1


def started(step):
    cluster = Failover(f"service db {{\n {step}\n run = /bin/program\n}}\n").start()
    assert cluster.runs("db", "alpha")
    cluster.pass_time(1)
    return cluster


def kernel(cluster, name):
    return cluster.node(name).guard.kernel


def is_reported(cluster):
    return "outside cluster control" in cluster.health("gamma").services[0].reason


def stop_by_hand(cluster, step):
    assert is_started(cluster, step)
    alpha = kernel(cluster, "alpha")
    if step == UNIT:
        alpha.systemd.stop("srv.mount")
    for name in list(alpha.workloads):
        alpha.stop_workload(name, by_itself=True)


def is_started(cluster, step):
    kernels = [kernel(cluster, name) for name in ("alpha", "beta", "gamma")]
    if step == UNIT:
        return any(one.systemd.unit("srv.mount").state == "active" for one in kernels)
    return any(one.workloads for one in kernels)


@pytest.mark.tier("all")
@pytest.mark.parametrize(("step", "source", "kind"), DISKS)
def test_disk_that_is_moved_in_maintenance_is_not_mounted_twice(step, source, kind):
    cluster = started(step)
    assert cluster.order(Operation.MAINTENANCE_ON, "db") == "OK"
    stop_by_hand(cluster, step)
    mounts = kernel(cluster, "beta").mounts
    copy = mounts.mount(source, "/srv", kind=kind)
    cluster.pass_time(0.1)
    assert cluster.order(Operation.MAINTENANCE_OFF, "db") == "OK"
    assert not cluster.wait(lambda: is_started(cluster, step), 2 * NOTICE)
    assert is_reported(cluster)
    cluster.node("beta").guard.restart("upgrade")
    assert not cluster.wait(lambda: is_started(cluster, step), NOTICE)
    assert mounts.unmount(copy)
    assert cluster.wait(lambda: is_started(cluster, step), NOTICE)


@pytest.mark.tier("all")
@pytest.mark.parametrize(("step", "source", "kind"), DISKS)
def test_own_disk_is_no_copy_after_a_restart_or_a_move(step, source, kind):
    cluster = started(step)
    mounts = kernel(cluster, "alpha").mounts
    own = mounts.mount(source, "/srv", kind=kind)
    cluster.node("alpha").guard.restart("upgrade")
    cluster.pass_time(2)
    assert not is_reported(cluster)
    cluster.pass_time(NOTICE)
    assert not is_reported(cluster)
    assert mounts.unmount(own)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.runs("db", "beta")
    assert not is_reported(cluster)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("step", "source", "kind"),
    [(AGENT, "/dev/sdb", "gfs2"), (UNIT, "/dev/sdb", "gfs2"), (UNIT, "nas:/srv", "nfs")],
)
def test_shared_file_system_is_no_copy(step, source, kind):
    cluster = started(step)
    kernel(cluster, "beta").mounts.mount(source, "/srv", kind=kind)
    cluster.pass_time(NOTICE)
    assert not is_reported(cluster)


def test_mount_unit_that_starts_at_boot_is_stopped_without_a_report():
    cluster = Failover(f"service db {{\n {UNIT}\n run = /bin/program\n}}\n")
    beta = kernel(cluster, "beta")
    beta.systemd.start_at_boot("srv.mount")
    copy = beta.mounts.mount("/dev/sdb", "/srv")
    beta.systemd.on_stopped = lambda unit: beta.mounts.unmount(copy)
    assert cluster.start().runs("db", "alpha")
    assert not copy.is_attached
    assert not is_reported(cluster)


def start_mount_unit(cluster, name):
    """Start the mount unit as systemd does for another unit that requires it."""
    machine = kernel(cluster, name)
    machine.systemd.start_at_boot("srv.mount")
    copy = machine.mounts.mount("/dev/sdb", "/srv")
    machine.systemd.on_stopped = lambda unit: machine.mounts.unmount(copy)
    return copy


def test_failover_stops_a_reported_mount_unit_on_the_successor():
    cluster = started(UNIT)
    copy = start_mount_unit(cluster, "beta")
    cluster.pass_time(NOTICE)
    cluster.node("alpha").leave()
    assert cluster.runs("db", "beta", within=2 * NOTICE)
    assert not copy.is_attached


def test_mount_unit_that_an_earlier_step_pulls_in_is_no_copy():
    cluster = started(f"unit = storage.service\n {UNIT}")
    storage = kernel(cluster, "beta").systemd.unit("storage.service")
    storage.start_time = NOTICE + 1
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.wait(lambda: storage.state == "activating", NOTICE)
    copy = start_mount_unit(cluster, "beta")
    assert cluster.runs("db", "beta", within=2 * NOTICE)
    assert copy.is_attached


def with_mount_unit(source="/dev/sdb", step=UNIT, more=""):
    cluster = Failover(f"service db {{\n {step}\n run = /bin/program\n}}\n{more}")
    for name in ("alpha", "beta", "gamma"):
        kernel(cluster, name).systemd.unit("srv.mount").source = source
    return cluster


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("more", ["", "service web {\n run = /bin/web\n nodes = beta\n}\n"], ids=bool)
def test_disk_of_a_mount_unit_is_found_on_another_directory(more):
    cluster = with_mount_unit(more=more)
    assert cluster.start().runs("db", "alpha")
    cluster.pass_time(1)
    assert cluster.order(Operation.MAINTENANCE_ON, "db") == "OK"
    stop_by_hand(cluster, UNIT)
    mounts = kernel(cluster, "beta").mounts
    copy = mounts.mount("/dev/sdb", "/mnt")
    cluster.pass_time(0.1)
    assert cluster.order(Operation.MAINTENANCE_OFF, "db") == "OK"
    assert not cluster.wait(lambda: is_started(cluster, UNIT), NOTICE)
    assert "is mounted on /mnt" in cluster.health("gamma").services[0].reason
    slow_down_systemctl(kernel(cluster, "beta"))
    cluster.node("beta").restart(away=0.3)
    assert not cluster.wait(lambda: is_started(cluster, UNIT), NOTICE)
    assert mounts.unmount(copy)
    assert cluster.wait(lambda: is_started(cluster, UNIT), NOTICE)


def slow_down_systemctl(machine):
    find_usual = machine.find_program

    def find(process):
        usual = find_usual(process)
        return (lambda process: process.after(2, lambda: usual(process))) if "show" in process.argv else usual

    machine.find_program = find


@pytest.mark.parametrize("step", [UNIT, "unit = srv.automount"])
def test_first_start_waits_for_a_mount_on_another_directory(step):
    cluster = with_mount_unit(step=step)
    mounts = kernel(cluster, "beta").mounts
    copy = mounts.mount("/dev/sdb", "/mnt")
    slow_down_systemctl(kernel(cluster, "beta"))
    assert not cluster.start().wait(lambda: cluster.running("db"), NOTICE)
    assert mounts.unmount(copy)
    assert cluster.runs("db", "alpha")


def test_device_of_a_readopted_mount_unit_is_learnt_in_maintenance():
    cluster = with_mount_unit()
    assert cluster.start().runs("db", "alpha")
    cluster.node("alpha").restart(away=0.3)
    cluster.pass_time(5)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.runs("db", "beta")
    cluster.pass_time(1)
    assert cluster.order(Operation.MAINTENANCE_ON, "db") == "OK"
    kernel(cluster, "alpha").mounts.mount("/dev/sdb", "/mnt")
    cluster.pass_time(NOTICE)
    assert is_reported(cluster)


def test_root_file_system_is_no_copy_of_a_mount_unit():
    cluster = with_mount_unit(ROOT_DISK)
    assert cluster.start().runs("db", "alpha")
    assert not is_reported(cluster)


def test_root_file_system_is_no_copy_of_an_agent():
    assert not is_reported(started(AGENT.replace("/dev/sdb", ROOT_DISK) + " options=subvol=db"))
