"""Finds what keeps a file system busy. Only a helper calls this module.

A user is a process that has a file, a directory, a mapping or a Unix socket on the file system.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress

from aisexec_guard._linux import cached_device
from aisexec_guard.core.mount_table import Entry, mounts_on_path
from aisexec_guard.kernel.mount_copies import dependants, mount_table, table_of
from aisexec_guard.kernel.namespaces import other_namespaces
from aisexec_guard.kernel.processes import all_processes, describe, read
from aisexec_guard.kernel.unix_sockets import bound_on


def all_mounts() -> Iterator[Entry]:
    """Yield the mounts of all namespaces that have a process."""
    yield from mount_table()
    for namespace in other_namespaces("mnt"):
        yield from table_of(namespace)


class Usage:
    """Finds the processes that have a file, directory, mapping or socket on a disk, in all namespaces.

    It goes by mount ids where it can. stat(2) would hang on any file system with a dead server, and reports
    another device for each btrfs subvolume.
    """

    def __init__(self, devices: set[str], mount_id: int = -1) -> None:
        """Look for the users of these file systems, or of one mount if there are none."""
        self._devices = devices
        self._mapped = {b"%02x:%02x" % tuple(map(int, device.split(":"))) for device in devices}
        self._sockets = bound_on(devices) if devices else set()
        self._table = mount_table() if devices else []
        others = [(namespace, table_of(namespace)) for namespace in other_namespaces("mnt") if devices]
        mounts = [*self._table, *(entry for _, table in others for entry in table)]
        self._is_ours = {mount_id: True} | {entry.mount_id: entry.device in devices for entry in mounts}
        """For each mount id that some process can see, whether it belongs to the file system."""
        is_mounted = self._is_in([*self._table, *mount_table()])
        self.holders = [namespace for namespace, table in others if not is_mounted and self._is_in(table)]
        """The namespaces whose copies have outlasted all mounts in the guard's. Most copies go with those."""

    def _is_in(self, table: list[Entry]) -> bool:
        return any(entry.device in self._devices for entry in table)

    def users(self) -> Iterator[int]:
        return filter(self.is_user, all_processes())

    def describe(self) -> str:
        if users := describe(self.users()) or next(self._loop_devices(), ""):
            return users
        pids = [pid for namespace in self.holders for pid in dependants(namespace, self._devices)]
        holders = describe(pids or [namespace.pids[0] for namespace in self.holders])
        return holders and f"the mount namespace of {holders}"

    def _loop_devices(self) -> Iterator[str]:
        for name in os.listdir("/sys/block") if os.path.isdir("/sys/block") else ():
            with suppress(OSError):
                image = os.fsdecode(read(f"/sys/block/{name}/loop/backing_file"))
                if self._is_in(mounts_on_path(self._table, image)[-1:]):
                    yield f"the loop device /dev/{name}"

    def is_user(self, pid: int) -> bool:
        paths = [f"/proc/{pid}/{name}" for name in ("cwd", "root", "exe")]
        with suppress(OSError):
            paths += (f"/proc/{pid}/fd/{name}" for name in os.listdir(f"/proc/{pid}/fd"))
        return any(map(self._is_on_it, paths)) or self._has_mapping(pid)

    def _is_on_it(self, link: str) -> bool:
        with suppress(OSError, ValueError, IndexError):
            if "/fd/" in link:
                info = read(link.replace("/fd/", "/fdinfo/"))
            else:
                fd = os.open(link, os.O_PATH)
                try:
                    info = read(f"/proc/self/fdinfo/{fd}")
                finally:
                    os.close(fd)
            is_ours = self._is_ours.get(int(info.partition(b"mnt_id:")[2].split()[0]))
            if is_ours is None and self._devices:  # a mount that has been detached, or a socket or pipe
                device = "{}:{}".format(*cached_device(os.fsencode(link)))
                return device in self._devices or os.readlink(link) in self._sockets
            return bool(is_ours)
        return False

    def _has_mapping(self, pid: int) -> bool:
        with suppress(OSError):
            lines = read(f"/proc/{pid}/maps").split(b"\n") if self._mapped else []
            return any(self._mapped.intersection(line.split(b" ", 4)[3:4]) for line in lines)
        return False
