"""Checks that no two actions of one OCF resource run at the same time."""

from __future__ import annotations

from aisexec_tools.sim.cluster.agents import ACTED
from aisexec_tools.sim.cluster.history import History, Incarnation, Notified, Violation
from aisexec_tools.sim.cluster.programs import MOMENT, REACTION

PROPERTY = "agent actions"


def check(history: History) -> None:
    """Check that each action began after the previous one had finished. Every action takes REACTION."""
    latest: dict[tuple[Incarnation, str], Notified] = {}
    for record in history.records:
        if isinstance(record, Notified) and record.event == ACTED:
            if record.content[0].startswith("metadata="):  # a query of an agent, which names no resource
                continue
            key = record.incarnation, record.content[0]
            if key in latest and record.at - REACTION < latest[key].at - MOMENT:
                text = f"two actions of {record.content[0]} run at once on node {record.incarnation[0]}"
                raise Violation(PROPERTY, text, (latest[key], record))
            latest[key] = record
