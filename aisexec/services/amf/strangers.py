"""Members of the ring with another amf.conf than the others.

To those it counts as lost.  It ends what runs on it, and says so, which is as good as a goodbye: nobody waits
for its lease or switches it off.  It hears nothing of what they do, so it forgets all that it knew, as if it
were started anew.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.amf.messages import IDLE, AmfOp, Function, is_continue
from aisexec.services.amf.table import Table
from aisexec.services.amf.takeover import Takeover


class Strangers:
    """As one node sees them, which may be one itself."""

    def __init__(self, table: Callable[[], Table], takeover: Takeover, order: Callable[..., None]) -> None:
        self._table = table
        self._takeover = takeover
        self._order = order
        self._ring_seq = 0
        self._said = False
        self._idle: set[int] = set()

    def new_ring(self, ring_seq: int) -> None:
        """They may take part again, here or elsewhere."""
        self._takeover.lost.gone -= self._idle
        self._ring_seq, self._said, self._idle = ring_seq, False, set()

    def known(self, *, takes_part: bool) -> None:
        """The table says who they are."""
        table = self._table()
        if not takes_part:
            table.reset()
            table.kept, table.ordered_at = frozenset(), 0
        for nodeid in table.strangers if takes_part else ():
            self._takeover.lost.returns(nodeid)

    def say_idle(self) -> None:
        """This node is one, and nothing runs here."""
        if not self._said:
            self._said = True
            self._order(Function.CONTINUE, detail=IDLE, number=self._ring_seq)

    def heard(self, nodeid: int, op: AmfOp) -> bool:
        """An operation by another file: does it say that nothing runs there?"""
        if not (is_continue(op, IDLE) and op.number == self._ring_seq and nodeid in self._table().strangers):
            return False
        self._idle.add(nodeid)
        self._takeover.lost.gone.add(nodeid)
        self._takeover.abandon_gone()
        self._takeover.see_to_fences()
        return True
