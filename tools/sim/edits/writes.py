"""The writes that the simulated primaries have acknowledged, and which of them each replica has.

A primary acknowledges a numbered write when it is promoted, and then one each second. Replication is
asynchronous: the primary waits for no replica, and a replica that follows it receives all writes so far. The
writes are derived from what the fake kernels ran, so they add no event to a run.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from itertools import count
from math import ceil, inf
from typing import Final, NamedTuple

from aisexec_tools.sim.cluster.history import Ended, History, QuorumState, Regular
from aisexec_tools.sim.edits.observations import Holding

WRITE_INTERVAL: Final = 1.0

NOTICE_TIME: Final = 3.0
"""The seconds for which a replica and a primary may count as connected after one of them has stopped."""


class Write(NamedTuple):
    number: int
    primary: Holding
    since: float
    until: float
    """A replica that runs at some time between `since` and `until` receives the write."""
    quorum: tuple[int, ...]
    """The primary's ring at the time of the write. It is empty if no daemon with quorum ran there."""


class Writes:
    """The writes to one set of data before the time `now`."""

    def __init__(self, history: History, resource: str, now: float) -> None:
        self._now = now
        self._pauses = history.pauses
        self._quorums = _quorums(history)
        self._numbers = count(1)
        self._replicas = [held for held in history.edits.replicas if held.resource == resource]
        self.acknowledged: list[Write] = []
        for primary in history.edits.primaries:
            if primary.resource == resource and primary.since < now:
                self.acknowledged += self._writes_of(primary)

    def last_received(self, nodeid: int) -> int:
        """Return the number of the newest write that a node has, or 0."""
        received = (write for write in reversed(self.acknowledged) if self._has_received(nodeid, write))
        return next((write.number for write in received), 0)

    def _writes_of(self, primary: Holding) -> Iterator[Write]:
        end = min(primary.until, self._now)
        total = max(1, ceil((end - primary.since) / WRITE_INTERVAL))
        for position in range(total):
            at = primary.since + position * WRITE_INTERVAL
            since = at - NOTICE_TIME if position == 0 else at
            until = min(end + NOTICE_TIME, self._now) if position == total - 1 else at + WRITE_INTERVAL
            yield Write(next(self._numbers), primary, since, until, self._quorum_at(primary.nodeid, at))

    def _quorum_at(self, nodeid: int, at: float) -> tuple[int, ...]:
        if any(paused == nodeid and begin <= at < end for begin, end, paused in self._pauses):
            return ()
        changes = self._quorums[nodeid]
        return changes[bisect_right(changes, at, key=lambda change: change[0]) - 1][1]

    def _has_received(self, nodeid: int, write: Write) -> bool:
        if nodeid == write.primary.nodeid:
            return True
        # Either half of a split pair can win the fence race, so only a majority cuts a replica off.
        rings = write.quorum, self._quorum_at(write.primary.nodeid, write.until)
        if all(len(members) > 1 and nodeid not in members for members in rings):
            return False
        runs = (held for held in self._replicas if held.nodeid == nodeid)
        return any(held.since <= write.until and write.since < held.until for held in runs)


def _quorums(history: History) -> dict[int, list[tuple[float, tuple[int, ...]]]]:
    """Return, for each node, when its quorate ring has changed, and the members from then on."""
    changes: dict[int, list[tuple[float, tuple[int, ...]]]] = defaultdict(lambda: [(-inf, ())])
    for record in history.records:
        if isinstance(record, QuorumState):
            changes[record.incarnation[0]].append((record.at, record.members if record.quorate else ()))
        elif isinstance(record, Regular | Ended):
            changes[record.incarnation[0]].append((record.at, ()))
    return changes
