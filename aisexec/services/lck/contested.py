"""Resources on which a program may act under a lock that the table does not show.

A lost node may have carried out the last operations of its ring, and so have granted its own request, where
the others carried them out in the transitional configuration, which grants nothing.  And a program whose lock
a merge has dropped needs time to stop.

The table gives such a resource to the next one all the same, since nodes of all versions must keep the same
table.  It is his node that does not tell him yet.
"""

from __future__ import annotations

from collections.abc import Iterable, Set

from aisexec.services.exchange import Version
from aisexec.services.lck.messages import Entry
from aisexec.services.lck.table import Lock, Resource, Table
from aisexec.services.lease_length import STOPPING
from ipc.layouts.lck import LckMode


class Contested:
    """As one node knows them."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._waiting: dict[bytes, list[Lock]] = {}
        """Requests of lost nodes that may have been granted there, by resource."""
        self._stopping: dict[bytes, float] = {}
        """Until when."""

    def lost(self, nodes: Set[int]) -> None:
        """These nodes are not in the new ring."""
        kept = {name: list(filter(self._is_open, locks)) for name, locks in self._waiting.items()}
        for name, resource in self._table.resources.items() if nodes else ():
            theirs = [lock for lock in resource.waiting.values() if lock.key.nodeid in nodes]
            if theirs:
                kept.setdefault(name, []).extend(self._not_kept_out(resource, theirs))
        self._waiting = {name: locks for name, locks in kept.items() if locks}

    def merged(self, versions: Iterable[Version[Entry]], now: float) -> None:
        """The table is new.  It does not say who had a lock when a node was lost: any request may count."""
        table = self._table
        self._waiting = {}
        for resource, lock in table:
            if self._is_open(lock):
                self._waiting.setdefault(resource.name, []).append(lock)
        self._stopping = {name: until for name, until in self._stopping.items() if until > now}
        for version in versions:
            for name, _, held in version.entries:
                is_used = held and held.number and not held.orphan and held.key.nodeid in version.members
                if held and is_used and held.key not in table.locks:
                    self._stopping[name] = now + STOPPING

    def bars(self, lock: Lock, now: float) -> bool:
        """Must its program not hear yet that it has this lock?"""
        resource = self._table.locks.get(lock.key) if self._waiting or self._stopping else None
        if resource is None:
            return False
        return now < self._stopping.get(resource.name, now) or any(
            LckMode.EXCLUSIVE in (lock.mode, other.mode) and self._is_open(other)
            for other in self._waiting.get(resource.name, ())
        )

    def _is_open(self, lock: Lock) -> bool:
        """It waits for a node that is neither back nor given up."""
        table = self._table
        return not lock.number and lock.key in table.locks and lock.key.nodeid not in table.present

    def _not_kept_out(self, resource: Resource, requests: list[Lock]) -> list[Lock]:
        """What a program of this ring still has, it has not given back anywhere."""
        modes = {lock.mode for lock in resource.held.values() if lock.key.nodeid in self._table.present}
        if LckMode.EXCLUSIVE in modes:
            return []
        return [lock for lock in requests if not modes or lock.mode == LckMode.SHARED]
