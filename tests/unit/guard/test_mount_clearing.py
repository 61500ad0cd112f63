"""The guard unmounts the foreign mounts that hold its disk. The real guard runs in a sandbox."""

import sys

import pytest

from aisexec_guard.core.effects import ReleaseMount
from aisexec_guard.core.mount_clearing import CLEARED_MOUNTS_MAX, Clearing
from aisexec_guard.core.mount_table import Entry
from aisexec_guard.core.mount_tree import MountTree
from aisexec_guard.core.mounts import EVICTION_TIME
from aisexec_guard.core.record import resource_from
from aisexec_guard.core.unit_names import mount_unit
from aisexec_guard.kernel.mounts import Mounts
from aisexec_guard.protocol import (
    KILL_UNIT,
    UNRESTORED_BIND,
    Busy,
    Ended,
    MountsProbed,
    ProbeMounts,
    Ran,
    Run,
    Stop,
)
from tests.conftest import variant
from tests.harness.shared.unit.guard import EACH_RELEASE, STEP, mount, release, stop, stopped
from tests.harness.shared.unit.guard import hardware as hardware
from tests.harness.shared.unit.guard import machine as machine
from tests.unit.guard.disks import FakeDisks
from tests.unit.guard.kernels import NEVER, Scripted

PLACE = Scripted.place
OTHER = Scripted.other
LATER = "second=files"
BOTH_IN_CI = pytest.mark.parametrize("machine", ["fake", variant("real", tier="ci")], indirect=True)
REAL = pytest.mark.parametrize("machine", [variant("real")], indirect=True)


def acquire(machine):
    assert mount(machine, machine.disk, PLACE) == ""


def warning(machine, *earlier, step=STEP):
    return machine.guard.call(ProbeMounts, step, list(earlier), answer=MountsProbed).obstacle


def logged(machine):
    prefix = f"{STEP}: unmounted to release its disk: "
    return [line.removeprefix(prefix) for line in machine.guard.notices if line.startswith(prefix)]


def busy(machine, timeout=NEVER, step=STEP):
    machine.guard.request(Stop, step, timeout)
    return machine.guard.expect(Busy).reason


@EACH_RELEASE
def test_idle_mounts_are_unmounted_deepest_first_and_logged(machine, cause):
    acquire(machine)
    machine.mount("tmpfs", f"{PLACE}/a")
    machine.mount("tmpfs", f"{PLACE}/a/b")
    machine.mount(PLACE, OTHER, is_bind=True)
    assert warning(machine) == OTHER + UNRESTORED_BIND
    release(machine, cause, lambda: stop(machine, NEVER))
    machine.has()
    assert logged(machine) == [f"{PLACE}/a/b", f"{PLACE}/a", OTHER]


@BOTH_IN_CI
def test_unmount_may_propagate_within_the_disk(machine):
    acquire(machine)
    machine.mount("tmpfs", f"{PLACE}/a")
    machine.rbind(PLACE, OTHER)
    assert stop(machine, NEVER) == ""
    machine.has()
    assert sorted(logged(machine)) == [OTHER, f"{OTHER}/a", f"{PLACE}/a"]


@BOTH_IN_CI
def test_own_dev_and_run_survive_an_rbind_into_the_disk(machine):
    if isinstance(machine, FakeDisks):
        machine.mount("tmpfs", "/dev")
        machine.mount("tmpfs", "/run")
    machine.mount("tmpfs", "/dev/pts")
    machine.mount("tmpfs", "/run/lock")
    own = machine.mount_points()
    acquire(machine)
    machine.rbind("/dev", f"{PLACE}/dev")
    machine.rbind("/run", f"{PLACE}/run")
    assert warning(machine) == f"an unmount would propagate to /run/lock: run mount --make-rslave {PLACE}/run"
    assert busy(machine) == f"{PLACE}/dev is mounted in {PLACE}"
    machine.has(mounts=[".", "dev", "dev/pts", "run", "run/lock"], is_disk_busy=True)
    assert machine.mount_points() > own
    machine.stop_propagation(f"{PLACE}/dev")
    machine.stop_propagation(f"{PLACE}/run")
    assert stopped(machine) == ""
    assert machine.mount_points() == own


