"""The real guard reads a real device that works, hangs or fails: a loop device on a FUSE file system."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from aisexec_guard.core.disk_reads import SLOW_READ_TIME
from aisexec_guard.protocol import DiskProbed, ProbeDisk
from tests.harness.sandbox import only_child
from tests.harness.shared.unit.guard import ONLY_REAL, STEP, mount, stop
from tests.harness.shared.unit.guard import hardware as hardware
from tests.harness.shared.unit.guard import machine as machine
from tests.unit.guard.kernels import NEVER

pytestmark = [ONLY_REAL, pytest.mark.tier("ci")]


@pytest.fixture
def storage(machine):
    """Mount a disk, and yield its device and the process that serves its blocks."""
    machine.call("mkdir", "/run/back", "/run/front")
    command = "bindfs", "-f", "-o", "direct_io", "/run/back", "/run/front"
    with subprocess.Popen([*machine.enter, *command]) as entered:
        try:
            machine.wait(lambda: "/run/front" in machine.call("cat", "/proc/mounts"), "bindfs runs")
            with machine.loop_device("/run/front/image", "8M") as device:
                machine.call("mkfs.ext4", "-q", "-E", "lazy_itable_init=0", device)
                assert mount(machine, device, machine.place) == ""
                yield device, only_child(entered.pid)
                assert stop(machine, NEVER) == ""
        finally:
            if entered.poll() is None and (server := only_child(entered.pid)):
                os.kill(server, signal.SIGKILL)
            entered.kill()


def probe(machine):
    return machine.guard.call(ProbeDisk, STEP, answer=DiskProbed)[1:]


def requests(device):
    """Return the numbers of the reads and writes that have reached a device."""
    fields = Path(f"/sys/block/{Path(device).name}/stat").read_text().split()
    return int(fields[0]), int(fields[4])


def test_full_frozen_and_read_only_file_systems_pass(machine, storage):
    device, _ = storage
    assert "No space" in machine.call("sh", "-c", "LC_ALL=C cat /dev/zero 2>&1 >$0/all; true", machine.place)
    assert probe(machine) == ("", False)
    machine.call("fsfreeze", "--freeze", machine.place)
    try:
        assert probe(machine) == ("", False)
    finally:
        machine.call("fsfreeze", "--unfreeze", machine.place)
    machine.call("mount", "-o", "remount,ro", machine.place)
    reads, writes = requests(device)
    assert [probe(machine) for _ in range(3)] == [("", False)] * 3
    assert requests(device) == (reads + 3, writes)


def test_dead_device_fails_the_read_and_can_be_released(machine, storage):
    assert probe(machine) == ("", False)
    os.kill(storage[1], signal.SIGKILL)
    assert probe(machine) == ("Input/output error", False)


def test_renamed_device_passes(machine, storage):
    machine.call("mv", storage[0], "/dev/renamed")
    result = probe(machine)
    machine.call("mv", "/dev/renamed", storage[0])
    assert result == ("", False)


@pytest.mark.tier("all")
def test_hung_read_is_not_repeated_and_delays_no_stop(machine, storage):
    guard, server = machine.guard, storage[1]
    machine.call("mount", "-o", "remount,ro", machine.place)  # the unmount then has nothing to write
    os.kill(server, signal.SIGSTOP)
    try:
        guard.request(ProbeDisk, STEP)
        machine.sleep(SLOW_READ_TIME + 1)
        assert [probe(machine) for _ in range(3)] == [("", True)] * 3
        assert len(Path(f"/proc/{guard.pid}/task/{guard.pid}/children").read_text().split()) == 1
        machine.call("timeout", "5", "mountpoint", "-q", machine.place)  # the step's default check
        assert stop(machine, NEVER) == ""
    finally:
        os.kill(server, signal.SIGCONT)
    assert guard.expect(DiskProbed)[1:] == ("", False)


@pytest.mark.tier("all")
@pytest.mark.parametrize("is_mirrored", [False, True])
def test_btrfs_fails_only_with_its_only_device(machine, is_mirrored):
    if not shutil.which("mkfs.btrfs") or "btrfs" not in Path("/proc/filesystems").read_text():
        pytest.skip("needs btrfs in the kernel and the package btrfs-progs")
    with machine.loop_device("/run/a", "160M") as disk, machine.loop_device("/run/b", "160M") as mirror:
        machine.call("mkfs.btrfs", "-q", *["-d", "raid1", mirror] * is_mirrored, disk)
        assert mount(machine, disk, machine.place, "btrfs", f"device={mirror}" * is_mirrored) == ""
        machine.call("sh", "-ec", f"truncate --size=0 /run/a; losetup --set-capacity {disk}")
        assert bool(probe(machine)[0]) is not is_mirrored
        assert stop(machine, NEVER) == ""
