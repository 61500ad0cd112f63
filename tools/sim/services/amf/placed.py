"""Checks that separated services never share a node, and that a broken follower makes nothing bounce."""

from __future__ import annotations

from collections.abc import Iterator

from aisexec_tools.sim.checkers.calls import programs
from aisexec_tools.sim.checkers.index import index
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.services.amf.placed_editions import LEADER, SEPARATED

PROPERTY = "failover placement"

EVERYWHERE = "all"
"""The service whose end on a node shows that more has happened there than the follower's failure."""


def check(history: History) -> None:
    if not history.corrupted:
        _check_apart(history)
        _check_leader(history)


def _changes(history: History, *services: str) -> Iterator[tuple[Notified, int, str]]:
    """Yield each start and end of these services, with its node and service."""
    for record in history.records:
        if isinstance(record, Notified) and record.event in ("runs", "ended") and not record.pid:
            service = record.content[0].rpartition("=")[2]
            if service in services:
                yield record, record.incarnation[0], service


def _check_apart(history: History) -> None:
    running: dict[int, tuple[str, Notified]] = {}
    for record, node, service in _changes(history, *SEPARATED):
        other, began = running.setdefault(node, (service, record))
        if other != service:
            raise Violation(PROPERTY, f"{service} starts on node {node} beside {other}", (began, record))
        if record.event == "ended":
            del running[node]


def _check_leader(history: History) -> None:
    """Check that the leader starts only once on each node, as long as nothing but its follower fails."""
    starts = [(record, node) for record, node, _ in _changes(history, LEADER) if record.event == "runs"]
    if not starts:
        return
    calls = (call for program in programs(history, "amf") for call in program.calls.values())
    rings = (one.at for tenures in index(history).tenures.values() for one in tenures)
    calm_until = min(
        (
            *(at - history.takeover_time for at in rings if at > starts[0][0].at),
            *(call.called.at for call in calls if call.request == "amf.order"),
            *(record.at for record, _, _ in _changes(history, EVERYWHERE) if record.event == "ended"),
        ),
        default=float("inf"),
    )
    first: dict[int, Notified] = {}
    for record, node in starts:
        if record.at < calm_until and first.setdefault(node, record) is not record:
            raise Violation(PROPERTY, f"{LEADER} returns to node {node}", (first[node], record))
