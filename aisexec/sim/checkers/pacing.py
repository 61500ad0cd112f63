"""No member keeps the token for long, whatever it waits for: everybody else waits for the token."""

from __future__ import annotations

from typing import Final

from aisexec.sim.checkers.index import name
from aisexec.sim.cluster.history import History, TokenKept, Violation

PROPERTY = "pacing"

KEPT_MAX: Final = 0.015
"""Seconds of one visit: programs that read slowly are waited for longest, and others may be waited for, too
(docs/internals/speed.md)."""


def check(history: History) -> None:
    """Visit by visit."""
    for record in history.records:
        if isinstance(record, TokenKept) and record.seconds - _stood_still(history, record) > KEPT_MAX:
            raise Violation(
                PROPERTY,
                f"{name(record.life)} has kept the token for {record.seconds * 1000:.1f} ms until"
                f" {record.at:.6f}, waiting for its programs",
                (record,),
            )


def _stood_still(history: History, record: TokenKept) -> float:
    """Seconds of that visit in which the node did not run."""
    begin = record.at - record.seconds
    own = ((since, until) for since, until, nodeid in history.stood_still if nodeid == record.life[0])
    return sum(max(0.0, min(until, record.at) - max(since, begin)) for since, until in own)
