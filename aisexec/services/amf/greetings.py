"""When nodes meet, nothing is given out before each has compared what runs there with the table.

The table that counts may be out of date: those who knew a newer one have been started anew since, and only
their guards still have what it said.  So each member greets the ring (CONTINUE), and says whether it is sure;
one that was not greets again when it is, having said what it holds.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from enum import IntFlag
from typing import Final

from aisexec.services.base import Context
from aisexec.services.durable.messages import SERVICE as DURABLE
from aisexec.services.lease import lease
from aisexec.services.lease_length import SPARE, STOPPING
from aisexec.services.lost_nodes import LostNodes
from aisexec.services.timers import Alarm

RING_BITS: Final = 0xFFFFFFFF
"""Of a ring's number, those that a greeting has."""

WHILE_LEASES_RUN: Final = SPARE / 2
"""Seconds that are waited at most when somebody's services would end of it.  A guard that has something
answers much sooner: it is there already."""


class Greeting(IntFlag):
    """What a node says of itself; versions before 1.3.1 say none of it."""

    OF_RING = 1
    """The ring's number is given."""
    UNSURE = 2
    """More may run here than the table says."""
    NEEDS_LEASE = 4
    DOUBTS = 8
    """More may run on nodes that are away: see LostNodes.doubt."""
    CONFIRMS = 16
    """See aisexec.services.amf.maintenance."""
    COUNTS_RELOADS = 32
    """See Meeting.reloaded."""


class Greetings:
    """As one node hears them."""

    def __init__(self, context: Context, lost: LostNodes, over: Callable[[], None]) -> None:
        """over: nobody is waited for any more."""
        self._context = context
        self._lost = lost
        self._over = over
        self._ring = 0
        self._awaited: set[int] = set()
        self._began = 0.0
        self._patience: Alarm | None = None
        self.said_unsure = False
        """This node has to greet again."""

    @property
    def waits(self) -> bool:
        """For somebody."""
        return bool(self._awaited)

    def begin(self, ring_seq: int, members: Set[int]) -> None:
        """In a new ring.  members: who is to be waited for."""
        # Those that do not have that service are too old to greet, or there is no quorum to rely on.
        self._awaited = set(members & self._context.members_with(DURABLE))
        self._ring, self._began, self.said_unsure = ring_seq & RING_BITS, self._context.now, False
        self._wait(lease(self._context) + STOPPING if self._awaited == members else WHILE_LEASES_RUN)

    def say(self, *, sure: bool, busy: bool) -> dict[str, int]:
        """Fields of this node's CONTINUE.  busy: something runs here."""
        self.said_unsure = not sure
        greeting = Greeting.OF_RING | Greeting.CONFIRMS | Greeting.COUNTS_RELOADS
        greeting |= Greeting.DOUBTS * self._lost.doubts
        greeting |= Greeting.NEEDS_LEASE * busy if sure else Greeting.UNSURE
        return {"unit": greeting, "instance": self._ring}

    def heard(self, nodeid: int, greeting: int, ring: int) -> None:
        """What was said in a ring before may come in this one."""
        if not self._awaited or (greeting and ring != self._ring):
            return
        if greeting & Greeting.DOUBTS and not self._lost.doubts:
            self._lost.doubt(0, learnt=False)
        if not greeting & Greeting.UNSURE:
            self._awaited.discard(nodeid)
        if not self._awaited:
            self._end()
        elif not greeting or greeting & Greeting.NEEDS_LEASE:
            self._wait(WHILE_LEASES_RUN)

    def _wait(self, seconds: float) -> None:
        """From the beginning on."""
        if self._patience is not None:
            self._patience.cancel()
        left = max(0.0, self._began + seconds - self._context.now)
        self._patience = self._context.call_later(left, self._end) if self._awaited else None

    def _end(self) -> None:
        self._awaited.clear()
        self._wait(0.0)
        self._over()
