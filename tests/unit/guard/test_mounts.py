"""Tests of mounts, with a real guard in a sandbox."""

import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from aisexec_guard.protocol import (
    Busy,
    Clean,
    Ended,
    Lease,
    Mounted,
    Ran,
    Run,
    Start,
    Started,
    Stop,
    StopFailed,
    Stopped,
    StopPlan,
    Unmount,
)
from tests.harness.disk import made_disk
from tests.harness.sandbox import only_child
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, alive, soon
from tests.unit.guard.machine import Machine

pytestmark = [
    pytest.mark.tier("ci"),
    pytest.mark.needs("loop devices"),
]


@pytest.fixture(scope="module")
def disk(tmp_path_factory):
    with made_disk(tmp_path_factory.mktemp("disk")) as device:
        yield device


@pytest.fixture
def machine(tmp_path, disk):
    machine = Machine(tmp_path, disk)
    yield machine
    machine.close()


def test_mount_and_unmount_are_idempotent(machine):
    assert machine.mount() == ""
    assert machine.mounted() == [str(machine.place)]
    assert machine.mount() == "", "it is there"
    assert machine.unmount() == ""
    assert machine.mounted() == []
    assert machine.unmount() == ""


def test_mount_errors_give_the_reason(machine):
    # A newer mount(8) passes on the kernel's own text.
    error = machine.mount("/dev/no-such")
    assert "/dev/no-such does not exist" in error or "/dev/no-such: Can't lookup blockdev" in error
    assert "mount point does not exist" in machine.mount(directory="/no/such")
    machine.call("mount", machine.disk, machine.place)
    already = f"{machine.place} is already mounted from {machine.disk}: unmount it"
    assert machine.mount() == f"{already}, and add noauto to its entry in /etc/fstab, if any"
    assert machine.unmount() == ""
    assert machine.mounted(), "it is not ours"
    other = machine.place.with_name("other")
    machine.path(other).mkdir()
    assert machine.mount(directory=other).startswith(f"{machine.disk} is already mounted on {machine.place}")


def test_disk_mounted_in_a_container_is_not_mounted_twice(machine):
    script = f"mount {machine.disk} {machine.place} && exec sleep 1000"
    container = machine.sleeper("unshare", "--mount", "sh", "-c", script)
    assert machine.mount() == f"{machine.disk} is in use: the mount namespace of {container.name}"
    container.kill()
    wait_until(lambda: machine.mount() == "", TIMEOUT, "it is free")


def test_users_of_a_busy_disk_are_named_until_they_leave(machine):
    assert machine.mount() == ""
    shell = machine.shell_in(machine.place)
    number = machine.guard.request(Unmount, "disk", str(machine.place), 1000.0)
    assert machine.guard.expect(Busy) == Busy(number, f"{machine.place} is used by {shell.name}")
    assert machine.mounted()
    assert shell.is_alive
    shell.kill()
    assert machine.unmounted() == ""


USES = {
    "directory": 'cd "$0" && exec sleep 1000',
    "file": 'exec sleep 1000 3>"$0/file"',
    "mapping": 'cp /bin/sleep "$0/sleep" && exec "$0/sleep" 1000',
    "container": 'exec unshare --mount sh -c \'cd "$0" && exec sleep 1000\' "$0"',
    "detached copy": 'mount --bind "$0" /mnt && cd /mnt && umount -l /mnt && exec sleep 1000',
}


@pytest.mark.parametrize("how", ["timeout", "expiry", "crash"])
@pytest.mark.parametrize("use", USES)
def test_users_of_a_disk_are_killed_in_the_end(machine, use, how):
    assert machine.mount() == ""
    user, bystander = (
        machine.sleeper("sh", "-c", USES[use], machine.place),
        machine.shell_in(machine.place.parent),
    )
    if how == "timeout":
        assert machine.unmount(0.2) == ""
    elif how == "expiry":
        machine.expire()
    else:
        machine.guard.kill()
        machine.guard = machine.start()
    assert user.wait(TIMEOUT) == -signal.SIGKILL
    assert (machine.mounted(), bystander.is_alive) == ([], True)
    os.close(os.open(machine.disk, os.O_RDONLY | os.O_EXCL))


def test_disk_is_not_released_while_a_bind_mount_of_it_exists(machine):
    assert machine.mount(stop_timeout=2.0) == ""
    export = machine.place.with_name("export")
    machine.path(export).mkdir()
    machine.call("mount", "--bind", machine.place, export)
    machine.call("mount", "-t", "tmpfs", "cover", export)  # the guard cannot reach a covered mount
    copy_of_both = machine.sleeper("unshare", "--mount", "sleep", "1000")
    why = f"is also mounted on {export}"
    problem = machine.expire(StopFailed).problem
    while why not in problem:  # on a slow machine, the first attempt can time out
        problem = machine.guard.expect(StopFailed).problem
    assert copy_of_both.is_alive, "its end would not free the disk"
    copy_of_both.kill()
    machine.call("umount", export)
    while isinstance(machine.guard.expect(StopFailed | Clean), StopFailed):
        pass
    os.close(os.open(machine.disk, os.O_RDONLY | os.O_EXCL))


