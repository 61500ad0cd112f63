"""Version vectors: which operations of each node a replica has applied.

Within one incarnation (one run of a daemon), a replica that applies an operation has also applied the earlier
ones, directly or through a merge. It may have missed a whole earlier incarnation, so each incarnation has its
own range of serial numbers.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from aisexec.services.msg.limits import MSG_INCARNATIONS_MAX


class SerialRange(NamedTuple):
    """An inclusive range of serial numbers: the applied operations of one incarnation of a node."""

    first: int
    last: int


Incarnations = Mapping[int, tuple[SerialRange, ...]]
"""For each node id, the applied range of each incarnation, oldest first."""


def united(known: Iterable[Incarnations]) -> dict[int, tuple[SerialRange, ...]]:
    """Return the union of several version vectors, keeping the newest incarnations of each node."""
    found: dict[int, list[SerialRange]] = {}
    for incarnations in known:
        for nodeid, some in incarnations.items():
            found.setdefault(nodeid, []).extend(some)
    return {nodeid: tuple(_joined(sorted(some)))[-MSG_INCARNATIONS_MAX:] for nodeid, some in found.items()}


def _joined(ranges: Iterable[SerialRange]) -> list[SerialRange]:
    """Join overlapping ranges, which belong to one incarnation. The input must be sorted."""
    joined: list[SerialRange] = []
    for one in ranges:
        if joined and one.first <= joined[-1].last:
            joined[-1] = SerialRange(joined[-1].first, max(joined[-1].last, one.last))
        else:
            joined.append(one)
    return joined
