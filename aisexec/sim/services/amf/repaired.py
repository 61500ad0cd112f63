"""Some time after the last fault all runs again, with a standby, unless it has failed on every node."""

from __future__ import annotations

from aisexec.sim.checkers.calls import held
from aisexec.sim.checkers.index import name
from aisexec.sim.cluster.history import Held, History, Violation
from aisexec.sim.services.amf.cluster import ON_ONE, REPLICATED, TAKING_PART

PROPERTY = "failover repairs"


def check(history: History) -> None:
    """In the end, by what the nodes know."""
    if history.corrupted or history.settled_at is None:
        return
    for record in held(history, "amf", "rest"):
        content = record.content
        if not content.decides or content.ordered:
            continue
        for service in sorted({*ON_ONE} - content.stranded):
            if not content.active[service] and content.failed[service] < len(history.alive):
                raise _violation(record, f"nobody is active for {service!r}")
        for service in sorted({*TAKING_PART, *REPLICATED} - content.stranded):
            usable = content.usable.get(service, 0)
            if usable and not content.active[service]:
                raise _violation(record, f"nobody is active for {service!r}")
            if usable > 1 and not content.standby[service]:
                raise _violation(record, f"nobody is standby for {service!r}, and {usable} could be")


def _violation(record: Held, what: str) -> Violation:
    return Violation(PROPERTY, f"{name(record.life)}: {what} in the end", (record,))
