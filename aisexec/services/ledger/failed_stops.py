"""Which member is fenced because it cannot stop a service, and which member fences it."""

from __future__ import annotations

from collections.abc import Callable, Set
from functools import partial
from math import inf
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.fencing.fencer import Fencing
from aisexec.services.ledger.voters import VoterSet
from aisexec_ipc.votes import votes_needed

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


def is_dispensable(others: Set[int], voters: VoterSet, *, has_device_vote: bool, wins_tie: bool) -> bool:
    """Return True if the members in `others` can count on quorum once the rest is off.

    Otherwise fencing would stop the other services, too, and start nothing. `VoterSet.needed` is too low for
    this: it is the fewest votes that may give quorum, as with the right tie breaker or `last_man_standing`.
    """
    votes = voters.of(others) + (voters.device if has_device_vote else 0)
    has_majority = votes >= votes_needed(voters.total, 0, two_node=voters.two_node)
    return bool(others) and (has_majority or (wins_tie and 2 * votes == voters.total))


def describe(name: str, *, fencing: str, will_reset: bool, dispensable: bool, storage_only: bool) -> str:
    """Return what a failed stop waits for, to follow "waiting for". `fencing` is empty without a fence."""
    if fencing:
        return f"{fencing} (it cannot stop a service)"
    if will_reset:
        return f"the watchdog to reset {name} (it cannot stop a service)"
    reason = "" if dispensable else ", because the cluster could not continue without it"
    if dispensable and storage_only:
        reason = ", because its fence devices only cut off storage, which would leave it in the cluster"
    return (
        f"{name} to stop a service, which has failed so far. It is not fenced{reason}. Remove the cause, or"
        f" power it off and run: aisctl node confirm-off {name}"
    )
