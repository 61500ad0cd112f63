"""Checks that with `two_node` and no takeover, a client keeps its lock when the other node is lost."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.cluster.history import Ended, History, Violation

PROPERTY = "lock keeps"


def check(history: History) -> None:
    """Check only nodes that run to the end, because a clean shutdown, even an unfinished one, revokes locks.
    """
    votes = history.votes
    if history.corrupted or votes is None or not (votes.provider and votes.two_node) or votes.takeover:
        return
    ended = {one.incarnation for one in history.records if isinstance(one, Ended)}
    for program in programs(history, "lck"):
        for heard in program.events:
            if heard.event == "lost" and program.incarnation not in ended:
                text = f"{program} loses a lock that no other node may take over"
                raise Violation(PROPERTY, text, (heard,))
