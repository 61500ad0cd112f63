"""Decides which of two nodes fences first, so that a partition does not power off both.

The order has two limits. A node fences only after its services have synchronised in its new ring, so its peer
wins if that takes longer than `fence_delay`.

And a node that has left cleanly or was fenced counts as off until it has rejoined, so its peer does not fence
it. But it has quorum before its services have synchronised, or from its start with `wait_for_all: 0`. If the
link fails in between, it fences its peer after one lease.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from aisexec.services.ledger.facts import Facts


class DurableState(Protocol):
    """The part of the durable-state service that decides a fence race."""

    def may_be_behind(self, nodeid: int, peer: int) -> bool: ...


class FenceRace:
    """Ranks the nodes of a two-node cluster. The key-value store and durable state register themselves."""

    def __init__(self, facts: Facts, name_of: Callable[[int], str]) -> None:
        self._facts = facts
        self._name_of = name_of
        self.store_rank: Callable[[int, str], int] = lambda nodeid, name: 0
        """Returns the rank that the key-value store gives the named node. Its leader has the highest."""
        self.durable: DurableState | None = None

    def place(self, fencer: int, target: int) -> int:
        """Return how many fence delays `fencer` waits.

        Between nodes of equal rank, the higher id always waits for one delay. The lower id goes before or
        after it. So the delays differ even if the nodes disagree about a catch-up.
        """
        fencer_rank = self._rank(fencer)
        target_rank = self._rank(target)
        if fencer_rank != target_rank:
            return int(fencer_rank < target_rank)
        if fencer > target:
            return 1
        return 2 if self.durable is not None and self.durable.may_be_behind(fencer, target) else 0

    def _rank(self, nodeid: int) -> tuple[int, int]:
        """Return a node's priority in a fence race, where the higher value wins.

        The store's leader comes first, and then the node with more active services.
        """
        in_store = self.store_rank(nodeid, self._name_of(nodeid))
        return in_store, self._facts.services.workload.get(nodeid, 0)
