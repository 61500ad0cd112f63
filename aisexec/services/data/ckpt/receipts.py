"""Keeps a durable change from clients until all nodes have received it (ckpt.guarantee: safe).

If only its writer has a durable checkpoint open, a change of its sections is sent without safe delivery, so
that the disks write it during the token's first rotation. Its commit needs only a quorum of disks. Another
node may still lack the change, and a program whose open was already under way would read older data there.

A shared checkpoint keeps safe delivery. Reads wait from the delivery of a change until its commit. If a node
has just failed, an earlier delivery would make them wait for the new ring.
"""

from __future__ import annotations

from collections import deque

from aisexec.services.base.service import Context
from aisexec.services.data.ckpt.outbox import Outbox
from aisexec.services.durable.engine import Durable


class Receipts:
    """The changes of durable checkpoints that another node of this ring may lack."""

    def __init__(self, context: Context, outbox: Outbox, service: Durable) -> None:
        self._context = context
        self._outbox = outbox
        self._service = service
        self.changes: deque[tuple[int, int]] = deque()
        """The position of each such change, and the `Context.delivery_mark` at which it was applied."""

    def count_change(self) -> int:
        """Count a change that has just been applied, and return its position."""
        position = self._service.changed()
        if self._outbox.safe:
            self.changes.append((position, self._context.delivery_mark))
        return position

    def released(self) -> int:
        """Return the position up to which changes are committed, and may be shown to clients."""
        stored, changes = self._service.stored, self.changes
        if changes and not self._outbox.transitional:  # marks count only in their own ring
            saved = self._service.saved_by_others  # these reports often arrive before the token does
            while changes and (changes[0][0] <= saved or self._context.have_all_received(changes[0][1])):
                changes.popleft()
        return min(stored, changes[0][0] - 1) if changes else stored

    def on_merged(self) -> None:
        """Forget the old ring. A member that lacks a change now serves no read until it has fetched it."""
        self.changes.clear()
