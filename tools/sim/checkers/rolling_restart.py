"""Check that a clean stop takes no data from a node that catches up, and that a restart is not fenced early.

The first check uses what the other members really have, and not what the stopping node knows about them.
"""

from __future__ import annotations

from aisexec.exit_limits import TRANSFER_TIMEOUT
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, Incarnation, Regular, Snapshot, Violation
from aisexec_tools.sim.cluster.shutdowns import SHUTDOWNS, Announced, Exited, Targeted

PROPERTY = "rolling restart"


def check(history: History) -> None:
    if history.corrupted:
        return
    announced: dict[tuple[Incarnation, int], Snapshot] = {}
    for record in history.records:
        if isinstance(record, Regular):
            for nodeid in record.joined:
                announced.pop((record.incarnation, nodeid), None)
        elif isinstance(record, Snapshot) and record.service == SHUTDOWNS:
            match record.content:
                case Exited(only_copies, waited) if only_copies and waited < TRANSFER_TIMEOUT:
                    text = f"stopped after {waited:.2f} s with the only copy of: {', '.join(only_copies)}"
                    raise Violation(PROPERTY, f"{name(record.incarnation)} {text}", (record,))
                case Announced(nodeid):
                    announced[record.incarnation, nodeid] = record
                case Targeted(nodeid):
                    earlier = announced.get((record.incarnation, nodeid))
                    if earlier is not None and record.at < earlier.at + earlier.content.lease:
                        text = f"fences node {nodeid} within a lease of its announced restart"
                        raise Violation(PROPERTY, f"{name(record.incarnation)} {text}", (earlier, record))