@pytest.mark.parametrize("kind", ["", "tmpfs"])
@pytest.mark.parametrize("where", ["on top", "above", "inside"])
def test_foreign_mount_and_its_users_are_left_alone(machine, where, kind):
    """The foreign file system stands for the root file system."""
    ours = machine.place / "ours"
    machine.path(ours).mkdir()
    assert machine.mount("none" if kind else "", ours, kind, stop_timeout=1.0) == ""
    place = {"on top": ours, "above": machine.place, "inside": ours / "inner"}[where]
    machine.call("mkdir", "-p", place)
    machine.call("mount", "-t", "tmpfs", "foreign", place)
    machine.call("mkdir", "-p", ours)
    shell = machine.shell_in(place)
    if where != "inside":
        assert f"is covered by a mount of foreign on {place}" in machine.guard.expect(Ended).output
    before = machine.mounted()
    machine.expire(StopFailed)
    assert (machine.mounted(), shell.is_alive) == (before, True)
    Path(f"/proc/{shell.pid}/cwd/still-writable").touch()
    shell.kill()
    machine.call("umount", place)
    machine.guard.close()
    machine.guard = machine.start()
    assert machine.mounted() == []


def test_unmount_by_hand_is_reported_and_a_later_mount_is_not_ours(machine):
    assert machine.mount("none", kind="tmpfs") == ""
    with machine.guard.paused():
        machine.call("umount", machine.place)
        machine.call("mount", machine.disk, machine.place)  # it usually gets the same mount id
    assert machine.guard.expect(Ended).output == f"{machine.place} was unmounted outside cluster control"
    machine.expire()
    assert machine.mounted() == [str(machine.place)]


def test_process_with_the_same_path_in_another_namespace_is_left_alone(machine):
    script = 'mount -t tmpfs none "$0" && cd "$0" && exec sleep 1000'
    bystander = machine.sleeper("unshare", "--mount", "sh", "-c", script, machine.place)
    assert machine.mount(options="ro") == ""
    user = machine.shell_in(machine.place)
    machine.expire()
    assert (user.wait(TIMEOUT), bystander.is_alive) == (-signal.SIGKILL, True)


def test_busy_bind_mount_is_detached_and_nothing_is_killed(machine):
    source = machine.place.with_name("source")
    machine.path(source).mkdir()
    machine.call("mount", machine.disk, source)
    assert machine.mount(str(source), options="bind") == ""
    shells = machine.shell_in(source), machine.shell_in(machine.place)
    machine.expire()
    assert (machine.mounted(), [one.is_alive for one in shells]) == ([], [True, True])
    machine.call("touch", source / "still-writable")


@pytest.mark.parametrize("name", ["a\rb", "a\nb \\c", "a\x0b\x1c\u2028b", "-"])
def test_any_name_of_a_mount_point_is_read(machine, name):
    ours, foreign = machine.place / name, machine.place.with_name(f"{name}x")
    for directory in (ours, foreign):
        machine.path(directory).mkdir()
    machine.call("mount", "-t", "tmpfs", "--source", name, "--target", foreign)
    assert machine.mount(directory=ours) == ""
    machine.expire()
    assert machine.mounted() == []


def test_device_named_by_uuid_is_a_disk_without_udev(machine):
    found = subprocess.check_output(["blkid", "-p", "-s", "UUID", "-o", "value", machine.disk], text=True)
    assert machine.mount(f"UUID={found.strip()}") == ""
    user = machine.shell_in(machine.place)
    machine.expire()
    assert user.wait(TIMEOUT) == -signal.SIGKILL


def test_programs_are_killed_before_the_unmount_on_lease_expiry(machine):
    assert machine.mount() == ""
    command = ["/bin/sh", "-c", f"cd {machine.place}; trap '' TERM; while :; do echo >>file; done"]
    machine.guard.call(Start, "web", command, {}, [], answer=Started)
    assert machine.expire().reason == "the lease expired"
    assert not machine.mounted()


def register_cleanup(machine, *, last):
    """Register a cleanup command that records whether the disk is mounted. Return its output file."""
    marker = machine.place.with_name(f"marker-{last}")
    script = f"mountpoint -q {machine.place}; echo $? >>{marker}"
    how = {}, ["/bin/sh", "-c", script], TIMEOUT, False, True, "", "/", {}, "", last
    machine.guard.send(StopPlan(f"last={last}", "files", 0 if last else 2, [], TIMEOUT))
    assert machine.guard.call(Run, f"last={last}", ["true"], *how, answer=Ran).status == 0
    return machine.path(marker)


