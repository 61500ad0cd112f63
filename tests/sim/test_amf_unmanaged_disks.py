"""Installed services that would mount a disk twice: by a unit that requires it, or in several copies."""

from __future__ import annotations

import pytest

from aisexec.services.failover.amf.limits import LOOKUP_INTERVAL, PROBE_INTERVAL
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.guard.disks import DISK_INSPECTOR
from aisexec_tools.sim.guard.processes import Process
from tests.harness.failover import Failover
from tests.harness.shared.sim.configurations import FENCE, TWO

DEVICE = "/dev/sdb"
DIRECTORY = "/srv"
UNIT = "db.service"
REQUIRING = f"service db {{\n unit = {UNIT}\n}}\n"
FIXED = REQUIRING.replace(" unit", f" mount = {DEVICE} {DIRECTORY}\n unit")
COPIES = f"service db {{\n copies = all\n mount = {DEVICE} {DIRECTORY}\n unit = {UNIT}\n}}\n"
REQUIRING_COPIES = REQUIRING.replace("}", " copies = all\n}")
ALL = ["alpha", "beta", "gamma"]
SHARED, UNKNOWN, LOCAL = ["1"] * 3, ["1", "", ""], ["1", "2", "3"]
NOTICE = LOOKUP_INTERVAL + 1


class Installed(Failover):
    """After every event, at most one node may have the disk, unless each has its own."""

    def __init__(self, text=REQUIRING, uuids=SHARED, previous=(), **more):
        super().__init__(text, **more)
        self.hosts = ALL[: self.count]
        self.is_shared = uuids != LOCAL
        for name, uuid in zip(self.hosts, uuids, strict=False):
            self.node(name).machine.disk_inspector = (DISK_INSPECTOR,)
            self.node(name).is_previous_release = name in previous
            self.kernel(name).disks.uuids[DEVICE] = uuid
            self.kernel(name).systemd.unit(UNIT).requires = ((DEVICE, DIRECTORY),)

    def kernel(self, name):
        return self.node(name).guard.kernel

    @property
    def mounted(self):
        return [name for name in self.hosts if self.kernel(name).mounts.is_mounted(DIRECTORY)]

    @property
    def serving(self):
        return [name for name in self.hosts if self.kernel(name).systemd.unit(UNIT).state == "active"]

    def wait(self, condition, within):
        def checked():
            assert len(self.mounted) < 2 or not self.is_shared, f"the disk is mounted on {self.mounted}"
            return condition()

        return super().wait(checked, within)

    def pass_time(self, seconds):
        self.wait(lambda: False, seconds)

    def serves_on(self, *names, within=5.0):
        found = self.wait(lambda: self.serving == list(names), within)
        self.pass_time(1)
        return found

    def begin(self):
        assert self.start().serves_on("alpha")
        return self

    def status(self, at="gamma"):
        return next(one for one in self.health(at).services if one.name == "db")

    def shut_down(self, name):
        self.node(name).leave()
        assert self.wait(lambda: not self.node(name).up, 10)

    def upgrade(self, name):
        self.node(name).is_previous_release = False
        self.node(name).guard.restart("upgrade")
        self.pass_time(5)

    def keep_busy(self, name):
        kernel = self.kernel(name)
        shell = Process(kernel, "bash")
        kernel.mounts.use(kernel.mounts.at(DIRECTORY), shell)
        return shell


# A required disk.


