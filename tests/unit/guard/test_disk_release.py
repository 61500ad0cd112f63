"""A disk is released in one way, whatever has mounted it. The real guard runs in a sandbox."""

import json
import shutil
from math import inf
from pathlib import Path
from unittest.mock import Mock

import pytest

from aisexec_guard.core.delegated_disks import DelegatedDisk
from aisexec_guard.core.events import Connected, Disconnected, MountReleased
from aisexec_guard.core.mounts import ABSENT, RELEASING, FileSystem
from aisexec_guard.core.unit_names import mount_point, mount_unit
from aisexec_guard.protocol import (
    KILL_UNIT,
    KILLED_FOR_DISK,
    Busy,
    Lease,
    Ran,
    Recalled,
    Run,
    Stop,
    StopPlan,
    Upgrade,
)
from aisexec_tools.sim.guard.driver import GUARD_PROGRAM
from tests.conftest import variant
from tests.harness.disk import is_free
from tests.harness.shared.unit.guard import (
    EACH_RELEASE,
    ONLY_REAL,
    SHORT,
    STEP,
    mount,
    release,
    stop,
    stopped,
)
from tests.harness.shared.unit.guard import hardware as hardware
from tests.harness.shared.unit.guard import machine as machine
from tests.unit.guard.disks import COPIES, DATASET, POOL, FakeDisks
from tests.unit.guard.kernels import NEVER

EACH_MOUNTER = pytest.mark.parametrize("mounter", ["step", "Filesystem", "dataset", "ZFS"])
BOTH_IN_CI = pytest.mark.parametrize("machine", ["fake", variant("real", tier="ci")], indirect=True)


def acquire(machine, mounter, **more):
    machine.guard.send(StopPlan(STEP, "files", 0, [], 20.0))
    if mounter == "Filesystem":
        machine.start_agent(mounter, device=machine.disk, directory=machine.place, fstype="ext4", **more)
    elif mounter == "ZFS":
        machine.start_agent(mounter, pool=POOL)
    elif mounter == "dataset":
        assert mount(machine, DATASET, machine.place, "zfs") == ""
    else:
        assert mount(machine, machine.disk, machine.place) == ""
    assert machine.state().mounts == (".",)
    assert machine.has_zfs() is (mounter in ("dataset", "ZFS"))


@EACH_MOUNTER
@EACH_RELEASE
def test_users_are_killed_and_an_idle_sandbox_survives(machine, mounter, cause):
    acquire(machine, mounter)
    machine.sandbox("writer", "read-only root", has_file=True)
    machine.sandbox("idle", "read-only root")
    if mounter != "Filesystem":  # that agent would now kill all users itself
        machine.use(machine.place, "shell")
    release(machine, cause, lambda: stop(machine))
    machine.has(processes=["idle"])
    assert not machine.has_zfs()


@BOTH_IN_CI
@EACH_MOUNTER
def test_planned_stop_waits_for_a_sandboxed_writer_and_names_it(machine, mounter):
    acquire(machine, mounter)
    writer = machine.sandbox("writer", "read-only root", has_file=True)
    machine.guard.request(Stop, STEP, NEVER)
    assert machine.guard.expect(Busy).reason.endswith(f" is used by {writer}")
    machine.kill("writer")
    assert stopped(machine) == ""
    machine.has()
    assert not machine.has_zfs()


@BOTH_IN_CI
@pytest.mark.parametrize("how", COPIES)
def test_copy_is_removed_unless_its_process_counts_as_a_user(machine, how):
    acquire(machine, "step")
    idle, must_end = machine.sandbox("idle", how), COPIES[how][1]
    machine.guard.request(Stop, STEP, NEVER)
    if must_end:
        assert machine.guard.expect(Busy).reason.endswith(f" is used by the mount namespace of {idle}")
        machine.has(processes=["idle"], is_disk_busy=True)
        machine.expire()
    assert stopped(machine) == ""
    if must_end:
        machine.expect_clean()
    machine.has(processes=[] if must_end else ["idle"])


@ONLY_REAL
@pytest.mark.parametrize("command", ["chown 65534 .", "chmod 777 .", "mkdir -m 777 sub"])
def test_unprivileged_process_that_could_write_beneath_its_copy_is_killed(machine, command):
    machine.call("env", f"--chdir={machine.place}", *command.split())
    acquire(machine, "step")
    machine.sandbox("idle", "unprivileged")
    assert stop(machine) == ""
    machine.has()


