"""Checks that the steps of a service start in order and stop in reverse order, whatever fails.

A step runs only while the earlier steps run, and a service only while its `after` services run.
"""

from __future__ import annotations

from aisexec_tools.sim.cluster.components import BY_ITSELF
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.cluster.programs import MOMENT, REACTION
from aisexec_tools.sim.services.amf.cluster import STEPS, USED, USER

PROPERTY = "steps"
DISK = "mount"


def check(history: History) -> None:
    """Check on each node that no step runs without the steps that it depends on.

    A step that dies by itself is exempt for a moment, as the guard may already have been asked to start the
    next. When the guard stops everything, processes and addresses end at once, in no order.
    """
    running: dict[tuple[int, str], dict[str, Notified]] = {}
    died: dict[tuple[int, str, str], float] = {}
    """The time when the executive could notice that a step had died, by node, service and step."""
    users: dict[int, Notified] = {}
    """The start record of the service that uses another service's file system, by node."""
    for record in history.records:
        if not isinstance(record, Notified) or record.event not in ("runs", "ended") or record.pid:
            continue
        name, _, rest = record.content[0].removeprefix("safComp=").partition(",")
        service = rest.rpartition("=")[2]
        node, is_stopped = record.incarnation[0], record.event == "ended" and BY_ITSELF not in record.content
        if service == USER and record.event == "runs":
            if DISK not in running.get((node, USED), {}):
                raise Violation(PROPERTY, f"{USER} is started on node {node} without {USED}", (record,))
            users[node] = record
        elif service == USER:
            users.pop(node, None)
        elif service == USED and name == DISK and is_stopped and node in users:
            raise Violation(PROPERTY, f"{USED} ends on node {node} under {USER}", (users[node], record))
        if service not in STEPS:
            continue
        there, place = running.setdefault((node, service), {}), STEPS[service].index(name)
        needed = (step for step in STEPS[service][:place] if step not in there)
        asked = record.at - REACTION - MOMENT
        missing = [step for step in needed if died.get((node, service, step), 0.0) < asked]
        early = [step for step in STEPS[service][place + 1 :] if step in there]
        if record.event == "runs" and missing:
            text = f"{name} of {service} is started on node {node} without {missing[0]}"
            raise Violation(PROPERTY, text, (record,))
        if early and (record.event == "runs" or len(record.content) == 1):
            text = f"{name} of {service} {record.event} on node {node} under {early[0]}"
            raise Violation(PROPERTY, text, (there[early[0]], record))
        if record.event == "runs":
            there[name] = record
        else:
            there.pop(name, None)
            if BY_ITSELF in record.content:
                died[node, service, name] = _noticed(history, node, record.at)


def _noticed(history: History, node: int, at: float) -> float:
    """Return the earliest time from `at` on at which the node's executive is not paused."""
    stands = (until for since, until, who in history.pauses if who == node and since <= at <= until)
    return max(stands, default=at)
