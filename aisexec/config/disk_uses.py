"""Lists the disks that this node's services mount, for the comparison in types/disk_identity.py."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from aisexec.config.hazards import OWN_DISK_REMEDY, automounted_disks
from aisexec.config.machine import Machine
from aisexec.config.problems import Where
from aisexec.config.types.cluster import Cluster, Component, Unit
from aisexec.config.types.disk_identity import COMPARED_MAX, DiskIdentity, DiskUse, disk_of
from aisexec.config.types.disks import HARMLESS_TYPES, source_of
from aisexec.config.types.hazards import mounted_by_steps
from aisexec_guard.core.unit_names import full_name

READING_TIME_MAX: Final = 3.0
"""The seconds after which no further UUID is read, so that dead disks do not make a change time out."""


def list_disk_uses(
    cluster: Cluster, nodeid: int, machine: Machine, places: Mapping[str, Where]
) -> list[DiskUse]:
    """Return the disks of a node. `places` has the line of each step of a `service` block, by its name."""
    units = (unit for unit in cluster.units if unit.nodeid == nodeid and cluster.groups[unit.group].enabled)
    steps = ((unit, step) for unit in units for step in unit.components if step.name in places)
    found = (use for unit, step in steps for use in _uses(cluster, unit, step, machine, places[step.name]))
    deadline = time.monotonic() + READING_TIME_MAX
    uses = []
    for use in list(islice(found, COMPARED_MAX)):
        uuid, kind = machine.probe_file_system(use.device) if time.monotonic() < deadline else ("", "")
        # `identify_disk` follows no link outside /dev, because the start checks use it too.
        device = machine.real_path(use.device) if use.device.startswith("/") else use.device
        if kind not in HARMLESS_TYPES:
            uses.append(use._replace(identity=machine.identify_disk(device)._replace(uuid=uuid)))
    return uses


def _uses(cluster: Cluster, unit: Unit, step: Component, machine: Machine, where: Where) -> Iterator[DiskUse]:
    group = cluster.groups[unit.group]
    has_peers = len(group.units) > 1
    use = DiskUse(group.label, "", DiskIdentity(), *where)
    if disk := disk_of(step):
        source = machine.source_of_mount(disk[0]) if disk[0] else source_of(step)
        if source.is_exclusive and step.standby and has_peers:
            cause = f"each replica mounts {source.device}"
            yield use._replace(device=source.device, cause=cause, remedy=OWN_DISK_REMEDY)
        elif source.is_exclusive and group.is_single_copy:
            yield use._replace(device=source.device)
    if step.systemd_unit and has_peers:
        name = full_name(step.systemd_unit)
        for source, remedy in automounted_disks(name, mounted_by_steps(cluster, unit), machine):
            cause = f"{name} makes each node mount {source.device}"
            yield use._replace(device=source.device, cause=cause, remedy=remedy)
