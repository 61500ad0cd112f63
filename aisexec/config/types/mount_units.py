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
    return {name: _kind_of(values, earlier.get(name)) for name, values in _parse(names, output).items()}


def parse_mount_devices(names: Sequence[str], output: str) -> dict[str, str]:
    """Return the exclusive disk of each stopped unit, or an empty string if it mounts something else."""
    units = _parse(names, output).items()
    sources = {name: _source_of(values) for name, values in units if not _is_mounted(values)}
    return {name: source.device if source.is_exclusive else "" for name, source in sources.items()}


def _parse(names: Sequence[str], output: str) -> dict[str, dict[str, str]]:
    blocks = output.strip().split("\n\n")
    if len(blocks) != len(names):
        return {}
    properties = (dict(line.partition("=")[::2] for line in block.splitlines()) for block in blocks)
    return dict(zip(names, properties, strict=True))


def _source_of(values: Mapping[str, str]) -> Source:
    return Source(values.get("What", ""), "", values.get("Type", ""), values.get("Options", ""))


def _is_mounted(values: Mapping[str, str]) -> bool:
    """Return True if systemd shows the kernel's entry. That of a bind mount has the device beneath it."""
    return values.get("ActiveState") not in ("inactive", "failed")


def _kind_of(values: Mapping[str, str], earlier: MountKind | None) -> MountKind:
    source = _source_of(values)
    if values.get("LoadState") != "loaded" or not source.device:
        return MountKind.DISK
    if source.is_bind or (_is_mounted(values) and earlier is MountKind.BIND):
        return MountKind.BIND
    return MountKind.DISK if source.is_exclusive else MountKind.OTHER
