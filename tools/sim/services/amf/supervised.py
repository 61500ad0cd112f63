"""Checks that a node restarts a failed service that it still holds, whether or not it has quorum.

It judges only services with several steps, and only before the first maintenance command. It exempts pauses,
and a service whose stop has been made to fail on that node.
"""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import Ended, History, Notified, Started, Violation
from aisexec_tools.sim.services.amf.cluster import REPLICATED, SERVICES, STEPS
from aisexec_tools.sim.services.amf.left_alone import instance_name

PROPERTY = "held restarts"

UNSTOPPABLE: Final = "unstoppable"
"""The event that records an injected fault because of which a service may fail to stop."""

_EVENTS: Final = ("runs", "ended", UNSTOPPABLE)

RESTART_TIME: Final = 2.0
"""The seconds in which a running daemon has to react. The longest pause before a restart is one second."""


def check(history: History) -> None:
    """Check the guards' records. A node holds a service for as long as one of its steps runs there.

    When another step dies, the node has to start that again, or give the service up by stopping the rest.
    """
    if history.corrupted or not history.records:
        return
    maintained_at = {service: _first_maintenance(history, service) for service in STEPS}
    running: dict[tuple[int, str], set[str]] = {}
    died: dict[tuple[int, str], Notified] = {}
    up_since: dict[int, float] = {}
    unstoppable: set[tuple[int, str]] = set()
    for record in history.records:
        for key, death in died.items():
            since = max(death.at, up_since.get(key[0], inf))
            until = since + RESTART_TIME
            is_due = until < min(record.at, maintained_at[key[1]]) and running[key] and key not in unstoppable
            if is_due and not any(begin < until and since < end for begin, end, _ in history.pauses):
                text = f"{name(death.incarnation)} holds {key[1]!r} but does not restart {death.content[0]!r}"
                raise Violation(PROPERTY, text, (death,))
        if isinstance(record, Started | Ended):
            up_since[record.incarnation[0]] = record.at if isinstance(record, Started) else inf
        elif isinstance(record, Notified) and not record.pid and record.event in _EVENTS:
            component = record.content[0]
            key = record.incarnation[0], component.rpartition("=")[2]
            steps = running.setdefault(key, set())
            if record.event == UNSTOPPABLE:
                unstoppable.add(key)
                continue
            (steps.add if record.event == "runs" else steps.discard)(component)
            died.pop(key, None)
            if "by itself" in record.content[1:] and key[1] in STEPS:
                died[key] = record


def _first_maintenance(history: History, service: str) -> float:
    """Return when an operator first asked for maintenance, in which the service is not restarted."""
    calls = (call for program in programs(history, "amf") for call in program.calls.values())
    asked = (call for call in calls if call.request == "amf.order" and call.about[0] == "maintenance_on")
    others = {instance_name(one) for one in (*SERVICES, *REPLICATED) if one != service}
    return min((call.called.at for call in asked if call.about[1] not in others), default=inf)
