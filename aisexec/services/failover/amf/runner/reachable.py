"""Follows the dependencies between local units."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from aisexec.services.failover.amf.runner.unit_state import LocalUnit


def reachable(start: LocalUnit, neighbours: Callable[[LocalUnit], Iterable[LocalUnit]]) -> list[LocalUnit]:
    """Return the other units to which `neighbours` leads, directly or not, with the nearest first.

    Each unit is visited once, because the number of paths can grow exponentially.
    """
    found = [start]
    seen = {start}
    for unit in found:  # the list grows by the neighbours of each unit
        for other in neighbours(unit):
            if other not in seen:
                seen.add(other)
                found.append(other)
    return found[1:]
