"""The replicated table of which processes are in which CPG groups."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from aisexec_ipc.structure import NamedTuple


class Process(NamedTuple):
    """A process's membership of one group."""

    nodeid: int
    pid: int
    group: bytes


class ProcessTable:
    """All group members of the cluster."""

    def __init__(self) -> None:
        # By group and then node; each value is a serial number that records the order of joining.
        self._groups: dict[bytes, dict[int, dict[Process, int]]] = {}
        self._count = 0
        self._serial = 0
        # Sorted lists, built on first use and then kept current. Sorting a large group at every change would
        # delay the token.
        self._members: dict[bytes, list[Process]] = {}
        self.version = 0
        """A counter that increases with every change to the table."""

    def __contains__(self, process: Process) -> bool:
        return process in self._groups.get(process.group, {}).get(process.nodeid, ())

    def __len__(self) -> int:
        return self._count

    @property
    def group_count(self) -> int:
        """The number of groups that have members."""
        return len(self._groups)

    def __iter__(self) -> Iterator[Process]:
        """Iterate in corosync's order: by node id, then pid, then the order in which groups were joined."""
        numbered = (members.items() for nodes in self._groups.values() for members in nodes.values())
        return iter(_listed(chain.from_iterable(numbered)))

    def add(self, process: Process) -> bool:
        """Add a process. Return False if it is already in the table."""
        members = self._groups.setdefault(process.group, {}).setdefault(process.nodeid, {})
        if process in members:
            return False
        self._serial += 1
        members[process] = self._serial
        self._count += 1
        self.version += 1
        if process.group in self._members:
            insort(self._members[process.group], process)
        return True

    def remove(self, processes: Iterable[Process]) -> None:
        """Remove processes, ignoring those that are not in the table."""
        for process in processes:
            if process not in self:
                continue
            nodes = self._groups[process.group]
            del nodes[process.nodeid][process]
            self._count -= 1
            self.version += 1
            if process.group in self._members:
                known = self._members[process.group]
                del known[bisect_left(known, process)]
            if not nodes[process.nodeid]:
                del nodes[process.nodeid]
            if not nodes:
                del self._groups[process.group]
                self._members.pop(process.group, None)

    def members(self, group: bytes | None) -> Sequence[Process]:
        """Return a group's members, sorted; empty for None. The list changes with the table."""
        if group is None or group not in self._groups:
            return []
        known = self._members.get(group)
        if known is None:
            nodes = self._groups[group]
            known = self._members[group] = sorted(p for members in nodes.values() for p in members)
        return known

    def has_member_on(self, group: bytes, nodeid: int) -> bool:
        """Return True if the node has a process in the group."""
        return nodeid in self._groups.get(group, ())

    def on_node(self, nodeid: int) -> list[Process]:
        """Return the processes of one node, in iteration order."""
        groups = self._groups.values()
        return _listed(item for nodes in groups if nodeid in nodes for item in nodes[nodeid].items())


def _listed(numbered: Iterable[tuple[Process, int]]) -> list[Process]:
    ordered = sorted(numbered, key=lambda item: (item[0].nodeid, item[0].pid, item[1]))
    return [process for process, _ in ordered]


def by_group(processes: Iterable[Process]) -> dict[bytes, list[Process]]:
    """Partition processes by group, preserving their order."""
    result: dict[bytes, list[Process]] = {}
    for process in processes:
        result.setdefault(process.group, []).append(process)
    return result