@BOTH_IN_CI
def test_owner_of_a_unix_socket_is_a_user(machine):
    acquire(machine, "step")
    machine.sandbox("logind", "read-only root")
    owner = machine.bind_socket("owner")
    machine.guard.request(Stop, STEP, NEVER)
    assert machine.guard.expect(Busy).reason == f"{machine.place} is used by {owner}"
    machine.expire()
    assert stopped(machine) == ""
    machine.expect_clean()
    machine.has(processes=["logind"])


@ONLY_REAL
def test_loop_device_is_named_instead_of_an_idle_namespace(machine):
    acquire(machine, "step")
    machine.sandbox("logind", "root")
    with machine.loop_device(f"{machine.place}/image", "1M") as loop:
        machine.guard.request(Stop, STEP, SHORT)
        assert machine.guard.expect(Busy).reason == f"{machine.place} is used by the loop device {loop}"
    assert stopped(machine) == ""


def test_stop_of_an_agent_fails_while_the_disk_is_mounted_elsewhere(machine):
    acquire(machine, "Filesystem")
    machine.unmount(machine.place)
    machine.mount(machine.disk, machine.other)
    machine.use(machine.other, "operator")
    assert stop(machine) == f"{machine.disk} is also mounted on {machine.other}"
    machine.has(processes=["operator"], is_disk_busy=True)
    machine.kill("operator")
    machine.gets(is_disk_busy=True)
    machine.unmount(machine.other)
    assert stop(machine) == ""


def killed(lines):
    lists = (line.removeprefix(STEP + KILLED_FOR_DISK) for line in lines if KILLED_FOR_DISK in line)
    return sorted(name for names in lists for name in names.split(", "))


@BOTH_IN_CI
def test_every_process_that_is_killed_for_an_agents_disk_is_named(machine):
    acquire(machine, "Filesystem")
    names = [machine.sandbox("idle", "read-only path")]
    names += [machine.sandbox(f"writer{number}", "root", has_file=True) for number in range(8)]
    machine.sandbox("spared", "read-only root")
    assert stop(machine) == ""
    machine.has(processes=["spared"])
    assert killed(machine.guard.notices) == names


def test_kill_without_a_daemon_is_named_once_to_syslog_and_to_the_next_daemon():
    acquire(machine := FakeDisks(), "step")
    machine.kernel.inject("busy", "files", 4)
    machine.kernel.mounts.keep_busy(machine.kernel.mounts.at(machine.place))
    machine.guard.driver.handle([Disconnected()])
    machine.sleep(2)
    machine.guard.driver.handle([Connected()])
    machine.expect_clean("the daemon has exited")
    assert killed(machine.kernel.system_log) == killed(machine.guard.notices) == ["bash"]


@pytest.mark.parametrize("mounter", ["step", "Filesystem"])
@pytest.mark.parametrize("delay", ["slow unmount", "late unmount"])
def test_disk_that_is_remounted_while_the_helper_runs_is_not_released_and_keeps_its_users(mounter, delay):
    acquire(machine := FakeDisks(), mounter)
    machine.kernel.inject(delay, "", NEVER)
    machine.guard.request(Stop, STEP, 0.0)
    machine.sleep(0.3)
    if machine.state().mounts:
        machine.unmount(machine.place)
    machine.mount(machine.disk, machine.other)
    machine.use(machine.other, "operator")
    assert stopped(machine) == f"{machine.disk} is also mounted on {machine.other}"
    machine.has(processes=["operator"], is_disk_busy=True)


def test_disk_that_is_remounted_during_a_stop_keeps_its_users(machine):
    acquire(machine, "step")
    machine.sandbox("writer", "root", has_file=True)
    machine.guard.request(Stop, STEP, NEVER)
    machine.guard.expect(Busy)
    machine.mount(machine.disk, machine.other)
    machine.use(machine.other, "operator")
    machine.kill("writer")
    machine.guard.request(Stop, STEP, 0.0)
    assert stopped(machine) == stopped(machine) == f"{machine.disk} is also mounted on {machine.other}"
    machine.has(processes=["operator"], is_disk_busy=True)
    machine.kill("operator")
    machine.gets(is_disk_busy=True)
    machine.unmount(machine.other)
    assert stop(machine) == ""


