"""How long a lost node keeps what it alone was given, and how it learns that this is over.

A node that has such things, locks or work, tells the others again and again that it is there.  It may rely on
them for `lease` seconds after it has had the last token that went round all members of a ring with quorum
since; then its programs are told that they are lost.  That token counts also for what the node gets later: if
it has stood still, and reads now what had come before, its lease may be over when it begins.  The others give
its things away only when that time, and `STOPPING` for the programs to end what they do, have passed since
they had the token of the ring with that node last.
(C. Gray, D. Cheriton, Leases, 1989.)
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.base import Context
from aisexec.services.lease_length import SPARE, lease_length
from aisexec.services.timers import Alarm

RENEWAL: Final = SPARE / 4
"""Seconds between two.  What is left when the next one comes to nothing lasts until a new ring is there."""

APART, PLACES = RENEWAL / 32, 8
"""Seconds between nodes, and how many there are before two of them have the same time: the token that one
makes go round renews the leases of all."""

_MICROSECOND = 1e-6


def token_timeout(context: Context) -> float:
    """Seconds."""
    return context.map.number("runtime.config.totem.token", 3000) / 1000


def lease(context: Context) -> float:
    """Its seconds."""
    consensus = context.map.number("runtime.config.totem.consensus", 3600)
    return lease_length(token_timeout(context), consensus / 1000)


class Lease:
    """That of this node, renewed as long as it has something."""

    def __init__(
        self,
        context: Context,
        is_needed: Callable[[], bool],
        renew: Callable[[int], None],
        over: Callable[[], None],
        lasts: Callable[[float], None] = lambda until: None,
    ) -> None:
        """renew: tell the others, with a number that comes back to `renewed`: then the token goes round, also
        on an idle ring.  over: it has ended.  lasts: it goes on until then, at least.
        """
        self._context = context
        self._is_needed = is_needed
        self._renew = renew
        self._over = over
        self._lasts = lasts
        self._alarm: Alarm | None = None
        self._since = 0.0
        """Of the last token that counts."""
        self._valid = False
        self._pause = RENEWAL + context.nodeid % PLACES * APART

    @property
    def valid(self) -> bool:
        """The ring has quorum, or nobody knows of any."""
        return self._valid

    @valid.setter
    def valid(self, valid: bool) -> None:
        self._look_at_token()
        self._valid = valid

    def _look_at_token(self) -> None:
        if self._valid:
            self._since = max(self._since, self._context.rotation_began_at)

    def needed_again(self) -> None:
        """All members have just heard that: until now nobody could take anything, lease or no lease."""
        self._since = max(self._since, self._context.rotation_began_at)

    @property
    def seconds(self) -> float:
        """For how long this node may rely on what it has, or gets now; 0: others may have it already."""
        self._look_at_token()
        return max(0.0, self._since + lease(self._context) - self._context.now)

    @property
    def left(self) -> float:
        """The same, and 0 when it does not run."""
        return self.seconds if self.runs else 0.0

    @property
    def runs(self) -> bool:
        """It is being renewed."""
        return self._alarm is not None and self._alarm.pending

    def watch(self) -> None:
        """There is something now."""
        if not self.runs:
            self._go_on()

    def _go_on(self) -> None:
        left = self.seconds
        if left <= 0:
            self._over()
            return
        now = self._context.now
        self._lasts(now + left)
        pause = self._since + self._pause - now
        if pause <= 0:
            self._renew(int(now / _MICROSECOND))
            pause = self._pause
        self._alarm = self._context.call_later(min(left, pause), self._look)

    def _look(self) -> None:
        if self._is_needed():
            self._go_on()

    def renewed(self, number: int) -> None:
        """All members have got it."""
        if self._valid:
            self._since = max(self._since, number * _MICROSECOND)
            self._lasts(self._context.now + self.seconds)
