"""Finds and removes the copies of a mount in other mount namespaces. Only a helper calls this module.

Idle processes in such a namespace keep running, unless the disk cannot be unmounted there, or they could then
write to the directory beneath the mount.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress

from aisexec_guard._linux import UMOUNT_NOFOLLOW, clone_mount, umount2
from aisexec_guard.core.mount_table import Entry, covering, inner, parse
from aisexec_guard.kernel.namespaces import Namespace, closing_fd
from aisexec_guard.kernel.processes import read


def mount_table(process: object = "self") -> list[Entry]:
    return parse(read(f"/proc/{process}/mountinfo"))


@contextmanager
def _entered(namespace: Namespace) -> Iterator[int]:
    """Enter a namespace, and yield a descriptor of /proc/self, which may not exist there."""
    with closing_fd(os.open("/proc/self", os.O_PATH)) as process, namespace.entered():
        yield process


def _table(process: int) -> list[Entry]:
    with open(os.open("mountinfo", os.O_RDONLY, dir_fd=process), "rb", 0) as file:
        return parse(file.read())


def table_of(namespace: Namespace) -> list[Entry]:
    """Return all mounts of a namespace. A process in a chroot sees only some of them."""
    for pid in namespace.pids:
        with suppress(OSError):
            if os.readlink(f"/proc/{pid}/root") == "/":
                return mount_table(pid)
    with suppress(OSError), _entered(namespace) as process:
        return _table(process)
    return []


def dependants(namespace: Namespace, devices: Collection[str]) -> list[int]:
    """Return the processes that must end before a namespace can lose its copies.

    These are the processes that could write beneath a copy, or all if another mount keeps a copy in place.
    """
    try:
        with _entered(namespace) as process:
            writers = _writers_beneath(_table(process), devices)
    except OSError:
        writers = None
    return [pid for pid in namespace.pids if writers is None or (writers and _may_act_as(pid, writers))]


def _writers_beneath(table: Sequence[Entry], devices: Collection[str]) -> set[int] | None:
    """Return the user ids that own a writable directory beneath a copy. None stands for all users."""
    by_id, owners = {entry.mount_id: entry for entry in table}, set()
    for copy in (entry for entry in table if entry.device in devices):
        above = [covering(table, copy), *(entry for entry in table if entry.parent == copy.mount_id)]
        parent = by_id.get(copy.parent)
        if parent is None or any(entry and entry.device not in devices for entry in above):
            return None
        if parent.device in devices or parent.is_read_only:
            continue
        if parent.directory == copy.directory or (owner := _only_writer(copy.directory)) is None:
            return None
        owners.add(owner)
    return owners


def _only_writer(mount_point: str) -> int | None:
    """Return the owner of the directory beneath a mount, if it is empty and closed to other writers."""
    parent, name = os.path.split(os.fsencode(mount_point))
    with (
        closing_fd(clone_mount(parent)) as bare,
        closing_fd(os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=bare)) as beneath,
    ):
        status = os.fstat(beneath)
        is_open = status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)  # the group's bits also limit an ACL
        return None if is_open or os.listdir(beneath) else status.st_uid


def _may_act_as(pid: int, users: set[int]) -> bool:
    with suppress(OSError):
        fields = dict(line.partition(b":")[::2] for line in read(f"/proc/{pid}/status").split(b"\n"))
        return bool(int(fields[b"CapPrm"], 16)) or not users.isdisjoint(map(int, fields[b"Uid"].split()))
    return False


def remove(namespace: Namespace, devices: Collection[str]) -> bool:
    """Unmount the copies, innermost first. Return False if one can only end with its namespace.

    A lazy unmount would hide a busy copy from the next search.
    """
    try:
        with _entered(namespace) as process:
            for _ in _table(process):  # this bounds the loop if a process keeps making copies
                table = _table(process)
                copies = (entry for entry in table if entry.device in devices)
                free = (copy for copy in copies if not (inner(table, copy) or covering(table, copy)))
                if (copy := next(free, None)) is None:
                    break
                umount2(os.fsencode(copy.directory), UMOUNT_NOFOLLOW)
    except OSError as error:
        # The kernel locks the mounts that a user namespace has inherited.
        return error.errno != errno.EINVAL or all(left.device not in devices for left in table_of(namespace))
    return True
