"""Remembers on which machine the client ran that last granted or renewed each lease.

This knowledge is neither stored nor copied, and members may differ in it. A member acts on it only by sending
EXPIRE, which all members apply alike. A lease of unknown origin lasts for its whole time.
"""

from __future__ import annotations

from typing import Final

UNKNOWN: Final = 0


class LeaseOrigins:
    """Invariant: if a lease has an origin, no later renewal from elsewhere has been acknowledged.

    Renewals are delivered safe, so this node receives each one that a member of its ring acknowledges.
    """

    def __init__(self) -> None:
        self._nodes: dict[int, int] = {}

    def node_of(self, lease: int) -> int:
        """Return the id of the node whose machine is the lease's origin, or UNKNOWN."""
        return self._nodes.get(lease, UNKNOWN)

    def on_applied(self, lease: int, origin: int) -> None:
        """Note a successful grant or renewal."""
        self._nodes[lease] = origin

    def on_skipped(self, lease: int, origin: int) -> None:
        """Note a renewal that this node does not apply. Its sender may have acknowledged it nevertheless."""
        if self.node_of(lease) != origin:
            self.forget(lease)

    def forget(self, lease: int) -> None:
        """Make a lease's origin unknown."""
        self._nodes.pop(lease, None)

    def forget_all(self) -> None:
        """Make all origins unknown, because other nodes may have served calls without this one."""
        self._nodes.clear()
