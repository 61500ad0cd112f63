"""When others may do what a lost node did: the rule of aisexec.services.lost_nodes, for services.

Until there is proof it stays as it is in the table, and nobody else gets its work.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from aisexec.services.amf.fencing import Fencing
from aisexec.services.amf.local import LocalUnits
from aisexec.services.amf.table import Phase, Table
from aisexec.services.base import Context
from aisexec.services.lost_nodes import Claim, LostNodes
from aisexec.services.options import ExecutiveOptions
from aisexec.totem.types import LOG_NOTICE


class Engine(Protocol):
    """What is needed of it."""

    local: LocalUnits
    table: Table
    held: bool
    """Somebody works on this node, and whoever could take over knows it."""
    takes_part: bool
    """Most nodes have the same amf.conf."""

    @property
    def settled(self) -> bool:
        """Nodes are in step, and the ring has not broken since."""

    @property
    def speaks(self) -> bool:
        """This node says what time has come."""

    @property
    def can_fence(self) -> bool:
        """The guard can be asked for something, and this node stays."""

    def abandon(self, nodeid: int) -> None:
        """Order that what it had is free."""

    def quorum_changed(self) -> None: ...


class Takeover:
    """As one node sees it."""

    def __init__(self, context: Context, engine: Engine, sure: Callable[[], None]) -> None:
        """sure: see LostNodes."""
        self._context = context
        self._engine = engine
        self.lost = LostNodes(context, self._lease_over, sure)
        self.fencing = Fencing(context, engine.local, self.gone, lambda: engine.settled)
        self._unleased: set[int] = set()
        """Lost nodes without a lease that the table has forgotten, as amf.conf has no unit there any more."""

    def reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        """Before the table is that of the new file."""
        table, staying = self._engine.table, {node.nodeid for node in new.amf.nodes}
        self.lost.reconfigured(old, new)
        self._unleased = set(filter(self._runs_without_lease, self.lost.since)) - staying
        if table.decides:
            self.lost.begin_leases()  # why they were not enough may be over

    def _runs_without_lease(self, nodeid: int) -> bool:
        return nodeid in self._unleased or self._engine.table.runs_without_lease(nodeid)

    def claim(self) -> Claim:
        """What this part of the cluster may do."""
        claim = self.lost.claim(takes_over=self._takes_over)
        return Claim.OWN if claim is Claim.EVERYTHING and self._partner_is_unknown else claim

    @property
    def _partner_is_unknown(self) -> bool:
        """It is back, has gone on with what it had, and has not said yet what that is."""
        table, two_node = self._engine.table, self.lost.two_node
        waits = self.lost.provided and two_node and not self._takes_over and table.phase is Phase.WORKING
        return waits and bool(table.silent)

    @property
    def may_be_replaced(self) -> bool:
        """Others do what runs here if they do not hear this node for a lease."""
        takes_over = self._takes_over or not self._engine.takes_part  # a partner hears it, and does not wait
        return not self._engine.held and self.lost.may_be_replaced(takes_over=takes_over)

    @property
    def outlives(self) -> bool:
        """What runs here may go on without an executive until the lease is over: nobody takes it before."""
        return self.lost.provided or self.lost.is_only_node or self._engine.held

    @property
    def _takes_over(self) -> bool:
        return self._context.map.text("amf.two_node_takeover") == "yes"

    def begin_leases(self) -> None:
        """What ran on lost nodes may run for a while yet."""
        table = self._engine.table
        self._unleased &= self.lost.since.keys()
        for nodeid, seconds in self.lost.begin_leases().items():
            name = self._name(nodeid)
            when = f"may run for another {seconds:.1f} s, taking over then"
            if nodeid in table.strangers:
                when = "are taken over when they have ended there: it has another amf.conf"
            elif table.is_held(nodeid):
                when = "run on, since maintenance is on: nobody takes over"
            elif self._runs_without_lease(nodeid):
                when = f"may run on as in maintenance, until it is back, or `aisexec-amf gone {name}`"
            elif self.lost.is_awaited(nodeid):
                when = f"go on while its executive is started anew, for {seconds:.1f} s at most"
            elif self.fencing.required:
                when = "are taken over when it is off"
            elif table.kept is not None:
                when = f"are not taken over before it is back, or `aisexec-amf gone {name}`"
            self._context.log(LOG_NOTICE, f"{name} was lost: its services {when}")

    def _lease_over(self, nodeid: int) -> None:
        table = self._engine.table
        waits = self.fencing.required or table.kept is not None or self._runs_without_lease(nodeid)
        if not waits and self._engine.speaks:
            self._engine.abandon(nodeid)

    def gone(self, nodeid: int) -> None:
        """It is certain that it can do nothing any more."""
        if nodeid not in self.lost.gone:
            self.lost.off(nodeid)  # which tells all services, this one too
            return
        self._engine.abandon(nodeid)
        self._engine.quorum_changed()

    def abandon_gone(self) -> None:
        """That was not possible before."""
        for nodeid in self.lost.gone & self.lost.since.keys() if self._engine.speaks else ():
            self._engine.abandon(nodeid)

    def see_to_fences(self) -> None:
        """Who is lost is switched off, if this node is to see to that."""
        engine = self._engine
        may = engine.settled and engine.speaks and engine.can_fence and self._context.quorate
        lost = [nodeid for nodeid in self.lost.missing if may and not engine.table.is_held(nodeid)]
        self.fencing.see_to({nodeid: self._name(nodeid) for nodeid in sorted(lost)}, self._delay)

    def _delay(self, nodeid: int) -> float:
        """Both halves of two nodes want to do it: who runs less waits, and of equals the higher number."""
        if not self.lost.two_node:
            return 0.0
        ahead = self._runs(self._context.nodeid) > self._runs(nodeid)
        return 0.0 if ahead else self.fencing.delay

    def _runs(self, nodeid: int) -> tuple[int, int]:
        table = self._engine.table
        units = (unit.number for unit in table.cluster.units if unit.nodeid == nodeid)
        return sum(given.hot for unit in units for given in table.given_to[unit].values()), -nodeid

    def _name(self, nodeid: int) -> str:
        names = (node.name for node in self._engine.table.cluster.nodes if node.nodeid == nodeid)
        return next(names, str(nodeid))
