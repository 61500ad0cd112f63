"""Compares the disks that the nodes mount by their identity, whatever their names.

An equal UUID proves nothing, because cloned machines have the same file systems. So only equal hardware is a
hazard, and an equal UUID without a proof in either direction gets a warning.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import replace
from itertools import combinations
from typing import Final

from aisexec.config.types.cluster import Cluster, Component, Unit
from aisexec.config.types.disk_users import leaders_of
from aisexec.config.types.disks import device_of, mount_unit_of, source_of
from aisexec.config.types.findings import Finding, Hazard
from aisexec_ipc.structure import NamedTuple

COMPARED_MAX: Final = 100
"""The most disks of a node that are compared. Any further ones are known only by their names."""

LOCAL: Final = "local:"
"""The beginning of the id of a disk without a WWID. Only one running kernel knows the disk by that id."""

UNCOMPARED: Final = Hazard("")
"""Marks a warning that refuses nothing, and that a comparison of the nodes' disks replaces."""


class DiskIdentity(NamedTuple):
    """What tells a file system from others. A field is empty if it is unknown."""

    disks: tuple[str, ...] = ()
    """The sorted ids of the disks beneath it."""
    volume: str = ""
    """The partition or logical volume on those disks."""
    uuid: str = ""

    def is_same(self, other: DiskIdentity) -> bool:
        """Return True if the two are proven to be one file system."""
        is_same_place = (self.disks, self.volume) == (other.disks, other.volume)
        return bool(self.disks) and is_same_place and not self.differs(other)

    def differs(self, other: DiskIdentity) -> bool:
        """Return True if the two are proven to be different file systems."""
        if self.uuid and other.uuid and self.uuid != other.uuid:
            return True
        has_wwids = not any(disk.startswith(LOCAL) for disk in (*self.disks, *other.disks))
        return bool(self.disks and other.disks) and has_wwids and set(self.disks).isdisjoint(other.disks)


class DiskUse(NamedTuple):
    """A disk that a service mounts on one node."""

    service: str
    device: str
    identity: DiskIdentity
    file: str
    line: int
    remedy: str = ""
    """It is set if all nodes of the service mount the device at once, so that each needs its own disk."""
    cause: str = ""
    """What mounts it on all of them."""


def disk_of(step: Component) -> tuple[str, str] | None:
    """Return the mount unit and the device of a step that may mount a disk, also on a standby."""
    unit = mount_unit_of(replace(step, standby=False) if step.standby else step)
    source = source_of(step)
    return (unit, source.device) if unit or source.is_exclusive else None


class _Mounter(NamedTuple):
    unit: Unit
    step: Component
    disk: tuple[str, str]
    name: str
    leaders: set[int]


def moving_disks(cluster: Cluster, nodeid: int) -> Iterator[tuple[Unit, Component, tuple[str, ...]]]:
    """Yield each step that mounts a disk on a node, with its mount unit, its device and the other disks.

    Each other disk is three words: a service that can run elsewhere meanwhile, its mount unit and its device.
    """
    mounters: list[_Mounter] = []
    for unit in (unit for unit in cluster.units if unit.nodeid == nodeid):
        group = cluster.groups[unit.group]
        for step in unit.components if group.enabled and group.is_single_copy else ():
            if not step.standby and (disk := disk_of(step)) and len(mounters) < COMPARED_MAX:
                mounters.append(_Mounter(unit, step, disk, device_of(step), leaders_of(cluster, group)))
    for own in mounters:
        others: list[str] = []
        for other in mounters:
            group = cluster.groups[other.unit.group]
            can_move = len(group.units) > 1 or len(cluster.groups[own.unit.group].units) > 1
            # disk_users.py finds the equal names.
            if can_move and own.leaders.isdisjoint(other.leaders) and own.name != other.name:
                others += group.label, *other.disk
        if others:
            yield own.unit, own.step, (*own.disk, *others)


def compare_disks(
    cluster: Cluster, uses: Mapping[int, Sequence[DiskUse]], names: Mapping[int, str]
) -> Iterator[tuple[int, Finding]]:
    """Yield the warnings about the disks that the nodes have reported, each with its node.

    A proven conflict is marked as a hazard. Each node finds by itself two names for one of its own disks.
    """
    groups = {group.label: group for group in cluster.groups}
    listed = [(nodeid, use) for nodeid, some in uses.items() for use in some if use.service in groups]
    of_service: dict[str, list[tuple[int, DiskUse]]] = {}
    alike: dict[object, list[tuple[int, DiskUse]]] = {}
    for nodeid, use in listed:
        if use.remedy:
            of_service.setdefault(use.service, []).append((nodeid, use))
        disks, volume, uuid = use.identity
        for key in filter(None, (uuid, disks and (disks, volume))):
            alike.setdefault(key, []).append((nodeid, use))
    hosts = {label: {cluster.units[n].nodeid for n in groups[label].units} for _, (label, *_) in listed}
    for service, some in of_service.items():
        for nodeid, use in some:
            others = {node: [one for at, one in some if at == node] for node in hosts[service] - {nodeid}}
            if finding := _compare_copies(use, others, uses.keys(), names):
                yield nodeid, finding
    leaders = {label: leaders_of(cluster, groups[label]) for label in hosts}
    for some in alike.values():
        for (here, first), (there, second) in combinations(some, 2):
            is_everywhere = bool(first.remedy or second.remedy)
            is_tied = not (is_everywhere or leaders[first.service].isdisjoint(leaders[second.service]))
            if here == there or first.service == second.service or is_tied:
                continue
            shares_node = not (is_everywhere or hosts[first.service].isdisjoint(hosts[second.service]))
            if shares_node and (first.device == second.device or first.identity.is_same(second.identity)):
                continue
            if not first.identity.differs(second.identity):
                yield here, _two_services(first, second)
                yield there, _two_services(second, first)


def _compare_copies(
    use: DiskUse, others: Mapping[int, list[DiskUse]], reported: Set[int], names: Mapping[int, str]
) -> Finding | None:
    """Judge a disk that must be a node's own. `others` has the disks of the service's other nodes."""
    doubtful = []
    for nodeid, some in sorted(others.items()):
        name = names.get(nodeid, f"node {nodeid}")
        if any(use.identity.is_same(other.identity) for other in some):
            text = f"service {use.service} is unsafe: {use.cause}, and {name} has the same disk; {use.remedy}"
            return Finding(use.file, use.line, text, is_warning=True, hazard=Hazard(use.service))
        if nodeid not in reported or not all(use.identity.differs(other.identity) for other in some):
            doubtful.append(name)
    text = f"{doubt_about(use)}; make sure that {' and '.join(doubtful)} cannot see it"
    return Finding(use.file, use.line, text, is_warning=True) if doubtful else None


def doubt_about(use: DiskUse) -> str:
    """Return the danger of a disk that must be a node's own."""
    return f"in service {use.service}, {use.cause}, which destroys its files if the nodes share that disk"


def _two_services(use: DiskUse, other: DiskUse) -> Finding:
    remedy = "mount it in one service only"
    theirs = f"{other.device}, which {other.service} mounts on another node"
    if use.identity.is_same(other.identity):
        text = f"service {use.service} is unsafe: {use.device} is the same disk as {theirs}; {remedy}"
        return Finding(use.file, use.line, text, is_warning=True, hazard=Hazard(use.service))
    text = f"{use.device} of service {use.service} may be the same disk as {theirs}; if so, {remedy}"
    return Finding(use.file, use.line, text, is_warning=True)
