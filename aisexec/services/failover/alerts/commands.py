"""Builds the notifications for alerts and hooks. An event reaches a command only as data.

`aisctl alert test` uses this module too, so that it tests what the daemon does.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from aisexec.config.types.cluster import Alert, EventKind, Hook, LocalState, WebhookFormat
from aisexec.config.types.stop_cause import StopCause
from aisexec.services.base.programs import Command, Ran, describe_failure
from aisexec.services.failover.alerts.alertmanager import alerts_for
from aisexec.services.failover.alerts.chat import chat_request
from aisexec.services.failover.alerts.messages import Event
from aisexec_guard.protocol import NOT_SHOWN, NOTIFIER, RETRY_AFTER_MAX, SECRET_MIN, Notification
from aisexec_ipc.structure import NamedTuple

PACEMAKER_VERSION: Final = "2.1.0"
"""The release whose interface for alert agents is provided."""

_SIGALRM: Final = 14
"""The signal by which the notifier ends a request that outlasts its timeout."""

_OPERATIONS: Final = {
    EventKind.SERVICE_MOVED: ("start", 0),
    EventKind.SERVICE_STARTED: ("start", 0),
    EventKind.SERVICE_RECOVERED: ("start", 0),
    EventKind.SERVICE_STOPPED: ("stop", 0),
    EventKind.SERVICE_DEGRADED: ("monitor", 190),
    EventKind.SERVICE_FAILED: ("monitor", 1),
    EventKind.SERVICE_UNKNOWN: ("monitor", 1),
    EventKind.FENCING_BROKEN: ("monitor", 1),
    EventKind.FENCING_RECOVERED: ("start", 0),
    EventKind.STORE_NEARLY_FULL: ("monitor", 190),
    EventKind.STORE_FULL: ("monitor", 1),
    EventKind.STORE_RECOVERED: ("start", 0),
    EventKind.QUEUE_NEARLY_FULL: ("monitor", 190),
    EventKind.QUEUE_RECOVERED: ("start", 0),
    EventKind.DISK_NEARLY_FULL: ("monitor", 190),
    EventKind.DISK_SLOW: ("monitor", 190),
    EventKind.DISK_RECOVERED: ("start", 0),
    EventKind.CERTIFICATE_EXPIRING: ("monitor", 190),
    EventKind.CERTIFICATE_EXPIRED: ("monitor", 1),
    EventKind.CERTIFICATE_RENEWED: ("start", 0),
    EventKind.TEST: ("start", 0),
}
"""The operation and the OCF exit status by which a Pacemaker agent is told of an event of a resource."""

_KEEPALIVED_STATES: Final = {
    LocalState.ACTIVE: "MASTER",
    LocalState.STANDBY: "BACKUP",
    LocalState.FAILED: "FAULT",
    LocalState.STOPPED: "STOP",
}


class Destination(NamedTuple):
    """A webhook, or a command with at most one of its recipients."""

    alert: Alert
    recipient: str

    @property
    def time_limit(self) -> float:
        """The seconds after which a delivery is killed."""
        return self.alert.timeout + (RETRY_AFTER_MAX if self.alert.url else 0.0)

    def wants(self, event: Event, *, is_news: bool) -> bool:
        """Return True if an event is to be delivered here."""
        if self.alert.format is WebhookFormat.ALERTMANAGER:
            return bool(alerts_for(event, "", self.alert.events))
        return is_news and (not self.alert.events or event.kind in self.alert.events)


class Origin(NamedTuple):
    """The node that runs a notification."""

    cluster: str
    node: str
    env: Mapping[str, str]
    """The variables with which agents find Pacemaker's commands."""


def destinations_of(alerts: Iterable[Alert]) -> dict[str, Destination]:
    """Return the destinations by a name that may be logged, such as `mail` or `mail/2`."""
    return {
        alert.name + (f"/{number}" if number > 1 else ""): Destination(alert, recipient)
        for alert in alerts
        for number, recipient in enumerate(alert.recipients or ("",), start=1)
    }


