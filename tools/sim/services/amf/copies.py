"""Checks what the cluster does about copies of a systemd unit that an operator has started by hand."""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec_ipc.status.health import Health
from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.cluster.history import Ended, History, Notified, Regular, Violation
from aisexec_tools.sim.services.amf.cluster import WITH_UNIT

PROPERTY = "copies"

BY_HAND, COPY_ENDED = "started by hand", "copy ended"
"""The events that record the beginning and the end of a copy."""

NOTICE_TIME: Final = 62.0
"""The seconds within which the status has to show a copy."""

CALM_TIME: Final = 2.0
"""The seconds after a new ring in which a node may still be making its first probes."""


def check(history: History) -> None:
    """A copy from before the service was added is gone at its first start. A later one is only reported."""
    events = [record for record in history.records if isinstance(record, Notified) and not record.pid]
    copies = [event for event in events if event.event == BY_HAND]
    if history.corrupted or not copies:
        return
    runs = [event for event in events if event.event == "runs" and event.content[0].endswith(f"={WITH_UNIT}")]
    rings = [record for record in history.records if isinstance(record, Regular)]
    edits = [at for at, verb, _ in history.steps if verb in ("edit", "reload")]
    for copy in copies if runs and edits else ():
        nodeid = copy.incarnation[0]
        ends = (event for event in events if event.event == COPY_ENDED and event.incarnation[0] == nodeid)
        ended_at = min((end_event.at for end_event in ends if end_event.at >= copy.at), default=inf)
        if copy.at < min(edits):
            if ended_at > runs[0].at and _was_in_reach(history, copy, runs[0]):
                text = f"{WITH_UNIT!r} starts for the first time while a copy runs on node {nodeid}"
                raise Violation(PROPERTY, text, (copy, runs[0]))
        elif copy.at > max(runs[-1].at, rings[-1].at, max(edits)) + CALM_TIME:
            _check_later_copy(history, copy, ended_at)


def _was_in_reach(history: History, copy: Notified, start: Notified) -> bool:
    """Return True if the copy's node has stayed up and in the starting node's ring, all of this release."""
    nodeid, members = copy.incarnation[0], set[int]()
    for record in history.records:
        if record.at >= start.at:
            break
        if isinstance(record, Ended) and record.incarnation[0] == nodeid and record.at >= copy.at:
            return False
        if isinstance(record, Regular) and record.incarnation[0] == start.incarnation[0]:
            if record.at >= copy.at and nodeid not in members:
                return False
            members = set(record.members)
    return nodeid in members


def _check_later_copy(history: History, copy: Notified, ended_at: float) -> None:
    nodeid = copy.incarnation[0]
    if ended_at < inf:
        raise Violation(PROPERTY, f"a periodic probe has led to a stop on node {nodeid}", (copy,))
    for record in snapshots_of(history, "amf", "rest"):
        content = record.content
        is_due = record.at > copy.at + NOTICE_TIME and nodeid in content.present and content.may_assign
        for service in content.health if is_due and WITH_UNIT not in content.suspended else ():
            if service.name == WITH_UNIT and service.state in (Health.HEALTHY, Health.DEGRADED):
                text = f"{WITH_UNIT!r} is called {service.state} while a copy runs on node {nodeid}"
                raise Violation(PROPERTY, text, (copy, record))
