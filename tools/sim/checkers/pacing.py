"""Check that no member stalls the ring by holding the token for long.

No member holds the token for more than HOLD_MAX to wait for its clients. The daemon may hold it longer
for a reader with a backlog of more than 40 MB, but this checker makes no exception for that.
"""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, TokenHeld, Violation

PROPERTY = "pacing"

HOLD_MAX: Final = 0.015
"""The longest time, in seconds, that a member may hold the token while it waits for clients."""


def check(history: History) -> None:
    for record in history.records:
        if isinstance(record, TokenHeld) and record.seconds - _paused_seconds(history, record) > HOLD_MAX:
            raise Violation(
                PROPERTY,
                f"{name(record.incarnation)} held the token for {record.seconds * 1000:.1f} ms until"
                f" {record.at:.6f}, waiting for its programs",
                (record,),
            )


def _paused_seconds(history: History, record: TokenHeld) -> float:
    """Return the seconds of this token visit during which the node was paused."""
    begin = record.at - record.seconds
    own = ((since, until) for since, until, nodeid in history.pauses if nodeid == record.incarnation[0])
    return sum(max(0.0, min(until, record.at) - max(since, begin)) for since, until in own)
