"""The guard unmounts the foreign mounts that hold its disk. The real guard runs in a sandbox."""

import pytest

from aisexec_guard.core.unit_names import mount_unit
from aisexec_guard.protocol import KILL_UNIT, Busy, Ended, MountsProbed, ProbeMounts, Ran, Run, Stop
from tests.conftest import variant
from tests.harness.shared.unit.guard import EACH_RELEASE, STEP, mount, release, stop, stopped
from tests.harness.shared.unit.guard import hardware as hardware
from tests.harness.shared.unit.guard import machine as machine
from tests.unit.guard.disks import FakeDisks
from tests.unit.guard.kernels import NEVER, Scripted

PLACE = Scripted.place
OTHER = Scripted.other
BOTH_IN_CI = pytest.mark.parametrize("machine", ["fake", variant("real", tier="ci")], indirect=True)
REAL = pytest.mark.parametrize("machine", [variant("real")], indirect=True)


def acquire(machine):
    assert mount(machine, machine.disk, PLACE) == ""


def warning(machine, *earlier, step=STEP):
    return machine.guard.call(ProbeMounts, step, list(earlier), answer=MountsProbed).obstacle


def logged(machine):
    prefix = f"{STEP}: unmounted to release its disk: "
    return [line.removeprefix(prefix) for line in machine.guard.notices if line.startswith(prefix)]


def busy(machine, timeout=NEVER):
    machine.guard.request(Stop, STEP, timeout)
    return machine.guard.expect(Busy).reason


@EACH_RELEASE
def test_idle_mounts_are_unmounted_deepest_first_and_logged(machine, cause):
    acquire(machine)
    machine.mount("tmpfs", f"{PLACE}/a")
    machine.mount("tmpfs", f"{PLACE}/a/b")
    machine.mount(PLACE, OTHER, is_bind=True)
    assert warning(machine) == ""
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


def test_mount_in_a_step_that_does_not_release_the_disk_is_warned_of(machine):
    acquire(machine)
    assert mount(machine, machine.disk, OTHER, step="second=files") == ""
    assert warning(machine, "second=files") == warning(machine, step="second=files") == ""
    machine.mount("tmpfs", f"{OTHER}/a")
    assert warning(machine, "second=files") == f"{OTHER}/a is mounted in {OTHER}: unmount it"
    machine.unmount(f"{OTHER}/a")


def test_bind_mount_stays_after_an_unmount_by_hand(machine):
    acquire(machine)
    machine.mount(PLACE, OTHER, is_bind=True)
    machine.unmount(PLACE)
    machine.guard.expect(Ended)
    assert busy(machine) == f"{machine.disk} is also mounted on {OTHER}"
    machine.unmount(OTHER)
    assert stopped(machine) == ""


def test_bind_mount_is_unmounted_after_systemd_has_stopped_the_mount_unit():
    machine = FakeDisks()
    unit = mount_unit(PLACE)
    machine.install_unit(unit, "without processes")
    machine.guard.call(Run, STEP, ["systemctl", "start", unit], {}, [*KILL_UNIT, unit], NEVER, answer=Ran)
    machine.kernel.mounts.mount(machine.disk, PLACE, STEP)
    machine.mount(PLACE, OTHER, is_bind=True)
    machine.unmount(PLACE)
    assert stop(machine) == ""
    machine.has()


SHARED = "mount --make-rshared /; mkdir -p /dev/pts; mount -t tmpfs none /dev/pts"
"""Gives the sandbox the propagation of a machine with systemd."""
LAYOUTS = {
    "hidden copy": ("mount --bind /srv /srv", ""),
    "copy in a chroot": ("mount --rbind /srv /mnt", ""),
    "tmpfs on a bound directory": ("", f"mount --bind a {OTHER}; mount -t tmpfs none a"),
    "stack": ("", "mkdir -p a/b; mount -t tmpfs none a/b; mount -t tmpfs none a; mount -t tmpfs none a"),
    "bound file": ("", "touch file /mnt/file; mount --bind file /mnt/file"),
    "bind within the disk": ("", "mount --bind a a"),
    "bind of /dev": ("", "mount --bind /dev a"),
    "slave of the root": ("", "mount --rbind --make-rslave / a"),
    "overlay": ("", "mkdir -p l u w; mount -t overlay -o lowerdir=l,upperdir=u,workdir=w none a"),
}
"""What an operator runs before the disk is mounted, and then in its directory."""


@REAL
@pytest.mark.parametrize("layout", LAYOUTS)
def test_shared_mounts_are_as_before_once_the_disk_is_released(machine, layout):
    before, after = LAYOUTS[layout]
    machine.call("sh", "-ec", f"{SHARED}; {before}")
    own = machine.mount_points()
    acquire(machine)
    machine.call("sh", "-ec", f"cd {PLACE}; mkdir -p a; {after}")
    assert warning(machine) == ""
    assert stop(machine, NEVER) == ""
    machine.has()
    assert machine.mount_points() == own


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
