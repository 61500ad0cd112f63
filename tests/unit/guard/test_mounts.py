"""Tests of mounts, using a loop device in a private mount namespace."""

import os
import signal
import subprocess
import threading
import time
import uuid
from pathlib import Path

import pytest

from aisexec_guard import launch
from aisexec_guard.mount_table import entries
from aisexec_guard.mounts import shut_down_command
from aisexec_guard.protocol import Clean, Heard, Lease, Mount, Mounted, Ran, Run, Start, Started, Unmount
from tests.harness.disk import can_mount, made_disk
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, alive, soon

pytestmark = [
    pytest.mark.tier("test"),
    pytest.mark.skipif(not can_mount(), reason="needs root and a loop device"),
]


@pytest.fixture(scope="module")
def disk(tmp_path_factory):
    with made_disk(tmp_path_factory.mktemp("disk")) as device:
        yield device


class Machine:
    """A mount namespace that stands for a machine and survives its guards."""

    def __init__(self, directory, disk):
        self.disk, self.record = disk, directory / "record.json"
        self.place = directory / "place"
        self.place.mkdir()
        self.namespace = subprocess.Popen(["unshare", "--mount", "sleep", "1000"])
        wait_until(self._is_apart, TIMEOUT, "it has mounts of its own")
        self.enter = ("nsenter", f"--mount=/proc/{self.namespace.pid}/ns/mnt")
        self.name = f"test-{uuid.uuid4()}"
        self.guard = self.start()

    def _is_apart(self):
        own = os.readlink("/proc/self/ns/mnt")
        return os.readlink(f"/proc/{self.namespace.pid}/ns/mnt") != own

    def start(self):
        return GuardClient(self.name, self.record, self.enter)

    def kill_guard(self):
        self.guard.kill()
        self.guard.lines.close()
        self.guard.socket.close()

    def close(self):
        self.guard.close()
        self.namespace.kill()
        self.namespace.wait()

    def run(self, *command):
        return subprocess.Popen([*self.enter, *command])

    def mounted(self):
        """Return the mount points at or below the test directory."""
        lines = Path(f"/proc/{self.namespace.pid}/mountinfo").read_text().splitlines()
        return [line.split()[4] for line in lines if line.split()[4].startswith(str(self.place))]

    def mount(self, device="", directory=""):
        how = str(directory or self.place), "", ""
        return self.guard.call(Mount, "disk", device or self.disk, *how, TIMEOUT, answer=Mounted).problem

    def unmount(self, timeout=TIMEOUT):
        return self.guard.call(Unmount, "disk", str(self.place), timeout, answer=Mounted).problem

    def shell_in(self, directory):
        """Start a process outside the guard's control that keeps `directory` busy."""
        shell = self.run("sh", "-c", f"cd {directory} && exec sleep 1000")
        wait_until(lambda: Path(f"/proc/{shell.pid}/comm").read_text() == "sleep\n", TIMEOUT, "it is there")
        return shell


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
    assert "special device /dev/no-such does not exist" in machine.mount("/dev/no-such")
    assert "mount point does not exist" in machine.mount(directory="/no/such")
    assert machine.run("mount", machine.disk, str(machine.place)).wait() == 0
    already = f"{machine.place} is already mounted from {machine.disk}: unmount it"
    assert machine.mount() == f"{already}, and add noauto to its entry in /etc/fstab, if any"
    assert machine.unmount() == ""
    assert machine.mounted(), "it is not ours"
    other = machine.place.with_name("other")
    other.mkdir()
    assert machine.mount(directory=other).startswith(f"{machine.disk} is already mounted on {machine.place}")


def test_disk_mounted_in_a_container_is_not_mounted_twice(machine):
    script = f"mount {machine.disk} {machine.place} && exec sleep 1000"
    container = machine.run("unshare", "--mount", "sh", "-c", script)
    wait_until(lambda: Path(f"/proc/{container.pid}/comm").read_text() == "sleep\n", TIMEOUT, "it runs")
    assert machine.mount() == f"{machine.disk} is in use: sleep (process {container.pid})"
    container.kill()
    container.wait()
    wait_until(lambda: machine.mount() == "", TIMEOUT, "it is free")


def test_busy_file_system_stays_mounted_and_its_users_are_named(machine):
    assert machine.mount() == ""
    shell = machine.shell_in(machine.place)
    assert machine.unmount() == f"{machine.place} is used by sleep (process {shell.pid})"
    assert machine.mounted()
    shell.kill()
    shell.wait()
    assert machine.unmount() == ""


def test_unmount_fails_while_another_namespace_has_the_mount(machine):
    assert machine.mount() == ""
    container = machine.run("unshare", "--mount", "sleep", "1000")
    wait_until(lambda: Path(f"/proc/{container.pid}/comm").read_text() == "sleep\n", TIMEOUT, "it runs")
    assert machine.unmount() == f"{machine.place} is used by sleep (process {container.pid})"
    container.kill()
    container.wait()
    wait_until(lambda: machine.unmount() == "", TIMEOUT, "it is free")


@pytest.fixture
def late_shutdown(monkeypatch):
    """Give new guards more time to unmount, because a busy disk can take over half a second to sync."""
    setting = f"import aisexec_guard.mounts as mounts; mounts.SHUT_DOWN_DELAY = {TIMEOUT / 2}"
    monkeypatch.setattr(launch, "START", launch.START.replace("main()", f"{setting}; main()"))


