"""What becomes of locks when nodes meet: all decide the same, from what each part knows.

Each part knows best what its own programs have and want.  A lock that they hold is theirs as long as the
part that had quorum last (aisexec.services.precedence) has not given it to others: it has waited for that,
see aisexec.services.lease.  Locks that programs have left behind are nobody's: that part knows them.

Where nobody had quorum, or nobody knows of it, locks that exclude each other can meet: then the part with
more nodes keeps its own, then that with the lowest node.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from aisexec.services.exchange import Version
from aisexec.services.lck.messages import Entry
from aisexec.services.lck.table import Lock
from aisexec.services.precedence import with_newest
from aisexec.services.serials import Key
from aisexec_ipc.layouts.lck import LckMode


class Agreed(NamedTuple):
    """A resource from now on."""

    name: bytes
    opens: Sequence[Key]
    locks: Sequence[Lock]


class _Part(NamedTuple):
    opens: dict[Key, None]
    locks: dict[Key, Lock]


def merge(
    tables: Iterable[Version[Entry]], *, keeps_absent: bool, keeps_own: bool = False
) -> Iterator[Agreed]:
    """Resource by resource.

    keeps_absent: what nodes that are not there had stays until their lease is over.
    keeps_own: who had a lock when they parted may have given it to others of his part, see Claim.OWN.
    """
    listed = sorted(tables, key=lambda table: (-table.quorate_ring, -len(table.members), min(table.members)))
    home = {nodeid: index for index, table in enumerate(listed) for nodeid in table.members}
    newest = len(with_newest(listed, lambda table: (table.quorate_ring,)))
    for name, parts in _by_name(listed).items():
        agreed = _merge(parts, home, newest, keeps_absent=keeps_absent, keeps_own=keeps_own)
        if agreed.opens or agreed.locks:
            yield Agreed(name, list(agreed.opens), list(agreed.locks.values()))


def _by_name(tables: Sequence[Version[Entry]]) -> dict[bytes, dict[int, _Part]]:
    found: dict[bytes, dict[int, _Part]] = {}
    for index, table in enumerate(tables):
        for entry in table.entries:
            part = found.setdefault(entry.name, {}).setdefault(index, _Part({}, {}))
            _add(part, entry)
    return found


def _add(part: _Part, entry: Entry) -> None:
    if entry.lock is None or not entry.lock.orphan:
        part.opens[entry.opened] = None
    if entry.lock is not None:
        part.locks[entry.lock.key] = entry.lock


def _merge(
    parts: dict[int, _Part], home: dict[int, int], newest: int, *, keeps_absent: bool, keeps_own: bool
) -> _Part:
    """newest: so many parts, the first ones, know the newest ring with quorum."""
    agreed = _Part({}, {})
    known = {key: lock for index, part in parts.items() if index < newest for key, lock in part.locks.items()}
    had = {home.get(key.nodeid) for key, lock in known.items() if lock.number and keeps_own}
    waiting: list[Lock] = []

    def speaks_for(index: int, key: Key) -> bool:
        at = home.get(key.nodeid)
        return at == index or (at is None and keeps_absent and index < newest)

    for index, part in parts.items():
        agreed.opens.update((key, None) for key in part.opens if speaks_for(index, key))
    for index, part in parts.items():
        for key, lock in part.locks.items():
            if key in agreed.locks or not (index < newest if lock.orphan else speaks_for(index, key)):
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