def test_commands_and_the_unmount_keep_the_order_of_their_service(machine):
    first, last = register_cleanup(machine, last=False), register_cleanup(machine, last=True)
    assert machine.mount() == ""
    machine.guard.send(Lease(soon(0)))
    machine.guard.expect(Clean)
    assert (first.read_text(), last.read_text()) == ("0\n", "32\n")


@pytest.mark.parametrize("who", ["executive", "guard"])
def test_file_system_is_unmounted_after_executive_or_guard_dies(machine, who):
    assert machine.mount() == ""
    if who == "executive":
        machine.guard.close()
        assert not machine.mounted()
    else:
        machine.guard.kill()
        assert machine.mounted()
    machine.guard = machine.start()
    assert not machine.mounted()


def test_parent_unmounts_when_guard_and_executive_are_both_killed(machine):
    """The OOM killer can kill both, and then no new guard is started."""
    machine.guard.close()
    as_executive = ("sh", "-c", '"$@" & wait', "sh")
    machine.guard = machine.start(*as_executive)
    last = register_cleanup(machine, last=True)
    assert machine.mount() == ""
    executive, parent = machine.guard.parent, machine.guard.pid
    os.kill(executive, signal.SIGKILL)
    machine.guard.process.wait(TIMEOUT)
    os.kill(only_child(parent), signal.SIGKILL)
    wait_until(lambda: not machine.mounted(), TIMEOUT, "it is unmounted")
    wait_until(lambda: not alive(parent), TIMEOUT, "nobody is left")
    assert last.read_text() == "32\n"


def test_recorded_mount_without_an_identity_is_released(machine):
    machine.guard.close()
    machine.call("mount", machine.disk, machine.place)
    where = {"component": "disk", "directory": str(machine.place), "source": machine.disk}
    record = {"resources": [{"kind": "mount", "is_attempted": True, **where}]}
    machine.path(machine.record).write_text(json.dumps(record))
    machine.guard = machine.start()
    assert not machine.mounted()


@pytest.fixture
def fuse(machine):
    """Mount a FUSE file system, and return the pid of its server."""
    if shutil.which("bindfs") is None or not os.path.exists("/dev/fuse"):
        pytest.skip("needs /dev/fuse and the package bindfs")
    source = machine.place.with_name("source")
    machine.path(source).mkdir()
    assert machine.mount(str(source), kind="fuse.bindfs") == ""
    return only_child(only_child(machine.guard.pid))


def start_writer(machine):
    script = f"exec 3>{machine.place}/file; while echo >&3; do sleep 0.01; done; sleep 1000"
    assert machine.guard.call(Start, "run=files", ["sh", "-c", script], {}, [], answer=Started).problem == ""
    machine.guard.send(StopPlan("run=files", "files", 2, [], TIMEOUT))
    written = machine.path(machine.place.with_name("source") / "file")
    wait_until(lambda: written.exists() and written.stat().st_size, TIMEOUT, "it writes")


def test_no_process_writes_to_a_fuse_mount_after_the_lease(machine, fuse):
    start_writer(machine)
    outsider = machine.shell_in(machine.place)
    machine.expire()
    assert (machine.mounted(), alive(fuse), outsider.is_alive) == ([], False, True)
    wait_until(lambda: not only_child(machine.guard.pid), TIMEOUT, "the guard has no children")
    with pytest.raises(OSError, match="not connected"):
        Path(f"/proc/{outsider.pid}/cwd/new").touch()


@pytest.mark.parametrize("how", ["expiry", "request"])
def test_hung_fuse_server_does_not_block_the_stop(machine, fuse, how):
    """The writer cannot even be killed, because closing its file waits for the server."""
    start_writer(machine)
    os.kill(fuse, signal.SIGSTOP)
    if how == "expiry":
        machine.expire()
    else:
        assert machine.guard.call(Stop, "run=files", 0.1, answer=Stopped).problem == ""
        machine.guard.request(Unmount, "disk", str(machine.place), 0.1)
        while not isinstance(report := machine.guard.expect(Ended | Busy | Mounted), Mounted):
            pass
        assert report.problem == ""
    assert (machine.mounted(), alive(fuse)) == ([], False)


@pytest.mark.parametrize("again", ["same disk", "another file system", "nothing"])
def test_disk_that_an_operator_has_mounted_again_is_adopted_on_request(machine, again):
    assert machine.mount() == ""
    machine.call("umount", machine.place)
    machine.guard.expect(Ended)
    if again != "nothing":
        source = [machine.disk] if again == "same disk" else ["-t", "tmpfs", "none"]
        machine.call("mount", "-t", "tmpfs", "takes the old mount id", "/mnt")
        machine.call("mount", *source, machine.place)
    assert (machine.mount() == "") is (again == "same disk")
    machine.expire()
    assert bool(machine.mounted()) is (again == "another file system")
