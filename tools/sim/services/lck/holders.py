"""Checks that a node records local holders only for locks that are granted in the table."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, Violation

PROPERTY = "lock holders"


def check(history: History) -> None:
    """Raise Violation for a stale holder, which would make its node renew the lease for ever."""
    for record in snapshots_of(history, "lck", "in step", "end", "soon", "rest"):
        resources = record.content.resources.values()
        granted = {key for resource in resources for key, number in resource.locks.items() if number}
        stale = sorted(record.content.relied_on - granted)
        if stale:
            raise Violation(PROPERTY, f"{name(record.incarnation)} has stale holders of {stale}", (record,))
