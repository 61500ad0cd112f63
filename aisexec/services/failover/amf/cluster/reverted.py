"""Reverted nodes: those that have run aisexec, and have returned as corosync without leaving cleanly.

The guard of such a node may still run services. The ledger judges only absent nodes, and replaces the node's
record when the next term begins, so the wait is worked out before that and is kept here.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from dataclasses import dataclass
from math import inf

from aisexec.services.base.service import Context
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.messages import NO_TERM, Claim, Use
from aisexec.services.ledger.term import Knowledge


@dataclass(slots=True)
class _Reverted:
    deadline: float
    """The time by which its guard has stopped everything, or infinity if that needs proof."""
    is_suspect: bool
    """True if it may run services that the table does not show."""
    may_have_acted: bool
    """True if it may even have taken over what the members run according to the table."""


class RevertedNodes:
    """The reverted nodes that may still run services. Calls `on_change` when the wait for one has ended."""

    def __init__(
        self, context: Context, status: NodeStatus, ledger: Ledger, on_change: Callable[[], None]
    ) -> None:
        self._context = context
        self._status = status
        self._ledger = ledger
        self._on_change = on_change
        self._nodes: dict[int, _Reverted] = {}
        self._term = NO_TERM

    def on_new_ring(self, lost: Set[int]) -> None:
        """Note the members that run corosync although the table or the ledger knows them as aisexec nodes."""
        context, ledger, table = self._context, self._ledger, self._status.table
        for nodeid in context.aisexec_members:
            self._nodes.pop(nodeid, None)
        for nodeid in sorted(set(context.members) - context.aisexec_members - self._nodes.keys()):
            if nodeid in lost or (nodeid in table.nodes and ledger.has_ledger(nodeid)):
                seconds = inf if table.runs_without_lease(nodeid) else ledger.guard_time(nodeid)
                suspect = ledger.memory.unreported.get(nodeid)
                may_have_acted = suspect is not None and suspect.may_have_acted
                self._nodes[nodeid] = _Reverted(context.now + seconds, suspect is not None, may_have_acted)
                if seconds < inf:
                    context.call_later(seconds + 1e-6, self._on_change)

    def on_ledger_changed(self, lost: Set[int]) -> None:
        """When a term begins, suspect all nodes if it is blind. Otherwise, drop those that ran nothing."""
        term = self._ledger.term
        if term is None or term.id == self._term:
            return
        self._term = term.id
        for nodeid, node in list(self._nodes.items()):
            if term.knowledge is Knowledge.BLIND:
                node.is_suspect = node.may_have_acted = True
            elif not (node.is_suspect or nodeid in lost):
                del self._nodes[nodeid]

    def on_released(self, nodeid: int) -> None:
        """Forget a node whose `ReleaseNode` has been delivered."""
        node = self._nodes.pop(nodeid, None)
        if node is not None and node.is_suspect:
            self._context.call_later(0.0, self._on_change)

    def may_run_services(self, nodeid: int) -> bool:
        """Return True if a node is reverted and is still awaited, even if it has left the ring again."""
        node = self._nodes.get(nodeid)
        if node is not None and self._ledger.has_left(nodeid, Use.SERVICES):
            node.deadline = -inf  # the ledger forgets the proof when the node boots
        return node is not None and self._context.now < node.deadline

    def limit(self, claim: Claim) -> Claim:
        """Return what is left of the ledger's claim under rule OWN, given the suspects among these nodes."""
        awaited = [node for nodeid, node in self._nodes.items() if self.may_run_services(nodeid)]
        if claim is Claim.NOTHING or not any(node.is_suspect for node in awaited):
            return claim
        may_be_replaced = self._ledger.may_be_replaced(Use.SERVICES)
        is_in_doubt = may_be_replaced and any(node.may_have_acted for node in awaited)
        return Claim.NOTHING if is_in_doubt else Claim.OWN

    def waiting_for(self) -> list[str]:
        """Return `describe_wait` for each node that is awaited."""
        return [self.describe_wait(one) for one in sorted(self._nodes) if self.may_run_services(one)]

    def describe_wait(self, nodeid: int) -> str:
        """Return what has to happen before a node is released, as a phrase to follow "waiting for"."""
        name, seconds = self._ledger.name_of(nodeid), self._nodes[nodeid].deadline - self._context.now
        limit = f" for {seconds:.1f} s" if seconds < inf else ""
        return (
            f"{name}, which has returned as corosync and may still run services{limit};"
            f" if none runs there, run: aisctl node confirm-off {name}"
        )
