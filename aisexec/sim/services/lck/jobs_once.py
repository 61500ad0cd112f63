"""Checks that a cron job scheduled on all nodes runs on only one, even if their clocks differ."""

from __future__ import annotations

from aisexec.sim.checkers.calls import programs
from aisexec.sim.checkers.index import index, name
from aisexec.sim.cluster.history import History, Notified, Violation

PROPERTY = "jobs once"


def check(history: History) -> None:
    """Compare runs within one ring only: the record of a run is in memory and can be lost with its nodes."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    done: dict[tuple[int, object], Notified] = {}
    for program in programs(history, "lck"):
        for record in (one for one in program.events if one.event == "job"):
            tenures = index(history).tenures[record.incarnation]
            ring = next(one.ring for one in reversed(tenures) if one.at <= record.at)
            other = done.setdefault((record.content[0], ring), record)
            if other is not record:
                text = f"{name(record.incarnation)} and {name(other.incarnation)} do the same job in one ring"
                raise Violation(PROPERTY, text, (other, record))
