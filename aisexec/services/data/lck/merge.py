"""Merges the lock tables of partitions. Every node computes the same result from the same inputs.

Each partition is authoritative for what its own clients hold and wait for. A client keeps its lock unless the
partition that had quorum last (see aisexec.services.base.precedence) has released it. That partition releases
a lock only after the holder's lease has expired. Orphan locks have no client, so they are taken from the
partition that had quorum last.

Locks can conflict if no partition is known to have had quorum. The partition with more nodes then wins; a tie
goes to the one with the lowest node id.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec.services.base.exchange import Version
from aisexec.services.base.precedence import with_newest
from aisexec.services.base.serials import Key
from aisexec.services.base.slices import Work
from aisexec.services.data.lck.messages import Entry
from aisexec.services.data.lck.table import Lock, Table
from aisexec_ipc.layouts.lck import LckMode
from aisexec_ipc.structure import NamedTuple

_ITEM_COST: Final = 2
"""The cost of one lock or open handle in one pass of the merge."""

_RESOURCE_COST: Final = 10


class _Partition(NamedTuple):
    """What one partition knows of one resource."""

    opens: dict[Key, None]
    locks: dict[Key, Lock]


class Merge:
    """Builds the merged table in slices, and touches no table that is in use."""

    def __init__(self, versions: Iterable[Version[Entry]], *, keeps_absent: bool, keeps_own: bool) -> None:
        """Prepare the merge, which `work` carries out.

        If `keeps_absent` is set, the locks of absent nodes are kept until their leases expire. If `keeps_own`
        is set, a partition that held a resource before the split also keeps any later grants of that resource
        (see Claim.OWN).
        """
        self._versions = sorted(
            versions, key=lambda one: (-one.quorate_ring, -len(one.members), min(one.members))
        )
        self._home = {nodeid: index for index, one in enumerate(self._versions) for nodeid in one.members}
        self._newest = len(with_newest(self._versions, lambda one: (one.quorate_ring,)))
        """The partitions with an index below this have seen the latest quorate ring."""
        self._keeps_absent = keeps_absent
        self._keeps_own = keeps_own
        self.table = Table()
        self.dropped: set[bytes] = set()
        """The resources on which a member's client held a lock that the merged table lacks."""

    def work(self) -> Work:
        """Fill `table` and `dropped`."""
        by_name: dict[bytes, dict[int, _Partition]] = {}
        yield from self._sort_entries(by_name)
        for name in list(by_name):
            agreed = _Partition({}, {})
            parts = by_name.pop(name)
            yield from self._merge_opens(parts, agreed.opens)
            yield from self._merge_locks(parts, agreed)
            for key in agreed.opens:
                self.table.open(name, key, create=True)
                yield _ITEM_COST
            for lock in agreed.locks.values():
                self.table.insert(name, lock)
                yield _ITEM_COST
            yield _RESOURCE_COST
        yield from self._find_dropped()

    def _sort_entries(self, by_name: dict[bytes, dict[int, _Partition]]) -> Work:
        for index, version in enumerate(self._versions):
            for name, opened, lock in version.entries:
                parts = by_name.setdefault(name, {})
                if index not in parts:
                    parts[index] = _Partition({}, {})
                if lock is None or not lock.orphan:
                    parts[index].opens[opened] = None
                if lock is not None:
                    parts[index].locks[lock.key] = lock
                yield _ITEM_COST

    def _is_authority(self, index: int, key: Key) -> bool:
        home = self._home.get(key.nodeid)
        return home == index or (home is None and self._keeps_absent and index < self._newest)

    def _merge_opens(self, parts: dict[int, _Partition], agreed: dict[Key, None]) -> Work:
        for index, partition in parts.items():
            for key in partition.opens:
                if self._is_authority(index, key):
                    agreed[key] = None
                yield _ITEM_COST

    def _merge_locks(self, parts: dict[int, _Partition], agreed: _Partition) -> Work:
        """Add one resource's locks to `agreed`, which has its open handles: holders first, then requests."""
        known: dict[Key, Lock] = {}
        for index, partition in parts.items():
            if index < self._newest:
                known.update(partition.locks)
        had: set[int | None] = set()
        for key, lock in known.items() if self._keeps_own else ():
            if lock.number:
                had.add(self._home.get(key.nodeid))
            yield _ITEM_COST
        waiting: list[Lock] = []
        for index, partition in parts.items():
            is_newest = index < self._newest
            for key, lock in partition.locks.items():
                yield _ITEM_COST
                if key in agreed.locks or not (is_newest if lock.orphan else self._is_authority(index, key)):
                    continue
                granted = known.get(key, lock)
                if not granted.number and not lock.number:
                    waiting.append(lock)
                elif (is_newest or key in known or index in had) and _fits(lock, agreed.locks):
                    is_valid = granted.number and (granted.orphan or granted.opened in agreed.opens)
                    agreed.locks[key] = granted if is_valid else lock
        for lock in sorted(waiting, key=lambda one: (one.since, one.key)):
            agreed.locks[lock.key] = lock
            yield _ITEM_COST

    def _find_dropped(self) -> Work:
        # Clients of a restarted node lost their connections, but may still be stopping.
        new = {nodeid for one in self._versions if not one.quorate_ring for nodeid in one.members}
        for version in self._versions:
            for name, _, lock in version.entries:
                yield _ITEM_COST
                if lock is None or not lock.number or lock.orphan or lock.key in self.table.locks:
                    continue
                if lock.key.nodeid in new or lock.key.nodeid in version.members:
                    self.dropped.add(name)


def _fits(lock: Lock, held: dict[Key, Lock]) -> bool:
    """Return True if `lock` can be held beside `held`, which is one exclusive lock or only shared ones."""
    first = next(iter(held.values()), None)
    return first is None or lock.mode == first.mode == LckMode.SHARED
