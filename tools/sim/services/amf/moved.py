"""Checks that a service moves at its `migration_threshold`, that failed starts show and counts expire."""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf
from typing import Final

from aisexec_ipc.status.health import Health
from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.cluster.history import (
    Ended,
    History,
    Notified,
    Regular,
    Snapshot,
    Started,
    Transitional,
    Violation,
)
from aisexec_tools.sim.services.amf.cluster import COUNTED

PROPERTY = "failure counts"

RESTART_TIME: Final = 1.5
"""A program that runs again on its node within these seconds has been restarted, and has not failed over."""

MARGIN: Final = 1.0
"""Seconds by which a sample or a daemon's count may lag behind a crash."""

ATTEMPTS: Final = 2
"""The failed starts in a row at which a service gives up on a node."""


@dataclass(slots=True)
class _Node:
    """What has happened on one node since its ring or its definitions last changed."""

    sample: Snapshot | None = None
    crashes: list[Notified] = field(default_factory=list)
    """The crashes that have been followed by a restart, or may still be."""
    spares: set[str] = field(default_factory=set)
    """The standbys without a failure in the last sample before the latest crash."""
    restarted_at: float = inf
    counted_at: float = inf
    """When the node's reported count last changed, or a step of the service last started or ended."""
    idle: Snapshot | None = None
    """The latest sample with a settled count, unless a step has started or ended since."""


def check(history: History) -> None:
    """Compare the guards' records of the service COUNTED with the options that its node has.

    A restart at the threshold is wrong only if the node has seen the same standby before and after it.
    """
    if history.corrupted:
        return
    nodes: dict[int, _Node] = {}
    for record in history.records:
        if isinstance(record, Started | Ended | Transitional | Regular):
            nodes.pop(record.incarnation[0], None)
        elif isinstance(record, Snapshot) and (record.service, record.moment) == ("amf", "sample"):
            node = nodes.get(record.incarnation[0])
            if node is None or node.sample is None or _rules(node.sample) != _rules(record):
                node = nodes[record.incarnation[0]] = _Node(record, counted_at=record.at)
            _on_sample(history, node, record)
            _check_failed_starts(history, node, record)
        elif isinstance(record, Notified) and not record.pid and record.event in ("runs", "ended"):
            component, node = record.content[0], nodes.get(record.incarnation[0])
            if node and component.endswith(f"={COUNTED}"):
                node.counted_at = record.at
                node.idle = None
                if component.startswith("safComp=program,"):
                    _on_program_event(node, record)


def _on_program_event(node: _Node, record: Notified) -> None:
    assert node.sample is not None
    since_crash = record.at - node.crashes[-1].at if node.crashes else inf
    if record.event == "runs":
        node.restarted_at = record.at
        if since_crash > RESTART_TIME:
            node.crashes = []
        return
    timeout = node.sample.content.failure_timeout
    if "by itself" not in record.content or (timeout and since_crash > timeout - MARGIN):
        node.crashes = []
    if "by itself" in record.content:
        node.crashes.append(record)
        node.spares, node.restarted_at = _spares(node.sample), inf


def _on_sample(history: History, node: _Node, record: Snapshot) -> None:
    assert node.sample is not None
    before, node.sample = _count(node.sample), record
    threshold, timeout = record.content.migration_threshold, record.content.failure_timeout
    node.spares &= _spares(record)
    if _count(record) != before:
        node.counted_at = record.at
    if _count(record) < before:  # an operator may have cleared it
        node.crashes = []
    if 0 < threshold <= len(node.crashes) and node.restarted_at <= record.at and node.spares:
        what = f"restarts {COUNTED!r} after {len(node.crashes)} crashes, although {min(node.spares)} is ready"
        raise Violation(PROPERTY, f"{name(record.incarnation)} {what}", tuple(node.crashes))
    # A failure just after the expiry leaves a count of 1 unchanged, and its step may be slow to stop.
    is_overdue = before and timeout and record.at > node.counted_at + 2 * (timeout + MARGIN)
    if is_overdue and not _is_delayed(history, node.counted_at, record.at):
        what = f"still counts failures of {COUNTED!r} after its failure_timeout"
        raise Violation(PROPERTY, f"{name(record.incarnation)} {what}", (record,))


def _check_failed_starts(history: History, node: _Node, record: Snapshot) -> None:
    """Check the status after a count has risen although no step has run, which only failed starts explain."""
    if any(one.state is Health.UNKNOWN for one in record.content.health if one.name == COUNTED):
        node.idle = None  # such a status may omit the counts
        return
    if record.at < node.counted_at + MARGIN:
        return
    if node.idle is None or _count(record) < _count(node.idle) + ATTEMPTS:
        node.idle = record
        return
    if _is_delayed(history, node.idle.at - MARGIN, record.at):
        return
    for service in (one for one in record.content.health if one.name == COUNTED):
        if service.state is Health.HEALTHY or _own_names(record) & set(service.standby):
            what = f"has failed to start {COUNTED!r}, but calls it healthy or lists itself as a standby"
            raise Violation(PROPERTY, f"{name(record.incarnation)} {what}", (node.idle, record))


def _own_names(record: Snapshot) -> set[str]:
    return {f"{word}{record.incarnation[0]}" for word in ("node", "host")}


def _is_delayed(history: History, begin: float, end: float) -> bool:
    """Return True if a fault may have held up a node's reports during this time."""
    faults = [one[:2] for one in (*history.pauses, *history.network_faults)]
    return any(first <= end and begin <= last for first, last in faults)


def _rules(record: Snapshot) -> tuple[int, int]:
    return record.content.digest, record.content.migration_threshold


def _count(record: Snapshot) -> int:
    """Return the failure count that a node reports for itself."""
    failures = (one.failures for one in record.content.health if one.name == COUNTED)
    return sum(one.get(f"{word}{record.incarnation[0]}", 0) for one in failures for word in ("node", "host"))


def _spares(record: Snapshot) -> set[str]:
    """Return the standbys that have no failure, if the service is active on the node of the sample."""
    own = _own_names(record)
    health = (one for one in record.content.health if one.name == COUNTED and own & set(one.active))
    return {spare for one in health for spare in one.standby if spare not in one.failures}