@pytest.mark.parametrize("uuids", [SHARED, UNKNOWN], ids=["shared", "unknown"])
def test_planned_moves_unmount_the_disk(uuids):
    cluster = Installed(uuids=uuids).begin()
    for name in ("beta", "alpha"):
        assert cluster.order(Operation.SI_SWAP, "db", name) == "OK"
        assert cluster.serves_on(name, within=2)
        assert cluster.mounted == [name]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(
    "leave",
    [
        lambda cluster: cluster.order(Operation.LOCK, "alpha"),
        lambda cluster: cluster.shut_down("alpha"),
        lambda cluster: cluster.reload(REQUIRING.replace("}", " nodes = beta gamma\n}")),
        lambda cluster: cluster.reload(REQUIRING.replace("}", " nodes = beta\n}")),
        lambda cluster: setattr(cluster.kernel("alpha").systemd.unit(UNIT), "crashes", 99)
        or cluster.kernel("alpha").systemd.unit(UNIT).main.exit(1),
    ],
    ids=["standby", "shutdown", "edit", "edit to one node", "failures"],
)
def test_service_takes_its_disk_along(leave):
    cluster = Installed().begin()
    leave(cluster)
    assert cluster.serves_on("beta", within=60)
    assert cluster.mounted == ["beta"]


def test_restarts_keep_the_mount():
    cluster = Installed().begin()
    mount = cluster.kernel("alpha").mounts.at(DIRECTORY)
    main = cluster.kernel("alpha").systemd.unit(UNIT).main
    cluster.upgrade("alpha")
    assert main.is_alive
    assert cluster.order(Operation.RESTART, "db") == "OK"
    assert cluster.wait(lambda: not main.is_alive, 5)
    assert cluster.serves_on("alpha")
    assert mount.is_attached


@pytest.mark.parametrize("end", ["unmount", "shutdown"])
def test_start_waits_for_a_busy_disk(end):
    cluster = Installed().begin()
    shell = cluster.keep_busy("alpha")
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    cluster.pass_time(10)
    assert "alpha has mounted its file system 1" in cluster.status().reason
    assert "Unmount the disk on alpha" in cluster.status().next_step
    if end == "unmount":
        shell.exit()
    else:
        cluster.shut_down("alpha")
        cluster.pass_time(10)
        assert "confirm-off alpha" in cluster.status().next_step
        cluster.node("alpha").power_off()
        assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.serves_on("beta")


@pytest.mark.tier("all")
@pytest.mark.parametrize("then", ["nothing", "restart", "fix"])
def test_failover_waits_for_a_confirmation(then):
    cluster = Installed().begin()
    cluster.keep_busy("alpha")
    cluster.partition([1], [2, 3])
    cluster.pass_time(5)
    if then == "restart":
        cluster.upgrade("beta")
    elif then == "fix":
        cluster.reload(FIXED, at="beta")
    cluster.pass_time(70)
    assert not cluster.serving
    assert "confirm-off alpha" in cluster.status().next_step
    cluster.node("alpha").power_off()
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.wait(lambda: cluster.serving, 5)


def test_failover_follows_a_fence():
    cluster = Installed(keys=FENCE).begin()
    cluster.partition([1], [2, 3])
    assert cluster.serves_on("beta", within=15)
    assert cluster.fence_devices.switched == [("alpha", "off")]


@pytest.mark.tier("all")
def test_lost_standby_holds_up_no_move():
    cluster = Installed().begin()
    cluster.node("gamma").power_off()
    cluster.pass_time(70)
    cluster.upgrade("beta")
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.serves_on("beta")


def test_service_resumes_after_a_loss_of_quorum():
    cluster = Installed().begin()
    cluster.partition([1], [2], [3])
    assert cluster.serves_on(within=60)
    cluster.partition([1, 2], [3])
    assert cluster.wait(lambda: cluster.serving, 10)


@pytest.mark.tier("all")
def test_node_that_has_missed_a_start_distrusts_its_records():
    cluster = Installed()
    cluster.begin().order(Operation.SI_SWAP, "db", "gamma")
    assert cluster.serves_on("gamma")
    cluster.shut_down("beta")
    assert cluster.order(Operation.SI_SWAP, "db", "alpha") == "OK"
    assert cluster.serves_on("alpha")
    cluster.keep_busy("alpha")
    cluster.node("gamma").power_off()
    cluster.node("gamma").machine.disk.store("amf_disks", b"")
    cluster.partition([1], [2, 3])
    cluster.node("gamma").power_on()
    cluster.node("beta").start()
    cluster.pass_time(90)
    assert "confirm-off alpha" in cluster.status().next_step


