"""Convert Pacemaker's alerts to `alert` blocks."""

from __future__ import annotations

import shlex
from typing import Final

from aisexec_tools.importing.accounting import Element
from aisexec_tools.importing.translation import values
from aisexec_tools.importing.translation.cluster import Cluster
from aisexec_tools.importing.translation.settings import Settings, claim, refuse_all

EVENTS: Final = {
    "select_nodes": "node_lost node_left node_returned",
    "select_fencing": "node_fenced",
    "select_resources": "service",
}
"""The events that each selector stands for. An alert without a selection gets all of these."""

USER: Final = "hacluster"
"""The user as which Pacemaker runs alert agents."""


def add_alerts(cluster: Cluster) -> None:
    """Add a block for each alert, or for each of its recipients if they have settings of their own."""
    for alert in cluster.children("alerts", "alert"):
        claim(alert, "id", "path")
        alert.differ(
            f"it reports changes of services and not each operation; keep the user {USER} on all nodes"
        )
        recipients = list(alert.all("recipient"))
        if any(one.children for one in recipients):
            for number, recipient in enumerate(recipients, start=1):
                _add(cluster, alert, f"{alert.get('id')}-{number}", [recipient])
        else:
            _add(cluster, alert, alert.get("id"), recipients)


def _add(cluster: Cluster, alert: Element, name: str, recipients: list[Element]) -> None:
    holders = (*recipients, alert)
    meta = sum((cluster.sets.read(one, "meta_attributes") for one in holders), Settings())
    variables = sum((cluster.sets.read(one, "instance_attributes") for one in holders), Settings())
    block = cluster.draft.add("alert", name, alert)
    block.inputs = [alert, *cluster.sets.referenced(alert)]
    block.lines = [("run", shlex.quote(alert.get("path"))), ("user", USER), ("events", _events(alert))]
    if not meta.flag("enabled", otherwise=True):
        meta.refuse("enabled", "an alert cannot be disabled")
    if timeout := meta.parsed("timeout", values.milliseconds, 0):
        block.lines.append(("timeout", values.duration(timeout)))
    if "timestamp-format" in meta:
        block.lines.append(("timestamp_format", _quoted(meta.take("timestamp-format"))))
    for recipient in recipients:
        claim(recipient, "value")
        block.lines.append(("recipient", _quoted(recipient.get("value"))))
    block.lines += [("environment", word) for word in values.assignments(variables.assignable(variables))]


def _events(alert: Element) -> str:
    chosen = []
    for selection in alert.all("select"):
        claim(selection)
        for one in selection.all(*EVENTS):
            claim(one)
            chosen.append(EVENTS[one.tag])
        for one in selection.all("select_attributes"):
            refuse_all(one, "aisexec sends no alerts for node attributes")
    return " ".join(chosen or EVENTS.values())


def _quoted(text: str) -> str:
    """Quote a value from which the daemon strips one pair of quotes."""
    if shlex.quote(text) == text:
        return text
    return f"'{text}'" if '"' in text else f'"{text}"'
