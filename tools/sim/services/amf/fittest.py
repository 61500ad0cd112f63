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

FOLLOWER = EDITED[0]
"""The service that has a leader check in the edition LED. A node that does not lead is unfit for it."""

PROGRAM = "safComp=program,"
"""The prefix of the component that is a service's program."""

Place = tuple[str, int]
"""A service's name and a node id."""


def check(history: History) -> None:
    """Compare the injected faults with what the guards run at the end. Any other obstacle is an excuse."""
    if history.corrupted or history.settled_at is None:
        return
    unfit, running = _final_state(history)
    tables = [record.content for record in snapshots_of(history, "amf", "rest")]
    members = {nodeid for table in tables for nodeid in table.present}
    is_due = must_have_taken_over(history, history.ended_at)

    def fit_nodes(service: str) -> set[int]:
        return {nodeid for nodeid in members if (service, nodeid) not in unfit}

    for service, nodeid in sorted(unfit & running.keys()):
        fit = fit_nodes(service)
        if fit and all(_is_free_to_move(table, service, is_takeover_due=is_due) for table in tables):
            text = f"{service!r} runs on the unfit node {nodeid} at the end, although node {min(fit)} is fit"
            raise Violation(PROPERTY, text, (running[service, nodeid],))

    if all(map(_is_free_to_follow, tables)):
        leaders = fit_nodes(FOLLOWER)
        hosts = {nodeid for nodeid in members if (FOLLOWER, nodeid) in running}
        if hosts - leaders or (leaders and not hosts):
            text = f"{FOLLOWER!r} runs on {sorted(hosts)} at the end, but the leaders are {sorted(leaders)}"
            raise Violation(PROPERTY, text, tuple(running[FOLLOWER, nodeid] for nodeid in sorted(hosts)))


def _final_state(history: History) -> tuple[set[Place], dict[Place, Notified]]:
    """Return where a check fails at the end, and the start of each program that still runs."""
    unfit: set[Place] = set()
    running: dict[Place, Notified] = {}
    for record in history.records:
        if not isinstance(record, Notified) or record.pid:
            continue
        if record.event == "unfit":
            unfit.add(_place_of(record))
        elif record.event == "fit":
            unfit.discard(_place_of(record))
        elif record.event == "runs" and record.content[0].startswith(PROGRAM):
            running[_place_of(record)] = record
        elif record.event == "ended" and record.content[0].startswith(PROGRAM):
            running.pop(_place_of(record), None)
    return unfit, running


def _place_of(record: Notified) -> Place:
    service = record.content[0].rpartition("=")[2]
    return service, record.incarnation[0]


def _is_free_to_move(table: AmfSnapshot, service: str, *, is_takeover_due: bool) -> bool:
    """Return True if a node's table has no reason to leave a service on an unfit node."""
    is_managed = bool(table.digest and table.active.get(service))
    may_act = is_takeover_due or (table.may_assign and not table.is_gathering)
    if not (is_managed and may_act) or table.settings:
        return False
    involved = (service, USER) if service == USED else (service,)
    return not any(table.failed[other] for other in involved)


def _is_free_to_follow(table: AmfSnapshot) -> bool:
    """Return True if a node has the edition LED, and only the checks decide where FOLLOWER runs."""
    may_act = table.may_assign and not (table.is_gathering or table.settings)
    return may_act and table.digest == 1 + EDITIONS.index(LED) and not table.failed[FOLLOWER]
