"""Resources on which a program may act under a lock that the table does not show.

A lost node may have carried out the last operations of its ring, and so have granted its own request, where
the others carried them out in the transitional configuration, which grants nothing.  And a program whose lock
a merge has dropped needs time to stop.

The table gives such a resource to the next one all the same, since nodes of all versions must keep the same
table.  It is his node that does not tell him yet.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence, Set

from aisexec.services.exchange import Version
from aisexec.services.lck.messages import Entry
from aisexec.services.lck.table import Lock, Table
from aisexec.services.lease_length import STOPPING
from aisexec.services.serials import Key
from aisexec_ipc.layouts.lck import LckMode


class Contested:
    """As one node knows them."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._refused: list[tuple[bytes, Lock]] = []
        """Since the ring broke."""
        self._requests: dict[bytes, dict[Key, Lock]] = {}
        """Those of lost nodes that may have been granted there, by resource."""
        self._stopping: dict[bytes, float] = {}
        """Until when."""

    def asked(self, name: bytes, lock: Lock) -> None:
        """The table has had this request when the ring was broken."""
        if lock.key not in self._table.locks:
            self._refused.append((name, lock))

    def unlisted(self, staying: Set[int]) -> Iterator[Entry]:
        """Requests that are not in the table, for nodes that join: a merge takes them for such as wait.

        staying: nodes that have come along from the last ring.
        """
        known = ((name, lock) for name, locks in self._requests.items() for lock in locks.values())
        for name, lock in (*known, *self._refused):
            is_theirs = lock.key.nodeid not in staying and self._is_opened(name, lock)
            if is_theirs and not lock.number and lock.key not in self._table.locks:
                yield Entry(name, lock.opened, lock)

    def lost(self, nodes: Set[int]) -> None:
        """These nodes are not in the new ring."""
        known = self._table if nodes else ()
        theirs = [(where.name, lock) for where, lock in known if lock.key.nodeid in nodes]
        theirs += self._take_refused()
        modes = {name: self._modes_here(name) for name in dict(theirs)}
        # What a program of this ring still has, it has not given back anywhere.
        self._add(
            (name, lock)
            for name, lock in theirs
            if not any(LckMode.EXCLUSIVE in (mode, lock.mode) for mode in modes[name])
        )

    def merged(self, versions: Sequence[Version[Entry]]) -> None:
        """The table is new.  It does not say who had a lock when a node was lost: any request may count."""
        told = [(name, lock, one.members) for one in versions for name, _, lock in one.entries if lock]
        self._add([*self._take_refused(), *((name, lock) for name, lock, _ in told)])
        # Programs of a node that was started anew have learnt it from the end of their connections.
        new = {nodeid for one in versions if not one.quorate_ring for nodeid in one.members}
        for name, lock, members in told:
            is_used = lock.number and not lock.orphan and lock.key.nodeid in new | members
            if is_used and lock.key not in self._table.locks:
                self._stopping[name] = math.inf

    def synchronised(self, now: float) -> None:
        """Programs hear now what they have lost."""
        stopping = self._stopping.items()
        self._stopping = {name: min(until, now + STOPPING) for name, until in stopping if until > now}

    def abandoned(self) -> None:
        """The table has forgotten a node."""
        self._add(())

    def bars(self, lock: Lock, now: float) -> bool:
        """Must its program not hear yet that it has this lock?"""
        resource = self._table.locks.get(lock.key) if self._requests or self._stopping else None
        if resource is None:
            return False
        theirs = self._requests.get(resource.name, {}).values()
        is_stopping = now < self._stopping.get(resource.name, now)
        return is_stopping or any(LckMode.EXCLUSIVE in (lock.mode, other.mode) for other in theirs)

    def _take_refused(self) -> list[tuple[bytes, Lock]]:
        refused, self._refused = self._refused, []
        return refused

    def _add(self, requests: Iterable[tuple[bytes, Lock]]) -> None:
        """And forget what is over."""
        before = [(name, lock) for name, locks in self._requests.items() for lock in locks.values()]
        found: dict[bytes, dict[Key, Lock]] = {}
        for name, lock in (*before, *requests):
            if self._is_open(name, lock):
                found.setdefault(name, {})[lock.key] = lock
        self._requests = found

    def _is_open(self, name: bytes, lock: Lock) -> bool:
        """Its node is neither back nor given up, and the table does not know it as held."""
        table = self._table
        is_away = lock.key.nodeid not in table.present and self._is_opened(name, lock)
        return is_away and lock.key not in table.resources[name].held

    def _is_opened(self, name: bytes, lock: Lock) -> bool:
        resource = self._table.resources.get(name)
        return resource is not None and lock.opened in resource.opens

    def _modes_here(self, name: bytes) -> set[int]:
        resource = self._table.resources.get(name)
        held = resource.held.values() if resource is not None else ()
        return {lock.mode for lock in held if lock.key.nodeid in self._table.present}
