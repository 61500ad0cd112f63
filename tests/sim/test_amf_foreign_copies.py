"""Exclusive disks and virtual IPs that a node has although the cluster has not set them up."""

from __future__ import annotations

import pytest

from aisexec.services.failover.amf.health.service_failed import REMOVE_ADDRESS, UNMOUNT_COPY
from aisexec.services.failover.amf.limits import ABSENT_MOUNT_TIME, LOOKUP_INTERVAL, STOP_RETRY_INTERVAL
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.guard.processes import Process
from tests.harness.failover import Failover

DB = "service db {\n mount = /dev/sdb /srv\n run = /bin/db\n}\n"
BARE = "service db {\n run = /bin/db\n}\n"
VIRTUAL = "192.0.2.10/24"
ADDRESSED = f"service db {{\n address = {VIRTUAL}\n run = /bin/db\n}}\n"
NOTICE = LOOKUP_INTERVAL + 1
RETRY = STOP_RETRY_INTERVAL + 1


def started(conf=DB):
    cluster = Failover(conf).start()
    assert cluster.runs("db", "alpha")
    cluster.pass_time(1)
    return cluster


def kernel(cluster, name="beta"):
    return cluster.node(name).guard.kernel


def mount(cluster, name="beta", directory="/srv", kind=""):
    return kernel(cluster, name).mounts.mount("/dev/sdb", directory, kind=kind)


def keep_busy(cluster, copy, name="beta"):
    shell = Process(kernel(cluster, name), "bash")
    kernel(cluster, name).mounts.use(copy, shell)
    return shell


def health(cluster, at="gamma"):
    return next(one for one in cluster.health(at).services if one.name == "db")


def assert_reported(cluster, name="beta", cure=UNMOUNT_COPY):
    status = health(cluster)
    assert status.state is Health.FAILED
    assert status.reason.startswith(f"On {name}, ")
    assert [(step.nodes, step.subject) for step in status.advice.steps] == [((name,), cure)]


def shut_down(cluster, name):
    cluster.node(name).leave()
    assert cluster.wait(lambda: not cluster.node(name).up, 10)
    cluster.pass_time(1)


@pytest.mark.parametrize("device", ["/dev/sdb", "/dev/disk/by-id/wwn-1"])
def test_name_that_the_kernel_assigns_is_given_as_a_possible_cause(device):
    cluster = started(DB.replace("/dev/sdb", device))
    kernel(cluster).mounts.mount(device, "/mnt")
    cluster.pass_time(NOTICE)
    assert_reported(cluster)
    assert (f"If {device} is another disk there" in health(cluster).reason) == (device == "/dev/sdb")


# A starting daemon and an added step.


def test_rebooted_standby_unmounts_the_disk_of_its_fstab():
    cluster = started()
    own = kernel(cluster, "alpha").mounts.at("/srv")
    shut_down(cluster, "beta")
    copy = mount(cluster)
    cluster.node("beta").start()
    assert cluster.wait(lambda: not copy.is_attached, 5)
    cluster.pass_time(1)
    assert own.is_attached
    assert health(cluster).state is not Health.FAILED
    assert [event for event in cluster.read_events("db", "alpha") if "check the file system" in event.text]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    ("name", "before"),
    [("alpha", None), ("beta", None), ("alpha", BARE), ("beta", BARE), ("beta", DB.replace("sdb", "sdc"))],
    ids=["boot", "boot of the standby", "added", "added on the standby", "changed on the standby"],
)
def test_busy_disk_is_not_adopted_and_the_first_start_waits(name, before):
    cluster = started(before.replace("/srv", "/old")) if before else Failover(DB)
    copy = mount(cluster, name)
    shell = keep_busy(cluster, copy, name)
    cluster.reload(DB) if before else cluster.start()
    cluster.pass_time(2 * RETRY)
    assert not cluster.running("db", "mount")
    assert not cluster.running("db")
    assert shell.is_alive
    assert_reported(cluster, name)
    shell.exit()
    assert cluster.runs("db", "alpha")
    assert not copy.is_attached


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("line", ["", "failback = 2s", f"failback = yes\n address = {VIRTUAL}"])
def test_busy_disk_on_the_preferred_node_stops_and_moves_nothing(line):
    cluster = started(DB.replace("}", f" nodes = alpha beta\n {line}\n}}"))
    shut_down(cluster, "alpha")
    assert cluster.runs("db", "beta")
    own = kernel(cluster).mounts.at("/srv")
    shell = keep_busy(cluster, mount(cluster, "alpha"), "alpha")
    cluster.node("alpha").start()
    cluster.pass_time(2 * RETRY)
    assert own.is_attached
    assert_reported(cluster, "alpha")
    shell.exit()
    cluster.pass_time(2 * RETRY)
    assert cluster.running("db") == ["alpha" if line else "beta"]


