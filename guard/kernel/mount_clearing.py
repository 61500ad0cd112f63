"""Unmounts the foreign mounts that hold a disk. Only a helper calls this module."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Sequence

from aisexec_guard._linux import UMOUNT_NOFOLLOW, umount2
from aisexec_guard.core.mount_table import Entry, MountIdentity
from aisexec_guard.core.mount_tree import MountTree
from aisexec_guard.kernel.mount_copies import mount_table
from aisexec_guard.kernel.mount_users import Usage, all_mounts
from aisexec_guard.kernel.namespaces import closing_fd


def clear(mounts: Sequence[Entry], own: MountIdentity, on_unmounted: Callable[[str], object]) -> str:
    """Unmount those of the mounts that are unchanged. Return why the first one has stayed, or ""."""
    obstacle = ""
    for entry in mounts:
        tree = MountTree(mount_table())
        if not (tree.is_leaf(entry) and tree.is_on_disk(entry, own.device)):
            continue
        if (outside := _collateral(tree, entry, own.device)) is not None:
            obstacle = obstacle or f"an unmount of {entry.directory} would propagate to {outside.directory}"
            continue
        reached = [entry, *tree.propagation(entry)]
        try:
            _unmount(entry.directory)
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


def _unmount(directory: str) -> None:
    """Unmount through the parent's descriptor, because the disk's users can replace a directory by a link."""
    parent, name = os.path.split(directory)
    with closing_fd(os.open(parent, os.O_PATH | os.O_DIRECTORY)) as fd:
        link = f"/proc/self/fd/{fd}"
        if os.readlink(link) != parent:
            raise OSError(errno.ESTALE, "its path has changed")
        umount2(os.fsencode(f"{link}/{name}"), UMOUNT_NOFOLLOW)


def _describe_failure(reached: Sequence[Entry], error: OSError) -> str:
    for mount in reached:
        if users := Usage(set(), mount.mount_id).describe():
            return f"{mount.directory} is used by {users}"
    return f"{reached[0].directory} cannot be unmounted: {error.strerror}"
