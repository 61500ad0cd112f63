"""Recognises exclusive disks: file systems that are destroyed if two nodes mount them at once.

The answer depends only on the definitions, so that all nodes agree on it, whatever their devices are.
"""

from __future__ import annotations

import posixpath
from typing import Final

from aisexec.config.types.cluster import Cluster, Component, Group, Kind

FILESYSTEM_AGENT: Final = "/heartbeat/Filesystem"

DISK_REMEDY: Final = (
    "Set self_fence in section amf (with three nodes or a quorum device), or configure a fence device"
    " (two_node needs one)"
)

_TAGS: Final = {
    "UUID=": "uuid", "LABEL=": "label", "PARTUUID=": "partuuid", "PARTLABEL=": "partlabel", "ID=": "id",
    "-U": "uuid", "-L": "label",
}  # fmt: skip
"""The prefixes that name a device in mount(8) and in the Filesystem agent, each with its /dev/disk/by-*."""

_HARMLESS_TYPES: Final = frozenset(
    {
        "gfs2", "ocfs2", "gpfs", "cvfs",  # several nodes may mount these
        "squashfs", "erofs", "cramfs", "iso9660",  # these cannot be written
        "none", "tmpfs", "ramfs", "overlay",  # these ignore their source, or take it as a directory
    }
)  # fmt: skip


def _writes_to_device(device: str, kind: str, options: str) -> bool:
    words = options.split(",")
    modes = [word for word in words if word in ("ro", "rw")]
    if kind in _HARMLESS_TYPES or modes[-1:] == ["ro"] or "bind" in words or "rbind" in words:
        return False
    if device.startswith(("/dev/", *_TAGS)) or kind == "zfs":
        return True
    # Any other path is an image file, unless it is an SMB share or the directory of a FUSE program.
    return device.startswith("/") and not device.startswith("//") and kind.partition(".")[0] != "fuse"


def is_disk(component: Component) -> bool:
    """Return True if the step mounts a writable device on the active node only.

    A step that also runs on standby nodes mounts a replica's own disk.
    """
    return not component.standby and _writes_to_device(*_source_of(component))


def _source_of(component: Component) -> tuple[str, str, str]:
    """Return the device, type and options of what a step mounts. They are empty if it mounts nothing."""
    device, _, kind, options = component.mount
    if component.kind is Kind.AGENT and component.instantiate[0].endswith(FILESYSTEM_AGENT):
        values, names = dict(component.env), ("device", "fstype", "options")
        device, kind, options = (values.get(f"OCF_RESKEY_{name}", "") for name in names)
    return device, kind, options


def device_of(component: Component) -> str:
    """Return the device that a step mounts, in one spelling where the text alone shows two to be equal."""
    device = _source_of(component)[0]
    for tag, directory in _TAGS.items():
        if device.startswith(tag):
            return f"/dev/disk/by-{directory}/" + device.removeprefix(tag).strip(" \"'")
    return posixpath.normpath(device) if device.startswith("/") else device


def has_exclusive_disk(cluster: Cluster, group: Group) -> bool:
    """Return True if the group is active on one of several nodes, and mounts a disk there."""
    steps = (one for number in group.units for one in cluster.units[number].components)
    return group.is_single_copy and len(group.units) > 1 and any(map(is_disk, steps))


def needs_disk_proof(cluster: Cluster, group: Group) -> bool:
    """Return True if an expired lease is not enough to take the group over from a lost node."""
    return has_exclusive_disk(cluster, group) and not cluster.units[group.units[0]].unfenced_takeover