def test_only_the_disk_on_the_steps_own_directory_is_unmounted():
    cluster = Failover(DB)
    copy = mount(cluster)
    elsewhere = mount(cluster, directory="/mnt")
    beneath = mount(cluster, "gamma")
    cover = kernel(cluster, "gamma").mounts.mount("tmpfs", "/srv")
    cluster.start().pass_time(RETRY)
    assert [one.is_attached for one in (copy, elsewhere, beneath, cover)] == [False, True, True, True]
    assert "/dev/sdb is mounted on /mnt" in health(cluster).reason
    assert health(cluster).advice.steps[0].nodes == ("beta", "gamma")
    assert not cluster.running("db")


def test_nested_disks_are_unmounted_after_the_unit_that_uses_them():
    cluster = Failover(DB.replace(" run", " mount = /dev/sdc /srv/log\n unit = db.service\n run"))
    mounts = kernel(cluster).mounts
    mounts.use(mount(cluster), kernel(cluster).systemd.start_at_boot("db.service").main)
    mounts.mount("/dev/sdc", "/srv/log")
    assert cluster.start().wait(lambda: cluster.running("db", "mount"), 2 * RETRY)
    assert len(mounts.table) == 1


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("entity", ["beta", "db"])
@pytest.mark.parametrize("is_restart", [False, True], ids=["start", "restart"])
def test_disk_is_only_reported_until_the_maintenance_ends(entity, is_restart):
    cluster = started()
    assert cluster.order(Operation.MAINTENANCE_ON, entity) == "OK"
    copy = mount(cluster)
    if is_restart:
        cluster.node("beta").guard.restart("upgrade")
    else:
        shut_down(cluster, "beta")
        cluster.node("beta").start()
    cluster.pass_time(RETRY)
    assert copy.is_attached
    assert_reported(cluster)
    assert cluster.order(Operation.MAINTENANCE_OFF, entity) == "OK"
    assert cluster.wait(lambda: not copy.is_attached, RETRY)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    "interrupt",
    [
        lambda cluster: cluster.node("beta").guard.restart("upgrade"),
        lambda cluster: cluster.node("beta").guard.kill_guard(),
        lambda cluster: cluster.node("alpha").guard.restart("upgrade"),
        lambda cluster: cluster.reload(BARE.replace("db", "app") + DB),
        lambda cluster: shut_down(cluster, "alpha"),
    ],
    ids=["restart", "guard", "restart of the waiting node", "reload", "new ring"],
)
def test_wait_for_an_unmount_outlasts(interrupt):
    cluster = Failover(DB.replace("}", " nodes = alpha gamma beta\n}"))
    shell = keep_busy(cluster, mount(cluster))
    cluster.start().pass_time(2)
    interrupt(cluster)
    assert not cluster.wait(lambda: cluster.running("db", "mount"), 2 * RETRY)
    assert_reported(cluster)
    shell.exit()
    assert cluster.wait(lambda: cluster.running("db"), 2 * RETRY)


