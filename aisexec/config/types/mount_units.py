"""Tells from `systemctl show` whether a systemd mount unit mounts an exclusive disk."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from enum import IntEnum
from typing import Final

from aisexec.config.types.cluster import Unit
from aisexec.config.types.disks import Source, mount_unit_of

SHOW_MOUNT: Final = ("systemctl", "show", "--property=LoadState,ActiveState,What,Type,Options", "--")
"""The command whose output `parse_mount_kinds` reads, without the names of the units."""


class MountKind(IntEnum):
    """What a mount unit mounts on one node. The numbers are stored, and are on the wire."""

    DISK = 0
    """An exclusive disk, or an unknown source."""
    BIND = 1
    OTHER = 2


def mount_units(units: Iterable[Unit]) -> list[str]:
    """Return the sorted names of the mount units that these service units start when they are active."""
    return sorted({mount_unit_of(step) for unit in units for step in unit.components} - {""})


def parse_mount_kinds(
    names: Sequence[str], output: str, earlier: Mapping[str, MountKind]
) -> dict[str, MountKind]:
    """Return the kind of each unit, or nothing if the output is incomplete. `earlier` is the last result."""
    blocks = output.strip().split("\n\n")
    if len(blocks) != len(names):
        return {}
    return {name: _kind_of(block, earlier.get(name)) for name, block in zip(names, blocks, strict=True)}


def _kind_of(block: str, earlier: MountKind | None) -> MountKind:
    values = dict(line.partition("=")[::2] for line in block.splitlines())
    source = Source(values.get("What", ""), "", values.get("Type", ""), values.get("Options", ""))
    if values.get("LoadState") != "loaded" or not source.device:
        return MountKind.DISK
    # For a mounted unit, systemd shows the kernel's entry. That of a bind mount has the device beneath it.
    is_mounted = values.get("ActiveState") not in ("inactive", "failed")
    if source.is_bind or (is_mounted and earlier is MountKind.BIND):
        return MountKind.BIND
    return MountKind.DISK if source.is_exclusive else MountKind.OTHER
