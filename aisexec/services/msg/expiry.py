"""Queues that nobody has opened for as long as they stay without.

Every node watches the time, the lowest one orders the end; it comes if nothing has changed since.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.base import Context
from aisexec.services.deadlines import Deadlines
from aisexec.services.msg.queue import Queue
from aisexec.services.msg.table import Table
from aisexec.services.serials import Key
from aisexec_ipc.layouts.sa import TIME_END

ORDER_AGAIN: Final = 1.0
"""Seconds after which an end that has not come is ordered again."""

LONGEST_WAIT: Final = 3600.0
"""Seconds after which it is looked at again."""


class Expiry:
    """On one node."""

    def __init__(self, context: Context, table: Table, order: Callable[[Queue], None]) -> None:
        self._context = context
        self._table = table
        self._order = order
        self._due = Deadlines[Key](context, self._look)
        self.present: frozenset[int] = frozenset()
        """Nodes that take part."""

    def watch(self, queue: Queue) -> None:
        """It was closed, or stays shorter than before."""
        if queue.linked and queue.opener is None and not queue.persistent and queue.retention != TIME_END:
            left = queue.closed_at + queue.retention / 1e9 - self._context.now
            self._due.set(min(max(left, 0.0), LONGEST_WAIT), queue.key)

    def watch_all(self) -> None:
        """After a change of the ring."""
        for queue in self._table.queues.values():
            self.watch(queue)

    def _look(self, key: Key) -> None:
        queue = self._table.queues.get(key)
        if queue is None or queue.opener is not None or not queue.linked:
            return
        if queue.closed_at + queue.retention / 1e9 > self._context.now:
            self.watch(queue)
            return
        if self._context.nodeid == min(self.present, default=0):
            self._order(queue)
        self._due.set(ORDER_AGAIN, key)
