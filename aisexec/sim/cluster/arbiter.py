"""A model of corosync-qnetd with the ffsplit algorithm.

One partition has the arbiter's vote. Another partition gets it only after every previous holder has released
it or has timed out.
"""

from __future__ import annotations

from collections import Counter
from typing import Final, NamedTuple

Ring = tuple[int, int]


class Report(NamedTuple):
    """The latest heartbeat of a node's quorum device."""

    at: float
    ring: Ring


class Arbiter:
    """The quorum server. It is reached outside the cluster network."""

    BEAT: float = 0.2
    """Seconds between two heartbeats of a device."""
    TRUST: Final = 0.5
    """Seconds without a reply after which a device drops its vote, and a daemon drops its device's vote."""
    SILENCE: float = 1.5
    """Seconds after which a silent device is certain to have dropped its vote."""

    def __init__(self) -> None:
        self._reports: dict[int, Report] = {}
        self._voting: dict[int, float] = {}
        """For each node, the time until which it may still vote unless it releases the vote."""
        self._cut_off: dict[int, float] = {}
        self.voted_for: set[Ring] = set()
        """The rings that have had the vote."""

    def cut_off(self, nodeid: int, until: float) -> None:
        """Disconnect a node's device from the arbiter until the given time."""
        self._cut_off[nodeid] = until

    def heal(self) -> None:
        """Reconnect all devices."""
        self._cut_off.clear()

    def reaches(self, nodeid: int, now: float) -> bool:
        """Return True if the node's device can reach the arbiter."""
        return now >= self._cut_off.get(nodeid, 0.0)

    def ask(self, nodeid: int, ring: Ring, *, votes: bool, now: float) -> bool | None:
        """Handle a heartbeat. Return whether the node may vote, or None if that is still undecided."""
        self._reports[nodeid] = Report(now, ring)
        if not votes:
            self._voting.pop(nodeid, None)
        alive = {node: one.ring for node, one in self._reports.items() if one.at > now - self.SILENCE}
        sizes = Counter(alive.values())
        chosen = min(alive, key=lambda node: (-sizes[alive[node]], node))
        if alive[chosen] != ring:
            return False
        if any(until > now for node, until in self._voting.items() if alive.get(node) != ring):
            return None
        self._voting[nodeid] = now + self.SILENCE
        self.voted_for.add(ring)
        return True
