"""Adds what the tests of a disk's release need to both machines of kernels.py: sandboxes, agents and ZFS.

The real machine runs the stock agents. Its ZFS is a mock, whose datasets are FUSE file systems.
"""

import os
import shutil
import sys
from contextlib import contextmanager

import pytest

from aisexec_guard.protocol import Ran, Run
from tests.harness.sandbox import LOOP_DEVICES
from tests.unit.guard.kernels import NEVER, InSandbox, OnFakeKernel

AGENTS = "/usr/lib/ocf/resource.d/heartbeat"
POOL, DATASET = "tank", "tank/d"

_STRICT = "mount -o remount,bind,ro /"
_NOBODY = "setpriv --reuid=65534 --regid=65534 --clear-groups"
COPIES = {
    "read-only root": (f"mount --bind $0/sub $0/sub; {_STRICT}; exec", False),
    "unprivileged": (f"exec {_NOBODY}", False),
    "root": ("exec", True),
    "hidden directory": (f"mount -t tmpfs -o ro none $0/sub; {_STRICT}; exec", True),
    "read-only path": ("mount --bind -o ro $0/sub $0/sub; exec", True),
    "user namespace": (f"{_STRICT}; exec unshare --user --map-root-user --mount", True),
}
"""How a process sets up its copy of the mount on $0, and whether it must end for the disk to be free.

The first is what ProtectSystem=strict and ReadWritePaths= do, and the fourth what InaccessiblePaths= does.
The fifth is what ReadOnlyPaths= does.
"""

ZFS_SERVER = """\
mkdir '/run/a dataset'; mkfifo /run/zfs
(read name place </run/zfs; bindfs -o subtype=zfs,fsname=$name '/run/a dataset' $place) >/dev/null 2>&1 &"""
"""It stands for the kernel, so it is no process of the guard. Without the space, bindfs replaces fsname."""
MOUNT_ZFS = 'echo $1 $2 >/run/zfs; until mountpoint -q $2; do sleep 0.01; done'
ZPOOL = f"""\
case $1 in
list) [ -e /run/pool ] && echo {POOL} || [ "$3" = -o ] ;;
import) touch /run/pool; mount -t zfs {DATASET} PLACE ;;
export)
    [ -e /run/broken ] && exit 0
    umount PLACE
    grep -qs ' {DATASET} ' /proc/[0-9]*/mountinfo && echo pool is busy && exit 1
    rm /run/pool ;;
esac"""
BIND_SOCKET = """\
import os, socket, sys
bound = socket.socket(socket.AF_UNIX)
bound.bind("socket")
bound.set_inheritable(True)
os.unlink("socket")
os.chdir("/")
os.execvp(sys.argv[1], sys.argv[1:])
"""


class WithAgents:
    def start_agent(self, agent, step="disk=files", **parameters):
        env = {"OCF_ROOT": "/usr/lib/ocf", "OCF_RESOURCE_TYPE": agent, "OCF_RESOURCE_INSTANCE": "files"}
        env |= {f"OCF_RESKEY_{name}": value for name, value in parameters.items()}
        env["OCF_RESKEY_CRM_meta_timeout"] = "20000"
        start, stop = ([f"{AGENTS}/{agent}", action] for action in ("start", "stop"))
        ran = self.guard.call(Run, step, start, env, stop, NEVER, answer=Ran)
        assert ran.status == 0, ran


class FakeDisks(WithAgents, OnFakeKernel):
    def __init__(self):
        super().__init__()
        self.kernel.programs |= {f"{AGENTS}/Filesystem": self._filesystem, f"{AGENTS}/ZFS": self._zfs}

    def _try_unmount(self, place):
        mounts = self.kernel.mounts
        return not mounts.is_mounted(place) or mounts.unmount(mounts.at(place))

    def _filesystem(self, process):
        device, place = process.env["OCF_RESKEY_device"], process.env["OCF_RESKEY_directory"]
        if process.argv[1] == "start":
            is_bind = process.env.get("OCF_RESKEY_options") == "bind"
            self.kernel.mounts.mount(device, place, process.component, is_bind=is_bind)
        process.exit(0 if process.argv[1] == "start" or self._try_unmount(place) else 1)

    def _zfs(self, process):
        mounts, status = self.kernel.mounts, 0
        if process.argv[1] == "start":
            mounts.pools.add(POOL)
            mounts.mount(DATASET, self.place, process.component, kind="zfs")
        elif "/run/broken" not in self.kernel.workloads:
            self._try_unmount(self.place)
            if not (status := int(self._is_dataset_mounted())):
                mounts.pools.clear()
        process.exit(status)

    def export_pool(self):
        self.unmount(self.place)
        self.kernel.mounts.pools.clear()

    def _is_dataset_mounted(self):
        return any(system.name == DATASET for system in self.kernel.mounts.systems.values())

    def has_zfs(self):
        return bool(self.kernel.mounts.pools) or self._is_dataset_mounted()

    def sandbox(self, name, how, *, has_file=False):
        mounts, process = self.kernel.mounts, self._user(name)
        copy = mounts.copy_into_namespace(mounts.at(self.place), process, is_needed=COPIES[how][1])
        if has_file:
            mounts.use(copy, process)
        return name

    def bind_socket(self, name):
        return self.use(self.place, name)


class RealDisks(WithAgents, InSandbox):
    def __init__(self, *arguments):
        if not (os.path.exists(f"{AGENTS}/ZFS") and shutil.which("bindfs") and os.path.exists("/dev/fuse")):
            pytest.skip("needs /dev/fuse and the packages resource-agents and bindfs")
        super().__init__(*arguments, has_cgroups=False)
        self.path("/run/names").chmod(0o777)
        self.call("sh", "-c", ZFS_SERVER)
        self.install("mount.zfs", MOUNT_ZFS)
        self.install("zpool", ZPOOL.replace("PLACE", self.place))

    def export_pool(self):
        self.unmount(self.place)
        self.path("/run/pool").unlink()

    def install(self, name, script):
        path = self.path(f"/usr/sbin/{name}")
        path.unlink(missing_ok=True)  # an absolute link would lead out of the sandbox
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)

    def has_zfs(self):
        tables = self.call("sh", "-c", "cat /proc/[0-9]*/mountinfo; true")
        return self.path("/run/pool").exists() or f" {DATASET} " in tables

    def sandbox(self, name, how, *, has_file=False):
        script = f'mkdir -p $0/sub; {COPIES[how][0]} "$@"' + " 3>$0/sub/file" * has_file
        return self._user(name, "unshare", "--mount", "sh", "-ec", script, self.place)

    def bind_socket(self, name):
        command = "unshare", "--net", f"--wd={self.place}", sys.executable, "-Sc", BIND_SOCKET
        return self._user(name, *command)

    @contextmanager
    def loop_device(self, image, size):
        self.call("sh", "-c", f"{LOOP_DEVICES}; truncate --size={size} {image}")
        device = self.call("losetup", "--find", "--show", image).strip()
        try:
            yield device
        finally:
            self.call("losetup", "--detach", device)
