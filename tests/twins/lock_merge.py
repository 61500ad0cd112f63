"""The lock merge in one step. The merge in slices must compute the same table."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from aisexec.services.base.exchange import Version
from aisexec.services.base.precedence import with_newest
from aisexec.services.base.serials import Key
from aisexec.services.data.lck.messages import Entry
from aisexec.services.data.lck.table import Lock
from aisexec_ipc.layouts.lck import LckMode


class MergedResource(NamedTuple):
    """The state of one resource after a merge."""

    name: bytes
    opens: Sequence[Key]
    locks: Sequence[Lock]


class _Partition(NamedTuple):
    opens: dict[Key, None]
    locks: dict[Key, Lock]


def merge(
    tables: Iterable[Version[Entry]], *, keeps_absent: bool, keeps_own: bool = False
) -> Iterator[MergedResource]:
    """Yield the merged state of each resource.

    If `keeps_absent` is set, the locks of absent nodes are kept until their leases expire. If `keeps_own` is
    set, a partition that held a resource before the split also keeps any later grants of that resource (see
    Claim.OWN).
    """
    listed = sorted(tables, key=lambda table: (-table.quorate_ring, -len(table.members), min(table.members)))
    home = {nodeid: index for index, table in enumerate(listed) for nodeid in table.members}
    newest = len(with_newest(listed, lambda table: (table.quorate_ring,)))
    for name, parts in _by_name(listed).items():
        agreed = _merge(parts, home, newest, keeps_absent=keeps_absent, keeps_own=keeps_own)
        if agreed.opens or agreed.locks:
            yield MergedResource(name, list(agreed.opens), list(agreed.locks.values()))


def _by_name(tables: Sequence[Version[Entry]]) -> dict[bytes, dict[int, _Partition]]:
    found: dict[bytes, dict[int, _Partition]] = {}
    for index, table in enumerate(tables):
        for entry in table.entries:
            partition = found.setdefault(entry.name, {}).setdefault(index, _Partition({}, {}))
            _add(partition, entry)
    return found


def _add(partition: _Partition, entry: Entry) -> None:
    if entry.lock is None or not entry.lock.orphan:
        partition.opens[entry.opened] = None
    if entry.lock is not None:
        partition.locks[entry.lock.key] = entry.lock


def _merge(
    parts: dict[int, _Partition], home: dict[int, int], newest: int, *, keeps_absent: bool, keeps_own: bool
) -> _Partition:
    """Merge one resource. Partitions with an index below `newest` have seen the latest quorate ring."""
    agreed = _Partition({}, {})
    known = {key: lock for index, one in parts.items() if index < newest for key, lock in one.locks.items()}
    had = {home.get(key.nodeid) for key, lock in known.items() if lock.number and keeps_own}
    waiting: list[Lock] = []

    def is_authority(index: int, key: Key) -> bool:
        at = home.get(key.nodeid)
        return at == index or (at is None and keeps_absent and index < newest)

    for index, partition in parts.items():
        agreed.opens.update((key, None) for key in partition.opens if is_authority(index, key))
    for index, partition in parts.items():
        for key, lock in partition.locks.items():
            if key in agreed.locks or not (index < newest if lock.orphan else is_authority(index, key)):
                continue
            granted = known.get(key, lock)
            if not granted.number and not lock.number:
                waiting.append(lock)
            elif (index < newest or key in known or index in had) and _fits(lock, agreed.locks):
                is_valid = granted.number and (granted.orphan or granted.opened in agreed.opens)
                agreed.locks[key] = granted if is_valid else lock
    for lock in sorted(waiting, key=lambda one: (one.since, one.key)):
        agreed.locks[lock.key] = lock
    return agreed


def _fits(lock: Lock, held: dict[Key, Lock]) -> bool:
    return not held or (
        lock.mode == LckMode.SHARED and all(other.mode == LckMode.SHARED for other in held.values())
    )
