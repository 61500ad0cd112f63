"""Checks every node's status against what the guards really run, and against what the node can know."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from aisexec_ipc.health import Health, ServiceHealth
from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import History, Notified, Snapshot, Violation
from aisexec_tools.sim.services.amf.cluster import ON_ONE, SERVICES, STEPS, USED, USER

PROPERTY = "true status"

REPORTING: Final = 1.0
"""Seconds for which a status may lag behind a start, a stop or a fault."""

JUDGED: Final = (*SERVICES, USER)
"""The services whose components run exactly while they are active."""


def check(history: History) -> None:
    """A ring without quorum claims nothing. Once things have settled, "healthy" and "stopped" are true."""
    if history.corrupted:
        return
    for record in snapshots_of(history, "amf", "leaving", "end", "rest"):
        claimed = [one for one in record.content.health if one.state is not Health.UNKNOWN]
        if claimed and not record.content.quorate:
            raise _violation(record, claimed[0], "its ring has no quorum")
    for record in snapshots_of(history, "amf", "rest") if history.settled_at is not None else ():
        for service in record.content.health:
            for problem in _contradictions(history, record, service) if service.name in JUDGED else ():
                raise _violation(record, service, problem)


def _contradictions(history: History, record: Snapshot, service: ServiceHealth) -> Iterator[str]:
    if service.state not in (Health.HEALTHY, Health.STOPPED):
        return
    running, unfit, changed_at = _ground_truth(history, service.name, record.at)
    if record.at < changed_at + REPORTING:
        return
    hosts = {nodeid for nodeid, _ in running}
    if service.state is Health.STOPPED:
        yield from (f"it runs on node {nodeid}" for nodeid in sorted(hosts & record.content.present))
        return
    active = {int(one.removeprefix("node").removeprefix("host")) for one in service.active}
    if not active or active != hosts & set(history.alive):
        yield f"it runs on nodes {sorted(hosts)} and not on {sorted(active)}"
    for step in sorted({"program", *STEPS.get(service.name, ())} - {"cleanup"}):
        yield from (f"its {step} is missing on node {one}" for one in active if (one, step) not in running)
    if service.name == USED and record.content.follows_fitness and active & unfit:
        yield "its virtual IP has no link"
    if service.name in ON_ONE and not set(history.alive) - history.corosync - active:
        yield "no other node is left to take over"


def _ground_truth(history: History, service: str, at: float) -> tuple[set[tuple[int, str]], set[int], float]:
    """Return a service's running steps with their nodes, its unfit nodes, and the time of the last change."""
    running: set[tuple[int, str]] = set()
    unfit: set[int] = set()
    changed_at = 0.0
    for record in history.records:
        if not isinstance(record, Notified) or record.pid or record.at > at:
            continue
        if record.event not in ("runs", "ended", "unfit", "fit"):
            continue
        nodeid, component = record.incarnation[0], record.content[0]
        if component.rpartition("=")[2] != service:
            continue
        changed_at = record.at
        if record.event in ("unfit", "fit"):
            (unfit.add if record.event == "unfit" else unfit.discard)(nodeid)
        else:
            step = nodeid, component.partition(",")[0].removeprefix("safComp=")
            (running.add if record.event == "runs" else running.discard)(step)
    return running, unfit, changed_at


def _violation(record: Snapshot, service: ServiceHealth, truth: str) -> Violation:
    text = f"{name(record.incarnation)} calls {service.name!r} {service.state}, but {truth}"
    return Violation(PROPERTY, text, (record,))
