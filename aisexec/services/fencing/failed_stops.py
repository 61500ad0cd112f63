"""Fences the members that cannot stop a service, also one that has been removed from amf.conf.

A member that is spared retries the stop, and kills the processes of the agent whose stop has failed. If its
guard does not report which steps still run, all of its services wait, and after a restart of its daemon no
service starts at all. The status then names the node.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.fencing.fencer import Fencing

RETRY_DELAY: Final = 10.0
"""Seconds between attempts to fence a member."""


class MemberFences:
    """Fences members until that has succeeded once in the term. Calls `on_due` when it may try again."""

    def __init__(self, context: Context, fencing: Fencing, on_due: Callable[[], None]) -> None:
        self._context = context
        self._fencing = fencing
        self._on_due = on_due
        self._next_attempts: dict[int, float] = {}

    def ensure(self, nodeid: int, name: str) -> None:
        """Make an attempt, unless one is in flight, has succeeded, or has just failed."""
        if self._next_attempts.get(nodeid, -inf) <= self._context.now:
            self._next_attempts[nodeid] = inf
            on_done = partial(self._on_done, nodeid)
            self._fencing.request(nodeid, name, "it cannot stop a service", on_done, must_power_off=True)

    def _on_done(self, nodeid: int, problem: str) -> None:
        if problem:
            if nodeid in self._next_attempts:
                self._next_attempts[nodeid] = self._context.now + RETRY_DELAY
            is_lost = nodeid not in self._context.members  # the ledger then fences it like any lost node
            self._context.call_later(0.0 if is_lost else RETRY_DELAY + 1e-6, self._on_due)

    def cancel(self, nodeid: int) -> None:
        """Spare a member whose stop has succeeded after all, if its fence device has not acted yet."""
        if self._next_attempts.pop(nodeid, None) == inf:
            self._fencing.cancel(nodeid)

    def on_new_term(self) -> None:
        """Forget earlier attempts. The members report their failed stops again."""
        self._next_attempts.clear()