def test_programs_are_killed_before_the_unmount_on_lease_expiry(late_shutdown, machine):
    assert machine.mount() == ""
    command = ["/bin/sh", "-c", f"cd {machine.place}; trap '' TERM; while :; do echo >>file; done"]
    machine.guard.call(Start, "web", command, {}, [], answer=Started)
    machine.guard.send(Lease(soon(0)))
    assert machine.guard.expect(Clean).reason == "the lease expired"
    assert not machine.mounted()
    assert not any("Shut down" in notice or "is used by" in notice for notice in machine.guard.notices)


def register_cleanup(machine, *, last):
    """Register a cleanup command that records whether the disk is mounted. Return its output file."""
    marker = machine.place.with_name(f"marker-{last}")
    script = f"mountpoint -q {machine.place}; echo $? >>{marker}"
    how = {}, ["/bin/sh", "-c", script], TIMEOUT, False, True, "", "/", {}, "", last
    assert machine.guard.call(Run, f"last={last}", ["true"], *how, answer=Ran).status == 0
    return marker


def test_cleanup_command_marked_last_runs_after_the_unmount(machine):
    first, last = register_cleanup(machine, last=False), register_cleanup(machine, last=True)
    assert machine.mount() == ""
    machine.guard.send(Lease(soon(0)))
    machine.guard.expect(Clean)
    assert (first.read_text(), last.read_text()) == ("0\n", "32\n")


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize("who", ["executive", "guard"])
def test_file_system_is_unmounted_after_executive_or_guard_dies(machine, who):
    assert machine.mount() == ""
    if who == "executive":
        machine.guard.close()
        assert not machine.mounted()
    else:
        machine.kill_guard()
        assert machine.mounted()
    machine.guard = machine.start()
    assert not machine.mounted()


def test_parent_unmounts_when_guard_and_executive_are_both_killed(machine):
    """The OOM killer can kill both, and then no new guard is started."""
    machine.guard.close()
    as_executive = ("sh", "-c", '"$@" & wait', "sh")
    machine.guard = guard = GuardClient(machine.name, machine.record, (*machine.enter, *as_executive))
    last = register_cleanup(machine, last=True)
    assert machine.mount() == ""
    parent = guard.pid
    pid = int(Path(f"/proc/{parent}/task/{parent}/children").read_text())
    guard.process.kill()
    guard.process.wait()
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: not machine.mounted(), TIMEOUT, "it is unmounted")
    wait_until(lambda: not alive(parent), TIMEOUT, "nobody is left")
    assert last.read_text() == "32\n"


@pytest.mark.tier("ci", after=1)
@pytest.mark.alone
def test_busy_file_system_is_shut_down_after_the_lease_expires(machine):
    """The guard does not wait for the writer, and leaves the disk as a power failure would."""
    assert machine.mount() == ""
    script = "while echo $$ >>file; do sleep 0.01; done; exec sleep 1000"
    writer = machine.run("sh", "-c", f"cd {machine.place}; {script}")
    wait_until(lambda: (Path(f"/proc/{writer.pid}/cwd/file")).exists(), TIMEOUT, "it writes")
    began = time.monotonic()
    machine.guard.send(Lease(soon(0.3)))
    assert machine.guard.expect(Clean).reason == "the lease expired"
    assert time.monotonic() - began < 1.3
    assert any("Shut down file system" in notice for notice in machine.guard.notices)
    assert not machine.mounted()
    with pytest.raises(OSError, match="Input/output error"):
        Path(f"/proc/{writer.pid}/cwd/new").write_text("")
    machine.guard.send(Heard())
    writer.kill()
    writer.wait()
    checked = subprocess.run(["e2fsck", "-fp", machine.disk], check=False, capture_output=True)
    assert checked.returncode in (0, 1), checked.stdout


@pytest.mark.tier("ci")
def test_shutdown_after_the_unmount_spares_the_file_system_underneath(machine):
    """The test's disk stands for the root file system."""
    assert machine.mount() == ""
    inner = str(machine.place / "inner")
    assert machine.run("mkdir", inner).wait() == 0
    assert machine.run("mount", "-t", "tmpfs", "none", inner).wait() == 0
    (entry,) = (one for one in entries(str(machine.namespace.pid)) if one.directory == inner)
    assert machine.run("umount", inner).wait() == 0
    assert machine.run(*shut_down_command(entry)).wait() == 1
    assert machine.run("rmdir", inner).wait() == 0


def test_next_guard_waits_for_a_busy_file_system_while_the_lease_is_valid(machine):
    """Only the guard has died, so the other nodes are still waiting for this one."""
    assert machine.mount() == ""
    shell = machine.shell_in(machine.place)
    machine.kill_guard()
    notices = []

    def leave_when_asked():
        users = f"{machine.place} is used by sleep (process {shell.pid})"
        wait_until(lambda: f"{users}; failover waits until it is unmounted" in notices, TIMEOUT, "logged")
        shell.kill()

    leaving = threading.Thread(target=leave_when_asked)
    leaving.start()
    machine.guard = GuardClient(machine.name, machine.record, machine.enter, notices)
    leaving.join()
    assert shell.wait() == -signal.SIGKILL
    assert not machine.mounted()
