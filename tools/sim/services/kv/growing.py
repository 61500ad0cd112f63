"""Checker: the revision and the term never go back, and the cluster id never changes."""

from __future__ import annotations

from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.services.kv.calls import Highest, Observed, violation
from aisexec_tools.sim.services.kv.recorded import observed

PROPERTY = "store numbers"


def check(history: History) -> None:
    judge(observed(history))


def judge(seen: Observed) -> None:
    """Raise Violation if a call gets a lower number than one that had ended before it began."""
    served = seen.served
    for call in served:
        if call.header.cluster != served[0].header.cluster:
            raise violation(PROPERTY, f"{served[0]} and {call} get different cluster ids", served[0], call)
    for name in ("revision", "term"):
        known = Highest((call.ended, getattr(call.header, name), call) for call in served)
        for call in served:
            earlier, own = known.before(call.began), getattr(call.header, name)
            if earlier is not None and own < earlier[0]:
                text = f"{call} gets the {name} {own}, after {earlier[1]} got {earlier[0]}"
                raise violation(PROPERTY, text, earlier[1], call)
