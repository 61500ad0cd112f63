"""The join lists and downlists that CPG sends during synchronisation (docs/protocol/totem.md 13.3)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from aisexec.limits import JOINLIST_ENTRIES_MAX
from aisexec.services.base.messages import (
    CPG_DOWNLIST,
    CPG_JOINLIST_ENTRY,
    CPG_JOINLIST_HEAD,
    CpgDownlist,
    CpgJoinlistEntry,
    CpgJoinlistHead,
    ExecHeader,
    GroupName,
    exec_id,
)
from aisexec.services.base.service import AnomalyError
from aisexec.services.corosync.cpg.processes import Process

SERVICE = 2
PROCJOIN, PROCLEAVE, JOINLIST, MCAST, DOWNLIST_OLD, DOWNLIST, PARTIAL_MCAST = range(7)


def exec_name(group: GroupName) -> bytes:
    """Return the significant bytes of a group name. Raise AnomalyError if its length is too large."""
    if group.length > len(group.value):
        raise AnomalyError(f"group name of {group.length} bytes")
    return group.value[: group.length]


def pack_downlist(old_members: int, left: Sequence[int]) -> bytes:
    """Return a downlist of the nodes that left. Its contents are unused, but corosync sends one too."""
    header = ExecHeader(exec_id(SERVICE, DOWNLIST), CPG_DOWNLIST.size)
    return CPG_DOWNLIST.pack(CpgDownlist(header, old_members, len(left), tuple(left)))


class OwnProcesses:
    """Sends this node's join list as a series of messages of bounded size."""

    def __init__(self) -> None:
        self._unsent: list[Process] | None = None

    def restart(self) -> None:
        """Start again from the beginning, for a new synchronisation."""
        self._unsent = None

    def send(self, processes: Callable[[], list[Process]], multicast: Callable[[list[bytes]], bool]) -> bool:
        """Send the next part; return True after the last. Receivers, corosync too, accumulate the parts."""
        if self._unsent is None:
            self._unsent = processes()
        if self._unsent and multicast([pack_joinlist(self._unsent[:JOINLIST_ENTRIES_MAX])]):
            del self._unsent[:JOINLIST_ENTRIES_MAX]
        return not self._unsent


def pack_joinlist(processes: Sequence[Process]) -> bytes:
    """Return a join list message for some of this node's group members."""
    size = CPG_JOINLIST_HEAD.size + CPG_JOINLIST_ENTRY.size * len(processes)
    head = CpgJoinlistHead(ExecHeader(exec_id(SERVICE, JOINLIST), size), 0)
    entries = (
        CPG_JOINLIST_ENTRY.pack(CpgJoinlistEntry(p.pid, GroupName(len(p.group), p.group))) for p in processes
    )
    return CPG_JOINLIST_HEAD.pack(head) + b"".join(entries)


def read_joinlist(nodeid: int, message: bytes) -> Iterator[Process]:
    """Yield the processes in a node's join list. Raise AnomalyError at a malformed entry."""
    size = min(CPG_JOINLIST_HEAD.unpack(message).header.size, len(message))
    end = size - CPG_JOINLIST_ENTRY.size + 1
    for offset in range(CPG_JOINLIST_HEAD.size, end, CPG_JOINLIST_ENTRY.size):
        entry = CPG_JOINLIST_ENTRY.unpack(message, offset)
        yield Process(nodeid, entry.pid, exec_name(entry.group))
