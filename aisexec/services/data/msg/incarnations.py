"""Version vectors: which operations of each node a replica has applied.

An incarnation is one run of a node's daemon. A replica that has applied an operation has also applied all
earlier ones of the same incarnation, directly or through a merge. But the replica may have missed a whole
earlier incarnation, so each incarnation has its own range of serial numbers.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from aisexec.services.data.msg.limits import MSG_INCARNATIONS_MAX
from aisexec_ipc.structure import NamedTuple


class SerialRange(NamedTuple):
    """The serial numbers, inclusive, of the operations applied from one run of a node's daemon."""

    first: int
    last: int


Incarnations = Mapping[int, tuple[SerialRange, ...]]
"""A version vector. Maps a node id to the applied serial numbers of each run of its daemon, oldest first."""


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