@pytest.mark.parametrize("machine", ["fake"], indirect=True)
def test_bind_mount_that_a_start_has_made_causes_no_warning(machine):
    """The agent nfsserver binds its shared directory in this way."""

    def start(process):
        machine.kernel.mounts.mount(PLACE, OTHER, is_bind=True)
        machine.kernel.mounts.mount("tmpfs", f"{PLACE}/tmp")
        process.after(0.01, process.exit)

    acquire(machine)
    machine.kernel.programs["bind"] = start
    assert machine.guard.call(Run, LATER, ["bind"], {}, ["true"], NEVER, answer=Ran).status == 0
    assert warning(machine) == ""
    machine.mount(PLACE, f"{OTHER}2", is_bind=True)
    assert warning(machine) == f"{OTHER}2{UNRESTORED_BIND}"
    assert stop(machine, NEVER) == ""
    machine.has()
    assert logged(machine) == [f"{OTHER}2"]
    assert sum("what a start had mounted" in line for line in machine.guard.notices) == 2


@pytest.mark.parametrize("machine", ["fake"], indirect=True)
def test_bind_mount_in_the_record_of_release_1_10_0_causes_no_warning(machine):
    acquire(machine)
    machine.mount(PLACE, OTHER, is_bind=True)
    (bind,) = (entry for entry in machine.kernel.mounts.table if entry.directory == OTHER)
    members = {"kind": "mount", "device": bind.device, "binds": [f"{bind.mount_id} {OTHER}"]}
    disk = resource_from(members)
    assert disk.has_other_mounts([bind])
    assert disk.hand_made_binds([bind]) == []


def test_user_of_a_bind_mount_has_the_stop_timeout(machine):
    acquire(machine)
    machine.mount(PLACE, OTHER, is_bind=True)
    shell = machine.use(OTHER, "shell")
    assert busy(machine) == f"{OTHER} is used by {shell}"
    machine.has(processes=["shell"], is_disk_busy=True)
    assert stop(machine) == stopped(machine) == ""
    machine.has()


def test_busy_mount_inside_is_not_detached_and_keeps_its_user(machine):
    acquire(machine)
    machine.mount("tmpfs", f"{PLACE}/a")
    shell = machine.use(f"{PLACE}/a", "shell")
    assert stop(machine) == f"{PLACE}/a is used by {shell}"
    machine.has(processes=["shell"], mounts=[".", "a"], is_disk_busy=True)
    machine.kill("shell")
    assert stop(machine) == ""


@pytest.mark.parametrize("holder", ["step", "agent"])
def test_mount_of_another_step_stays(machine, holder):
    acquire(machine)
    if holder == "step":
        assert mount(machine, PLACE, OTHER, options="bind", step="bind=web") == ""
    else:
        bind = {"device": PLACE, "directory": OTHER, "fstype": "none", "options": "bind"}
        machine.start_agent("Filesystem", "bind=web", **bind)
    assert warning(machine) == f"another step holds {OTHER}: give its service 'with' and 'after'"
    assert warning(machine, "bind=web") == ""
    assert busy(machine) == f"{machine.disk} is also mounted on {OTHER}"
    assert stop(machine, NEVER, "bind=web") == stopped(machine) == ""
    assert logged(machine) == []


@pytest.mark.parametrize("options", ["", "bind"])
def test_later_step_on_the_disk_clears_only_its_own_mount(machine, options):
    acquire(machine)
    machine.mount("tmpfs", f"{PLACE}/b")
    assert mount(machine, PLACE if options else machine.disk, OTHER, options=options, step=LATER) == ""
    machine.mount("tmpfs", f"{OTHER}/a")
    assert warning(machine, LATER) == warning(machine, step=LATER) == ""
    assert stop(machine, NEVER, LATER) == ""
    machine.has(mounts=[".", "b"], is_disk_busy=True)
    assert stop(machine, NEVER) == ""


