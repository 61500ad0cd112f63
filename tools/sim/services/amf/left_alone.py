"""Checks that the cluster neither restarts nor stops a service that fails during its own maintenance."""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec_tools.sim.checkers.calls import Call, programs
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.components import BY_ITSELF
from aisexec_tools.sim.cluster.history import Ended, History, Notified, Started, Transitional, Violation
from aisexec_tools.sim.services.amf.cluster import ON_ONE, STEPS

PROPERTY = "service maintenance"

QUIET: Final = 0.3
"""Seconds before and after the command in which the service must have run without a change.

A restart that had begun when the command arrived is finished first.
"""

GUARD_FAULTS: Final = ("amf.guard", "amf.new_guard", "amf.effect", "amf.bystander")
"""The verbs after which a guard may stop everything although the ring is intact."""


def instance_name(service: str) -> str:
    """Return the name by which the workload's commands address a service."""
    return f"safSi={service},safApp={service}"


def check(history: History) -> None:
    """Check the guards' records until maintenance ends, or until a node's lease may have ended."""
    calls = (call for program in programs(history, "amf") for call in program.calls.values())
    orders = [call for call in calls if call.request == "amf.order"]
    for service in ON_ONE if not history.corrupted else ():
        own = [call for call in orders if call.about[1] == instance_name(service)]
        for call in (one for one in own if one.about[0] == "maintenance_on" and one.done):
            ends = (one for one in own if one.about[0] == "maintenance_off" and one.until > call.called.at)
            until = min((one.called.at for one in ends), default=inf)
            _check_period(history, service, call, min(until, _first_disturbance(history, call.called.at)))


def _first_disturbance(history: History, since: float) -> float:
    """Return the earliest time from which a fault of a node or of the network may stop services."""
    margin = history.takeover_time
    changes = (one.at for one in history.records if isinstance(one, Transitional | Started | Ended))
    times = [at - margin for at in changes if at > since]
    times += [at for at, verb, _ in history.steps if verb in GUARD_FAULTS and at > since - margin]
    return min([*times, *(begin for begin, end, _ in history.pauses if end > since - margin)], default=inf)


def _check_period(history: History, service: str, call: Call, until: float) -> None:
    steps = len({*STEPS[service]} - {"cleanup"})
    running: set[tuple[int, str]] = set()
    for record in history.records:
        if not isinstance(record, Notified) or record.pid or record.event not in ("runs", "ended"):
            continue
        component = record.content[0]
        if component.rpartition("=")[2] != service:
            continue
        if record.at < call.called.at - QUIET:
            (running.add if record.event == "runs" else running.discard)((record.incarnation[0], component))
        elif not call.until + QUIET < record.at < until or len(running) < steps:
            return
        elif BY_ITSELF not in record.content[1:]:
            verb = "started" if record.event == "runs" else "stopped"
            text = f"{name(record.incarnation)} {verb} {component!r} during the service's maintenance"
            raise Violation(PROPERTY, text, (call.called, record))
