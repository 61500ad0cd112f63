"""Checks that no component is stopped on a node in maintenance."""

from __future__ import annotations

from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.components import IN_MAINTENANCE
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.cluster.machine import host_name
from aisexec_tools.sim.services.amf.cluster import EDITED, SA_AWARE

PROPERTY = "maintenance"


def check(history: History) -> None:
    """Check the guards' records. SA-aware components stop with their executive, and a reload stops what it
    removes or changes, so those are exempt.
    """
    for record in history.records if not history.corrupted else ():
        if isinstance(record, Notified) and record.event == "ended" and IN_MAINTENANCE in record.content[1:]:
            component = record.content[0]
            is_exempt = component.rpartition("=")[2] in (*SA_AWARE, *EDITED)
            if not (is_exempt or _is_unacknowledged(history, record)):
                text = f"{name(record.incarnation)} stopped {component!r} during maintenance"
                raise Violation(PROPERTY, text, (record,))


def _is_unacknowledged(history: History, stop: Notified) -> bool:
    """Return True if maintenance was commanded for the node, but no such command had succeeded when the
    stop began.

    A ring may break before enough disks have recorded that the node needs no lease (rule CHANGE).
    """
    nodeid, began = stop.incarnation[0], float(stop.content[2])
    commands = [("maintenance_on", one) for one in ("cluster", f"node{nodeid}", host_name(nodeid))]
    answers = [
        call.answer
        for program in programs(history, "amf")
        for call in program.calls.values()
        if call.request == "amf.order" and call.about[:2] in commands and call.called.at < stop.at
    ]
    return bool(answers) and not any(one and one.error == CsError.OK and one.at < began for one in answers)
