"""Check that the AIS services leak no state after all clients have exited and all timers have expired.

Checkpoints with unlimited retention, and event channels that were not unlinked, may remain.

A ring may still wait only without quorum, or if some quorum could avoid all intact disks.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.services.registry import SERVICES

PROPERTY = "left behind"


def check(history: History) -> None:
    if history.corrupted or history.settled_at is None:
        return
    for service in SERVICES.values():
        if service.waits_in_the_end(history) or service.keeps_for_absent_node(history):
            continue
        records = snapshots_of(history, service.name, "rest")
        clock = min((getattr(record.content, "clock", 0) for record in records), default=0)
        for record in records:
            for what in service.leaks(record.content, clock):
                raise Violation(PROPERTY, f"{name(record.incarnation)} still has {what}", (record,))
