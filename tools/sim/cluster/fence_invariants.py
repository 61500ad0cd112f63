"""Looks at the records of absent nodes after each decision, for the checker "failover invariants".

In a term, no member has a record of an absence, and no node is due for fencing that has to be spared. The
daemon asserts neither, because both depend on the order of its inputs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from math import inf

from aisexec.services.ledger.absent_nodes import NOTHING_KNOWN
from aisexec.services.ledger.decision import Decision
from aisexec.services.ledger.engine import Ledger


def watch_invariants(ledger: Ledger, record: Callable[[tuple[str, ...]], None]) -> None:
    """Record the broken invariants whenever the ledger has chosen the nodes to fence."""
    update = ledger.fences.update

    def checked_update(decision: Decision) -> float:
        due_at = update(decision)
        if broken := broken_fence_invariants(ledger):
            record(broken)
        return due_at

    ledger.fences.update = checked_update  # type: ignore[method-assign]


def broken_fence_invariants(ledger: Ledger) -> tuple[str, ...]:
    """Describe each invariant that the ledger's fencing state breaks."""
    return (*_in_records(ledger), *_in_targets(ledger))


def _in_records(ledger: Ledger) -> Iterator[str]:
    ring = ledger.facts.ring
    for nodeid, node in sorted(ledger.fences.absent._records.items()):
        if node == NOTHING_KNOWN:
            yield f"node {nodeid} has an empty record"
        # Between two terms, the ledger's ring may still list a node that has left.
        is_member = ring.stage.has_term and nodeid in ring.members
        if is_member and node._replace(restart_deadline=-inf) != NOTHING_KNOWN:
            yield f"member {nodeid} is recorded as absent: {node}"


def _in_targets(ledger: Ledger) -> Iterator[str]:
    fences = ledger.fences
    for nodeid in sorted(fences._to_fence):
        node = fences.absent.get(nodeid)
        due = f"node {nodeid} is to be fenced"
        if fences.decision.term is None:
            yield f"{due} without a term"
        if nodeid in ledger.facts.ring.members and nodeid not in fences.failed_stops.members:
            yield f"{due}, although it is a member without a failed stop"
        if ledger.facts.is_in_maintenance(nodeid):
            yield f"{due} in maintenance"
        if node.has_pending_proof or node.is_cut_off:
            yield f"{due} a second time"
