"""Checks that no service outlasts a restart of the service in its `restart_with` line."""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.services.amf.cluster import BACKEND, FRONTENDS

PROPERTY = "restart with"

RESTART_TIME: Final = 2.0
"""The seconds before the end of a run in which a restart may not have been passed on yet."""


def check(history: History) -> None:
    """Check that the FRONTENDS that run at the end have started after the latest start of BACKEND."""
    has_maintenance = any("maint" in word for _, verb, rest in history.steps for word in (verb, *rest))
    if history.corrupted or has_maintenance:
        return
    running: dict[tuple[str, int], Notified] = {}
    backend: Notified | None = None
    for record in history.records:
        if not isinstance(record, Notified) or record.event not in ("runs", "ended") or record.pid:
            continue
        service = record.content[0].rpartition("=")[2]
        if record.event == "ended":
            running.pop((service, record.incarnation[0]), None)
        elif service in FRONTENDS:
            running[service, record.incarnation[0]] = record
        elif service == BACKEND:
            backend = record
    if backend is None or history.records[-1].at < backend.at + RESTART_TIME:
        return
    for (service, node), start in running.items():
        if start.at < backend.at:
            text = f"{service} still runs on node {node}, although {BACKEND} has restarted"
            raise Violation(PROPERTY, text, (start, backend))
