"""Decides whether the daemon may create its default state directory.

A missing directory can also mean that its disk is not mounted. The node would then start without its data,
and write beneath the mount point. So only a machine that shows no sign of earlier state gets a new directory.
"""

from __future__ import annotations

import os
from collections.abc import Container, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from aisexec.config.fstab import Fstab
from aisexec.config.types.options import AMF_CONF
from aisexec.config.unit_directories import UnitDirectories

MARKER: Final = ".aisexec-has-state"
"""An empty file beside corosync.conf, which shows that a daemon has used the default state directory."""

PACKAGE_DIRECTORY: Final = "aisexec"
"""The Debian package keeps the state in this directory beside the default one, which is a link to it."""

ZFS_DIRECTORY: Final = "/etc/zfs"
"""ZFS mounts without fstab, and removes the mount point when it unmounts."""


def mark_as_used(state_dir: str, main_file: str) -> None:
    """Create the marker. A link needs none, because it stays when its target is gone."""
    if not os.path.islink(state_dir):
        with suppress(OSError):  # `obstacles` does not trust a missing marker in a read-only directory
            marker = Path(main_file).with_name(MARKER)
            os.close(os.open(marker, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o644))


def obstacles(
    state_dir: str, main_file: str, units: UnitDirectories, mounted: Container[str]
) -> Iterator[str]:
    """Yield the reasons not to create the directory if it is missing. `mounted` has the mount points."""
    directory = Path(state_dir)
    if os.path.realpath(directory) != state_dir:
        yield f"it leads to {os.path.realpath(directory)} through a symbolic link"
    fstab = Fstab(resolve=os.path.realpath)
    for source, points in (("/etc/fstab", fstab.directories()), ("a mount unit", _mount_points(units))):
        for point in points:
            is_missing_parent = directory.is_relative_to(point) and point not in mounted and point != "/"
            if is_missing_parent or Path(point).is_relative_to(directory):
                yield f"{source} names the mount point {point}"
    if not any(directory.parent.glob("*")):
        yield f"{directory.parent} is empty or missing"
    if os.path.lexists(ZFS_DIRECTORY):
        yield "ZFS is installed, and may have a dataset for it"
    # A daemon before 2.2.0 has left no marker, but a new cluster has no amf.conf and no earlier files.
    folder = Path(main_file).parent
    traces = [folder / MARKER, folder / AMF_CONF, directory.with_name(PACKAGE_DIRECTORY)]
    for trace in filter(os.path.lexists, [*traces, *folder.glob("*.previous")]):
        yield f"this node may have had state before, because {trace} exists"
    if not os.access(folder, os.W_OK):
        yield f"{folder} is read-only, so it cannot show whether this node has had state before"


def _mount_points(units: UnitDirectories) -> Iterator[str]:
    """Yield the paths that the mount units' names stand for. The default directory needs no escapes."""
    for unit in units.names():
        name, _, kind = unit.rpartition(".")
        if kind in ("mount", "automount"):
            yield "/" + name.strip("-").replace("-", "/")
