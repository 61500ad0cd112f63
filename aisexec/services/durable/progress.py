"""Multicasts how far this node's disk has come, unless other disks have already committed as much."""

from __future__ import annotations

from aisexec.services.base.service import Context
from aisexec.services.durable import codec
from aisexec.services.durable.agreement import Agreement
from aisexec.services.durable.messages import DiskProgress


class ProgressSender:
    """The sender for one ring. Disk progress counts only in the ring in which it was sent."""

    def __init__(self, context: Context, ring_seq: int) -> None:
        self._context = context
        self._ring_seq = ring_seq
        self.unsent: DiskProgress | None = None
        """The progress that has not been multicast yet."""
        self._redundant_at: tuple[int, bytes] | None = None
        """The commit position that makes the last multicast needless, and that message."""

    def send(self, agreement: Agreement) -> None:
        """Multicast `unsent`, or ask for the token if the send queue is full."""
        saved = self.unsent
        if saved is None:
            return
        known = agreement.saved.get(self._context.nodeid)
        is_only_position = (
            known is not None and saved.number == known.number and saved.complete == known.complete
        )
        if is_only_position and saved.position <= agreement.stored:
            self.unsent = None  # no client is waiting for it
        elif self._context.multicast([message := codec.pack_saved(self._ring_seq, saved)]):
            self.unsent = None
            self._redundant_at = (saved.position, message) if is_only_position else None
        else:
            self._context.want_token()

    def cancel_if_committed(self, agreement: Agreement) -> None:
        """Take back a message that still waits for the token, if the commit position has reached it."""
        if self._redundant_at is None:
            return
        position, message = self._redundant_at
        if position <= agreement.stored:
            if agreement.saved[self._context.nodeid].position < position:  # otherwise it has been delivered
                self._context.cancel_multicast([message])
            self._redundant_at = None
