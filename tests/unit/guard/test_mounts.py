"""File systems on a disk, which is a file behind a loop device, in a mount namespace."""

import os
import signal
import subprocess
import threading
import time
import uuid
from pathlib import Path

import pytest

from aisexec_guard.protocol import Clean, Heard, Lease, Mount, Mounted, Ran, Run, Start, Started, Unmount
from tests.harness.disk import can_mount, made_disk
from tests.harness.wait import wait_until
from tests.unit.guard.talk import PATIENCE, Talk, alive, soon

pytestmark = pytest.mark.skipif(not can_mount(), reason="needs root and a loop device")


@pytest.fixture(scope="module")
def disk(tmp_path_factory):
    with made_disk(tmp_path_factory.mktemp("disk")) as device:
        yield device


class Scene:
    """A machine: its mounts are those of a namespace, which outlives guards."""

    def __init__(self, directory, disk):
        self.disk, self.record = disk, directory / "record.json"
        self.place = directory / "place"
        self.place.mkdir()
        self.machine = subprocess.Popen(["unshare", "--mount", "sleep", "1000"])
        wait_until(self._is_apart, PATIENCE, "it has mounts of its own")
        self.enter = ("nsenter", f"--mount=/proc/{self.machine.pid}/ns/mnt")
        self.name = f"test-{uuid.uuid4()}"
        self.guard = self.start()

    def _is_apart(self):
        own = os.readlink("/proc/self/ns/mnt")
        return os.readlink(f"/proc/{self.machine.pid}/ns/mnt") != own

    def start(self):
        return Talk(self.name, self.record, self.enter)

    def kill_guard(self):
        self.guard.kill()
        self.guard.lines.close()
        self.guard.socket.close()

    def close(self):
        self.guard.close()
        self.machine.kill()
        self.machine.wait()

    def run(self, *command):
        return subprocess.Popen([*self.enter, *command])

    def mounted(self):
        """What is."""
        lines = Path(f"/proc/{self.machine.pid}/mountinfo").read_text().splitlines()
        return [line.split()[4] for line in lines if line.split()[4].startswith(str(self.place))]

    def mount(self, device="", directory=""):
        how = str(directory or self.place), "", ""
        return self.guard.ask(Mount, "disk", device or self.disk, *how, PATIENCE, answer=Mounted).problem

    def unmount(self, timeout=PATIENCE):
        return self.guard.ask(Unmount, "disk", str(self.place), timeout, answer=Mounted).problem

    def shell_in(self, directory):
        """Somebody works there, who is no program of ours."""
        shell = self.run("sh", "-c", f"cd {directory} && exec sleep 1000")
        wait_until(lambda: os.readlink(f"/proc/{shell.pid}/cwd") == str(directory), PATIENCE, "it is there")
        return shell


@pytest.fixture
def scene(tmp_path, disk):
    scene = Scene(tmp_path, disk)
    yield scene
    scene.close()


def test_mounted_and_unmounted(scene):
    assert scene.mount() == ""
    assert scene.mounted() == [str(scene.place)]
    assert scene.mount() == "", "it is there"
    assert scene.unmount() == ""
    assert scene.mounted() == []
    assert scene.unmount() == ""


def test_why_something_cannot_be_mounted(scene):
    assert "special device /dev/no-such does not exist" in scene.mount("/dev/no-such")
    assert "mount point does not exist" in scene.mount(directory="/no/such")
    assert scene.run("mount", scene.disk, str(scene.place)).wait() == 0
    already = f"{scene.place} is mounted already, from {scene.disk}: unmount it"
    assert scene.mount() == f"{already}, and write noauto where /etc/fstab has it"
    assert scene.unmount() == ""
    assert scene.mounted(), "it is not ours"
    other = scene.place.with_name("other")
    other.mkdir()
    assert scene.mount(directory=other).startswith(f"{scene.disk} is mounted already, on {scene.place}")


def test_a_disk_that_a_container_has_is_not_mounted_twice(scene):
    script = f"mount {scene.disk} {scene.place} && exec sleep 1000"
    container = scene.run("unshare", "--mount", "sh", "-c", script)
    wait_until(lambda: Path(f"/proc/{container.pid}/comm").read_text() == "sleep\n", PATIENCE, "it runs")
    assert scene.mount() == f"{scene.disk} is in use: sleep (process {container.pid})"
    container.kill()
    container.wait()
    wait_until(lambda: scene.mount() == "", PATIENCE, "it is free")


def test_who_uses_it_is_said_and_it_stays(scene):
    assert scene.mount() == ""
    shell = scene.shell_in(scene.place)
    assert scene.unmount() == f"{scene.place} is used by sleep (process {shell.pid})"
    assert scene.mounted()
    shell.kill()
    shell.wait()
    assert scene.unmount() == ""