def test_pool_that_stays_imported_fails_the_stop(machine):
    acquire(machine, "ZFS")
    machine.set_broken(is_broken=True)
    assert stop(machine) == f"the ZFS pool {POOL} is still imported"
    machine.export_pool()
    assert stop(machine) == ""


def test_agent_that_must_not_kill_fails_its_stop():
    acquire(machine := FakeDisks(), "Filesystem", force_unmount="false")
    machine.sandbox("writer", "root", has_file=True)
    assert stop(machine) == f"{machine.place} is used by writer"
    machine.has(processes=["writer"], is_disk_busy=True)


@EACH_RELEASE
def test_failed_stop_of_an_agent_is_repeated_once_the_disk_is_free(cause):
    acquire(machine := FakeDisks(), "Filesystem")
    machine.use(machine.place, "shell")
    release(machine, cause, lambda: stop(machine))
    machine.has()


@EACH_RELEASE
@pytest.mark.parametrize("kind", ["disk", "bind", "nfs", "gfs2"])
def test_mount_unit_loses_its_users_only_if_it_is_an_exclusive_disk(kind, cause):
    machine = FakeDisks()
    mounts, unit = machine.kernel.mounts, mount_unit(machine.place)
    machine.install_unit(unit, "without processes")
    machine.guard.call(Run, STEP, ["systemctl", "start", unit], {}, [*KILL_UNIT, unit], NEVER, answer=Ran)
    machine.mount("/dev/other", machine.other)
    source = {"bind": machine.other, "nfs": "server:/export"}.get(kind, machine.disk)
    mounts.mount(source, machine.place, STEP if kind == "disk" else "", is_bind=kind == "bind", kind=kind)
    machine.use(machine.place, "shell")
    release(machine, cause, lambda: stop(machine))
    assert machine.state().processes == (() if kind == "disk" else ("shell",))


@EACH_MOUNTER
@pytest.mark.parametrize("cause", ["lease", "crash"])
@pytest.mark.parametrize("moment", range(7))
def test_interrupted_stop_never_reports_a_disk_that_is_still_held(mounter, cause, moment):
    """The checkers of the guard's rules judge each report."""
    acquire(machine := FakeDisks(), mounter)
    machine.kernel.times |= {"exec": 0.1, "unmount": 0.1}
    machine.sandbox("writer", "read-only root", has_file=True)
    machine.guard.send(Stop(0, STEP, 0.5))
    machine.sleep(0.09 * moment)
    machine.kernel.later(10.0, lambda: [machine.kill(name) for name in machine.state().processes])
    release(machine, cause, None)
    machine.has()
    assert not machine.has_zfs()


@pytest.mark.parametrize("mounter", ["Filesystem", "ZFS"])
@pytest.mark.parametrize("how", ["upgrade", "crash"])
def test_disk_that_an_older_guard_has_not_recorded_is_released(mounter, how):
    acquire(machine := FakeDisks(), mounter)
    machine.sandbox("writer", "root", has_file=True)
    driver = machine.guard.driver
    context = driver.core.context
    context.components[STEP].remove(context.resources.pop(context.find(STEP, DelegatedDisk).id))
    driver.record = json.dumps(driver.core.record())
    if how == "upgrade":
        machine.guard.send(Upgrade([GUARD_PROGRAM], "9.0", "another"))
        machine.guard.send(Lease(machine.soon(NEVER)))
        machine.guard.expect(Recalled)
    release(machine, "request" if how == "upgrade" else how, lambda: stop(machine))
    machine.has()


@pytest.mark.parametrize("first", [STEP, "second=files"])
def test_only_the_last_step_that_holds_a_disk_evicts(machine, first):
    acquire(machine, "step")
    assert "is already mounted" in mount(machine, machine.disk, machine.other, step="disk=another")
    assert mount(machine, machine.disk, machine.other, step="second=files") == ""
    machine.use(machine.place, "a")
    machine.use(machine.other, "b")
    assert stop(machine, step=first) == ""
    machine.has(processes=["a", "b"], mounts=[] if first == STEP else ["."], is_disk_busy=True)
    assert stop(machine, step="second=files" if first == STEP else STEP) == ""
    machine.has()


