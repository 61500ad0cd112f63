"""Finds the exclusive disks that systemd mounts for a unit's start, and leaves mounted after its stop.

A unit pulls a mount in even if that has noauto (systemd.unit(5), `RequiresMountsFor=`).

The search follows the unit's dependencies, except for units that start at boot. The disk may be a step of a
service in the `with` line, unless that service starts `after` the unit's. A service is also accepted if it
has only one node, or if all its nodes are running and their file systems have different UUIDs. `config check
--local` cannot compare those.
"""

from __future__ import annotations

import re
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Final

from aisexec.config.fstab import FSTAB, Entry, Fstab
from aisexec.config.types.disks import Source
from aisexec_guard.core.unit_members import TRIGGER_TYPES
from aisexec_guard.core.unit_names import mount_point, mount_unit
from aisexec_ipc.structure import NamedTuple

if TYPE_CHECKING:
    from aisexec.config.unit_inspection import UnitInspection

DEPENDENCIES_MAX: Final = 200
"""The most dependencies of one unit that are followed."""

_ALWAYS_MOUNTED: Final = ("-.mount", "usr.mount")


class RequiredDisk(NamedTuple):
    """A mount unit, and what it mounts."""

    unit: str
    source: Source


class RequiredDisks:
    """One look at the machine's mount units. The answers do not depend on what is mounted now."""

    def __init__(self, units: UnitInspection, fstab: Fstab) -> None:
        self._units = units
        self._fstab = fstab

    def of_unit(self, unit: str) -> list[RequiredDisk]:
        """Return the disks that a unit, by its full name, pulls in and a boot does not, outermost first."""
        units = [unit]
        for name in units:  # the list grows by the units that start with this one
            for other in self._started_with(name):
                if other not in units and len(units) <= DEPENDENCIES_MAX and not self._starts_at_boot(other):
                    units.append(other)
        mounts = sorted((name for name in units[1:] if name.endswith(".mount")), key=mount_point)
        disks = (RequiredDisk(name, self.source_of(name)) for name in mounts)
        return [disk for disk in disks if disk.source.is_exclusive]

    def source_of(self, unit: str) -> Source:
        """Return what a mount unit mounts. `systemctl show` would give an active one the kernel's entry."""
        if entry := self._fstab_entry(unit):
            return entry.source._replace(directory=mount_point(unit))
        text = self._units.directories.text(unit)
        device, kind, options = (_last_value(text, key) for key in ("What", "Type", "Options"))
        return Source(device, mount_point(unit), kind, options)

    def _started_with(self, unit: str) -> list[str]:
        if unit.endswith(".automount"):
            return [unit.removesuffix("automount") + "mount"]
        units, paths = self._units.dependencies(unit)
        if unit.endswith(TRIGGER_TYPES):
            units = [*units, self._triggered_by(unit)]
        if unit.endswith(".mount"):
            source = self.source_of(unit)
            paths = [*paths, source.directory, source.device]
        absolute = (path for path in map(PurePosixPath, paths) if path.is_absolute())
        mounts = (mount_unit(str(place)) for path in absolute for place in (path, *path.parents))
        return [*units, *(name for name in mounts if self.source_of(name).device)]

    def _triggered_by(self, unit: str) -> str:
        """Return the unit that a socket, timer or path starts, or one of the instances that it starts."""
        text = self._units.directories.text(unit)
        name = unit.rpartition(".")[0]
        prefix, _, instance = name.partition("@")
        if _last_value(text, "Accept").lower() in ("1", "yes", "y", "true", "t", "on"):
            return f"{prefix}@0.service"
        named = _last_value(text, "Service" if unit.endswith(".socket") else "Unit")
        return named.replace("%i", instance) or f"{name}.service"

    def _starts_at_boot(self, unit: str) -> bool:
        if unit in _ALWAYS_MOUNTED or unit.endswith(".device"):
            return True
        if unit.endswith(".automount"):  # it mounts only when the service uses the directory
            return False
        if (entry := self._fstab_entry(unit)) and not entry.has_own_start:
            return any(not other.has_own_start for other in self._fstab.mounted_at_boot(entry.source))
        return self._units.started_at_boot(unit) == unit

    def _fstab_entry(self, unit: str) -> Entry | None:
        """Return the line that defines a unit at the next boot, even if systemd has not been reloaded."""
        if not unit.endswith(".mount"):
            return None
        files = [path for path in self._units.directories.files(unit)[:1] if path.endswith(".mount")]
        # A unit file in /etc overrides the line, and the line overrides one in /usr (systemd.mount(5)).
        own = (path for path in files if not path.startswith(("/usr/", "/lib/")))
        is_overridden = any(f"SourcePath={FSTAB}" not in self._units.directories.read(path) for path in own)
        return None if is_overridden else self._fstab.entry_of_unit(unit)


def _last_value(text: str, key: str) -> str:
    values = re.findall(rf"^[ \t]*{key}[ \t]*=(.*)", text, re.MULTILINE)
    return values[-1].strip() if values else ""