def test_rbind_in_a_bind_step_stays_and_is_warned_of(machine):
    machine.mount("tmpfs", "/mnt")
    machine.mount("tmpfs", "/mnt/b")
    acquire(machine)
    assert mount(machine, PLACE, OTHER, options="bind", step=LATER) == ""
    machine.rbind("/mnt", f"{OTHER}/a")
    assert warning(machine, LATER).endswith(f"propagate to /mnt/b: run mount --make-rslave {OTHER}/a")
    assert busy(machine, step=LATER) == f"{OTHER}/a is mounted in {OTHER}"
    machine.stop_propagation(f"{OTHER}/a")
    assert stopped(machine) == stop(machine, NEVER) == ""
    assert "/mnt/b" in machine.mount_points()


def test_bind_step_on_the_disk_of_another_service_clears_only_its_own_mount(machine):
    acquire(machine)
    machine.mount("tmpfs", f"{PLACE}/b")
    assert mount(machine, PLACE, OTHER, options="bind", step="bind=web") == ""
    machine.mount("tmpfs", f"{OTHER}/a")
    assert stop(machine, NEVER, "bind=web") == ""
    machine.has(mounts=[".", "b"], is_disk_busy=True)


def test_bind_step_clears_nothing_on_a_disk_that_no_step_has_mounted():
    machine = FakeDisks()
    machine.mount(machine.disk, PLACE)
    assert mount(machine, PLACE, OTHER, options="bind", step="bind=web") == ""
    machine.mount("tmpfs", f"{OTHER}/a")
    assert busy(machine, step="bind=web") == f"{OTHER}/a is mounted in {OTHER}"


def test_bind_mount_stays_after_an_unmount_by_hand(machine):
    acquire(machine)
    machine.mount(PLACE, OTHER, is_bind=True)
    machine.unmount(PLACE)
    machine.guard.expect(Ended)
    assert busy(machine) == f"{machine.disk} is also mounted on {OTHER}"
    machine.unmount(OTHER)
    assert stopped(machine) == ""


@pytest.mark.parametrize("is_late", [False, True])
def test_bind_mount_is_unmounted_only_just_after_the_mount_unit_has_stopped(is_late):
    machine = FakeDisks()
    unit = mount_unit(PLACE)
    machine.install_unit(unit, "without processes")
    machine.guard.call(Run, STEP, ["systemctl", "start", unit], {}, [*KILL_UNIT, unit], NEVER, answer=Ran)
    machine.kernel.mounts.mount(machine.disk, PLACE, STEP)
    machine.mount(PLACE, OTHER, is_bind=True)
    machine.unmount(PLACE)
    machine.sleep(EVICTION_TIME + 1 if is_late else 0)
    assert stop(machine) == (f"{machine.disk} is also mounted on {OTHER}" if is_late else "")
    machine.has(is_disk_busy=is_late)


SHARED = "mount --make-rshared /; mkdir -p /dev/pts; mount -t tmpfs none /dev/pts"
"""Gives the sandbox the propagation of a machine with systemd."""
LAYOUTS = {
    "hidden copy": ("mount --bind /srv /srv", ""),
    "copy in a chroot": ("mount --rbind /srv /mnt", ""),
    "tmpfs on a bound directory": ("", f"mount --bind a {OTHER}; mount -t tmpfs none a"),
    "cover of a bind mount": ("", f"mount --bind a {OTHER}; mount -t tmpfs none {OTHER}"),
    "bind on a file system": (f"mount -t tmpfs none {OTHER}", f"mount --bind a {OTHER}"),
    "stack": ("", "mkdir -p a/b; mount -t tmpfs none a/b; mount -t tmpfs none a; mount -t tmpfs none a"),
    "bound file": ("", "touch file /mnt/file; mount --bind file /mnt/file"),
    "bind within the disk": ("", "mount --bind a a"),
    "bind of /dev": ("", "mount --bind /dev a"),
    "slave of the root": ("", "mount --rbind --make-rslave / a"),
    "overlay": ("", "mkdir -p l u w; mount -t overlay -o lowerdir=l,upperdir=u,workdir=w none a"),
}
"""What an operator runs before the disk is mounted, and then in its directory."""
WARNED_BINDS = {
    "tmpfs on a bound directory": OTHER,
    "cover of a bind mount": OTHER,
    "bind on a file system": OTHER,
    "bound file": "/mnt/file",
}
"""The layouts that bind a part of the disk elsewhere, and the directory that the warning names."""