@pytest.mark.parametrize("steps", [(STEP, "disk=mail"), ("disk=mail", STEP)])
def test_agents_of_two_services_that_name_one_device_stop_in_turn(steps):
    acquire(machine := FakeDisks(), "Filesystem")
    machine.start_agent("Filesystem", "disk=mail", device=machine.disk, directory=machine.other)
    machine.use(machine.other if steps[0] == STEP else machine.place, "server")
    assert stop(machine, step=steps[0]) == ""
    assert machine.state().processes == ("server",)
    assert stop(machine, step=steps[1]) == ""
    machine.has()


def test_agents_of_two_services_that_spell_a_device_differently_fail_without_killing():
    acquire(machine := FakeDisks(), "Filesystem")
    machine.kernel.mounts.add_alias("LABEL=data", machine.disk)
    machine.start_agent("Filesystem", "disk=mail", device="LABEL=data", directory=machine.other)
    machine.use(machine.other, "server")
    assert stop(machine) == f"{machine.disk} is also mounted on {machine.other}"
    assert machine.state().processes == ("server",)
    machine.expire()
    machine.expect_clean()
    machine.has()


@ONLY_REAL
@EACH_RELEASE
def test_two_btrfs_subvolumes_are_mounted_and_released(machine, cause):
    if not shutil.which("mkfs.btrfs") or "btrfs" not in Path("/proc/filesystems").read_text():
        pytest.skip("needs btrfs in the kernel and the package btrfs-progs")
    with machine.loop_device("/run/image", "128M") as disk:
        subvolumes = "btrfs subvolume create /mnt/a; btrfs subvolume create /mnt/b"
        machine.call("sh", "-ec", f"mkfs.btrfs -q {disk}; mount {disk} /mnt; {subvolumes}; umount /mnt")
        assert mount(machine, disk, machine.place, "btrfs", "subvol=a") == ""
        assert mount(machine, disk, machine.other, "btrfs", "subvol=b", step="second=files") == ""
        machine.use(machine.other, "shell")
        release(machine, cause, lambda: stop(machine, step="second=files") or stop(machine))
        machine.has()
        assert is_free(disk)


def test_detached_subvolume_is_passed_on_although_a_slower_helper_answers_first():
    disk = {"node": "/dev/sdb", "node_number": "8:16", "device": "0:50"}
    last = FileSystem(id=1, component="first=files", mount_id=70, **disk)
    detached = FileSystem(id=2, component="second=files", mount_id=71, state=RELEASING, helpers=2, **disk)
    context = Mock(resources={1: last, 2: detached})
    for subvolume, state in ("", RELEASING), ("0:52", ABSENT):
        detached._on_released(context, MountReleased(2, [], is_busy=True, subvolume=subvolume))
        assert detached.state is state
    assert last.subvolumes == ["0:52"]


@ONLY_REAL
def test_fuse_server_writes_back_after_the_unmount(machine):
    server = 'bindfs -f "$1" "$2"; sleep 0.3; touch /run/written'
    machine.install("mount.slow", f'({server}) &\nuntil mountpoint -q "$2"; do sleep 0.01; done')
    assert mount(machine, machine.other, machine.place, "slow") == ""
    assert stop(machine, NEVER) == ""
    assert machine.path("/run/written").exists()


@pytest.mark.parametrize(
    ("cause", "needs", "gets"), [("request", 0.3, 0.3), ("request", inf, 9), ("lease", 5, 0)]
)
def test_fuse_server_has_the_stop_timeout_only_in_a_planned_stop(cause, needs, gets):
    machine = FakeDisks()
    assert mount(machine, "remote:", machine.place, "fuse.sshfs") == ""
    (server,), began = machine.guard.processes_with("fuse"), machine.guard.now
    server.stop_time = needs
    release(machine, cause, lambda: stop(machine, 9.0))
    assert (machine.guard.now - began, server.is_killed) == (pytest.approx(gets, abs=0.01), needs > gets)


@pytest.mark.parametrize("directory", ["/", "/srv/data", "/.a/my-data ü\\x2d"])
def test_name_of_a_mount_unit_gives_its_directory(directory):
    assert mount_point(mount_unit(directory)) == directory
