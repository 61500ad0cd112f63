"""The calls that touch a file system or a device. Each can block for ever, so only a helper makes them.

Each function returns the members of the event that answers its effect.
"""

from __future__ import annotations

import os
import signal
import stat
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final

from aisexec_guard._linux import MNT_DETACH, MNT_FORCE, UMOUNT_NOFOLLOW, cached_device, umount2
from aisexec_guard.core.effects import AbortMount, ReleaseMount, ResolveMount
from aisexec_guard.core.mount_table import MountIdentity, covering, find, inner, is_remounted, is_root_device
from aisexec_guard.kernel import mount_clearing, mount_copies
from aisexec_guard.kernel.device_errors import is_device_error
from aisexec_guard.kernel.mount_copies import mount_table
from aisexec_guard.kernel.mount_users import Usage, all_mounts
from aisexec_guard.kernel.processes import describe, signal_if

TAGS: Final = ("UUID", "LABEL", "PARTUUID", "PARTLABEL", "ID")
"""The ways in which fstab(5) names a device by its contents."""
TOOLS_PATH: Final = "/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/bin"
NAMES_PER_REPORT: Final = 7
"""So many names of killed processes fit into one entry of the history."""

OnKilled = Callable[[list[str]], object]
Progress = Callable[[list[str] | str], object]
"""Gets the names of killed processes, or the directory of a foreign mount that has been unmounted."""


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
            found["users"] = Usage({number}).describe() if found["is_busy"] else ""
    return found


def _find_tag(tag: str) -> str:
    """Return the device that mount(8) would find for a tag. libblkid does not need udev's links."""
    return (_output_of("findfs", tag) or "").rstrip("\n")


def _output_of(*argv: str) -> str | None:
    """Run a command. Return None if it fails."""
    import subprocess  # the guard itself stays small without it

    with suppress(OSError, subprocess.CalledProcessError):
        done = subprocess.run(argv, env={"PATH": TOOLS_PATH}, capture_output=True, check=True)
        return os.fsdecode(done.stdout)
    return None


def release(effect: ReleaseMount, spared: set[int], report: Progress) -> dict[str, Any]:
    """Release a file system. Progress is reported at once, because the unmount may hang."""
    spared, problem, subvolume = {1, os.getpid(), *spared}, "", ""
    # While the disk is busy, its number cannot have passed to another file system.
    if effect.evicts and _is_held(effect) and not _has_root(devices := _devices(effect)):
        usage = Usage(devices)
        users = sorted(set(usage.users()) - spared)
        # The search takes time, so the table is read again after it.
        if not (effect.node and is_remounted(mount_table(), effect.identity.device, effect.directories)):
            _kill(users, usage.is_user, report)
    obstacle = mount_clearing.clear(effect.clears, effect.identity, report)
    if effect.unmounts:
        if effect.is_lazy and effect.node:
            subvolume = _subvolume(effect.identity)
        flags = (MNT_DETACH if effect.is_lazy else 0) | (MNT_FORCE if effect.is_forced else 0)
        problem = _unmount(effect.identity, flags)
    is_busy = _is_held(effect)
    if is_busy and effect.removes_copies and not problem:
        _remove_copies(effect, spared, report)
        is_busy = _is_held(effect)
    if not is_busy and not problem:
        return {}
    # The users of a bind mount's device are not all users of the bind mount.
    usage = Usage(_devices(effect)) if is_busy else Usage(set(), effect.identity.mount_id)
    reasons = {"problem": problem, "users": usage.describe(), "obstacle": obstacle}
    return {"is_busy": is_busy, "subvolume": subvolume, **reasons}


def _devices(effect: ReleaseMount) -> set[str]:
    """Return the numbers of the file systems on a disk."""
    if effect.node:
        return {effect.identity.device, *effect.subvolumes}
    return {entry.device for entry in all_mounts() if entry.is_of_zfs(effect.dataset, effect.pool)}


def _has_root(devices: set[str]) -> bool:
    table = mount_table()
    return any(is_root_device(table, device) for device in devices)


def _is_held(effect: ReleaseMount) -> bool:
    """Return True if the effect is about a disk, and this machine may still write to it."""
    if effect.pool:
        pools = _output_of("zpool", "list", "-H", "-o", "name")
        return os.path.exists("/sys/module/zfs") if pools is None else effect.pool in pools.split("\n")
    return _is_busy(effect.node) if effect.node else bool(effect.dataset and _devices(effect))


def _subvolume(identity: MountIdentity) -> str:
    table = mount_table()
    if (entry := find(table, identity)) is None or covering(table, entry) is not None:
        return ""
    return "{}:{}".format(*cached_device(os.fsencode(entry.directory)))


def _kill(pids: Iterable[int], is_meant: Callable[[int], bool], on_killed: OnKilled) -> None:
    names = []
    for pid in pids:
        name = describe([pid]) or f"process {pid}"
        if signal_if(pid, signal.SIGKILL, is_meant):
            names.append("".join(letter if letter.isprintable() else "?" for letter in name))
    for first in range(0, len(names), NAMES_PER_REPORT):
        on_killed(names[first : first + NAMES_PER_REPORT])


def _remove_copies(effect: ReleaseMount, spared: set[int], on_killed: OnKilled) -> None:
    """Remove the disk from other namespaces. The processes that cannot do without it count as its users."""
    usage = Usage(devices := _devices(effect))
    if any(spared.intersection(namespace.pids) for namespace in usage.holders):
        return  # that is the machine's own namespace, and no sandbox
    dependants = [(namespace, mount_copies.dependants(namespace, devices)) for namespace in usage.holders]
    # An unmount can propagate to further namespaces, so none begins while any of them has a user.
    if not any(pids for _, pids in dependants) and not any(usage.users()):
        locked = [namespace for namespace in usage.holders if not mount_copies.remove(namespace, devices)]
        dependants = [(namespace, namespace.pids) for namespace in locked]
    for namespace, pids in dependants if effect.evicts else ():
        _kill(pids, namespace.has, on_killed)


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
        return not is_device_error(error)  # the kernel reports EBUSY before it asks the driver
    return False
