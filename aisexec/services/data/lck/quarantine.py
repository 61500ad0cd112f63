"""Quarantines resources on which a client may still be using a lock that the table does not show.

This happens in three ways:

* A lost node may have granted its own client's request just before the ring broke. The survivors deliver the
  same request in the transitional configuration, where nothing is granted.
* A merge has dropped the lock of a node that is absent, or that is lost before it has installed the result.
* A client whose lock was dropped by a merge needs time to stop.

The table still grants a quarantined resource to the next waiter, because the table must stay identical on all
nodes. The waiter's own node then delays telling its client.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence, Set
from copy import copy

from aisexec.config.types.lease_length import STOPPING
from aisexec.services.base.exchange import Version
from aisexec.services.base.serials import Key
from aisexec.services.data.lck.messages import Entry
from aisexec.services.data.lck.table import Lock, Table
from aisexec_ipc.layouts.lck import LckMode


class Quarantine:
    """This node's record of the resources whose grants must be held back from clients."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._refused: list[tuple[bytes, Lock]] = []
        """The lock requests that the table has rejected since the ring broke."""
        self._requests: dict[bytes, dict[Key, Lock]] = {}
        """Requests that a lost node may have granted to its own clients, by resource name."""
        self._dropped: list[tuple[bytes, Lock]] = []
        """The members' locks that a merge has dropped, until those members have certainly installed it."""
        self._stopping_until: dict[bytes, float] = {}
        """For each resource whose holder a merge has dropped, the time until which it may still be in use."""

    def on_request(self, name: bytes, lock: Lock) -> None:
        """Remember a request that was delivered during a ring change, if the table has rejected it."""
        if lock.key not in self._table.locks:
            self._refused.append((name, lock))

    def extra_entries(self, staying: Set[int]) -> Iterator[Entry]:
        """Yield the requests that a lost node may have granted but that are not in the table.

        They are sent with the table so that joining nodes learn of them, and a merge treats them as waiting
        requests. `staying` holds the members that were also in this node's previous ring.
        """
        known = ((name, lock) for name, locks in self._requests.items() for lock in locks.values())
        for name, lock in (*known, *self._refused, *self._dropped):
            is_theirs = lock.key.nodeid not in staying and self._is_opened(name, lock)
            if is_theirs and lock.key not in self._table.locks:
                request = copy(lock)
                request.number, request.orphan = 0, False
                yield Entry(name, lock.opened, request)

    def on_nodes_lost(self, nodes: Set[int]) -> None:
        """Quarantine the requests of `nodes`, which are missing from the new ring."""
        known = self._table if nodes else ()
        theirs = [(where.name, lock) for where, lock in known if lock.key.nodeid in nodes]
        theirs += self._take_refused()
        modes = {name: self._modes_here(name) for name in dict(theirs)}
        # If a client in this ring still holds a conflicting lock, the lost node cannot have granted the
        # request.
        self._add(
            (name, lock)
            for name, lock in theirs
            if not any(LckMode.EXCLUSIVE in (mode, lock.mode) for mode in modes[name])
        )
        self._add(self._dropped)

    def on_merge(self, versions: Sequence[Version[Entry]]) -> None:
        """Update the quarantine after a merge has replaced the table.

        The merged table does not show which locks a lost node held, so any request of an absent node may have
        been granted.
        """
        received = [(name, lock, one.members) for one in versions for name, _, lock in one.entries if lock]
        self._add([*self._take_refused(), *self._dropped, *((name, lock) for name, lock, _ in received)])
        self._dropped = []
        # Clients of a restarted node lost their connections, so they already know that their locks are gone.
        new = {nodeid for one in versions if not one.quorate_ring for nodeid in one.members}
        for name, lock, members in received:
            is_used = lock.number and not lock.orphan and lock.key.nodeid in new | members
            if is_used and lock.key not in self._table.locks:
                self._stopping_until[name] = math.inf
                self._dropped.append((name, lock))

    def on_all_synchronised(self) -> None:
        """Note that every member has installed the table, and has told its clients of dropped locks."""
        self._dropped = []

    def on_synchronised(self, now: float) -> None:
        """Start the grace period for clients whose locks a merge has dropped."""
        stopping = self._stopping_until.items()
        self._stopping_until = {name: min(until, now + STOPPING) for name, until in stopping if until > now}

    @property
    def stops_at(self) -> float:
        """The time until which a client on any node may still be using a lock that a merge has dropped."""
        return max(self._stopping_until.values(), default=-math.inf)

    def on_node_expired(self) -> None:
        """End the quarantine for the requests of lost nodes whose leases have expired."""
        self._add(())

    def withholds(self, lock: Lock, now: float) -> bool:
        """Return True if the grant of `lock` must still be held back from its client."""
        resource = self._table.locks.get(lock.key) if self._requests or self._stopping_until else None
        if resource is None:
            return False
        theirs = self._requests.get(resource.name, {}).values()
        is_stopping = now < self._stopping_until.get(resource.name, now)
        return is_stopping or any(LckMode.EXCLUSIVE in (lock.mode, other.mode) for other in theirs)

    def _take_refused(self) -> list[tuple[bytes, Lock]]:
        refused, self._refused = self._refused, []
        return refused

    def _add(self, requests: Iterable[tuple[bytes, Lock]]) -> None:
        """Add `requests` to the quarantine, and drop all entries that are no longer in doubt."""
        before = [(name, lock) for name, locks in self._requests.items() for lock in locks.values()]
        found: dict[bytes, dict[Key, Lock]] = {}
        for name, lock in (*before, *requests):
            if self._is_in_doubt(name, lock):
                found.setdefault(name, {})[lock.key] = lock
        self._requests = found

    def _is_in_doubt(self, name: bytes, lock: Lock) -> bool:
        """Return True if a lost node may have granted this request without the table showing it.

        That is so while the request's node is absent and its lease has not expired.
        """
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
