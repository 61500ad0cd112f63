"""Tells from `systemctl show` which units only systemd can end, such as nfs-server or a container's.

Other nodes wait for the stop timeout of such a unit. The definition is the guard's.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from aisexec.config.types.cluster import Unit
from aisexec_guard.core.unit_members import KIND_PROPERTIES, has_container, is_awaited, parse_properties
from aisexec_guard.core.unit_names import full_name

SHOW_UNIT_TYPE: Final = ("systemctl", "show", f"--property={KIND_PROPERTIES}")
"""The command whose output `parse_unit_types` reads, without the names of the units."""


def named_units(units: Iterable[Unit]) -> dict[str, int]:
    """Return the group that names each systemd unit, by the unit's full name."""
    steps = ((step.systemd_unit, unit.group) for unit in units for step in unit.components)
    return {full_name(name): group for name, group in steps if name}


def is_service(unit: str) -> bool:
    """Return True for a service unit. Any other unit is always awaited."""
    return full_name(unit).endswith(".service")


def is_truncated(services: Sequence[str], output: str) -> bool:
    """Return True if the guard has kept only the end of the output. systemctl shows a unit's type first."""
    blocks = parse_properties(output)
    if not blocks or "LoadState" not in blocks[-1]:
        return False
    return len(blocks) < len(services) or (blocks[0].get("LoadState") == "loaded" and "Type" not in blocks[0])


def parse_containers(services: Sequence[str], output: str) -> set[str]:
    """Return the service units that have a container."""
    units = zip(services, parse_properties(output), strict=False)
    return {name for name, properties in units if has_container(properties)}


def parse_unit_types(services: Sequence[str], output: str) -> dict[str, bool]:
    """Return for each service unit whether a takeover waits for its stop timeout.

    A unit that systemd has not loaded is left out, and so are all units if the output is incomplete.
    """
    blocks = parse_properties(output)
    if len(blocks) != len(services):
        return {}
    return {
        name: is_awaited(name, properties)
        for name, properties in zip(services, blocks, strict=True)
        if properties.get("LoadState") == "loaded"
    }
