"""Checks that no component is stopped on a node in maintenance, and that no such node is fenced.

The check applies unless every command for that node's maintenance is still unacknowledged.
"""

from __future__ import annotations

from aisexec_ipc.errors import CsError
from aisexec_tools.sim.checkers.calls import Call, programs
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.components import IN_MAINTENANCE, MAINTENANCE_GRACE_TIME
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.cluster.machine import host_name
from aisexec_tools.sim.operations.logbook import Command, Fenced
from aisexec_tools.sim.services.amf.cluster import EDITED, SA_AWARE

PROPERTY = "maintenance"


def check(history: History) -> None:
    """Check the guards' records. SA-aware components stop with their executive, and a reload stops what it
    removes or changes, so those are exempt.
    """
    _check_fences(history)
    for record in history.records if not history.corrupted else ():
        if isinstance(record, Notified) and record.event == "ended" and IN_MAINTENANCE in record.content[1:]:
            component = record.content[0]
            is_exempt = component.rpartition("=")[2] in (*SA_AWARE, *EDITED)
            if not (is_exempt or _is_unacknowledged(history, record)):
                text = f"{name(record.incarnation)} stopped {component!r} during maintenance"
                raise Violation(PROPERTY, text, (record,))


def _check_fences(history: History) -> None:
    """Check that no node is powered off between an operator's `maintenance on` and the next `off`."""
    commands = [one for one in history.logbook if isinstance(one, Command) and one.argv[1] == "maintenance"]
    ends = [one.at for one in commands if one.argv[2] == "off"]
    ends += [at for at, verb, _ in history.steps if verb in ("restore", "reinstall")]
    for fence in (one for one in history.logbook if isinstance(one, Fenced)):
        asked_at = fence.at - history.fence.seconds  # nothing takes an `off` back from a slow device
        since = max((at for at in ends if at <= asked_at), default=0.0)
        begins = (one for one in commands if one.argv[2] == "on" and not one.status)
        if any(since < one.at and one.until + MAINTENANCE_GRACE_TIME < asked_at for one in begins):
            text = f"node {fence.caller} has fenced node {fence.nodeid} at {fence.at:.3f}, during maintenance"
            raise Violation(PROPERTY, text)


def _is_unacknowledged(history: History, stop: Notified) -> bool:
    """Return True if maintenance was commanded for the node, but no such command had succeeded when the
    stop began. A command does not count if a later one had ended its maintenance by then.

    A ring may break before enough disks have recorded that the node needs no lease (rule CHANGE).
    """
    nodeid, began = stop.incarnation[0], float(stop.content[2])
    calls = (call for program in programs(history, "amf") for call in program.calls.values())
    orders = [call for call in calls if call.request == "amf.order" and call.called.at < stop.at]
    succeeded = []
    for target in {"cluster", f"node{nodeid}", host_name(nodeid)}:
        ends = (call for call in orders if call.about[:2] == ("maintenance_off", target))
        ended = max((call.called.at for call in ends if _has_succeeded(call, began)), default=0.0)
        begins = (call for call in orders if call.about[:2] == ("maintenance_on", target))
        succeeded += [_has_succeeded(call, began) for call in begins if not _has_succeeded(call, ended)]
    for one in history.logbook:
        if isinstance(one, Command) and one.argv[1:3] == ("maintenance", "on") and one.at < stop.at:
            succeeded.append(not one.status and one.until < began)
    return bool(succeeded) and not any(succeeded)


def _has_succeeded(call: Call, before: float) -> bool:
    return call.answer is not None and call.answer.error == CsError.OK and call.answer.at < before