def test_what_somebody_has_mounted_for_himself_is_not_free(scene):
    assert scene.mount() == ""
    container = scene.run("unshare", "--mount", "sleep", "1000")
    wait_until(lambda: Path(f"/proc/{container.pid}/comm").read_text() == "sleep\n", PATIENCE, "it runs")
    assert scene.unmount() == f"{scene.place} is used by sleep (process {container.pid})"
    container.kill()
    container.wait()
    wait_until(lambda: scene.unmount() == "", PATIENCE, "it is free")


def test_programs_end_before_it_is_unmounted_when_the_lease_is_over(scene):
    assert scene.mount() == ""
    command = ["/bin/sh", "-c", f"cd {scene.place}; trap '' TERM; while :; do echo >>file; done"]
    scene.guard.ask(Start, "web", command, {}, [], answer=Started)
    scene.guard.tell(Lease(soon(0)))
    assert scene.guard.hear(Clean).reason == "the lease has ended"
    assert not scene.mounted()
    assert not any("shut down" in notice for notice in scene.guard.notices)


def remember(scene, *, last):
    """A command to be run at the end, which tells whether the disk is there."""
    told = scene.place.with_name(f"told-{last}")
    script = f"mountpoint -q {scene.place}; echo $? >>{told}"
    how = {}, ["/bin/sh", "-c", script], PATIENCE, False, True, "", "/", {}, "", last
    assert scene.guard.ask(Run, f"last={last}", ["true"], *how, answer=Ran).status == 0
    return told


def test_the_last_command_comes_when_nothing_is_mounted_any_more(scene):
    first, last = remember(scene, last=False), remember(scene, last=True)
    assert scene.mount() == ""
    scene.guard.tell(Lease(soon(0)))
    scene.guard.hear(Clean)
    assert (first.read_text(), last.read_text()) == ("0\n", "32\n")


@pytest.mark.parametrize("who", ["executive", "guard"])
def test_nothing_stays_mounted_whoever_is_killed(scene, who):
    assert scene.mount() == ""
    if who == "executive":
        scene.guard.close()
        assert not scene.mounted()
    else:
        scene.kill_guard()
        assert scene.mounted()
    scene.guard = scene.start()
    assert not scene.mounted()


def test_nothing_stays_mounted_when_both_are_killed_and_nobody_comes(scene):
    """As by a kernel that is short of memory."""
    scene.guard.close()
    as_executive = ("sh", "-c", '"$@" & wait', "sh")
    scene.guard = guard = Talk(scene.name, scene.record, (*scene.enter, *as_executive))
    last = remember(scene, last=True)
    assert scene.mount() == ""
    parent = guard.pid
    pid = int(Path(f"/proc/{parent}/task/{parent}/children").read_text())
    guard.process.kill()
    guard.process.wait()
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: not scene.mounted(), PATIENCE, "it is unmounted")
    wait_until(lambda: not alive(parent), PATIENCE, "nobody is left")
    assert last.read_text() == "32\n"


def test_who_stays_in_it_cannot_write_any_more_when_others_may_have_it(scene):
    """Nobody waits for him, and the disk is as after a loss of power."""
    assert scene.mount() == ""
    script = "while echo $$ >>file; do sleep 0.01; done; exec sleep 1000"
    writer = scene.run("sh", "-c", f"cd {scene.place}; {script}")
    wait_until(lambda: (Path(f"/proc/{writer.pid}/cwd/file")).exists(), PATIENCE, "it writes")
    began = time.monotonic()
    scene.guard.tell(Lease(soon(0.3)))
    assert scene.guard.hear(Clean).reason == "the lease has ended"
    assert time.monotonic() - began < 1.3
    assert any("was shut down" in notice for notice in scene.guard.notices)
    assert not scene.mounted()
    with pytest.raises(OSError, match="Input/output error"):
        Path(f"/proc/{writer.pid}/cwd/new").write_text("")
    scene.guard.tell(Heard())
    writer.kill()
    writer.wait()
    checked = subprocess.run(["e2fsck", "-fp", scene.disk], check=False, capture_output=True)
    assert checked.returncode in (0, 1), checked.stdout


def test_a_node_whose_lease_goes_on_keeps_it_until_it_is_free(scene):
    """As after the death of the guard alone: others wait."""
    assert scene.mount() == ""
    shell = scene.shell_in(scene.place)
    scene.kill_guard()
    notices = []

    def leave_when_asked():
        users = f"{scene.place} is used by sleep (process {shell.pid})"
        wait_until(lambda: f"{users}; others wait until it is unmounted here" in notices, PATIENCE, "asked")
        shell.kill()

    leaving = threading.Thread(target=leave_when_asked)
    leaving.start()
    scene.guard = Talk(scene.name, scene.record, scene.enter, notices)
    leaving.join()
    assert shell.wait() == -signal.SIGKILL
    assert not scene.mounted()
