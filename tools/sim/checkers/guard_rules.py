"""Reports the breaches of the guard's rules, which aisexec_tools.sim.guard.rules finds during the run."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.cluster.programs import BREACH
from aisexec_tools.sim.guard.rules import RULES


@dataclass(frozen=True)
class RuleChecker:
    """The checker of one rule, which is also the name of its property."""

    rule: str

    def __call__(self, history: History) -> None:
        for record in history.records:
            if type(record) is Notified and record.event == BREACH and record.content[0] == self.rule:
                raise Violation(self.rule, f"on node {record.incarnation[0]}, {record.content[1]}", (record,))


CHECKERS: Final = tuple(map(RuleChecker, RULES))
