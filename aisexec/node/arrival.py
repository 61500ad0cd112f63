"""Decides when a starting node serves clients: once it has the cluster's state, or is sure to be alone.

A node forms a ring of its own within a millisecond, and finds the other nodes a little later. A client that
it served in between would see none of the cluster's state.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Set
from typing import Final

from aisexec.config.types.options import ExecutiveOptions

ALONE_TIMEOUT_MAX: Final = 3.0
"""The seconds without traffic after which a node assumes that it is alone.

A shorter token timeout takes precedence, because that is how long a member may be silent.
"""

HEARD_TIMEOUTS: Final = 5
"""A node waits this many timeouts for nodes that it hears but has not formed a ring with."""


class Arrival:
    """The startup wait of one node. Once it is over, it never begins again."""

    def __init__(self, nodeid: int, options: ExecutiveOptions, token_timeout: float) -> None:
        self._nodes = frozenset(options.addresses or {nodeid})
        self._may_be_more = options.unlisted
        self._began = 0.0
        self._timeout = min(token_timeout, ALONE_TIMEOUT_MAX)

    def begin(self, now: float) -> None:
        """Start the wait."""
        self._began = now

    def is_over(
        self, members: Iterable[int], serving: Set[int], heard_since: Callable[[float], Set[int]], now: float
    ) -> bool:
        """Return True if the node may serve clients, now that it is synchronised with `members`.

        `serving` holds the members that already served clients. `heard_since` returns the nodes that have
        sent anything since a given time.
        """
        ring = set(members)
        if serving or (ring >= self._nodes and not self._may_be_more):
            return True
        waited = now - self._began
        if waited < self._timeout:
            return False
        return heard_since(now - self._timeout) <= ring or waited >= HEARD_TIMEOUTS * self._timeout

    def next_check(self, now: float) -> float:
        """Return the seconds until `is_over` may give another result for the same ring."""
        return max(self._timeout / 4, self._began + self._timeout - now)
