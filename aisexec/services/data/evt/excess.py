"""Lets queues exceed their own limits while the node has memory to spare, so that a burst loses nothing.

The *excess* of a queue is what lies beyond evt.queue_events or evt.queue_bytes. It may grow until the node's
clients use three quarters of evt.clients_bytes. It always gives way to subscriptions, and to events within a
queue's own limits. No publisher waits for a subscriber.

An event displaces about its own size from each queue, so that it causes little work. The rest is trimmed in
slices.
"""

from __future__ import annotations

from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.slices import Job, Work
from aisexec.services.base.timers import Alarm
from aisexec.services.data.evt.connection import Connection
from aisexec.services.data.evt.limits import EVT_UNFETCHED_TIME_MAX
from aisexec.services.data.evt.queue import ENTRY_WORK, Budget

CHECK_INTERVAL: Final = 1.0
"""The seconds between two checks of the queues that have an excess."""

STEP_BYTES_MAX: Final = 64 * 1024
STEPS_MIN: Final = 4096
"""A queue loses this many bytes at once, or this fraction of the budget, to share the search for it."""

SEARCHES_PER_EVENT: Final = 4
"""With a full buffer, one event causes about this many searches for the queue that loses."""


class Excess:
    """Decides which queues may keep an excess, and which one loses events when memory runs out."""

    def __init__(self, context: Context, budget: Budget) -> None:
        self._context = context
        self._budget = budget
        self._holders: dict[Connection, None] = {}
        """Includes every connection whose queue has an excess, even a closed one that is not yet freed."""
        self._check: Alarm | None = None
        self._trimming: Job | None = None
        self.paused_at: float | None = None
        """The start of a membership change. Clients cannot fetch during it, so that time does not count."""

    def on_exceeded(self, conn: Connection, size: int) -> None:
        """Handle an entry that has been queued beyond the queue's limits, and costs up to `size` bytes."""
        self._holders[conn] = None
        self._check_later()
        conn.may_exceed = not self._has_stopped(conn)
        if not conn.may_exceed:
            conn.lose_excess(size)
            return
        ceiling = max(self._budget.excess_limit, self._budget.used - size)
        while self._budget.used > ceiling and conn.queue.has_excess:
            loser = self._first_to_lose()
            assert loser is not None
            loser.lose_excess(self._step_for(size))

    def make_room(self, size: int) -> bool:
        """Drop excess for `size` bytes that have just been charged. Return False if they still do not fit."""
        budget = self._budget
        ceiling = max(budget.limit, budget.used - size)
        while budget.used > budget.limit:
            loser = self._first_to_lose()
            if loser is None:
                return False
            if budget.used <= ceiling:  # a reload has lowered the limit, and the trimming is not done yet
                break
            loser.lose_excess(self._step_for(size))
        return True

    @property
    def _step(self) -> int:
        return min(STEP_BYTES_MAX, self._budget.limit // STEPS_MIN + 1)

    def _step_for(self, size: int) -> int:
        """Return the bytes that a queue loses at once to make room for an entry of `size` bytes.

        An event that many queues share is freed only when all have lost it, and each search examines them
        all. The step grows with their number, so that an event does not cost the square of it.
        """
        return max(self._step, size * len(self._holders) // SEARCHES_PER_EVENT)

    def _has_stopped(self, conn: Connection) -> bool:
        now = self._context.now if self.paused_at is None else self.paused_at
        return now - conn.waiting_since > EVT_UNFETCHED_TIME_MAX

    def _first_to_lose(self) -> Connection | None:
        """Return the queue with the largest excess, unless another has lost its right or its subscriber."""

        def rank(conn: Connection) -> tuple[bool, bool, float]:
            return not conn.subscriptions, self._has_stopped(conn), conn.queue.excess_bytes

        return max((conn for conn in self._holders if conn.queue.has_excess), key=rank, default=None)

    def _check_later(self) -> None:
        if self._holders and not (self._check and self._check.pending):
            self._check = self._context.call_later(CHECK_INTERVAL, self._on_check)

    def _on_check(self) -> None:
        for conn in list(self._holders):
            if not conn.queue.has_excess:
                del self._holders[conn]
            if conn not in self._holders or self._has_stopped(conn):
                conn.may_exceed = False
        if self._holders and not (self._trimming and self._trimming.pending):
            self._trimming = self._context.slices.start_in_background(self._trim())
        self._check_later()

    def _trim(self) -> Work:
        while (loser := self._first_to_lose()) is not None:
            is_allowed = loser.subscriptions and not self._has_stopped(loser)
            if is_allowed and self._budget.used <= self._budget.excess_limit:
                return
            yield ENTRY_WORK * (loser.lose_excess(self._step) + len(self._holders))
