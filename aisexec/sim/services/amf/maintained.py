"""What runs on a node on which somebody works is not ended, whatever happens around it."""

from __future__ import annotations

from aisexec.sim.checkers.index import name
from aisexec.sim.cluster.history import Heard, History, Violation
from aisexec.sim.cluster.programs import IN_MAINTENANCE
from aisexec.sim.services.amf.cluster import EDITED, TAKING_PART

PROPERTY = "maintenance"


def check(history: History) -> None:
    """As the guard of the node sees it.  Programs that take part end with their executive, and what a reload
    removes or changes ends with that.
    """
    for record in history.records if not history.corrupted else ():
        if isinstance(record, Heard) and record.event == "ended" and IN_MAINTENANCE in record.content[1:]:
            component = record.content[0]
            if component.rpartition("=")[2] not in (*TAKING_PART, *EDITED):
                text = f"{name(record.life)} has ended {component!r}, and maintenance is on there"
                raise Violation(PROPERTY, text, (record,))
