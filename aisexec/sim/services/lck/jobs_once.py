"""A job that is in the crontabs of all nodes is done by one of them, however their clocks differ."""

from __future__ import annotations

from aisexec.sim.checkers.calls import programs
from aisexec.sim.checkers.index import index, name
from aisexec.sim.cluster.history import Heard, History, Violation

PROPERTY = "jobs once"


def check(history: History) -> None:
    """Within one ring: what says that it is done is in memory, and may go with nodes that are lost."""
    if history.corrupted or not history.one_holder:
        return
    done: dict[tuple[int, object], Heard] = {}
    for program in programs(history, "lck"):
        for record in (one for one in program.heard if one.event == "job"):
            passages = index(history).passages[record.life]
            ring = next(one.ring for one in reversed(passages) if one.at <= record.at)
            other = done.setdefault((record.content[0], ring), record)
            if other is not record:
                text = f"{name(record.life)} and {name(other.life)} do the same job in one ring"
                raise Violation(PROPERTY, text, (other, record))
