"""Recalls the changes that were still in Totem's send queue when their node's lease expired.

Totem cannot withdraw them, and would deliver them after the next synchronisation. A late purge could then
delete the messages of a lock's next holder. So their node announces them in that synchronisation, and all
members discard them.
"""

from __future__ import annotations

from aisexec.services.base.service import Context
from aisexec.services.data.msg import codec
from aisexec.services.data.msg.results import Results
from aisexec_ipc.errors import CsError


class Recall:
    """The recalled changes of this node, and of the members of its ring."""

    def __init__(self, context: Context, results: Results) -> None:
        self._context = context
        self._results = results
        self._own = 0
        """The serial number up to which this node's changes have outlasted their lease."""
        self._ring_seq = 0
        self._is_due = False
        self.upto: dict[int, int] = {}
        """The serial number up to which each member has recalled its changes in this ring."""

    def note_expiry(self) -> None:
        """Recall the changes that are in flight. Call this before their clients are answered."""
        self._own = max([self._own, *self._results.pending])

    def begin(self, ring_seq: int) -> None:
        """Begin a synchronisation. Each one repeats the recall, because the send queue outlasts rings."""
        self._ring_seq, self._is_due, self.upto = ring_seq, True, {}

    def announce(self) -> bool:
        """Multicast this node's recall, if it has one. Return False if the send queue is full."""
        if self._is_due and self._own:
            self._is_due = not self._context.multicast([codec.pack_recall(self._ring_seq, self._own)])
        else:
            self._is_due = False
        return not self._is_due

    def on_message(self, nodeid: int, message: bytes) -> None:
        ring_seq, upto = codec.unpack_recall(message)
        if ring_seq == self._ring_seq:
            self.upto[nodeid] = upto

    def discards(self, nodeid: int, serial: int) -> bool:
        """Return True if a delivered change is recalled, and refuse it if its client still waits."""
        if nodeid not in self.upto or serial > self.upto[nodeid]:
            return False
        if nodeid == self._context.nodeid:
            self._results.done(serial, CsError.TRY_AGAIN)
        return True
