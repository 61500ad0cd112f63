"""Finds out what this machine lets the tests do, by trying each thing once.

The user id does not tell: root in a container may neither mount nor make namespaces. A test names what it
needs with the mark `needs`, and a fixture calls `require`.
"""

from __future__ import annotations

import functools
import os
import shutil
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Callable
from pathlib import Path

import pytest

TIMEOUT = 60

SHARED_MEMORY_MB = 512
"""The size of /dev/shm for tests with many clients. A default container has 64 MB."""

# The mapping is larger than a usual RLIMIT_MEMLOCK. MCL_CURRENT | MCL_ONFAULT locks it without filling it.
LOCK_MEMORY = "import ctypes, mmap; kept = mmap.mmap(-1, 1 << 36, prot=0, flags=mmap.MAP_PRIVATE)\n"
LOCK_MEMORY += "assert ctypes.CDLL(None).mlockall(1 | 4) == 0"


def _succeeds(*command: str) -> bool:
    if shutil.which(command[0]) is None:
        return False
    return subprocess.run(command, capture_output=True, timeout=TIMEOUT, check=False).returncode == 0


def _python_succeeds(code: str) -> bool:
    return _succeeds(sys.executable, "-I", "-S", "-c", f"import os\n{code}")


def _makes_namespaces() -> bool:
    # Configuring the network takes another capability than making it. SIOCSIFFLAGS brings loopback up.
    code = "import fcntl, socket, struct\n"
    code += "fcntl.ioctl(socket.socket(), 0x8914, struct.pack('16sh22x', b'lo', 1))"
    unshare = "unshare", "--net", "--mount", "--pid", "--fork"
    return _succeeds(*unshare, sys.executable, "-I", "-S", "-c", code)


def _mounts() -> bool:
    return _succeeds("unshare", "--mount", "mount", "-t", "tmpfs", "none", tempfile.gettempdir())


def _mounts_loop_devices() -> bool:
    with tempfile.TemporaryDirectory() as directory:
        # The kernel frees the device together with the namespace.
        script = 'mkfs.ext4 -q "$0/image" 1M && mount -o loop "$0/image" "$0"'
        return _succeeds("unshare", "--mount", "sh", "-c", script, directory)


def _makes_cgroups() -> bool:
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
    groups = [Path(place, own, f"probe-{uuid.uuid4()}") for _, place, kind, *_ in mounts if kind == "cgroup2"]
    return any(_succeeds("sh", "-c", 'mkdir "$0" && rmdir "$0"', str(group)) for group in groups)


def _raises_priority() -> bool:
    return _python_succeeds("os.nice(-40); os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(99))")


def _locks_memory() -> bool:
    return _python_succeeds(LOCK_MEMORY)


def _has_shared_memory() -> bool:
    return os.access("/dev/shm", os.W_OK) and shutil.disk_usage("/dev/shm").total >= SHARED_MEMORY_MB << 20


def _acts_as_other_users() -> bool:
    give_away = "os.fchown(os.memfd_create('probe'), 65533, 65533)"
    return _python_succeeds(f"{give_away}; os.setgroups([]); os.setgid(65534); os.setuid(65534)")


def _opens_raw_sockets() -> bool:
    return _python_succeeds("import socket; socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_ICMP)")


ABILITIES: dict[str, tuple[Callable[[], bool], str]] = {
    "namespaces": (_makes_namespaces, "needs the right to make namespaces"),
    "mounts": (_mounts, "needs the right to mount"),
    "loop devices": (_mounts_loop_devices, "needs a loop device that it may format and mount"),
    "cgroups": (_makes_cgroups, "needs writable cgroups of version 2"),
    "priority": (_raises_priority, "needs real-time priority"),
    "locked memory": (_locks_memory, "needs the right to lock memory"),
    "shared memory": (_has_shared_memory, f"needs {SHARED_MEMORY_MB} MB in /dev/shm"),
    "other users": (_acts_as_other_users, "needs the right to act as other users"),
    "raw sockets": (_opens_raw_sockets, "needs raw sockets"),
}
"""The probe of each ability, and the reason for which a test is skipped without it."""


@functools.cache
def has(name: str) -> bool:
    """Return true if this process has the ability."""
    probe, _ = ABILITIES[name]
    return probe()


def missing(*names: str) -> str:
    """Return the reason for the first of these abilities that is missing, or "" if none is."""
    return next((ABILITIES[name][1] for name in names if not has(name)), "")


def require(*names: str) -> None:
    """Skip the test unless this process has all of these abilities."""
    if reason := missing(*names):
        pytest.skip(reason)


def insist_on_all() -> None:
    """Fail the run if an ability is missing, so that a broken probe cannot hide tests."""
    if absent := [name for name in ABILITIES if not has(name)]:
        raise pytest.UsageError(f"--all-abilities: the probes for these failed: {', '.join(absent)}")
