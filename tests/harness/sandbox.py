"""A sandbox for tests that unmount, or kill the users of a device.

It has its own processes, mounts and root file system, which is a copy-on-write view of this machine's.
Nothing in it can signal a process of this machine or change one of its file systems.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.harness import abilities
from tests.harness.wait import wait_until

TIMEOUT = 20
VARIABLE = "AISEXEC_TEST_SANDBOX"
"""Is set for a test that runs in a sandbox."""
LOOP_DEVICES = "for number in $(seq 0 63); do mknod /dev/loop$number b 7 $number; done"
ROOT = Path(__file__).parents[2]

# $1 is an empty directory, $2 lists the devices, and the rest are on other file systems.
SETUP = """\
set -e
place=$1 devices=$2
shift 2
mount -t tmpfs none "$place"
mkdir "$place/root"
layer=0
for directory in / "$@"; do
    layer=$((layer + 1))
    mkdir -p "$place/upper$layer" "$place/work$layer" "$place/root$directory"
    options="lowerdir=$directory,upperdir=$place/upper$layer,workdir=$place/work$layer"
    mount -t overlay -o "$options" none "$place/root$directory"
done
cd "$place/root"
mount -t proc none proc
mount -t sysfs -o ro none sys
mount -t tmpfs none run
mount -t tmpfs none dev
mkdir -m 1777 dev/shm
for device in /dev/null /dev/zero /dev/urandom /dev/fd /dev/std* $devices; do cp -a "$device" dev/; done
mkdir -p old
pivot_root . old
umount -l /old
exec sh -c 'touch /run/ready; while :; do sleep 1000 & wait; done'
"""


class Sandbox:
    """The sandbox's files appear under the same paths as on this machine; see `path`."""

    def __init__(self, directory, devices=()):
        abilities.require("namespaces", "mounts")
        place = directory / "sandbox"
        place.mkdir()
        needed = {ROOT, Path(sys.prefix), Path(sys.base_prefix)}
        others = sorted(one for one in needed if one.stat().st_dev != os.stat("/").st_dev)
        script = ("sh", "-c", SETUP, "sh", place, " ".join(devices), *others)
        self._process = subprocess.Popen(["unshare", "--mount", "--pid", "--fork", "--kill-child", *script])
        wait_until(self._is_ready, TIMEOUT, "the sandbox runs")
        self.enter = ("nsenter", f"--target={self.init}", "--mount", "--pid")
        """The prefix of a command that runs in the sandbox."""
        self.path(directory).mkdir(parents=True, exist_ok=True)

    def _is_ready(self):
        assert self._process.poll() is None, "the sandbox cannot be set up"
        self.init = only_child(self._process.pid)
        return self.init and self.path("/run/ready").exists()

    def path(self, inside):
        """Return the path by which this process reaches a file of the sandbox."""
        return Path(f"/proc/{self.init}/root{inside}")

    def close(self):
        self._process.kill()
        self._process.wait(TIMEOUT)


def run_test(nodeid, tier):
    """Run a test in a sandbox, in which it can make loop devices. Return the result of that pytest."""
    with tempfile.TemporaryDirectory() as directory:
        sandbox = Sandbox(Path(directory), ["/dev/loop-control"])
        try:
            options = "-q", "-ra", "-p", "no:cacheprovider", "--tier", tier
            pytest = [sys.executable, "-m", "pytest", *options, nodeid]
            command = [*sandbox.enter, "sh", "-c", f'{LOOP_DEVICES}; cd "$0" && exec "$@"', ROOT, *pytest]
            env = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
            return subprocess.run(command, env={**env, VARIABLE: "1"}, capture_output=True, text=True)
        finally:
            sandbox.close()


def only_child(pid):
    """Return the child of a process such as nsenter, or 0 if it has none yet."""
    return int(Path(f"/proc/{pid}/task/{pid}/children").read_text() or 0)


def inner_pid(pid):
    """Return the id that a process has in its own pid namespace."""
    return int(Path(f"/proc/{pid}/status").read_text().partition("NSpid:")[2].partition("\n")[0].split()[-1])
