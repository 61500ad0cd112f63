"""Finds the disk of a mount unit in a mount table, for real and simulated machines alike."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

from aisexec.config.types.disks import Source
from aisexec.services.base.machine import MountEntry
from aisexec_guard.core.unit_names import mount_point

Entry = TypeVar("Entry", bound=MountEntry)


def disks_of_unit(unit: str, table: Sequence[Entry]) -> list[Entry]:
    """Return the exclusive disks on a mount unit's directory. amf.conf does not name the unit's device."""
    directory = mount_point(unit)
    return [entry for entry in table if entry.directory == directory and _is_exclusive(entry)]


def _is_exclusive(entry: MountEntry) -> bool:
    is_bind = entry.root != "/" and entry.type != "btrfs"  # the root of a subvolume is its path
    source = Source(entry.source, entry.directory, entry.type, "ro" if entry.is_read_only else "")
    return source.is_exclusive and not is_bind
