"""What the cluster waits for, whether or not it has services."""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.health.view import View
from aisexec.services.failover.amf.messages import TroubleCause
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec_ipc.status.advice import NAMED_MAX, WAIT, Act, Advice, Obstacle, act
from aisexec_ipc.status.health import LOCKS_WAIT, Problem


def problems(view: View, ledger: Ledger) -> Iterator[Problem]:
    """Yield the cluster's problems, the most urgent first."""
    explain = ledger.explain
    fences = ledger.fences
    decision = ledger.decision
    if view.sync_wait and not view.stall:
        yield _waits("synchronising", "Locks, writes and commands are", Obstacle(view.sync_wait, WAIT))
    if not ledger.has_provider or decision.is_deciding:
        return
    if decision.term is None:
        what, advice = explain.obstacle_to_term()
        reason = (
            explain.describe_wait_for_all() or f"This node starts and grants nothing: waiting for {what}."
        )
        yield Problem("no quorum", reason, advice=advice)
        return
    effect = "The cluster is" if view.table.may_assign else "No service starts on any node:"
    for nodeid, obstacle in list(view.stuck.items())[:NAMED_MAX]:
        yield _waits(f"{view.names[nodeid]}: cannot stop a service", effect, obstacle)
    if fences.unfencing.problem:
        yield _waits("unfencing fails", "No service starts on this node:", explain.describe_unfencing())
    locks = "Locks that an absent node may hold are" if decision.is_sole else "No free lock is granted:"
    for nodeid in decision.awaited(Use.LOCKS)[:NAMED_MAX]:
        yield _waits(LOCKS_WAIT, locks, explain.describe_wait(nodeid, Use.LOCKS))
    for nodeid in list(view.unadmitted)[:NAMED_MAX]:
        name = view.names[nodeid]
        obstacle = explain.describe_admission(nodeid)
        yield _waits(f"{name}: not yet added", f"{name} gets no locks and no services:", obstacle)


def stuck_members(status: NodeStatus, ledger: Ledger) -> dict[int, Obstacle]:
    """Return the members that cannot stop a service, with the cause if their unit's state does not show it.

    A node that rejoins with such a service holds up all starts until it has reported which one that is.
    """
    table = status.table
    fences = ledger.fences
    found = {nodeid: fences.failed_stops.describe(nodeid) for nodeid in sorted(fences.failed_stops.members)}
    causes = (
        number
        for number, trouble in table.troubles.items()
        if trouble.cause is not TroubleCause.HELD_BY_FAILED_STOP
    )
    troubled = (table.cluster.units[number] for number in sorted(causes))
    for nodeid, unit in {unit.nodeid: unit for unit in troubled if unit.nodeid in status.awaited}.items():
        name = fences.name_of(nodeid)
        unreported = Obstacle(f"{name} to stop its services", Advice.of(act(Act.REMOVE_CAUSE, name)))
        what, advice = found.get(nodeid, unreported)
        cause = f"{table.cluster.groups[unit.group].label} on {name}: {table.troubles[unit.number].reason}"
        found[nodeid] = Obstacle(f"{what} ({cause})", advice)
    return found


def _waits(summary: str, effect: str, obstacle: Obstacle) -> Problem:
    return Problem(summary, f"{effect} waiting for {obstacle.what}.", advice=obstacle.advice)
