"""Expiry of queues that stay closed for longer than their retention time.

Every node runs the timers, but only the coordinator (the lowest node id) multicasts the expiry. The operation
has no effect if the queue was reopened in the meantime.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.base.deadlines import Deadlines
from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.data.msg.queue import Queue
from aisexec.services.data.msg.table import Table
from aisexec_ipc.layouts.sa import TIME_END

RETRY_INTERVAL: Final = 1.0
"""Seconds between repeated expiry multicasts for a queue that has not been deleted yet."""

LONGEST_WAIT: Final = 3600.0
"""The longest timer interval in seconds. Longer retention times use several timers in a row."""


class Expiry:
    """This node's retention timers for closed queues."""

    def __init__(self, context: Context, table: Table, expire: Callable[[Queue], None]) -> None:
        self._context = context
        self._table = table
        self._expire = expire
        self._due = Deadlines[Key](context, self._on_timer)
        self.present: frozenset[int] = frozenset()
        """The members that run the message service."""

    def watch(self, queue: Queue) -> None:
        """Start or update the retention timer of a queue, if the queue can expire."""
        if queue.linked and queue.opener is None and not queue.persistent and queue.retention != TIME_END:
            left = queue.closed_at + queue.retention / 1e9 - self._context.now
            self._due.set(min(max(left, 0.0), LONGEST_WAIT), queue.key)

    def watch_all(self) -> None:
        """Start the timers of all queues after a membership change."""
        for queue in self._table.queues.values():
            self.watch(queue)

    def _on_timer(self, key: Key) -> None:
        queue = self._table.queues.get(key)
        if queue is None or queue.opener is not None or not queue.linked:
            return
        if queue.closed_at + queue.retention / 1e9 > self._context.now:
            self.watch(queue)
            return
        if self._context.nodeid == min(self.present, default=0):
            self._expire(queue)
        self._due.set(RETRY_INTERVAL, key)
