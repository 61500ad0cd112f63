"""An executive that is started anew takes up what the one before it has left with the guard.

Others count on what runs here until its lease is over, as if this node had been cut off for a moment: if
they remember it, there is nothing to say.  If nobody does, as this node was alone or all who knew were
started anew, it says what it has (HOLDS), and that counts where nobody else is active.

So does a node that meets others whose knowledge counts, and has nothing of it in it: they were started anew
while they were apart.
"""

from __future__ import annotations

from typing import Final, Protocol

from aisexec.services.amf.fencing import Fencing
from aisexec.services.amf.local import LocalUnits
from aisexec.services.amf.messages import Claimed
from aisexec.services.amf.orders import FILE, is_held
from aisexec.services.amf.table import Table, is_claimable
from aisexec.services.base import Context
from aisexec.services.lease import token_timeout
from aisexec.services.timers import Alarm
from aisexec.totem.types import LOG_NOTICE

ANSWER_TIME: Final = 1.0
"""Seconds for the others to say that they know HOLDS, or as long as the token may be lost if that is more;
nodes of older versions never do."""


class Engine(Protocol):
    """What is needed of it."""

    local: LocalUnits
    table: Table

    def look(self) -> None:
        """At what may be done now."""


class Returning:
    """As one node sees it."""

    def __init__(self, context: Context, engine: Engine, fencing: Fencing) -> None:
        self._context = context
        self._engine = engine
        self._fencing = fencing
        self.pending = False
        """Something runs of which perhaps no other node knows."""
        self._refused = False
        """In this ring it cannot be said."""
        self._told = False
        """Or it has been."""
        self._know: set[int] = set()
        """Nodes that know HOLDS and RETURNS."""
        self._know_rivals: set[int] = set()
        self._patience: Alarm | None = None

    def begin(self) -> None:
        """There is such a thing."""
        self.pending = not self._refused

    def end(self) -> None:
        """All know what runs here."""
        self.pending = False
        self._stop_waiting()

    def told(self) -> None:
        """Its HOLDS has come back."""
        self._told = True

    @property
    def has_untold(self) -> bool:
        """Something is active here, and the table does not say so."""
        if self._told or not (self.pending or self._refused):
            return False
        given = self._engine.table.given_to
        active = (one.unit for one in self._engine.local.units_up if not one.stands_by)
        return not all(any(one.hot for one in given[unit].values()) for unit in active)

    def new_ring(self) -> None:
        """Its members say what they know."""
        self._know.clear()
        self._know_rivals.clear()
        self._refused = self._told = False
        self._stop_waiting()

    def knows(self, nodeid: int, *, rivals: bool) -> None:
        """HOLDS and RETURNS; and what is done with two that claim the same?"""
        self._know.add(nodeid)
        if rivals:
            self._know_rivals.add(nodeid)

    @property
    def all_know_rivals(self) -> bool:
        """See Table.holds."""
        return self._engine.table.present <= self._know_rivals | {self._context.nodeid}

    def work_is_given_out_by(self, nodeid: int) -> None:
        """One that does not know HOLDS gives out what runs here, too: there is no time left to wait."""
        here = self._context.nodeid
        if self.pending and nodeid not in self._know | {here} and not self._engine.table.nodes[here].ready:
            self._give_up()

    def _stop_waiting(self) -> None:
        if self._patience is not None:
            self._patience.cancel()
            self._patience = None

    def claim(self) -> list[Claimed] | None:
        """Units to be said to run here; None: not yet, or it has to end."""
        cluster, claimed = self._engine.table.cluster, self._engine.local.units_up
        units = [cluster.units[one.unit] for one in claimed]
        if not all(unit.nodeid and is_claimable(cluster.groups[unit.group]) for unit in units):
            self._give_up()
        elif self._all_know:
            self._stop_waiting()
            return claimed
        elif self._patience is None:
            patience = max(ANSWER_TIME, token_timeout(self._context))
            self._patience = self._context.call_later(patience, self._give_up)
        return None

    @property
    def _all_know(self) -> bool:
        return self._engine.table.present <= self._know | {self._context.nodeid}

    def _give_up(self) -> None:
        self._refused = True
        if self.pending:
            self._context.log(LOG_NOTICE, "What runs here no other node knows of: it is ended")
            self.end()
            self._engine.look()

    def leaves_running(self, *, outlives: bool) -> bool:
        """The executive ends, and what runs here does not: somebody works on it, or it is back at once."""
        if is_held(self._engine.table, self._context.machine.load(FILE), self._context.nodeid):
            return True  # the guard knows whether it needs a lease
        # Nodes that do not know RETURNS would switch this one off.
        unharmed = self._all_know or not self._fencing.command
        return self._context.machine.returns and outlives and unharmed
