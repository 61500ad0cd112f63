"""Checks that an operator who follows the status forces the promotion of the replica that lacks the least.

Only the rows that a primary has acknowledged count, and a forced promotion keeps only those that are applied.
"""

from __future__ import annotations

from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.operations.logbook import Forced

PROPERTY = "least loss"


def check(history: History) -> None:
    """Compare each replica that the operator has chosen with the other candidates."""
    for choice in (entry for entry in history.logbook if isinstance(entry, Forced)):
        lost = choice.lacking.get(choice.nodeid, 0)
        for nodeid, count in choice.lacking.items():
            if count < lost:
                text = (
                    f"the advised promotion of node {choice.nodeid} at {choice.at:.3f} gives up {lost}"
                    f" acknowledged rows, and that of node {nodeid} only {count}"
                )
                raise Violation(PROPERTY, text)
