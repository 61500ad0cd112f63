"""Check that all nodes form one ring in bounded time after the faults end (Totem membership terminates)."""

from __future__ import annotations

from aisexec_tools.sim.checkers.index import index, name
from aisexec_tools.sim.cluster.history import History, Violation

PROPERTY = "liveness"


def check(history: History) -> None:
    """Check that all running nodes end in one synchronised ring. `self_delivery` checks pending messages."""
    if history.corrupted:
        return
    last = {incarnation: mine[-1] for incarnation, mine in index(history).tenures.items()}
    up = [tenure for incarnation, tenure in last.items() if incarnation not in index(history).ended]
    if history.settled_at is None or history.settled_at > history.must_settle_by:
        rings = ", ".join(f"{name(p.incarnation)} is in ring {p.ring} of {p.members}" for p in up)
        raise Violation(
            PROPERTY,
            f"healed at {history.healed_at:.3f}, but nodes {', '.join(map(str, history.alive))} are not in"
            f" sync by {history.must_settle_by:.3f}: {rings}",
        )
    if sorted(tenure.incarnation[0] for tenure in up) != sorted(history.alive):
        raise Violation(
            PROPERTY,
            f"{[p.incarnation for p in up]} have not ended, but the running nodes are {history.alive}",
        )
    for tenure in up:
        where = f"{name(tenure.incarnation)} is in ring {tenure.ring} of {tenure.members}"
        evidence = () if tenure.installed is None else (tenure.installed,)
        if set(tenure.members) != set(history.alive):
            raise Violation(PROPERTY, f"at the end {where}, {history.alive} are up", evidence)
        if tenure.synchronised_at is None:
            raise Violation(PROPERTY, f"at the end {where} and not synchronised", evidence)
        if tenure.at > history.settled_at:
            raise Violation(
                PROPERTY,
                f"the cluster settled at {history.settled_at:.6f} but changed again: {where} since"
                f" {tenure.at:.6f}",
                evidence,
            )
