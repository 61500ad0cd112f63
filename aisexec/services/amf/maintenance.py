"""What runs in maintenance needs no lease, so nobody may take it over.  That ends for each node when it says
that its guard has a lease again (LEASED): it may have died before, with the order on its way.

Nodes before version 1.3.3 do not say it.  Others do that for them, when the token has gone round once more.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.amf.greetings import RING_BITS, Greeting
from aisexec.services.amf.messages import LEASED, AmfOp, Function
from aisexec.services.amf.orders import FILE, packed, time_of
from aisexec.services.amf.table import Table
from aisexec.services.base import Context
from aisexec.totem.types import LOG_WARNING


class Maintenance:
    """As one node sees its end."""

    def __init__(self, context: Context, table: Callable[[], Table], order: Callable[..., None]) -> None:
        self._context = context
        self._table = table
        self._order = order
        self._ring_seq = 0
        self._confirming: set[int] = set()
        """Members that speak for themselves, by their greetings: the same on all."""
        self._said: dict[int, tuple[int, int]] = {}
        """In this ring, of these nodes: after which order, and by which amf.conf."""
        self._stored: tuple[int, set[int]] = (0, set())

    def new_ring(self, ring_seq: int) -> None:
        """What was said before does not count."""
        self._ring_seq = ring_seq
        self._confirming = set()
        self._said = {}

    def greeted(self, nodeid: int, greeting: int, ring: int) -> None:
        """See Greetings.heard."""
        if greeting & Greeting.CONFIRMS and ring == self._ring_seq & RING_BITS:
            self._confirming.add(nodeid)

    @property
    def all_confirm(self) -> bool:
        """So no member is older than version 1.3.3."""
        return self._table().present <= self._confirming

    def confirm(self, *, leased: bool) -> None:
        """leased: what runs here ends when its lease does."""
        table = self._table()
        latest = table.ordered_at & RING_BITS
        key = latest, table.cluster.digest
        for nodeid in sorted(table.unleased & table.present):
            is_due = leased if nodeid == self._context.nodeid else table.decides and self._is_old(nodeid)
            if is_due and not table.is_held(nodeid) and self._said.get(nodeid) != key:
                self._said[nodeid] = key
                what = {"number": self._ring_seq, "unit": nodeid, "instance": latest}
                self._order(Function.CONTINUE, detail=LEASED, **what)

    def _is_old(self, nodeid: int) -> bool:
        return nodeid not in self._confirming

    def confirmed(self, nodeid: int, op: AmfOp, *, settled: bool) -> None:
        """settled: all members have this message."""
        table = self._table()
        is_current = (op.number, op.instance) == (self._ring_seq, table.ordered_at & RING_BITS)
        if is_current and (nodeid == op.unit or (settled and self._is_old(op.unit))):
            table.nodes[op.unit].unleased = False

    def tell_newer_orders(self) -> None:
        """Those in this node's file: given before the cluster's start, or in another part of it."""
        kept = self._context.machine.load(FILE)
        if time_of(kept) > self._table().ordered_at:
            self._order(Function.ORDERS, rest=kept)

    def store(self) -> None:
        """Operators' orders, and who is waited for because of them."""
        table = self._table()
        self._stored = table.ordered_at, table.unleased
        if problem := self._context.machine.store(FILE, packed(table)):
            text = f"What operators have ordered will not outlive this node's executive: {problem}"
            self._context.log(LOG_WARNING, text)

    def store_changes(self) -> None:
        """Unless this node's file knows more."""
        table = self._table()
        if table.ordered_at and self._stored != (table.ordered_at, table.unleased):
            self._stored = table.ordered_at, table.unleased
            kept = self._context.machine.load(FILE)
            if time_of(kept) <= table.ordered_at and kept != packed(table):
                self.store()