def test_local_disks_stay_mounted_and_hold_up_nothing():
    cluster = Installed(uuids=LOCAL).begin()
    assert cluster.engine().local.neighbours.has_own_disks("db")
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.serves_on("beta")
    assert cluster.mounted == ["alpha", "beta"]
    cluster.node("beta").power_off()
    assert cluster.serves_on("alpha", within=80)


def test_new_file_system_is_noticed_before_a_start():
    cluster = Installed().begin()
    assert cluster.order(Operation.LOCK, "db") == "OK"
    assert cluster.serves_on()
    for name in ALL:
        cluster.kernel(name).disks.uuids[DEVICE] = "2"
    assert cluster.order(Operation.UNLOCK, "db") == "OK"
    assert cluster.serves_on("alpha")
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.serves_on("beta", within=PROBE_INTERVAL + 5)


def test_mount_by_hand_stays_refuses_a_move_and_is_not_used():
    cluster = Installed().begin()
    cluster.is_shared = False
    copy = cluster.kernel("beta").mounts.mount(DEVICE, DIRECTORY)
    cluster.pass_time(NOTICE)
    assert copy.is_attached
    for name in ("beta", "gamma"):
        assert "mounted outside cluster control" in cluster.order(Operation.SI_SWAP, "db", name)
    assert "mounted outside cluster control" in cluster.order(Operation.LOCK, "alpha")
    cluster.shut_down("alpha")
    assert cluster.serves_on("beta")
    assert not copy.is_attached


def test_move_is_refused_while_another_service_needs_the_disk():
    cluster = Installed(REQUIRING + "service app {\n unit = app.service\n nodes = alpha beta\n}\n")
    for name in ALL:
        cluster.kernel(name).systemd.unit("app.service").requires = ((DEVICE, DIRECTORY),)
    cluster.start().pass_time(5)
    assert cluster.serving == ["alpha"]
    assert "mounted outside cluster control" in cluster.order(Operation.SI_SWAP, "db", "beta")


def test_added_step_waits_for_a_busy_mount_of_systemd():
    cluster = Installed().begin()
    shell = cluster.keep_busy("alpha")
    cluster.reload(FIXED.replace(DEVICE, "/dev/link"))
    cluster.pass_time(10)
    cluster.order(Operation.LOCK, "db/alpha")
    cluster.pass_time(20)
    assert not cluster.serving
    shell.exit()
    assert cluster.wait(lambda: cluster.serving, 20)


@pytest.mark.parametrize("device", [DEVICE, "/dev/link"], ids=["same name", "unrecognised name"])
def test_added_step_takes_the_disk_over(device):
    cluster = Installed().begin()
    mount = cluster.kernel("alpha").mounts.at(DIRECTORY)
    cluster.reload(FIXED.replace(DEVICE, device))
    assert cluster.wait(lambda: not mount.is_attached, 10)
    assert cluster.wait(lambda: cluster.running("db", "mount") == cluster.serving == ["alpha"], 20)
    cluster.pass_time(2)
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.serves_on("beta")


# The step of another service.

STORE = f"service store {{\n mount = {DEVICE} {DIRECTORY}\n}}\n"
FOLLOWER = STORE + REQUIRING.replace("}", " with = store\n}")


def test_follower_starts_after_the_mount_that_it_requires():
    cluster = Installed(FOLLOWER).begin()
    assert cluster.order(Operation.LOCK, "alpha") == "OK"
    assert cluster.serves_on("beta")
    assert cluster.mounted == cluster.running("store", "mount") == ["beta"]


