"""Checks the notifications against a model of MariaDB's replicas.

A replica receives its primary's writes into a relay log. Only the notification post-demote applies that log,
and it also ends the replication. A promotion discards whatever is left in the log.
"""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.cluster.agents import DETACHED, FOLLOWS
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.guard.machine import service_of
from aisexec_tools.sim.services.amf.paused_primaries import with_exact_demotions

PROPERTY = "relay log"

EVENTS: Final = (FOLLOWS, DETACHED, "promoted", "demoted", "ended")


class _Service:
    """The replicas of one service, by the name of their component."""

    def __init__(self) -> None:
        self.promotions: dict[str, Notified] = {}
        """The promotion of each replica that is a primary now."""
        self.sources: dict[str, Notified] = {}
        """The promotion whose writes each replica has in its relay log."""

    def on_event(self, record: Notified) -> None:
        replica = record.content[0]
        here = record.incarnation[0]
        if record.event == "demoted":
            self.promotions.pop(replica, None)
            return
        source = self.sources.pop(replica, None)
        if record.event == FOLLOWS and replica not in self.promotions:
            for primary, promotion in self.promotions.items():
                if f",safSu={record.content[1]}," in primary:
                    self.sources[replica] = promotion
        elif record.event == DETACHED and source is not None and source in self.promotions.values():
            text = f"node {here} stops following node {source.incarnation[0]}, which is still the primary"
            raise Violation(PROPERTY, text, (source, record))
        elif record.event == "promoted":
            self.promotions[replica] = record
            if source is not None:
                text = f"node {here} is promoted with writes of node {source.incarnation[0]} in its relay log"
                raise Violation(PROPERTY, text, (source, record))


def check(history: History) -> None:
    """Check that post-demote comes before each promotion of a replica, and never while its primary runs."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    services: dict[str, _Service] = {}
    for record in with_exact_demotions(history):
        if isinstance(record, Notified) and not record.pid and record.event in EVENTS:
            services.setdefault(service_of(record.content[0]), _Service()).on_event(record)
