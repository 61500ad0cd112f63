"""Checks that, with `two_node`, the loss of one node stops no service on the other.

Only services that are locked or have a unit on a node in maintenance are exempt.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import Ended, History, Notified, Started, Violation
from aisexec_tools.sim.services.amf.cluster import ON_ONE

PROPERTY = "failover keeps"


def check(history: History) -> None:
    """Check that what ran on the survivor when its peer was lost is active at the end, unless it has failed.
    """
    votes = history.votes
    if history.corrupted or history.settled_at is None or votes is None or not votes.two_node:
        return
    if len(history.alive) != 1:
        return
    (survivor,) = history.alive
    kept = _running_when_left_alone(history, survivor)
    for record in snapshots_of(history, "amf", "rest"):
        content = record.content
        for service in sorted(kept - content.suspended):
            if not content.active[service] and not (content.failed[service] or content.locked.get(service)):
                text = (
                    f"{name(record.incarnation)}: {service!r} ran when the other node was lost, but has"
                    " stopped"
                )
                raise Violation(PROPERTY, text, (record,))


def _running_when_left_alone(history: History, survivor: int) -> set[str]:
    running: set[str] = set()
    kept: set[str] = set()
    for record in history.records:
        if isinstance(record, Ended):
            if record.incarnation[0] == survivor:
                return set()  # the survivor has restarted and lost its table
            kept = set(running)
        elif isinstance(record, Started) and record.incarnation[0] != survivor:
            kept = set()
        elif isinstance(record, Notified) and record.incarnation[0] == survivor and not record.pid:
            service = record.content[0].rpartition("=")[2] if record.content else ""
            if service in ON_ONE and record.event == "runs":
                running.add(service)
            elif record.event == "ended":
                running.discard(service)
    return kept
