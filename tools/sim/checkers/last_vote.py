"""Check that a node whose shutdown takes quorum away leaves only after the members' services have stopped.

The check uses what the members' guards really run, and not what the table or the leaving node says.

It judges a shutdown from an intact ring, unless the simulator has cut its wait short. It exempts a service
whose stop has failed, and the nodes that are mismatched or in maintenance. A quorum device's vote counts only
if a remaining node's device casts it.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, Snapshot, Violation
from aisexec_tools.sim.cluster.shutdowns import SHUTDOWNS, TookQuorum

PROPERTY = "last vote"


def check(history: History) -> None:
    if history.corrupted:
        return
    for record in history.records:
        if isinstance(record, Snapshot) and record.service == SHUTDOWNS:
            match record.content:
                case TookQuorum(running) if running:
                    text = f"took quorum away with its shutdown, while these ran: {', '.join(running)}"
                    raise Violation(PROPERTY, f"{name(record.incarnation)} {text}", (record,))
