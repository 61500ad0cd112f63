"""Tells which resources no absent node can hold, so that they need not wait for its release (rule REPORT).

A node grants only in a term, and only a request that it has delivered safely. Every other member of that term
then delivers the request too, at the latest in its transitional configuration. A node that has missed no term
since it synchronised in a clear one therefore knows every resource that an absent node may hold.

tests/model/locks.pml checks the first half of this argument, and tests/model/ledger.pml the second.

If a lost node had just acquired a lock, and returns before its locks are released, its program keeps the
lock. <!-- promise: lock-in-doubt-returns --> Meanwhile the other nodes can hand their own locks to each
other, but cannot make a shared lock exclusive.

Until a lost node's locks are released, for example while its fencing keeps failing, each node grants at most
262,144 different free locks. It grants none if the lost nodes had held or requested more than that number.
"""

from __future__ import annotations

from collections.abc import Iterable, Set

from aisexec.services.data.lck.limits import LCK_DOUBTS_MAX
from aisexec.services.data.lck.table import Table
from aisexec.services.ledger.decision import Decision


class Doubts:
    """The resources that nodes held or had requested when they left this node's ring."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._lineage: int | None = None
        """The ledger's lineage when this node was last synchronised in a clear term."""
        self._names: set[bytes] = set()
        self._left: frozenset[int] = frozenset()
        self._stayed: frozenset[int] = frozenset()
        """The nodes that the current transitional configuration has left behind, and its members."""
        self._requested: set[bytes] = set()
        """The resources that the nodes which have left hold or have requested."""
        self._ungranted: set[bytes] = set()
        """Those of them that were only requested. No other can have an exclusive holder that has stayed."""

    def on_clear(self, lineage: int) -> None:
        """Forget all doubts. No absent node holds anything, and the table has the locks of all members."""
        self._lineage, self._names = lineage, set()

    def on_transitional(self, left: Iterable[int], stayed: Iterable[int]) -> None:
        """Note the locks and requests of the lost nodes. These nodes may have granted any of the requests."""
        self._left = lost = frozenset(left)
        self._stayed = frozenset(stayed)
        self._requested = self._table.names_used_by(lost)
        self._ungranted = self._table.names_waited_for_by(lost)

    def on_late_request(self, nodeid: int, name: bytes) -> None:
        """Note a request that its sender may have granted, even if this table refuses it."""
        if nodeid in self._left:
            self._requested.add(name)
            self._ungranted.add(name)

    def on_regular(self) -> None:
        """Doubt the noted resources, now that all messages of the old ring are delivered."""
        self._requested -= {name for name in self._ungranted if self._is_excluded(name)}
        self._add(self._requested)
        self._left, self._requested, self._ungranted = frozenset(), set(), set()

    def on_merge(self, dropped: Set[bytes]) -> None:
        """Doubt the resources whose holders a merge has dropped.

        A holder's node may be lost before it installs the merge. It then keeps a lock that this table lacks.
        """
        self._add(dropped)

    def _add(self, names: Set[bytes]) -> None:
        if len(names) <= LCK_DOUBTS_MAX:
            self._names.update(names)
        if max(len(names), len(self._names)) > LCK_DOUBTS_MAX:  # doubt everything until the next clear term
            self._lineage, self._names = None, set()

    def _is_excluded(self, name: bytes) -> bool:
        """Return True if an exclusive holder has stayed, and so cannot have sent its release."""
        resource = self._table.find(name)
        if resource is not None:
            for key in resource.held:  # an exclusive holder is the only one
                return key[0] in self._stayed and resource.exclusive
        return False

    def are_known(self, decision: Decision) -> bool:
        """Return True if the absent nodes can hold nothing but the resources that are in doubt."""
        return decision.is_sole and decision.lineage == self._lineage

    def __contains__(self, name: bytes) -> bool:
        return name in self._names
