"""A model of corosync-qnetd with the ffsplit algorithm.

One partition has the arbiter's vote. Another partition gets it only after every previous holder has released
it, has disconnected or has timed out.

Like corosync-qdevice, a device does not vote in a new ring before the arbiter has replied. A shutdown or
restart stops the device after the daemon, as systemd does with aisexec's drop-in.

With `qnetd=1`, and in rehearsals, the arbiter waits until the connected members of each ring have reported
that ring, notices a closed connection at once, and prefers the partition that had the vote. Otherwise it
decides at once and prefers the lowest node id, so that the vote moves more often. Seeds draw both kinds.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

Ring = tuple[int, int]


class Report(NamedTuple):
    """The latest heartbeat of a node's quorum device."""

    at: float
    ring: Ring
    members: tuple[int, ...]


class Arbiter:
    """The quorum server. It is reached outside the cluster network."""

    BEAT: float = 0.2
    """Seconds between two heartbeats of a device."""
    TRUST: float = 0.5
    """Seconds without a reply after which a device drops its vote, and a daemon drops its device's vote."""
    SILENCE: float = 1.5
    """Seconds after which a silent device is certain to have dropped its vote."""

    def __init__(self) -> None:
        self.is_hasty = False
        """True for an arbiter that is safe, but moves its vote more often than corosync-qnetd does.

        It decides on outdated reports, ignores closed connections, and always prefers the lowest node id.
        """
        self._chosen: tuple[int, ...] = ()
        """The members of the partition that was chosen last. They win a tie."""
        self._answers: dict[int, tuple[Ring, bool | None]] = {}
        """The latest answer to each node, and the ring for which it holds."""
        self.interrupted_at: dict[int, float] = {}
        """The time of each node's latest heartbeat that followed a missed one."""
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

    def disconnect(self, nodeid: int, now: float) -> None:
        """Handle the exit of a node's device. Its machine closes the connection, unless it has lost power."""
        if self.reaches(nodeid, now) and not self.is_hasty:
            for known in (self._reports, self._voting, self._answers):
                known.pop(nodeid, None)

    def ask(self, nodeid: int, report: Report, *, votes: bool) -> bool | None:
        """Handle a heartbeat. Return whether the node may vote, or None if that is still undecided."""
        now, previous = report.at, self._reports.get(nodeid)
        if previous is None or now - previous.at > 1.5 * self.BEAT:
            self.interrupted_at[nodeid] = now
        self._reports[nodeid] = report
        answered_ring, answer = self._answers.get(nodeid, (None, False))
        if answer is None and not self.is_hasty:
            # A device that waits for an answer has not told its daemon of a loss, so it has released nothing.
            if self._voting.get(nodeid, 0.0) > now:
                self._voting[nodeid] = now + self.SILENCE
        elif not votes:
            self._voting.pop(nodeid, None)
        connected = {node: one for node, one in self._reports.items() if one.at > now - self.SILENCE}
        if self.is_hasty or _is_stable(connected):
            answer = self._decide(report, connected)
        elif answered_ring != report.ring or (answer and not votes):
            answer = None
        self._answers[nodeid] = report.ring, answer
        if answer:
            self._voting[nodeid] = now + self.SILENCE
            self.voted_for.add(report.ring)
        return answer

    def _decide(self, report: Report, connected: Mapping[int, Report]) -> bool | None:
        rings = {node: one.ring for node, one in connected.items()}
        sizes, preferred = Counter(rings.values()), () if self.is_hasty else self._chosen
        chosen = min(rings, key=lambda node: (-sizes[rings[node]], node not in preferred, node))
        self._chosen = connected[chosen].members
        if rings[chosen] != report.ring:
            return False
        holders = (node for node, until in self._voting.items() if until > report.at)
        return None if any(rings.get(node) != report.ring for node in holders) else True


def _is_stable(connected: Mapping[int, Report]) -> bool:
    """Return True if the connected members of each reported ring have all reported that ring."""
    return all(
        connected.get(node, one).ring == one.ring for one in connected.values() for node in one.members
    )