@pytest.mark.tier("all")
@pytest.mark.parametrize("way", ["shutdown", "cut"])
@pytest.mark.parametrize("is_restarted", [False, True])
def test_mount_of_an_absent_node_counts_until_that_is_confirmed_off(way, is_restarted):
    cluster = started()
    mount(cluster, directory="/mnt")
    cluster.pass_time(NOTICE)
    shut_down(cluster, "beta") if way == "shutdown" else cluster.partition([1, 3], [2])
    cluster.pass_time(ABSENT_MOUNT_TIME + RETRY)
    for name in ("alpha", "gamma") * is_restarted:
        cluster.node(name).guard.restart("upgrade")
        cluster.pass_time(RETRY)
    assert cluster.running("db") == ["alpha"]
    assert "mounted outside cluster control" in cluster.order(Operation.SI_SWAP, "db", "gamma")
    assert "mounted outside cluster control" in cluster.order(Operation.LOCK, "alpha")
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.runs("db")
    assert cluster.order(Operation.UNLOCK, "db") == "OK"
    cluster.pass_time(RETRY)
    assert not cluster.running("db", "mount")
    status = health(cluster)
    assert "beta may still have its disk mounted" in status.reason
    assert "aisctl node confirm-off beta" in status.next_step
    assert cluster.order(Operation.GONE, "beta") == "OK"
    assert cluster.wait(lambda: cluster.running("db"), 2)


@pytest.mark.parametrize("end", ["confirmation", "return"])
def test_wait_for_the_mount_of_an_absent_node_ends_at_once(end):
    cluster = Failover(DB)
    copy = mount(cluster, directory="/mnt")
    cluster.start().pass_time(2)
    shut_down(cluster, "beta")
    cluster.pass_time(RETRY)
    assert "aisctl node confirm-off beta" in health(cluster).next_step
    if end == "return":
        cluster.pass_time(ABSENT_MOUNT_TIME)
        assert kernel(cluster).mounts.unmount(copy)
        cluster.node("beta").start()
    else:
        assert cluster.order(Operation.GONE, "beta") == "OK"
    assert cluster.runs("db", "alpha", within=3)


@pytest.mark.tier("all")
def test_node_that_was_away_learns_of_the_mount_of_an_absent_one():
    cluster = Failover(DB.replace("}", " nodes = alpha gamma beta\n}"), nodes=5).start()
    assert cluster.runs("db", "alpha")
    shut_down(cluster, "gamma")
    mount(cluster, directory="/mnt")
    cluster.pass_time(NOTICE)
    shut_down(cluster, "beta")
    cluster.node("gamma").start()
    cluster.pass_time(RETRY)
    shut_down(cluster, "alpha")
    assert not cluster.wait(lambda: cluster.running("db", "mount"), ABSENT_MOUNT_TIME + RETRY)
    assert cluster.order(Operation.GONE, "beta", at="gamma") == "OK"
    assert cluster.runs("db", "gamma", within=2)


# Later copies.


@pytest.mark.tier("all")
def test_later_mount_is_only_reported_and_a_failover_waits_for_it():
    cluster = started()
    copy = mount(cluster, "gamma")
    cluster.pass_time(NOTICE)
    assert_reported(cluster, "gamma")
    assert "mounted outside cluster control" in cluster.order(Operation.SI_SWAP, "db", "beta")
    assert cluster.running("db") == ["alpha"]
    shut_down(cluster, "alpha")
    assert not cluster.wait(lambda: cluster.running("db", "mount"), RETRY)
    assert copy.is_attached
    kernel(cluster, "gamma").mounts.unmount(copy)
    assert cluster.runs("db", "beta", within=RETRY)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("entity", ["alpha", "db"])
