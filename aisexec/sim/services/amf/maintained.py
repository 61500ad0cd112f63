"""Checks that no component is stopped on a node in maintenance."""

from __future__ import annotations

from aisexec.sim.checkers.index import name
from aisexec.sim.cluster.history import History, Notified, Violation
from aisexec.sim.cluster.programs import IN_MAINTENANCE
from aisexec.sim.services.amf.cluster import EDITED, SA_AWARE

PROPERTY = "maintenance"


def check(history: History) -> None:
    """Check the guards' records. SA-aware components stop with their executive, and a reload stops what it
    removes or changes, so those are exempt.
    """
    for record in history.records if not history.corrupted else ():
        if isinstance(record, Notified) and record.event == "ended" and IN_MAINTENANCE in record.content[1:]:
            component = record.content[0]
            if component.rpartition("=")[2] not in (*SA_AWARE, *EDITED):
                text = f"{name(record.incarnation)} stopped {component!r} during maintenance"
                raise Violation(PROPERTY, text, (record,))
