"""Unmounts the foreign mounts that hold a disk. Only a helper calls this module."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from aisexec_guard._linux import UMOUNT_NOFOLLOW, umount2
from aisexec_guard.core.mount_table import Entry, MountIdentity
from aisexec_guard.core.mount_tree import MountTree
from aisexec_guard.kernel.mount_copies import mount_table, table_of
from aisexec_guard.kernel.mount_users import Usage, all_mounts
from aisexec_guard.kernel.namespaces import closing_fd, other_namespaces
from aisexec_guard.kernel.processes import describe

MNT_EXPIRE: Final = 4
"""With this flag, umount2(2) removes only a marked mount. It marks any other, and fails with EAGAIN."""


def clear(mounts: Sequence[Entry], own: MountIdentity, on_unmounted: Callable[[str], object]) -> str:
    """Unmount those of the mounts that are unchanged. Return why the first one has stayed, or ""."""
    obstacle = ""
    for entry in mounts:
        tree = MountTree(mount_table())
        if not (tree.is_leaf(entry) and tree.is_on_disk(entry, own.device)):
            continue
        if (outside := _collateral(tree, entry, own.device)) is not None:
            obstacle = obstacle or _describe_collateral(entry, outside)
            continue
        reached = [entry, *tree.propagation(entry)]
        is_stacked = any(beneath.directory == entry.directory for beneath in tree.ancestors(entry))
        try:
            _unmount(entry, is_stacked=is_stacked)
        except OSError as error:
            obstacle = obstacle or _describe_failure(reached, error)
            continue
        left = {mount.identity for mount in mount_table()} | {own}
        for mount in reached:
            if mount.identity not in left:
                on_unmounted(mount.directory)
    return obstacle


def _collateral(tree: MountTree, entry: Entry, device: str) -> Entry | None:
    """Repeat the core's test of the propagation for all namespaces, of which the core sees only one."""
    parent = tree.parent(entry)
    if parent is None or not parent.peer_group or parent.device == device:
        return None  # every peer and slave of a mount of the disk is a mount of the disk
    return MountTree(all_mounts()).collateral(entry, device)


def _unmount(entry: Entry, *, is_stacked: bool) -> None:
    """Unmount through the parent's descriptor, because the disk's users can replace a directory by a link."""
    parent, name = os.path.split(entry.directory)
    with closing_fd(os.open(parent, os.O_PATH | os.O_DIRECTORY)) as fd:
        link = f"/proc/self/fd/{fd}"
        if os.readlink(link) != parent:
            raise OSError(errno.ESTALE, "its path has changed")
        path = os.fsencode(f"{link}/{name}")
        if is_stacked:
            _unmount_top(entry, path)
        else:
            _unmount_unchanged(entry, path, UMOUNT_NOFOLLOW)


def _unmount_top(entry: Entry, path: bytes) -> None:
    """Unmount the top of a stack. If another program is faster, the path leads to the mount beneath.

    That mount survives, because the identity is tested between setting the mark and using it.
    """
    flags = UMOUNT_NOFOLLOW | MNT_EXPIRE
    try:
        umount2(path, flags)
    except BlockingIOError:
        _unmount_unchanged(entry, path, flags)
    finally:
        with suppress(OSError):
            os.close(os.open(path, os.O_PATH | os.O_NOFOLLOW))  # any access removes a mark


def _unmount_unchanged(entry: Entry, path: bytes, flags: int) -> None:
    if not MountTree(mount_table()).is_leaf(entry):
        raise OSError(errno.ESTALE, "its mount has changed")
    umount2(path, flags)


def _describe_collateral(entry: Entry, outside: Entry) -> str:
    problem = f"an unmount of {entry.directory} would propagate to {outside.directory}"
    for namespace in other_namespaces("mnt"):
        if outside in table_of(namespace):
            return f"{problem} in the mount namespace of {describe(namespace.pids)}: stop that program"
    return problem


def _describe_failure(reached: Sequence[Entry], error: OSError) -> str:
    for mount in reached:
        if users := Usage(set(), mount.mount_id).describe():
            return f"{mount.directory} is used by {users}"
    return f"{reached[0].directory} cannot be unmounted: {error.strerror}"
