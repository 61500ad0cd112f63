"""Snapshots of a node's lock table, for checkers to compare."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from aisexec.services.data.lck.engine import Lck
from aisexec_tools.sim.services.simulated import Handle, References


class ResourceSnapshot(NamedTuple):
    """Snapshot of one resource. Handles and locks are keyed by (node id, serial number)."""

    opens: frozenset[tuple[int, int]]
    locks: Mapping[tuple[int, int], int]
    """The fencing token of each lock; 0 for a waiting request."""
    orphans: frozenset[tuple[int, int]] = frozenset()


class LocksSnapshot(NamedTuple):
    """Snapshot of the lock service on one node."""

    resources: Mapping[str, ResourceSnapshot]
    handles: Mapping[Handle, str]
    """The resource name of each handle that a local client has open."""
    relied_on: frozenset[tuple[int, int]] = frozenset()
    """Keys of the locks that the node believes its clients hold, and renews its lease for."""
    grants: bool = True
    """True if the node grants all locks. Otherwise the locks of lost nodes are kept."""


def hold(engine: Lck, pids: Mapping[int, int]) -> LocksSnapshot:
    """Return a snapshot of the engine's lock state."""
    return LocksSnapshot(
        {
            name.decode(): ResourceSnapshot(
                frozenset(resource.opens),
                {lock.key: lock.number for lock in (*resource.held.values(), *resource.waiting.values())},
                frozenset(key for key, lock in resource.held.items() if lock.orphan),
            )
            for name, resource in engine.table.resources.items()
        },
        {
            (program.client.pid, number): opened.name.decode()
            for program in engine.sessions
            for number, opened in program.opens.items()
        },
        engine.relied_on,
        engine.table.grants_everything,
    )


def left_behind(content: LocksSnapshot, clock: int) -> Iterator[str]:
    """Describe each resource that should have disappeared when all clients exited."""
    for name, resource in content.resources.items() if content.grants else ():
        locks = resource.locks.keys() - resource.orphans
        if resource.opens or locks or not resource.orphans:
            yield f"resource {name!r}, opened by {sorted(resource.opens)}, with locks {sorted(locks)}"


def _open_here(content: LocksSnapshot) -> Mapping[str, int]:
    return Counter(content.handles.values())


def _open_by(content: LocksSnapshot, nodeid: int) -> Mapping[str, int]:
    counts = {name: sum(key[0] == nodeid for key in one.opens) for name, one in content.resources.items()}
    return {name: count for name, count in counts.items() if count}


REFERENCES = References(_open_here, _open_by)
