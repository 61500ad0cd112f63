"""Checks that a replica is not promoted if it has missed the writes of a primary.

In this model a primary writes from its promotion on, and a replica catches up as soon as it meets one.
"""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec_tools.sim.cluster.history import Called, History, Notified, Regular, Started, Violation
from aisexec_tools.sim.services.amf.cluster import REPLICATED
from aisexec_tools.sim.services.amf.paused_primaries import with_exact_demotions

PROPERTY = "failover data"

NOTICE_TIME: Final = 3.0
"""Seconds for which a replica may still count as following a primary that has just stopped."""


class ReplicaData:
    """Follows a history, and knows which nodes have certainly missed writes."""

    def __init__(self) -> None:
        self.missed: dict[int, Notified] = {}
        """The promotion that each stale node has missed."""
        self._off: set[int] = set()
        self._rings: dict[int, tuple[int, ...]] = {}
        self._primary_until: dict[int, float] = {}

    def on_ring(self, record: Regular) -> None:
        """Note a node's new ring."""
        self._off.discard(record.incarnation[0])
        self._rings[record.incarnation[0]] = record.members
        self._catch_up(record.incarnation[0], record.at)

    def on_power_loss(self, nodeid: int) -> None:
        """Note that a node is off."""
        self._off.add(nodeid)
        self._rings[nodeid] = ()

    def on_demoted(self, record: Notified) -> None:
        """Note that a primary writes no more."""
        self._primary_until[record.incarnation[0]] = record.at + NOTICE_TIME

    def on_promoted(self, record: Notified) -> None:
        """Note that a primary writes without the nodes that are off."""
        here = record.incarnation[0]
        self._primary_until[here] = inf
        self.missed |= dict.fromkeys(self._off - set(self._rings[here]), record)
        for nodeid in self._rings[here]:
            self._catch_up(nodeid, record.at)

    def _catch_up(self, nodeid: int, now: float) -> None:
        if any(self._primary_until.get(other, 0.0) > now for other in self._rings.get(nodeid, ())):
            self.missed.pop(nodeid, None)


def check(history: History) -> None:
    """Check each promotion, until a node loses its disk or an operator accepts the loss of data."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    data, booted = ReplicaData(), set[int]()
    for record in with_exact_demotions(history):
        if isinstance(record, Started):
            if record.incarnation[0] in booted and not record.ring_seq:
                return
            booted.add(record.incarnation[0])
        elif isinstance(record, Called) and record.about[:1] == ("promote_with_data_loss",):
            return
        elif isinstance(record, Regular):
            data.on_ring(record)
        elif isinstance(record, Notified) and not record.pid:
            _on_event(data, record)


def _on_event(data: ReplicaData, record: Notified) -> None:
    nodeid = record.incarnation[0]
    if record.event == "off":
        data.on_power_loss(nodeid)
    elif record.event in ("promoted", "demoted") and record.content[0].rpartition("=")[2] in REPLICATED:
        if record.event == "demoted":
            data.on_demoted(record)
        elif (missed := data.missed.get(nodeid)) is not None:
            text = f"node {nodeid} is promoted without the writes of node {missed.incarnation[0]}"
            raise Violation(PROPERTY, text, (missed, record))
        else:
            data.on_promoted(record)
