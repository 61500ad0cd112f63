"""Translates events into the alerts of Prometheus Alertmanager, which fire until they are resolved.

A problem's end lies years ahead, so that it stays open while the whole cluster is down. The history does not
survive a restart of the cluster, so a subject's first good state goes to Alertmanager as a recovery.
"""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import EventKind
from aisexec.services.failover.alerts.messages import Event
from aisexec_ipc.structure import NamedTuple

OPEN_TIME: Final = 10 * 365 * 86_400
"""The seconds for which a problem fires. Without an end, Alertmanager would resolve it within minutes."""

CLOCK_SKEW_MAX: Final = 300
"""The seconds by which a resolution is backdated. Alertmanager ignores one that lies in its future."""


class Rule(NamedTuple):
    """A kind of alert. Its labels identify it, so they must not depend on the sender or the event."""

    name: str
    severity: str
    labels: tuple[str, ...]
    """The fields of the event that become labels."""
    fired_by: tuple[EventKind, ...]
    resolved_by: tuple[EventKind, ...] = ()
    """Empty for something that is over when it is reported, which Alertmanager resolves by itself."""


_DOWN: Final = (EventKind.SERVICE_FAILED, EventKind.SERVICE_UNKNOWN)
_WELL: Final = (EventKind.SERVICE_RECOVERED, EventKind.SERVICE_STARTED, EventKind.SERVICE_STOPPED)

RULES: Final = (
    Rule("ServiceFailed", "critical", ("service",), _DOWN, (*_WELL, EventKind.SERVICE_DEGRADED)),
    Rule("ServiceDegraded", "warning", ("service",), (EventKind.SERVICE_DEGRADED,), (*_WELL, *_DOWN)),
    Rule(
        "NodeLost", "warning", ("node",), (EventKind.NODE_LOST, EventKind.NODE_FENCED),
        (EventKind.NODE_RETURNED,),
    ),
    Rule("FencingBroken", "warning", ("node",), (EventKind.FENCING_BROKEN,), (EventKind.FENCING_RECOVERED,)),
    # A node that is fenced forgets that it has reported its loss of quorum. Only its return is reported.
    Rule(
        "QuorumLost", "critical", (), (EventKind.QUORUM_LOST,),
        (EventKind.QUORUM_REGAINED, EventKind.NODE_RETURNED),
    ),
    Rule(
        "StoreFull", "critical", (), (EventKind.STORE_FULL,),
        (EventKind.STORE_NEARLY_FULL, EventKind.STORE_RECOVERED),
    ),
    Rule("StoreNearlyFull", "warning", (), (EventKind.STORE_NEARLY_FULL,), (EventKind.STORE_RECOVERED,)),
    Rule("QueueNearlyFull", "warning", (), (EventKind.QUEUE_NEARLY_FULL,), (EventKind.QUEUE_RECOVERED,)),
    Rule(
        "DiskNearlyFull", "warning", ("node",), (EventKind.DISK_NEARLY_FULL,),
        (EventKind.DISK_SLOW, EventKind.DISK_RECOVERED),
    ),
    Rule("DiskSlow", "warning", ("node",), (EventKind.DISK_SLOW,), (EventKind.DISK_RECOVERED,)),
    Rule(
        "CertificateExpired", "critical", ("node",), (EventKind.CERTIFICATE_EXPIRED,),
        (EventKind.CERTIFICATE_EXPIRING, EventKind.CERTIFICATE_RENEWED),
    ),
    Rule(
        "CertificateExpiring", "warning", ("node",), (EventKind.CERTIFICATE_EXPIRING,),
        (EventKind.CERTIFICATE_RENEWED,),
    ),
    Rule("ServiceMoved", "info", ("service", "node"), (EventKind.SERVICE_MOVED,)),
    Rule("NodeLeft", "info", ("node",), (EventKind.NODE_LEFT,)),
    Rule("Test", "info", ("node",), (EventKind.TEST,)),
)  # fmt: skip


def alerts_for(event: Event, cluster: str, selected: tuple[EventKind, ...]) -> list[dict[str, object]]:
    """Return what an event fires and resolves. `selected` limits what fires, but never what is resolved."""
    found: list[dict[str, object]] = []
    now, wanted = event.time // 10**9, {*(selected or EventKind), EventKind.TEST}
    for rule in RULES:
        if event.kind in rule.fired_by and event.kind in wanted:
            times = {"startsAt": now, "endsAt": now + OPEN_TIME} if rule.resolved_by else {}
        elif event.kind in rule.resolved_by and wanted.intersection(rule.fired_by):
            times = dict.fromkeys(("startsAt", "endsAt"), now - CLOCK_SKEW_MAX)
        else:
            continue
        labels = {"alertname": f"Aisexec{rule.name}", "severity": rule.severity, "cluster": cluster}
        labels["source"] = "aisexec"  # Prometheus may fire an alert of the same name
        labels |= {name: getattr(event, name) for name in rule.labels}
        alert = {"labels": labels, "annotations": {"summary": event.text, "event": event.kind.value}}
        found.append({**alert, **{name: _timestamp(seconds) for name, seconds in times.items()}})
    return found


def _timestamp(seconds: int) -> str:
    """Format a time since 1970 as in RFC 3339. Services must not import datetime, which has a clock."""
    day, second = divmod(max(0, seconds), 86_400)
    year, month = 1970, 1
    while day >= (length := _days_in(year, month)):
        day -= length
        year, month = year + month // 12, month % 12 + 1
    return f"{year}-{month:02}-{day + 1:02}T{second // 3600:02}:{second // 60 % 60:02}:{second % 60:02}Z"


def _days_in(year: int, month: int) -> int:
    is_leap = year % 4 == 0 and (year % 100 != 0 or year % 400 == 0)
    return (31, 28 + is_leap, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31)[month - 1]