@pytest.mark.tier("all")
@pytest.mark.parametrize("nodes", ["alpha beta", "beta"])
def test_follower_does_not_mount_the_disk_of_a_lost_node(nodes):
    cluster = Installed(FOLLOWER.replace(" with", f" nodes = {nodes}\n optional = yes\n with")).start()
    assert cluster.wait(lambda: cluster.mounted == ["alpha"], 5)
    cluster.pass_time(2)
    cluster.partition([1], [2, 3])
    cluster.pass_time(30)
    assert "beta" not in cluster.mounted
    cluster.node("alpha").power_off()
    assert cluster.order(Operation.GONE, "alpha", at="beta") == "OK"
    assert cluster.serves_on("beta")


def test_follower_does_not_wait_for_a_service_that_starts_after_it():
    cluster = Installed(FOLLOWER.replace(" mount", " after = db\n mount")).start()
    assert cluster.serves_on("alpha")
    cluster.keep_busy("alpha")
    cluster.partition([1], [2, 3])
    cluster.pass_time(30)
    assert cluster.mounted == ["alpha"]


# An upgrade.


def test_upgrade_stops_nothing_and_unmounts_the_disk_of_a_standby():
    cluster = Installed(previous=ALL).begin()
    main = cluster.kernel("alpha").systemd.unit(UNIT).main
    cluster.is_shared = False
    cluster.kernel("beta").mounts.mount(DEVICE, DIRECTORY)
    for name in ("beta", "gamma"):
        cluster.upgrade(name)
        assert cluster.mounted == ["alpha"]
    cluster.is_shared = True
    cluster.upgrade("alpha")
    assert main.is_alive
    assert cluster.order(Operation.SI_SWAP, "db", "beta") == "OK"
    assert cluster.serves_on("beta")


# Copies.


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("uuids", [SHARED, UNKNOWN], ids=["shared", "unknown"])
@pytest.mark.parametrize("text", [COPIES, REQUIRING_COPIES], ids=["step", "required"])
def test_one_copy_at_a_time_mounts_the_disk(text, uuids):
    cluster = Installed(text, uuids).start()
    for _ in range(2):
        cluster.pass_time(5)
        (first,) = cluster.serving
        assert cluster.order(Operation.LOCK, first) == "OK"
    cluster.pass_time(5)
    assert len(cluster.serving) == 1
    assert not cluster.engine().local.neighbours.has_own_disks("db")


def test_halves_of_a_pair_do_not_both_mount_the_disk():
    cluster = Installed(COPIES, nodes=2, quorum=TWO).start()
    assert cluster.wait(lambda: cluster.engine().local.neighbours.waits, 5)
    assert not cluster.mounted
    cluster.partition([1], [2])
    cluster.pass_time(10)
    cluster.heal()
    assert cluster.wait(lambda: cluster.serving, 10)


def test_copies_with_local_disks_all_start():
    cluster = Installed(COPIES, LOCAL).start()
    assert cluster.serves_on(*ALL)
    cluster.node("gamma").power_off()
    cluster.shut_down("beta")
    cluster.node("beta").start()
    assert cluster.serves_on("alpha", "beta", within=90)


@pytest.mark.tier("all")
def test_upgrade_stops_no_copy():
    """An older release has started all copies on one disk. Here, their disks differ until the upgrade."""
    cluster = Installed(COPIES, uuids=LOCAL, previous=ALL)
    assert cluster.start().serves_on(*ALL)
    for name, uuid in zip(ALL, SHARED, strict=True):
        cluster.kernel(name).disks.uuids[DEVICE] = uuid
    mains = [cluster.kernel(name).systemd.unit(UNIT).main for name in ALL]
    for name in ALL:
        cluster.upgrade(name)
    assert all(main.is_alive for main in mains)
    cluster.shut_down("beta")
    cluster.node("beta").start()
    cluster.pass_time(10)
    assert cluster.serving == cluster.mounted == ["alpha", "gamma"]