def alert_command(destination: Destination, event: Event, origin: Origin, sequence: int) -> Command:
    """Return the command that delivers an event. `sequence` counts the deliveries of this node."""
    import json  # imported late, because most nodes have no alerts

    alert = destination.alert
    fields = {
        "id": event.id,
        "event": event.kind.value,
        "time": event.time // 10**9,
        "cluster": origin.cluster,
        "service": event.service,
        "node": event.node,
        "sender": origin.node,
        "text": event.text,
    }
    env = {**origin.env, **dict(alert.env)}
    env |= {f"AISEXEC_{name.upper()}": str(value) for name, value in fields.items()}
    crm = {"recipient": destination.recipient, "node_sequence": sequence, **_pacemaker_variables(event)}
    env |= {f"CRM_alert_{name}": str(value) for name, value in crm.items()}
    headers: dict[str, str] = {}
    if alert.format is WebhookFormat.EVENT:
        body = json.dumps(fields) + "\n"
    elif alert.format is WebhookFormat.ALERTMANAGER:
        body = json.dumps(alerts_for(event, origin.cluster, alert.events))
    else:
        line = printable(f"{origin.cluster}: {event.text}" if origin.cluster else event.text)
        body, headers = chat_request(alert.format, event.kind, line)
    headers |= {"Idempotency-Key": event.id, **dict(alert.headers)}
    return _command(
        Notification(
            list(alert.argv), env, alert.user, alert.timeout, body, alert.url, headers, event.time,
            alert.timestamp_format,
        )
    )  # fmt: skip


def _pacemaker_variables(event: Event) -> dict[str, object]:
    seconds, nanoseconds = divmod(event.time, 10**9)
    found: dict[str, object] = {
        "version": PACEMAKER_VERSION,
        "timestamp_epoch": seconds,
        "timestamp_usec": f"{nanoseconds // 1000:06}",
        "node": event.node,
        "nodeid": event.nodeid,
        "desc": event.text,
    }
    if event.kind in _OPERATIONS:
        task, status = _OPERATIONS[event.kind]
        operation = {"task": task, "interval": 0, "rc": status, "target_rc": 0, "status": 0, "exec_time": 0}
        return found | {"kind": "resource", "rsc": event.service or event.kind.topic} | operation
    if event.kind is EventKind.NODE_FENCED:
        return found | {"kind": "fencing", "task": "st_notify_fence", "rc": 0}
    if event.kind.topic == "node":
        return found | {"kind": "node", "desc": "member" if event.kind is EventKind.NODE_RETURNED else "lost"}
    # Pacemaker has no alert for quorum, and its agents print nothing useful for an unknown kind.
    value = "lost" if event.kind is EventKind.QUORUM_LOST else "regained"
    return found | {"kind": "attribute", "attribute_name": "quorum", "attribute_value": value}


def hook_command(
    hook: Hook, service: str, state: LocalState, cause: StopCause | None, priority: int, origin: Origin
) -> Command:
    """Return the command that runs a hook. `on_change` gets the arguments of keepalived's `notify`."""
    arguments = ["INSTANCE", service, _KEEPALIVED_STATES[state], str(priority)] if hook.state is None else []
    env = {
        "AISEXEC_CLUSTER": origin.cluster,
        "AISEXEC_SERVICE": service,
        "AISEXEC_NODE": origin.node,
        "AISEXEC_STATE": state.value,
        "AISEXEC_STOP_CAUSE": cause.value if cause else "",
    }
    return _command(Notification([*hook.argv, *arguments], env, hook.user, hook.timeout))


def _command(notification: Notification) -> Command:
    import json

    return Command((NOTIFIER,), {}, keeps=False, leased=False, input=json.dumps(notification._asdict()))


def problem_of(result: Ran, destination: Destination | None = None) -> str:
    """Return how a notification has failed, without the secrets of its destination, or "" on success."""
    if not (result.status or result.timed_out):
        return ""
    output = result.output
    if destination is not None and destination.alert.url and result.status == -_SIGALRM:
        result = result._replace(timed_out=True)
    if destination is not None and destination.alert.url and not result.timed_out and result.status == 1:
        return printable(output.rpartition("\n")[2])  # the notifier's own words
    if destination is not None:
        alert = destination.alert
        secrets = (destination.recipient, *alert.argv[1:], *(value for _, value in alert.env))
        for secret in sorted(secrets, key=len, reverse=True):
            output = output.replace(secret, NOT_SHOWN) if len(secret) >= SECRET_MIN else output
    return printable(describe_failure(result._replace(output=output)))


def printable(text: str) -> str:
    """Return a text as one line without control characters, which could forge mail headers or log lines."""
    return text if text.isprintable() else "".join(one if one.isprintable() else " " for one in text)
