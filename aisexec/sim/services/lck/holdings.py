"""What a node holds of locks, as checkers compare it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from aisexec.services.lck.engine import Lck
from aisexec.sim.services.simulated import Handle, References


class ResourceHeld(NamedTuple):
    """Each by node and serial number."""

    opens: frozenset[tuple[int, int]]
    locks: Mapping[tuple[int, int], int]
    """Numbers in the cluster, 0 for who waits."""
    orphans: frozenset[tuple[int, int]] = frozenset()


class LocksHeld(NamedTuple):
    """All that a node knows."""

    resources: Mapping[str, ResourceHeld]
    handles: Mapping[Handle, str]
    """Names of what its own programs have open."""
    relied_on: frozenset[tuple[int, int]] = frozenset()
    """What its own programs have, as it believes: its lease goes on for them."""
    grants: bool = True
    """Without quorum lost nodes keep what they had."""


def hold(engine: Lck, pids: Mapping[int, int]) -> LocksHeld:
    """See SimulatedService."""
    return LocksHeld(
        {
            name.decode(): ResourceHeld(
                frozenset(resource.opens),
                {lock.key: lock.number for lock in (*resource.held.values(), *resource.waiting.values())},
                frozenset(key for key, lock in resource.held.items() if lock.orphan),
            )
            for name, resource in engine.table.resources.items()
        },
        {
            (program.client.pid, number): opened.name.decode()
            for program in engine.programs
            for number, opened in program.opens.items()
        },
        engine.relied_on,
        engine.table.grants and engine.table.own is None,
    )


def left_behind(content: LocksHeld, clock: int) -> Iterator[str]:
    """See SimulatedService."""
    for name, resource in content.resources.items() if content.grants else ():
        locks = resource.locks.keys() - resource.orphans
        if resource.opens or locks or not resource.orphans:
            yield f"resource {name!r}, opened by {sorted(resource.opens)}, with locks {sorted(locks)}"


def _open_here(content: LocksHeld) -> Mapping[str, int]:
    return Counter(content.handles.values())


def _open_by(content: LocksHeld, nodeid: int) -> Mapping[str, int]:
    counts = {name: sum(key[0] == nodeid for key in one.opens) for name, one in content.resources.items()}
    return {name: count for name, count in counts.items() if count}


REFERENCES = References(_open_here, _open_by)
