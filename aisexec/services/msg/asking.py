"""Programs of this node that wait for replies to their messages.

All nodes know for what somebody waits, and whether a reply or his giving up came first: so who replies knows
whether he is heard.
"""

from __future__ import annotations

from aisexec.services.base import Client, Context
from aisexec.services.deadlines import Deadlines
from aisexec.services.msg.messages import Function, pack_op
from aisexec.services.msg.reading import NOTHING, SECOND, received
from aisexec.services.outbox import Outbox
from aisexec.services.tickets import Awaited, Tickets
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import MsgMessage, MsgRequest

_MILLISECOND = 1_000_000
_NUMBERS = 2**32


class Ask(Awaited):
    """A call that waits for a reply; its ticket is the sender id."""


class Asking:
    """All of them."""

    def __init__(self, context: Context, outbox: Outbox, tickets: Tickets[Awaited]) -> None:
        self._context = context
        self._outbox = outbox
        self._tickets = tickets
        self._time_outs = Deadlines[int](context, self.give_up)
        self._last = 0

    def begin(self, client: Client, timeout: int) -> int:
        """A call for so many nanoseconds; the sender id."""
        self._last = max(self._last + 1, self._context.wall_time // _MILLISECOND)
        number = self._context.nodeid * _NUMBERS + self._last % _NUMBERS
        self._tickets.add(number, Ask(client))
        self._time_outs.set(timeout / SECOND, number)
        return number

    def end(
        self, sender_id: int, error: CsError, stored: bytes = b"", message: MsgMessage = NOTHING
    ) -> None:
        """A reply is there, or none will come.  message: one that is too long says how long it is."""
        call = self._tickets.get(sender_id)
        if isinstance(call, Ask):
            self._time_outs.cancel(sender_id)
            self._tickets.settle(sender_id, received(MsgRequest.WAIT, error, stored=stored, message=message))

    def give_up(self, sender_id: int) -> None:
        """Nobody waits any more, unless a reply is on its way."""
        serial = self._outbox.next_serial()
        time = self._context.wall_time
        self._outbox.submit([pack_op(Function.GIVE_UP, serial, time, about=sender_id)])
