"""Everybody comes to speak: a member when it has the token, a program beside those that say much."""

from __future__ import annotations

from typing import Final

from aisexec.sim.checkers.index import name
from aisexec.sim.cluster.history import History, PutBehind, TokenInVain, Violation
from aisexec_ipc.limits import REQUESTS_PER_TURN

PROPERTY = "fairness"

IN_VAIN_MAX: Final = 4
"""Visits of the token in which a member says nothing though it could: others fill the window sometimes."""

TURNS_MAX: Final = 4
"""So often each other program of a node may have its whole turn before one that waits."""


def check(history: History) -> None:
    """What took long is written down."""
    for record in history.records:
        if isinstance(record, TokenInVain) and record.visits > IN_VAIN_MAX:
            text = f"{name(record.life)} could not say what waits in {record.visits} visits of the token"
            raise Violation(PROPERTY, text, (record,))
        if isinstance(record, PutBehind) and record.others > TURNS_MAX * REQUESTS_PER_TURN * record.programs:
            text = f"program {record.pid} on {name(record.life)} waited for {record.others} of others"
            raise Violation(PROPERTY, text, (record,))
