"""Checks that a cron job scheduled on all nodes runs on only one, even if their clocks differ."""

from __future__ import annotations

from aisexec.sim.checkers.calls import programs
from aisexec.sim.checkers.index import index, name
from aisexec.sim.cluster.history import Heard, History, Violation

PROPERTY = "jobs once"


def check(history: History) -> None:
    """Compare runs within one ring only: the record of a run is in memory and can be lost with its nodes."""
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