@pytest.mark.parametrize("seconds", [0.1, NOTICE], ids=["before the next lookup", "after it"])
def test_disk_that_is_moved_by_hand_in_maintenance_is_not_mounted_twice(entity, seconds):
    cluster = started()
    mounts = kernel(cluster, "alpha").mounts
    assert cluster.order(Operation.MAINTENANCE_ON, entity) == "OK"
    assert mounts.unmount(mounts.at("/srv"))
    copy = mount(cluster)
    cluster.pass_time(seconds)
    assert cluster.order(Operation.MAINTENANCE_OFF, entity) == "OK"
    assert not cluster.wait(lambda: cluster.running("db", "mount"), 2 * NOTICE)
    assert_reported(cluster)
    assert kernel(cluster).mounts.unmount(copy)
    assert cluster.wait(lambda: cluster.running("db", "mount") == cluster.running("db") == ["alpha"], RETRY)


def test_disk_that_is_left_unmounted_in_maintenance_is_soon_mounted_again():
    cluster = started()
    mounts = kernel(cluster, "alpha").mounts
    assert cluster.order(Operation.MAINTENANCE_ON, "db") == "OK"
    assert mounts.unmount(mounts.at("/srv"))
    assert cluster.order(Operation.MAINTENANCE_OFF, "db") == "OK"
    assert cluster.wait(lambda: mounts.is_mounted("/srv"), 5)


def test_move_to_a_node_finds_its_mount_at_once():
    cluster = started()
    copy = mount(cluster)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    cluster.pass_time(2)
    assert_reported(cluster)
    assert copy.is_attached
    assert not cluster.running("db", "mount")


@pytest.mark.parametrize(
    ("conf", "kind"),
    [(DB, "gfs2"), (DB.replace("/srv", "/srv ext4 ro"), ""), (DB.replace("}", " nodes = beta\n}"), "")],
    ids=["cluster file system", "read-only step", "one node"],
)
def test_disk_that_is_not_exclusive_is_spared(conf, kind):
    cluster = Failover(conf)
    copy = mount(cluster, kind=kind)
    cluster.start().pass_time(NOTICE)
    assert copy.is_attached
    assert "outside cluster control" not in health(cluster).reason


@pytest.mark.tier("all")
def test_mount_of_another_step_is_spared_in_any_spelling():
    other = "service app {\n mount = UUID=1 /srv ext4 ro\n run = /bin/app\n nodes = beta\n}\n"
    cluster = Failover(other)
    kernel(cluster).mounts.add_alias("UUID=1", "/dev/sdb")
    assert cluster.start().runs("app", "beta")
    own = kernel(cluster).mounts.at("/srv")
    cluster.reload(other + DB)
    cluster.pass_time(NOTICE)
    assert own.is_attached
    assert "outside cluster control" not in health(cluster).reason


def test_known_copy_still_counts_if_the_mount_table_cannot_be_read(monkeypatch):
    def fail(steps):
        raise OSError(24, "Too many open files")

    cluster = Failover(DB)
    mount(cluster, directory="/mnt")
    cluster.start().pass_time(2)
    monkeypatch.setattr(cluster.node("beta").machine, "mounts_of", fail)
    cluster.pass_time(RETRY)
    assert_reported(cluster)


# Addresses.


def test_address_of_the_standby_is_reported_and_never_removed():
    cluster = Failover(ADDRESSED)
    network = kernel(cluster).network
    network.add_own(VIRTUAL)
    cluster.start().pass_time(NOTICE)
    assert_reported(cluster, cure=REMOVE_ADDRESS)
    assert network.has(VIRTUAL)
    assert cluster.running("db") == ["alpha"]
    network.remove_own(VIRTUAL)
    cluster.pass_time(RETRY)
    assert health(cluster).state is Health.HEALTHY


def test_address_holds_up_no_failover():
    cluster = started(ADDRESSED)
    kernel(cluster).network.add_own(VIRTUAL)
    cluster.pass_time(NOTICE)
    shut_down(cluster, "alpha")
    assert cluster.runs("db", "gamma")
    assert kernel(cluster).network.has(VIRTUAL)
