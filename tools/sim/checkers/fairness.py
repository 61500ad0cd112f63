"""Check that no member is starved by other members, and no client by busy clients on its node.

A member with queued messages sends in at least one of five token visits. A client waits for at most four full
turns of each other client on its node.
"""

from __future__ import annotations

from typing import Final

from aisexec_ipc.limits import REQUESTS_PER_TURN
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, RequestDelayed, SendStarved, Violation

PROPERTY = "fairness"

STARVED_VISITS_MAX: Final = 4
"""Consecutive token visits in which a member may fail to send, because others have filled the window."""

TURNS_MAX: Final = 4
"""Full turns that each other client of a node may take while one client waits."""


def check(history: History) -> None:
    for record in history.records:
        if isinstance(record, SendStarved) and record.visits > STARVED_VISITS_MAX:
            text = f"{name(record.incarnation)} could not send anything in {record.visits} token visits"
            raise Violation(PROPERTY, text, (record,))
        if (
            isinstance(record, RequestDelayed)
            and record.others > TURNS_MAX * REQUESTS_PER_TURN * record.programs
        ):
            text = (
                f"program {record.pid} on {name(record.incarnation)} waited behind {record.others} other"
                " requests"
            )
            raise Violation(PROPERTY, text, (record,))
