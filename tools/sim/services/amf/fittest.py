"""Checks that no service is left on a node whose link or node check has failed while a fit node is idle.

A service with a leader check must run on a leader and nowhere else, although its takeover check fails.
"""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.standing import must_have_taken_over
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.services.amf.cluster import EDITED, EDITIONS, LED, USED, USER
from aisexec_tools.sim.services.amf.snapshot import AmfSnapshot

PROPERTY = "failover fitness"


def check(history: History) -> None:
    """Compare the injected faults with what the guards run at the end. Any other obstacle is an excuse."""
    if history.corrupted or history.settled_at is None:
        return
    unfit: set[tuple[str, int]] = set()
    running: dict[tuple[str, int], Notified] = {}
    for record in history.records:
        if (
            not isinstance(record, Notified)
            or record.pid
            or record.event not in ("unfit", "fit", "runs", "ended")
        ):
            continue
        key = record.content[0].rpartition("=")[2], record.incarnation[0]
        if record.event in ("unfit", "fit"):
            (unfit.add if record.event == "unfit" else unfit.discard)(key)
        elif record.content[0].startswith("safComp=program,"):
            running.pop(key, None)
            running |= {key: record} if record.event == "runs" else {}
    tables = [record.content for record in snapshots_of(history, "amf", "rest")]
    is_due = must_have_taken_over(history, history.ended_at)
    for service, nodeid in sorted(unfit & running.keys()):
        fit = {nodeid for table in tables for nodeid in table.present if (service, nodeid) not in unfit}
        involved = (service, USER) if service == USED else (service,)
        is_free = all(
            table.digest and table.follows_fitness and table.active.get(service) and not table.settings
            and (is_due or (table.may_assign and not table.is_gathering))
            and not any(table.failed[other] for other in involved)
            for table in tables
        )  # fmt: skip
        if fit and is_free:
            text = f"{service!r} runs on the unfit node {nodeid} at the end, although node {min(fit)} is fit"
            raise Violation(PROPERTY, text, (running[service, nodeid],))
    if tables and all(_is_free_to_follow(table) for table in tables):
        service, members = EDITED[0], {nodeid for table in tables for nodeid in table.present}
        leaders = {nodeid for nodeid in members if (service, nodeid) not in unfit}
        hosts = {nodeid for nodeid in members if (service, nodeid) in running}
        if hosts - leaders or (leaders and not hosts):
            text = f"{service!r} runs on {sorted(hosts)} at the end, but the leaders are {sorted(leaders)}"
            raise Violation(PROPERTY, text, tuple(running[service, nodeid] for nodeid in sorted(hosts)))


def _is_free_to_follow(table: AmfSnapshot) -> bool:
    """Return True if a node has the edition LED, and only the checks decide where its extra service runs."""
    may_act = table.follows_fitness and table.may_assign and not (table.is_gathering or table.settings)
    return may_act and table.digest == 1 + EDITIONS.index(LED) and not table.failed[EDITED[0]]
