"""Checks that a store or a queue at 80 % of a limit is in the status, and that its notice does not flap."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, Incarnation, Violation
from aisexec_tools.sim.cluster.notice_sample import NOTICES

PROPERTY = "timely notices"

HIGH, LOW = 0.80, 0.75
HOLD: Final = 10
"""The figures of the manual: a notice ends after HOLD checks in a row below the share LOW."""


def check(history: History) -> None:
    """Follow each daemon's notices through its checks."""
    holds: dict[tuple[Incarnation, str], int] = defaultdict(int)
    """The good checks that each notice has yet to outlast."""
    for record in snapshots_of(history, NOTICES, "sample"):
        for what, share, is_raised, is_shown in record.content:
            key = record.incarnation, what
            if share >= HIGH or (holds[key] and share >= LOW):
                holds[key] = HOLD
            elif holds[key]:
                holds[key] -= 1
            if holds[key] and not (is_raised and is_shown):
                problem = "has no notice" if share >= HIGH else "has cleared its notice too early"
            elif is_raised and not holds[key]:
                problem = "has a notice without a cause"
            else:
                continue
            text = f"{name(record.incarnation)} {problem}: the {what} is at {share:.0%} of a limit"
            raise Violation(PROPERTY, text, (record,))
