"""Derives from ground truth whether a replicated service must have a primary at the end of a run.

The inputs are the rings, the lost disks and what the guards ran. The product's record of current replicas is
not an input. That record changes a little before or after these events, so a replica counts as current here
only if every record must list it.
"""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import Tenure, index
from aisexec_tools.sim.checkers.standing import covers, may_have_quorum
from aisexec_tools.sim.cluster.history import Called, Ended, History, Notified, Regular
from aisexec_tools.sim.services.amf.cluster import REPLICA
from aisexec_tools.sim.services.amf.promoted import HOPS, KNOWN_TIME

CHANGES: Final = ("runs", "ended", "promoted", "demoted")


class Replicas:
    """What has happened to the replicas of one service by the end of a history."""

    def __init__(self, history: History, service: str) -> None:
        self._history = history
        self._known_time = KNOWN_TIME + HOPS * history.jitter
        self._servers = {nodeid for nodeid, _ in index(history).tenures} - history.corosync
        self._rings: dict[int, Tenure] = {}
        """The ring of each daemon that runs."""
        self.running: dict[int, float] = {}
        """The nodes whose replica runs, each with the time when it last had to report that to a ring."""
        self._promoted: set[int] = set()
        self._last_primary = 0
        self._current: set[int] = set()
        """The nodes that certainly have the newest data, according to every record."""
        self._followed: dict[int, Tenure] = {}
        """The last ring in which each node was known to be current. Its disk has had a record since."""
        self._contenders = set(self._servers)
        """The nodes that have met the last primary since its promotion, directly or through others."""
        self._is_overruled = False
        """True if an operator has accepted data loss. That record may outrank any other."""
        self._follow(service)

    def must_have_primary(self) -> bool:
        """Return True if a replica that runs at the end is current, and its ring can be sure of that."""
        history = self._history
        # A node with other definitions keeps no table, so it cannot report its record.
        apart = {one.incarnation[0] for one in snapshots_of(history, "amf", "rest") if not one.content.digest}
        alive = set(history.alive) - apart
        ready = {one for one in alive if self._is_steady(one, history.ended_at)}
        if ready >= self._servers:
            return True
        current = ready & self._current - history.disks_lost
        if not current or self._is_overruled or not history.has_exclusive_takeover:
            return False
        intact = alive & self._followed.keys() - history.disks_lost
        if alive >= self._servers or intact >= self._contenders or covers(history, intact):
            return True
        return any(map(self._has_only_lost_its_peer, current))

    def _has_only_lost_its_peer(self, nodeid: int) -> bool:
        """Return True if one of two nodes was current in its previous ring, and cannot have missed a term."""
        history, followed = self._history, self._followed[nodeid]
        if history.votes is None or followed.next_ring != self._rings[nodeid].ring:
            return False
        if any(paused == nodeid and end > followed.at for _, end, paused in history.pauses):
            return False
        is_fenced = bool(history.votes.two_node) and history.requires_fence
        return is_fenced or self._has_kept_device_vote(nodeid)

    def _has_kept_device_vote(self, nodeid: int) -> bool:
        """Return True if corosync-qnetd has had no reason to refuse one of two nodes since it followed."""
        history, followed, last = self._history, self._followed[nodeid], self._rings[nodeid]
        if not history.votes.qnetd or len(history.weights) != 2 or len(followed.members) != 2:
            return False
        if history.device_interrupted_at.get(nodeid, inf) > followed.at + self._known_time:
            return False
        if last.verdict is not None and last.verdict.quorate:
            return True
        # The arbiter can have chosen the peer only if that has formed a ring of its own.
        tenures = (one for each in index(history).tenures.values() for one in each)
        return not any(one.at > followed.at and nodeid not in one.members for one in tenures)

    def _follow(self, service: str) -> None:
        tenures = {id(one.installed): one for each in index(self._history).tenures.values() for one in each}
        for record in self._history.records:
            if isinstance(record, Called) and record.about[:1] == ("promote_with_data_loss",):
                self._is_overruled = True
            if not isinstance(record, Regular | Ended) and not _is_change(record, service):
                continue
            # A ring may have been broken for some time when its members notice, but not for a whole lease.
            for primary in self._promoted:
                self._add_followers(primary, record.at - self._history.takeover_time)
            if isinstance(record, Regular):
                self._on_ring(record, tenures[id(record)])
            elif isinstance(record, Notified):
                self._on_change(record)
            else:
                self._rings.pop(record.incarnation[0], None)
            self._current -= {one for one in self._current if self._may_be_left_behind(one, record.at)}

    def _on_ring(self, record: Regular, tenure: Tenure) -> None:
        here = record.incarnation[0]
        self._rings[here] = tenure
        if record.joined and here in self.running:
            self.running[here] = record.at
        if not self._contenders.isdisjoint(record.members):
            self._contenders |= self._servers.intersection(record.members)

    def _on_change(self, record: Notified) -> None:
        here = record.incarnation[0]
        if record.event == "ended":
            self.running.pop(here, None)
            if here != self._last_primary:  # the unit may have failed, and left the record, long before
                self._current.discard(here)
        elif record.event == "promoted":
            self._promoted.add(here)
            self._last_primary = here
            if (ring := self._rings.get(here)) is not None:
                self._contenders = self._servers.intersection(ring.members)
                self._current.add(here)
                self._followed[here] = ring
        else:
            self._promoted.discard(here)
            self.running[here] = record.at

    def _add_followers(self, primary: int, working_at: float) -> None:
        """Note the replicas that had long run beside a primary, in a ring that worked at `working_at`."""
        ring = self._rings.get(primary)
        if ring is None or ring.verdict is None or not ring.verdict.quorate:
            return
        if ring.verdict.at + self._known_time > working_at:
            return
        for nodeid, own in self._rings.items():
            if own.ring == ring.ring and self._is_steady(nodeid, working_at):
                self._current.add(nodeid)
                self._followed[nodeid] = own

    def _is_steady(self, nodeid: int, at: float) -> bool:
        """Return True if a node's replica has run for long enough that all members know."""
        return nodeid in self.running and self.running[nodeid] + self._known_time <= at

    def _may_be_left_behind(self, nodeid: int, now: float) -> bool:
        """Return True if another node may be recording itself as the primary without this one."""
        follows = nodeid in self._promoted or self._is_steady(nodeid, now)
        return any(
            other != nodeid
            and other in self.running
            and may_have_quorum(self._history, ring)
            and not (follows and nodeid in ring.members)
            for other, ring in self._rings.items()
        )


def _is_change(record: object, service: str) -> bool:
    """Return True if a guard has recorded a change of the service's replica."""
    if not isinstance(record, Notified) or record.pid or record.event not in CHANGES:
        return False
    component: str = record.content[0]
    return component.startswith(f"safComp={REPLICA.name},") and component.endswith(f"={service}")
