"""Finds the services that mount each exclusive disk, and those that must not name the same one.

If the `nodes` of two such services overlap, `aisctl config apply` refuses to introduce the conflict, and a
start or a reload warns of it. A mount on a second node then waits until the first has unmounted the disk. If
the disk is already mounted on two nodes, both services are failed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import combinations

from aisexec.config.types.cluster import Cluster, Component, Group
from aisexec.config.types.disks import device_of, is_disk, may_be_disk
from aisexec_ipc.structure import NamedTuple


class Disk(NamedTuple):
    """A device, and the nodes that may mount it.

    Services that name one device have the same disk if their `nodes` overlap. Otherwise each may have a
    local disk of that name.
    """

    device: str
    hosts: frozenset[int]


class DiskConflict(NamedTuple):
    """Two enabled services that name one device, and can run on different nodes."""

    device: str
    first: str
    second: str
    shares_node: bool

    @property
    def text(self) -> str:
        """The conflict in words."""
        return f"{self.first} and {self.second} both mount {self.device}"

    @property
    def remedy(self) -> str:
        """The edit that ends the conflict."""
        return f"mount it in one service only, or write 'with = {self.first}' in {self.second}"


def _hosts(cluster: Cluster, group: Group) -> frozenset[int]:
    return frozenset(cluster.units[number].nodeid for number in group.units)


def _users_by_device(cluster: Cluster, counts: Callable[[Component], bool]) -> dict[str, list[Group]]:
    users: dict[str, list[Group]] = {}
    for group in (group for group in cluster.groups if group.is_single_copy):
        steps = (step for number in group.units for step in cluster.units[number].components)
        for device in dict.fromkeys(map(device_of, filter(counts, steps))):
            users.setdefault(device, []).append(group)
    return users


def disk_users(cluster: Cluster) -> dict[Disk, list[Group]]:
    """Return each disk, and each mount unit that may be one, with the services that mount it."""
    found: dict[Disk, list[Group]] = {}
    for device, groups in _users_by_device(cluster, may_be_disk).items():
        disks: dict[Disk, list[Group]] = {}
        for group in groups:
            hosts = _hosts(cluster, group)
            joined = [disk for disk in disks if disk.hosts & hosts]
            users = [user for disk in joined for user in disks.pop(disk)]
            disks[Disk(device, hosts.union(*(disk.hosts for disk in joined)))] = [*users, group]
        found |= disks
    return found


def disk_conflicts(cluster: Cluster) -> Iterator[DiskConflict]:
    """Yield the conflicts. Services that `with` or `nodes` keeps on one node have none."""
    for device, groups in _users_by_device(cluster, is_disk).items():
        places = [
            (group.label, _hosts(cluster, group), leaders_of(cluster, group))
            for group in sorted(groups, key=lambda group: group.label)
            if group.enabled
        ]
        for (first, here, leaders), (second, there, other_leaders) in combinations(places, 2):
            if len(here | there) > 1 and leaders.isdisjoint(other_leaders):
                yield DiskConflict(device, first, second, bool(here & there))


def leaders_of(cluster: Cluster, group: Group) -> set[int]:
    """Return the group and the single-copy groups that it runs `with`, directly or indirectly."""
    found, pending = {group.number}, [group]
    while pending:
        for leader in (cluster.groups[number] for number in pending.pop().beside):
            if leader.is_single_copy and leader.number not in found:
                found.add(leader.number)
                pending.append(leader)
    return found
