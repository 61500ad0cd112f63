"""Checks that the cluster stops nothing that one server would keep running.

No step may be stopped, demoted or killed, no lock may be lost, and no node may be fenced, as long as the plan
has only disturbances that the manual says a service survives. `survivable.py` lists those.

A replicated database must not wait for a promotion while its last primary runs with all rows, and the cluster
can know that. No fault of a replica or of a query may end a primary.

A run is judged up to the first step that is not in that list, or that begins within 2.5 s of another. A
shrunk plan therefore stays valid, and plans of the profile `edits` are judged too. The promotion is due
within 30 seconds.
"""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.short_outages import LOSSES, is_loss
from aisexec_tools.sim.checkers.survivable import survivable
from aisexec_tools.sim.cluster.data_witness import NOT_PROMOTED
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.operations.logbook import Recovery

PROPERTY = "needless stops"

PLAIN_VERBS: Final = frozenset(
    {"database", "move", "standby", "unplug", "leave", "start", "boot", "restart", "crash", "cable"}
    | {"use", "kv.put", "lck.open", "lck.hold", "voter", "pause", "partition", "destroy"}
)
"""The steps that leave a node's record intact, and that give the cluster no other reason to wait."""

FATAL_FAULTS: Final = ("kill", "torn", "respawn")


def check(history: History) -> None:
    """Check a plan with edits or with an operator."""
    if history.edits.editions:
        _check_survivals(history)
    elif history.logbook:
        _check_databases(history)


def _check_survivals(history: History) -> None:
    """Check a plan that writes its own amf.conf, up to its first step that may cost a service."""
    disturbances, until = survivable(history)
    for record in history.records:
        if not (isinstance(record, Notified) and is_loss(record) and record.at < until):
            continue
        begun = [one for one in disturbances if one.begin <= record.at]
        if begun and not any(one.excuses(record) for one in begun):
            what = " ".join((LOSSES[record.event], *map(str, record.content[:1])))
            text = f"{name(record.incarnation)} {what} at {record.at:.3f}, needlessly after {begun[-1]}"
            raise Violation(PROPERTY, text, (record,))


def _check_databases(history: History) -> None:
    """Check the waits and the demotions of MariaDB and Redis in a plan with an operator."""
    steps = [step for step in history.steps if step[1] != "release"]
    unusual_at = min((at for at, verb, _ in steps if verb not in PLAIN_VERBS), default=inf)
    causes = [at for at, verb, fault in steps if verb != "database" or fault[1] in FATAL_FAULTS]
    causes += [entry.until for entry in history.logbook if isinstance(entry, Recovery)]
    calm_until = min(causes, default=inf) if any(verb == "database" for _, verb, _ in steps) else 0.0
    for record in history.records:
        if not isinstance(record, Notified) or record.pid:
            continue
        here = name(record.incarnation)
        if record.event == NOT_PROMOTED and record.at < unusual_at:
            text = f"{here} has all rows, and has needlessly waited for a promotion"
            raise Violation(PROPERTY, f"{text} from {record.content[1]:.3f} to {record.at:.3f}", (record,))
        if record.event == "demoted" and record.at < calm_until:
            text = f"{here} is demoted at {record.at:.3f}, although only replication or a query has a fault"
            raise Violation(PROPERTY, text, (record,))
