"""Checks every node's status against what the guards really run, and against what the node can know."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from math import inf
from typing import Final

from aisexec_ipc.status.health import Health, ServiceHealth
from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import (
    Delivered,
    Ended,
    History,
    Notified,
    Record,
    Regular,
    Snapshot,
    Started,
    Submitted,
    Synchronised,
    Transitional,
    Violation,
)
from aisexec_tools.sim.services.amf.cluster import ON_ONE, SERVICES, STEPS, USED, USER

PROPERTY = "true status"

REPORTING: Final = 1.0
"""Seconds for which a status may lag behind a start, a stop or a fault."""

LAG: Final = REPORTING + 0.5
"""The same while faults go on. It leaves time for the delivery of the report."""

LOOP, RECENT = 3, 30.0
"""So many crashes on one node within so many seconds are certainly a restart loop."""

STARTING: Final = 0.1
"""A program that exits within these seconds has failed to start, and has not crashed."""

JUDGED: Final = (*SERVICES, USER)
"""The services whose components run exactly while they are active."""


def check(history: History) -> None:
    """A ring without quorum claims nothing. Once things have settled, "healthy" and "stopped" are true.

    Before that, a status may lag, but only while the facts cannot have reached the node.
    """
    if history.corrupted:
        return
    for record in snapshots_of(history, "amf", "leaving", "sample", "end", "rest"):
        claimed = [claim for claim in record.content.health if claim.state is not Health.UNKNOWN]
        if claimed and not record.content.quorate:
            raise _violation(record, claimed[0], "its ring has no quorum")
    for record in snapshots_of(history, "amf", "rest") if history.settled_at is not None else ():
        for service in record.content.health:
            for problem in _contradictions(history, record, service) if service.name in JUDGED else ():
                raise _violation(record, service, problem)
    facts = _Facts(history)
    for other_record in history.records:
        if not (
            isinstance(other_record, Snapshot)
            and (other_record.service, other_record.moment) == ("amf", "sample")
        ):
            facts.note(other_record)
            continue
        facts.note_digest(other_record)
        for service in other_record.content.health:
            for problem in facts.contradictions(other_record, service):
                raise _violation(other_record, service, problem)


class _Facts:
    """What the guards run, and what can have reached each node, after the records so far."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._running: dict[tuple[int, str], set[str]] = defaultdict(set)
        """The steps that run, by node and service."""
        self._changed_at: dict[tuple[int, str], float] = defaultdict(float)
        """When each service last became complete or incomplete on each node."""
        self._crashes: dict[tuple[int, str], list[float]] = defaultdict(list)
        self._rings: dict[int, Synchronised] = {}
        self._submitted: dict[int, list[Submitted]] = defaultdict(list)
        self._delivered: set[tuple[int, int, int]] = set()
        """The receiver, the sender and the number of each message."""
        self._digests: dict[int, int] = {}
        self._started_at: dict[int, float] = {}
        """When each node's daemon started, or any node switched to another amf.conf."""

    def note(self, record: Record) -> None:
        """Add a record."""
        if isinstance(record, Delivered):
            self._delivered.add((record.incarnation[0], record.sender, record.message))
        elif isinstance(record, Submitted):
            self._submitted[record.incarnation[0]].append(record)
        elif isinstance(record, Synchronised):
            self._rings[record.incarnation[0]] = record
            self._submitted[record.incarnation[0]].clear()
        elif isinstance(record, Transitional | Regular | Ended):
            self._rings.pop(record.incarnation[0], None)
        elif isinstance(record, Started):
            self._started_at[record.incarnation[0]] = record.at
        elif isinstance(record, Notified) and not record.pid and record.event in ("runs", "ended"):
            component = record.content[0]
            key = record.incarnation[0], component.rpartition("=")[2]
            was_complete, step = self._is_complete(*key), component.partition(",")[0].removeprefix("safComp=")
            (self._running[key].add if record.event == "runs" else self._running[key].discard)(step)
            has_run = was_complete and record.at > self._changed_at[key] + STARTING
            if has_run and "by itself" in record.content:
                self._crashes[key].append(record.at)
            if was_complete != self._is_complete(*key):
                self._changed_at[key] = record.at

    def note_digest(self, record: Snapshot) -> None:
        """Note a reload, which drops the reports in flight and may replace a service."""
        nodeid, digest = record.incarnation[0], record.content.digest
        if self._digests.setdefault(nodeid, digest) != digest:
            self._digests[nodeid] = digest
            self._started_at = dict.fromkeys(self._started_at, record.at)

    def contradictions(self, record: Snapshot, service: ServiceHealth) -> Iterator[str]:
        """Yield what contradicts a sample, although its node has had the time to learn of it."""
        active = _nodeids(service)
        for host in sorted(self._rings):
            key, is_complete = (host, service.name), self._is_complete(host, service.name)
            has_lasted, problem = self._changed_at[key] < record.at - LAG, ""
            if host in active and not is_complete and has_lasted:
                problem = f"it lists node {host} as active, where it has stopped"
            elif service.state is Health.STOPPED and is_complete and has_lasted:
                problem = f"it runs on node {host}"
            elif service.state is Health.HEALTHY:
                since = max(self._started_at[host], record.at - RECENT)
                crashes = sum(since < at < record.at - LAG for at in self._crashes[key])
                problem = f"it has just crashed {crashes} times on node {host}" * (crashes >= LOOP)
            if problem and self._has_heard(record, host):
                yield problem

    def _is_complete(self, nodeid: int, service: str) -> bool:
        return _steps(service) <= self._running[nodeid, service]

    def _has_heard(self, record: Snapshot, host: int) -> bool:
        """Return True if the host has been able to report for LAG, and its messages have arrived."""
        history, nodeid, begin = self._history, record.incarnation[0], record.at - LAG
        ring, own = self._rings[host], self._rings.get(nodeid)
        if own is None or own.ring != ring.ring or max(ring.at, self._started_at[host]) > begin:
            return False
        delays = [(start, end) for start, end, paused in history.pauses if paused == host]
        delays += [fault[:2] for fault in history.network_faults if fault.sides is None and fault.end < inf]
        if any(start <= record.at and end >= begin for start, end in delays):
            return False
        sent = [submitted for submitted in self._submitted[host] if submitted.at <= begin + REPORTING]
        return not sent or (nodeid, host, sent[-1].message) in self._delivered


def _steps(service: str) -> set[str]:
    return {"program", *STEPS.get(service, ())} - {"cleanup"}


def _nodeids(service: ServiceHealth) -> set[int]:
    return {int(node_name.removeprefix("node").removeprefix("host")) for node_name in service.active}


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
    active = _nodeids(service)
    if not active or active != hosts & set(history.alive):
        yield f"it runs on nodes {sorted(hosts)} and not on {sorted(active)}"
    for step in sorted(_steps(service.name)):
        yield from (
            f"its {step} is missing on node {active_node}"
            for active_node in active
            if (active_node, step) not in running
        )
    if service.name == USED and active & unfit:
        yield "its virtual IP has no link"
    is_single_node = len(history.weights) == 1 and not history.votes.unlisted
    if service.name in ON_ONE and not is_single_node and not set(history.alive) - history.corosync - active:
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
