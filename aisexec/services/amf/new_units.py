"""When units begin that a reload has brought.

The table knows nothing of what runs by other files: by one that a node has read and the others have not, or
by one before the last.  So each node says when it has the file, and nothing is left there of what files have
removed; what is new waits until all have.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Protocol

from aisexec.services.amf.local import LocalUnits
from aisexec.services.amf.meeting import DISAGREEMENT_TIME, Meeting
from aisexec.services.amf.messages import CLEARED, Function
from aisexec.services.amf.table import Table
from aisexec.services.base import Context
from aisexec.services.timers import Alarm


class Engine(Protocol):
    """What is needed of it."""

    local: LocalUnits
    table: Table
    meeting: Meeting

    def look(self) -> None:
        """At what may be done now."""


class NewUnits:
    """As one node sees it."""

    def __init__(self, context: Context, engine: Engine, order: Callable[..., None]) -> None:
        self._context = context
        self._engine = engine
        self._order = order
        self._awaited: set[int] = set()
        self._owes = False
        self._patience: Alarm | None = None

    def reloaded(self) -> None:
        """There is another file."""
        self._awaited, self._owes = set(self._engine.table.present), True
        if self._patience is not None:
            self._patience.cancel()
        self._patience = self._context.call_later(2 * DISAGREEMENT_TIME, self._pass_over_older)

    def _pass_over_older(self) -> None:
        """Nodes before version 1.3.4 say nothing.  With another file they have asked for a new ring."""
        self._awaited &= self._engine.meeting.counting
        self._engine.meeting.unheard &= self._engine.meeting.counting
        self._engine.look()

    def synchronised(self) -> None:
        """There may be other members, and what was said may have been passed over."""
        if self._engine.local.new:
            self.reloaded()
        self._owes = bool(self._engine.table.cluster.units)

    def say(self) -> None:
        """If it is time."""
        if self._owes and not self._engine.local.ends_removed:
            self._owes = False
            self._order(Function.CONTINUE, detail=CLEARED)

    def heard(self, nodeid: int) -> None:
        """By the same file."""
        self._awaited.discard(nodeid)

    def begin(self, lost: Set[int]) -> bool:
        """Let them, if they may; True if there were some.  lost: nodes that may still have something."""
        local = self._engine.local
        if not local.new or self._awaited or local.ends_removed or self._engine.table.strangers & lost:
            return False
        local.new.clear()
        return True
