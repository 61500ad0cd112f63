"""Checks that the cluster stops nothing that one server would keep running.

No step may be stopped, demoted or killed, no lock may be lost, and no node may be fenced, as long as the plan
has only disturbances that the manual says a service survives. `survivable.py` lists those.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.short_outages import LOSSES, is_loss
from aisexec_tools.sim.checkers.survivable import survivable
from aisexec_tools.sim.cluster.history import History, Notified, Violation

PROPERTY = "needless stops"


def check(history: History) -> None:
    """Check a plan that writes its own amf.conf, up to its first step that may cost a service."""
    if not history.edits.editions:
        return
    disturbances, until = survivable(history)
    for record in history.records:
        if not (isinstance(record, Notified) and is_loss(record) and record.at < until):
            continue
        begun = [one for one in disturbances if one.begin <= record.at]
        if begun and not any(one.excuses(record) for one in begun):
            what = " ".join((LOSSES[record.event], *map(str, record.content[:1])))
            text = f"{name(record.incarnation)} {what} at {record.at:.3f}, needlessly after {begun[-1]}"
            raise Violation(PROPERTY, text, (record,))
