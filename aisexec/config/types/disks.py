"""Recognises exclusive disks: file systems that are destroyed if two nodes mount them at once.

The definitions decide for a `mount` step and for the agents Filesystem and ZFS. They do not show what a
systemd mount unit mounts, so such a unit counts as a disk unless it is known to be harmless.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Set
from typing import Final

from aisexec.config.types.cluster import Cluster, Component, Group, Kind
from aisexec_ipc.structure import NamedTuple

DISK_REMEDY: Final = (
    "Set self_fence in section amf (with three nodes or a quorum device), or configure a fence device"
    " (two_node needs one)"
)

_TAGS: Final = {
    "UUID=": "uuid", "LABEL=": "label", "PARTUUID=": "partuuid", "PARTLABEL=": "partlabel", "ID=": "id",
    "-U": "uuid", "-L": "label",
}  # fmt: skip
"""The prefixes that name a device in mount(8) and in the Filesystem agent, each with its /dev/disk/by-*."""

HARMLESS_TYPES: Final = frozenset(
    {
        "gfs2", "ocfs2", "gpfs", "cvfs",  # several nodes may mount these
        "squashfs", "erofs", "cramfs", "iso9660",  # these cannot be written
        "none", "tmpfs", "ramfs", "overlay",  # these ignore their source, or take it as a directory
    }
)  # fmt: skip


class Source(NamedTuple):
    """What is mounted, and how. The `device` of the type zfs is a dataset or a pool."""

    device: str
    directory: str
    kind: str
    options: str

    @property
    def is_bind(self) -> bool:
        """True if `device` is a directory of another mount."""
        return not {"bind", "rbind"}.isdisjoint(self.options.split(","))

    @property
    def is_exclusive(self) -> bool:
        """True if the mount writes to a device that admits only one node."""
        device, _, kind, options = self
        modes = [word for word in options.split(",") if word in ("ro", "rw")]
        if kind in HARMLESS_TYPES or modes[-1:] == ["ro"] or self.is_bind:
            return False
        if device.startswith(("/dev/", *_TAGS)) or kind == "zfs":
            return True
        # Any other path is an image file, unless it is an SMB share or the directory of a FUSE program.
        return device.startswith("/") and not device.startswith("//") and kind.partition(".")[0] != "fuse"


def _parameter(component: Component, name: str) -> str:
    return dict(component.env).get(f"OCF_RESKEY_{name}", "")


def pool_of(component: Component) -> str:
    """Return the pool that a step imports with the ZFS agent, or an empty string."""
    return _parameter(component, "pool") if component.known_agent.imports_pool else ""


def source_of(component: Component) -> Source:
    """Return what a step's definition says that it mounts. The fields are empty if it says nothing."""
    if component.kind is not Kind.AGENT:
        return Source(*component.mount)
    if pool := pool_of(component):
        return Source(pool, "", "zfs", "")
    if not component.known_agent.mounts_device:
        return Source("", "", "", "")
    names = "device", "directory", "fstype", "options"
    return Source(*(_parameter(component, name) for name in names))


def mount_unit_of(component: Component) -> str:
    """Return the mount unit that a step starts or automounts on the active node only, or an empty string."""
    name, dot, kind = component.systemd_unit.rpartition(".")
    return f"{name}.mount" if dot and kind in ("mount", "automount") and not component.standby else ""


def is_disk(component: Component) -> bool:
    """Return True if the definition shows that the step mounts a writable device on the active node only.

    A step that also runs on standby nodes mounts a replica's own disk.
    """
    return not component.standby and source_of(component).is_exclusive


def may_be_disk(component: Component, harmless: Set[str] = frozenset()) -> bool:
    """Return True if the step is a disk, or a mount unit that is not among the `harmless` ones."""
    unit = mount_unit_of(component)
    return unit not in harmless if unit else is_disk(component)


def device_of(component: Component) -> str:
    """Return the device that a step mounts, in one spelling where the text alone shows two to be equal.

    The name of a mount unit stands for its device.
    """
    return device_path(mount_unit_of(component) or source_of(component).device)


def device_path(device: str) -> str:
    """Return a device's normalised path. A tag such as UUID= becomes a path in /dev/disk."""
    for tag, directory in _TAGS.items():
        if device.startswith(tag):
            return f"/dev/disk/by-{directory}/" + device.removeprefix(tag).strip(" \"'")
    return posixpath.normpath(device) if device.startswith("/") else device


def is_kernel_name(device: str) -> bool:
    """Return True for a name that the kernel assigns in the order in which it finds the disks."""
    pattern = r"/dev/([sv]d[a-z]+\d*|(nvme\d+n|mmcblk|dm-)\d+(p\d+)?)"
    return re.fullmatch(pattern, device_path(device)) is not None


def has_exclusive_disk(cluster: Cluster, group: Group, harmless: Set[str] = frozenset()) -> bool:
    """Return True if the group is active on one of several nodes, and mounts a disk there."""
    steps = (step for number in group.units for step in cluster.units[number].components)
    can_move = group.is_single_copy and len(group.units) > 1
    return can_move and any(may_be_disk(step, harmless) for step in steps)


def needs_disk_proof(cluster: Cluster, group: Group, harmless: Set[str] = frozenset()) -> bool:
    """Return True if an expired lease is not enough to take the group over from a lost node."""
    has_disk = has_exclusive_disk(cluster, group, harmless)
    return has_disk and not cluster.units[group.units[0]].unfenced_takeover