@REAL
@pytest.mark.parametrize("layout", LAYOUTS)
def test_shared_mounts_are_as_before_once_the_disk_is_released(machine, layout):
    before, after = LAYOUTS[layout]
    machine.call("sh", "-ec", f"{SHARED}; {before}")
    own = machine.mount_points()
    acquire(machine)
    machine.call("sh", "-ec", f"cd {PLACE}; mkdir -p a; {after}")
    assert warning(machine) == (WARNED_BINDS[layout] + UNRESTORED_BIND if layout in WARNED_BINDS else "")
    assert stop(machine, NEVER) == ""
    machine.has()
    assert machine.mount_points() == own


@REAL
def test_warning_follows_a_change_of_propagation(machine):
    machine.mount("tmpfs", OTHER)
    machine.mount("tmpfs", f"{OTHER}/b")
    acquire(machine)
    machine.rbind(OTHER, f"{PLACE}/a")
    assert "run mount --make-rslave" in warning(machine)
    machine.stop_propagation(f"{PLACE}/a")
    assert warning(machine) == ""


@REAL
@pytest.mark.parametrize("receiver", ["slave", "another namespace"])
def test_unmount_that_would_reach_a_slave_or_another_namespace_is_not_made(machine, receiver):
    machine.mount("tmpfs", OTHER)
    machine.mount("tmpfs", f"{OTHER}/b")
    machine.call("mount", "--make-rshared", OTHER)
    if receiver != "slave":
        machine._user("container", "unshare", "--mount", "--propagation=slave")
    acquire(machine)
    machine.rbind(OTHER, f"{PLACE}/a")
    machine.call("mount", "--make-rslave" if receiver == "slave" else "--make-rprivate", OTHER)
    assert f"would propagate to {OTHER}/b" in warning(machine) + busy(machine)
    assert {f"{OTHER}/b", f"{PLACE}/a/b"} < machine.mount_points()
    machine.stop_propagation(f"{PLACE}/a")
    assert stopped(machine) == ""


@REAL
@pytest.mark.parametrize("step", [LATER, "bind=web"])
def test_bind_step_clears_a_mount_that_has_propagated_into_the_disk(machine, step):
    machine.call("sh", "-ec", SHARED)
    acquire(machine)
    machine.call("mkdir", "-p", f"{PLACE}/a")
    assert mount(machine, f"{PLACE}/a", OTHER, options="bind", step=step) == ""
    machine.mount("tmpfs", f"{OTHER}/m")
    machine._user("sandboxed", "unshare", "--mount", "--propagation=slave")
    machine.has(processes=["sandboxed"], mounts=[".", "a/m"], is_disk_busy=True)
    assert warning(machine, step) == ""
    assert stop(machine, NEVER, step) == stop(machine, NEVER) == ""
    machine.has(processes=["sandboxed"])


@REAL
def test_bind_step_leaves_the_copy_of_a_mount_that_another_step_holds(machine):
    machine.call("sh", "-ec", SHARED)
    acquire(machine)
    machine.call("mkdir", "-p", f"{PLACE}/a")
    assert mount(machine, PLACE, OTHER, options="bind", step="bind=web") == ""
    assert mount(machine, "tmpfs", f"{PLACE}/a", "tmpfs", step=LATER) == ""
    assert busy(machine, step="bind=web") == f"{OTHER}/a is mounted in {OTHER}"
    machine.has(mounts=[".", "a"], is_disk_busy=True)
    assert stop(machine, NEVER, LATER) == stopped(machine) == ""


