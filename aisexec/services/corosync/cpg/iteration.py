"""CPG iterations: snapshots of groups and members that a client reads entry by entry."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from aisexec.services.corosync.cpg.processes import Process, by_group
from aisexec_ipc.layouts.cpg import IterationType


class Iteration:
    """A cursor over a snapshot, which other iterations may share."""

    __slots__ = ("_at", "_entries")

    def __init__(self, entries: Sequence[Process]) -> None:
        self._entries = entries
        self._at = 0

    def __len__(self) -> int:
        return len(self._entries)

    def next(self) -> Process | None:
        """Return the next entry, or None at the end."""
        if self._at >= len(self._entries):
            return None
        self._at += 1
        return self._entries[self._at - 1]


def snapshot(processes: Iterable[Process], kind: int, group: bytes | None) -> list[Process]:
    """Return the entries of an iteration in corosync's order.

    corosync inserts an entry after the first one of its group, or at the front if the group is new.
    """
    if kind == IterationType.NAME_ONLY:
        names = dict.fromkeys(process.group for process in processes)
        return [Process(0, 0, name) for name in reversed(names)]
    if kind == IterationType.ONE_GROUP:
        processes = (process for process in processes if process.group == group)
    entries: list[Process] = []
    for first, *rest in reversed(by_group(processes).values()):
        entries += [first, *reversed(rest)]
    return entries
