"""Checks that no service is left on a node whose link or node check has failed while a fit node is idle."""

from __future__ import annotations

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.standing import must_have_taken_over
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.services.amf.cluster import USED, USER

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
        fit = {one for table in tables for one in table.present if (service, one) not in unfit}
        involved = (service, USER) if service == USED else (service,)
        is_free = all(
            table.digest and table.follows_fitness and table.active.get(service) and not table.settings
            and (is_due or (table.may_assign and not table.is_gathering))
            and not any(table.failed[one] for one in involved)
            for table in tables
        )  # fmt: skip
        if fit and is_free:
            text = f"{service!r} runs on the unfit node {nodeid} at the end, although node {min(fit)} is fit"
            raise Violation(PROPERTY, text, (running[service, nodeid],))