@REAL
def test_program_that_has_replaced_a_bind_mount_is_named(machine):
    machine.call("sh", "-ec", SHARED)
    acquire(machine)
    machine.mount(PLACE, OTHER, is_bind=True)
    protect_home = "sh", "-ec", 'umount $0; mount -t tmpfs -o ro none $0; exec "$@"', OTHER
    program = machine._user("program", "unshare", "--mount", "--propagation=slave", *protect_home)
    assert busy(machine).endswith(f"to {OTHER} in the mount namespace of {program}: stop that program")
    machine.kill("program")
    assert stopped(machine) == ""


OVERTAKEN = """
import itertools, sys
from aisexec_guard.kernel import mount_clearing
real, calls = mount_clearing.umount2, itertools.count(1)
def overtaken(path, flags):
    if next(calls) == int(sys.argv[2]):
        real(path, 0)
    real(path, flags)
mount_clearing.umount2 = overtaken
stack = [one for one in mount_clearing.mount_table() if one.directory == sys.argv[1]]
(bind,) = (one for one in stack if one.type != "tmpfs")
print(mount_clearing.clear([bind], bind.identity, print))
"""
"""Clears the bind mount on a directory, which disappears just before the given call of umount2(2)."""


@REAL
def test_file_system_beneath_survives_if_another_program_unmounts_the_bind_mount_first(machine):
    machine.mount("tmpfs", OTHER)
    acquire(machine)
    for call in "121":
        machine.mount(PLACE, OTHER, is_bind=True)
        said = machine.call(sys.executable, "-c", OVERTAKEN, OTHER, call)
        assert OTHER in machine.mount_points()
        assert "cannot be unmounted" in said
    assert stop(machine, NEVER) == ""


ROOT = Entry(1, 0, "8:1", "/", "/", "/dev/sda1")
DISK = Entry(2, 1, "8:16", "/", "/srv", "/dev/sdb")


def test_only_one_helper_at_a_time_clears_a_directory(monkeypatch):
    helpers = []
    monkeypatch.setattr(Mounts, "_run", lambda self, work, done, report: helpers.append((work.args[0], done)))
    monkeypatch.setattr(Mounts, "table", lambda self: [])
    mounts = Mounts(None, lambda event: None, {})
    bind = DISK._replace(mount_id=3, directory=OTHER)

    def start_helper():
        mounts.release(ReleaseMount(1, DISK.identity, evicts=False, clears=[bind]), set())
        return helpers[-1][1]

    end_first = start_helper()
    end_second = start_helper()
    end_second({})
    start_helper()
    end_first({})
    start_helper()
    assert [effect.clears for effect, _ in helpers] == [[bind], [], [], [bind]]


def test_work_for_shared_chroots_is_linear(monkeypatch):
    table = [ROOT, DISK]
    for root in ("", *(f"/srv/{number}" for number in range(100))):
        dev = Entry(len(table) + 1, 2 if root else 1, "0:5", "/", f"{root}/dev", "udev", peer_group=1)
        table += dev, Entry(dev.mount_id + 1, dev.mount_id, "0:6", "/", f"{root}/dev/pts", "devpts")
    visited = []
    senders = MountTree._senders
    monkeypatch.setattr(MountTree, "_senders", lambda tree, one: visited.append(one) or senders(tree, one))
    assert "would propagate to /dev/pts" in Clearing(table, DISK.device, DISK, [], []).obstacle()
    assert len(visited) < len(table)


def test_nothing_is_cleared_above_the_limit():
    def clearing(count):
        inside = [Entry(one, 2, f"0:{one}", "/", f"/srv/{one}", "tmpfs") for one in range(3, count + 3)]
        return Clearing([ROOT, DISK, *inside], DISK.device, DISK, [], [])

    assert len(clearing(CLEARED_MOUNTS_MAX).unmounts()) == CLEARED_MOUNTS_MAX
    assert clearing(CLEARED_MOUNTS_MAX + 1).unmounts() == []
    assert f"more than {CLEARED_MOUNTS_MAX} other mounts" in clearing(CLEARED_MOUNTS_MAX + 1).obstacle()
