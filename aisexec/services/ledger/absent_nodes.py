"""This daemon's own record of each absent node. What the members agree on is in the term's `Wait`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Set
from math import inf
from typing import Final

from aisexec_ipc.structure import NamedTuple


class AbsentNode(NamedTuple):
    """What this daemon knows about a node that is absent, or has announced a restart."""

    lost_at: float | None = None
    """The time when the node was last in a ring with this node."""
    restart_deadline: float = -inf
    """The time by which the node's daemon has to be back from an announced restart."""
    return_deadline: float = -inf
    """The time by which the node has to appear, if it was absent when quorum returned."""
    has_pending_proof: bool = False
    """True if this node knows that the node is off, but no `ConfirmOff` has been delivered since."""
    is_confirmed_off: bool = False
    """True if a `ConfirmOff` has been delivered. A later proof can be pending at the same time."""
    is_confirmed_early: bool = False
    """True if an operator has confirmed here that the node is off, for this ring's next term."""
    is_cut_off: bool = False
    """True if this node has cut the node off from storage in this term."""

    @property
    def has_announced_restart(self) -> bool:
        return self.restart_deadline > -inf


NOTHING_KNOWN: Final = AbsentNode()


class AbsentNodes:
    """The records, and all events that change them. A record exists only while it says something."""

    def __init__(self) -> None:
        self._records: dict[int, AbsentNode] = {}

    def get(self, nodeid: int) -> AbsentNode:
        """Return a node's record, or `NOTHING_KNOWN`."""
        return self._records.get(nodeid, NOTHING_KNOWN)

    def select(self, matches: Callable[[AbsentNode], bool]) -> list[int]:
        """Return the ids of the nodes whose record matches, in ascending order."""
        assert not matches(NOTHING_KNOWN), "the nodes without a record cannot be listed"
        return sorted(nodeid for nodeid, node in self._records.items() if matches(node))

    def losses(self) -> dict[int, float]:
        """Return the time when each lost node was last in a ring with this node."""
        return {nodeid: node.lost_at for nodeid, node in self._records.items() if node.lost_at is not None}

    def _put(self, nodeid: int, node: AbsentNode) -> None:
        if node == NOTHING_KNOWN:
            self._records.pop(nodeid, None)
        else:
            self._records[nodeid] = node

    def _change_all(self, change: Callable[[AbsentNode], AbsentNode]) -> None:
        for nodeid, node in list(self._records.items()):
            self._put(nodeid, change(node))

    # Events of one node.

    def on_lost(self, nodeid: int, at: float) -> None:
        self._put(nodeid, self.get(nodeid)._replace(lost_at=at))

    def on_restarting(self, nodeid: int, deadline: float) -> None:
        node = self.get(nodeid)
        self._put(nodeid, node._replace(restart_deadline=max(deadline, node.restart_deadline)))

    def on_joined(self, nodeid: int) -> None:
        self._put(nodeid, self.get(nodeid)._replace(restart_deadline=-inf))

    def on_cut_off(self, nodeid: int) -> None:
        self._put(nodeid, self.get(nodeid)._replace(is_cut_off=True))

    def on_proof(self, nodeid: int) -> None:
        self._put(nodeid, self.get(nodeid)._replace(has_pending_proof=True))

    def on_confirmed_early(self, nodeid: int) -> None:
        self._put(nodeid, self.get(nodeid)._replace(is_confirmed_early=True))

    def on_confirmed_off(self, nodeid: int) -> None:
        self._put(nodeid, self.get(nodeid)._replace(is_confirmed_off=True, has_pending_proof=False))

    # Events of the cluster.

    def on_new_ring(self, members: Set[int]) -> None:
        """Forget the members' absences, and the confirmations that were meant for the previous ring."""
        self._change_all(lambda node: node._replace(is_confirmed_early=False))
        for nodeid in self._records.keys() & members:
            # An announced restart may still lie ahead, and only the next term ends a cut-off.
            node = self._records[nodeid]
            self._put(nodeid, AbsentNode(restart_deadline=node.restart_deadline, is_cut_off=node.is_cut_off))

    def on_term(self, *, continues: bool) -> None:
        """Forget the cut-offs. A fresh term also discards the pending proofs."""
        self._change_all(lambda node: node._replace(is_cut_off=False))
        if not continues:
            self._change_all(lambda node: node._replace(has_pending_proof=False))

    def on_quorum_returned(self, absent: Iterable[int], deadline: float) -> None:
        """Give these nodes, and no others, time to appear."""
        self._change_all(lambda node: node._replace(return_deadline=-inf))
        for nodeid in absent:
            self._put(nodeid, self.get(nodeid)._replace(return_deadline=deadline))
