"""The calls that touch a file system or a device. Each can block for ever, so only a helper makes them.

Each function returns the members of the event that answers its effect.
"""

from __future__ import annotations

import errno
import os
import signal
import stat
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from aisexec_guard._linux import MNT_DETACH, MNT_FORCE, UMOUNT_NOFOLLOW, cached_device, umount2
from aisexec_guard.core.effects import AbortMount, ReleaseMount, ResolveMount
from aisexec_guard.core.mount_table import Entry, MountIdentity, covering, find, inner, is_root_device, parse
from aisexec_guard.kernel.processes import all_processes, describe, read, signal_if

TAGS: Final = ("UUID", "LABEL", "PARTUUID", "PARTLABEL", "ID")
"""The ways in which fstab(5) names a device by its contents."""
FINDFS_PATH: Final = "/usr/sbin:/sbin:/usr/bin:/bin"


def mount_table(process: object = "self") -> list[Entry]:
    return parse(read(f"/proc/{process}/mountinfo"))


def resolve(effect: ResolveMount) -> dict[str, Any]:
    found: dict[str, Any] = {"directory": effect.directory and os.path.realpath(effect.directory)}
    path = effect.device
    if path.partition("=")[0] in TAGS and not (path := _find_tag(effect.device)):
        return {**found, "problem": f"no device has {effect.device}"}
    with suppress(OSError):
        status = os.stat(path)
        if stat.S_ISBLK(status.st_mode):
            node, number = os.path.realpath(path), f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}"
            found |= {"node": node, "number": number, "is_busy": _is_busy(node)}
            found["users"] = _Usage(number).describe() if found["is_busy"] else ""
    return found


def _find_tag(tag: str) -> str:
    """Return the device that mount(8) would find for a tag. libblkid does not need udev's links."""
    import subprocess  # the guard itself stays small without it

    with suppress(OSError):
        done = subprocess.run(["findfs", tag], env={"PATH": FINDFS_PATH}, capture_output=True, check=False)
        return os.fsdecode(done.stdout.rstrip(b"\n"))
    return ""


def release(effect: ReleaseMount, spared: set[int]) -> dict[str, Any]:
    device, problem = effect.identity.device, ""
    # While the disk is busy, its number cannot have passed to another file system.
    if effect.evicts and _is_busy(effect.node) and not is_root_device(mount_table(), device):
        usage = _Usage(device)
        for pid in set(usage.users()) - {1, os.getpid(), *spared}:
            signal_if(pid, signal.SIGKILL, usage.is_user)
    if effect.unmounts:
        flags = (MNT_DETACH if effect.is_lazy else 0) | (MNT_FORCE if effect.is_forced else 0)
        problem = _unmount(effect.identity, flags)
    is_busy = bool(effect.node) and _is_busy(effect.node)
    if not is_busy and not problem:
        return {}
    # The users of a bind mount's device are not all users of the bind mount.
    usage = _Usage(device) if effect.node else _Usage("", effect.identity.mount_id)
    return {"is_busy": is_busy, "problem": problem, "users": usage.describe()}


def abort(effect: AbortMount) -> dict[str, Any]:
    return {"problem": _unmount(effect.identity, MNT_FORCE)}


def _unmount(identity: MountIdentity, flags: int) -> str:
    """Unmount exactly this mount, if it still exists. Return an error text or ""."""
    table = mount_table()
    if (entry := find(table, identity)) is None:
        return ""
    if covering(table, entry) is not None or (flags & MNT_DETACH and inner(table, entry) is not None):
        return "another file system has just been mounted on it"
    try:
        umount2(os.fsencode(entry.directory), flags | UMOUNT_NOFOLLOW)
    except OSError as error:
        return str(error.strerror)
    return ""


def _is_busy(node: str) -> bool:
    """Return True if a block device is held exclusively, for example by a mount inside a container.

    The open is read-only, because DRBD 9 promotes a device that is opened for writing.
    """
    try:
        os.close(os.open(node, os.O_RDONLY | os.O_EXCL | os.O_NONBLOCK))
    except OSError as error:
        return error.errno not in _ABSENT
    return False


_ABSENT: Final = (
    errno.ENOENT, errno.ENXIO, errno.ENODEV, errno.ENOMEDIUM, errno.EMEDIUMTYPE, errno.EAGAIN, errno.EROFS,
    errno.EIO,
)  # fmt: skip
"""The errors of a device that is gone, or whose driver refuses it. The kernel checks for EBUSY first."""


class _Usage:
    """Finds the processes that have a file, directory or mapping on a file system, in all mount namespaces.

    It goes by mount ids where it can. stat(2) would hang on any file system with a dead server, and reports
    another device for each btrfs subvolume.
    """

    def __init__(self, device: str, mount_id: int = -1) -> None:
        """Look for the users of a device, or of one mount if `device` is empty."""
        self._device = device
        self._is_ours: dict[int, bool] = {mount_id: True}
        """For each mount id that some process can see, whether it belongs to the file system."""
        self._holders: list[int] = []
        """A process of each other mount namespace that has the file system mounted."""
        views: set[tuple[str, str]] = set()
        for pid in (os.getpid(), *all_processes()) if device else ():
            with suppress(OSError):
                view = os.readlink(f"/proc/{pid}/ns/mnt"), os.readlink(f"/proc/{pid}/root")
                if view not in views:
                    mounts = {one.mount_id: one.device == device for one in mount_table(pid)}
                    if views and any(is_ours and one not in self._is_ours for one, is_ours in mounts.items()):
                        self._holders.append(pid)
                    views.add(view)
                    self._is_ours |= mounts

    def users(self) -> Iterator[int]:
        return filter(self.is_user, all_processes())

    def describe(self) -> str:
        holders = describe(self._holders)
        return describe(self.users()) or (holders and f"the mount namespace of {holders}")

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
            if is_ours is None and self._device:  # a mount that has been detached, or a socket or pipe
                return "{}:{}".format(*cached_device(os.fsencode(link))) == self._device
            return bool(is_ours)
        return False

    def _has_mapping(self, pid: int) -> bool:
        with suppress(OSError, ValueError):
            number = b"%02x:%02x" % tuple(map(int, self._device.split(":", 1))) if self._device else b""
            lines = read(f"/proc/{pid}/maps").split(b"\n") if number else []
            return any(line.split(b" ", 4)[3:4] == [number] for line in lines)
        return False
