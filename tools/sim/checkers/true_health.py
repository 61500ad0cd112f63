"""Checks that a cluster survives the loss of an active node as its status and `what-if` have said.

A healthy cluster also survives a short outage: no node loses a service or its power.
"""

from __future__ import annotations

from collections.abc import Iterator

from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.history import History, Notified, Violation
from aisexec_tools.sim.operations.logbook import Move, Outage, Trial
from aisexec_tools.sim.services.amf.predicted import STARTING

PROPERTY = "healthy fails over"


def check(history: History) -> None:
    """Check each short outage, and each service of a node whose power was cut."""
    for entry in history.logbook:
        if isinstance(entry, Outage):
            _check_outage(history, entry)
        elif isinstance(entry, Trial):
            for service in entry.services:
                unknown = Move(service, 0, 0.0, needs_operator=False)
                move = next((candidate for candidate in entry.moves if candidate.service == service), unknown)
                (_check_failover if move.target else _check_warning)(history, entry, move)


def _events(history: History, period: Outage | Trial, *kinds: str) -> Iterator[Notified]:
    """Yield the events of machines and guards in a period."""
    own = (record for record in history.records if isinstance(record, Notified) and not record.pid)
    return (record for record in own if record.event in kinds and period.at <= record.at <= period.until)


def _check_outage(history: History, outage: Outage) -> None:
    for event in _events(history, outage, "off", "ended"):
        text = (
            f"node {outage.nodeid} of a healthy cluster was disconnected for {outage.seconds} s at"
            f" {outage.at:.3f}, and node {event.incarnation[0]} has lost a service or its power"
        )
        raise Violation(PROPERTY, text, (event,))


def _check_failover(history: History, trial: Trial, move: Move) -> None:
    own = (record for record in history.records if isinstance(record, Notified) and not record.pid)
    promoted = (record.content[0] for record in own if record.event == "promoted")
    # A replica runs before the failover, so only its promotion shows the takeover.
    kind = "promoted" if any(name.endswith(f"={move.service}") for name in promoted) else "runs"
    starts = _events(history, trial, kind)
    start = next((event for event in starts if event.content[0].endswith(f"={move.service}")), None)
    deadline = trial.at + move.seconds / (1 - history.drift) + trial.slowness + STARTING
    if start is None:
        outcome = f"it had not started after {trial.until - trial.at:.2f} s"
    elif start.incarnation[0] != move.target or start.at > deadline:
        outcome = f"it started on node {start.incarnation[0]} after {start.at - trial.at:.2f} s"
    else:
        return
    text = (
        f"what-if gave {move.service} at most {move.seconds:.2f} s to fail over from node {trial.nodeid} to"
        f" node {move.target} at {trial.at:.3f}, but {outcome}. Status: {trial.status.summary}"
    )
    raise Violation(PROPERTY, text, (start,) if start else ())


def _check_warning(history: History, trial: Trial, move: Move) -> None:
    """Check that a healthy cluster waits for an operator only if it has two nodes, and has warned of that.

    Three nodes can do without an operator, so whatever prevents that must degrade the status.
    """
    name = next(node.name for node in trial.status.nodes if node.nodeid == trial.nodeid)
    has_warned = any("confirm-off" in warning and name in warning for warning in trial.status.warnings)
    if trial.status.state is not Health.HEALTHY:
        return
    if not (move.needs_operator and has_warned and len(trial.status.nodes) == 2):
        how = "only after confirm-off" if move.needs_operator else "to no node"
        text = f"the status was healthy at {trial.at:.3f}, but {move.service} fails over from {name} {how}"
        raise Violation(PROPERTY, f"{text}. Warnings: {list(trial.status.warnings)}")
