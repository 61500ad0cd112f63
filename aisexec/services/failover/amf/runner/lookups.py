"""Finds the exclusive disks and virtual IPs that this node has although none of its steps has set them up.

A lookup reads the kernel's tables. Unlike the probes of prober.py it starts no process, and answers at once.

A disk is never a boot stray, and only an early stray is unmounted. An address is always a late stray.

A finding makes the service failed, or degraded if it is stopped. Disks are looked up in maintenance too. An
address that is found is never removed, and one on `lo` or a dummy interface is ignored.
<!-- promise: amf-foreign-address --> The lookup misses a UUID= or LABEL= without a link in /dev/disk, and a
ZFS pool without a mounted dataset.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence

from aisexec.config.types.cluster import Component, Kind
from aisexec.config.types.disks import HARMLESS_TYPES, mount_unit_of, source_of
from aisexec.services.base.machine import Machine, MountEntry
from aisexec.services.failover.amf.runner.inventory import Inventory, Record
from aisexec_guard.core.unit_names import mount_unit
from aisexec_ipc.status.health import abbreviate
from aisexec_ipc.structure import NamedTuple


class Found(NamedTuple):
    """Where a lookup has found a step's disk or address."""

    places: str
    """The directories or the interfaces, for an operator."""
    mounts: Sequence[MountEntry] = ()


def find_disks(
    machine: Machine, inventory: Inventory, records: Sequence[Record], devices: Mapping[str, str]
) -> dict[Record, Found]:
    """Return those of the records whose disk is mounted outside cluster control. May raise OSError.

    `devices` has the disks of the mount units, as far as they are known.
    """
    mounts = mounts_of_disks(machine, [record.component for record in records], devices) if records else []
    if not any(mounts):
        return {}
    spared = mounts_of_running_steps(machine, inventory, [entry for entries in mounts for entry in entries])
    found = {}
    for record, entries in zip(records, mounts, strict=True):
        # A step need not name its type, so only the mount table may show a cluster file system.
        foreign = [entry for entry in entries if entry not in spared and entry.type not in HARMLESS_TYPES]
        if foreign:
            found[record] = Found(abbreviate([entry.directory for entry in foreign]), foreign)
    return found


def mounts_of_disks(
    machine: Machine, steps: Sequence[Component], devices: Mapping[str, str]
) -> list[list[MountEntry]]:
    """Return the mounts of each step's disk. A mount unit has those on its directory and of its device."""
    by_device = {
        index: Component(step.name, Kind.MOUNT, mount=(device, "", "", ""))
        for index, step in enumerate(steps)
        if (device := devices.get(mount_unit_of(step)))
    }
    found = machine.mounts_of([*steps, *by_device.values()])
    mounts = [list(entries) for entries in found[: len(steps)]]
    for index, entries in zip(by_device, found[len(steps) :], strict=True):
        mounts[index] += [entry for entry in entries if entry not in mounts[index]]
    for step, own in zip(steps, mounts, strict=True):
        # A unit or an agent may mount a subvolume of the node's root file system, which no other node shares.
        if step.kind is not Kind.MOUNT:
            roots = {entry.device for entry in own if entry.directory == "/"}
            own[:] = [entry for entry in own if entry.device not in roots]
    return mounts


def mounts_of_running_steps(
    machine: Machine, inventory: Inventory, entries: Sequence[MountEntry]
) -> set[MountEntry]:
    """Return the steps' bind mounts among `entries`, and all mounts of the disks that the steps hold."""
    steps = [record.component for unit in inventory.occupied for record in unit.running.values()]
    mounting = [step for step in steps if source_of(step).device]
    spared = {entry for mounts in machine.mounts_of(mounting) for entry in mounts}
    binds = {posixpath.normpath(source.directory) for source in map(source_of, mounting) if source.is_bind}
    units = {step.systemd_unit.replace(".automount", ".mount") for step in steps}
    of_units = {entry.device for entry in entries if mount_unit(entry.directory) in units}
    return spared | {entry for entry in entries if entry.directory in binds or entry.device in of_units}


def find_addresses(machine: Machine, records: Sequence[Record]) -> dict[Record, Found]:
    """Return those of the records whose address is on an interface. May raise OSError."""
    wanted: dict[str, list[Record]] = {}
    for record in records:
        wanted.setdefault(record.label.partition("%")[0], []).append(record)
    found = {}
    for address, names in machine.interfaces_with(wanted) if wanted else ():
        for record in wanted[address]:
            # The same link-local address on another interface belongs to another network.
            if not address.startswith("fe80:") or record.component.device in names:
                found[record] = Found(names[0])
    return found
