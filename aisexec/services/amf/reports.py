"""What nodes say of their units: it goes into the table, and back to the unit that has said it."""

from __future__ import annotations

from typing import Protocol

from aisexec.services.amf.local import NODE, REPAIRED, LocalUnits, Place
from aisexec.services.amf.messages import AmfOp, text_of
from aisexec.services.amf.model import Kind
from aisexec.services.amf.steps import unpacked
from aisexec.services.amf.table import Table
from aisexec.services.base import AnomalyError
from aisexec_ipc.layouts.amf import Presence


class Engine(Protocol):
    """What is needed of it."""

    local: LocalUnits
    table: Table


class Reports:
    """As one node hears them; see Function."""

    def __init__(self, here: int, engine: Engine) -> None:
        self._here = here
        self._engine = engine

    def done(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        table = self._engine.table
        if op.number:
            table.done(op.unit, op.instance, op.number, nodeid, op.time)
        else:
            table.units[op.unit].step = unpacked(op.detail, op.time)

    def presence(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        table, runners = self._engine.table, self._engine.local.runners
        if op.detail not in tuple(Presence):
            raise AnomalyError(f"presence {op.detail}")
        if op.instance:
            there = op.detail == Presence.INSTANTIATED
            table.component_is(op.unit, op.instance - 1, nodeid, op.time, there=there)
        else:
            table.present_is(op.unit, Presence(op.detail), text_of(message), op.time)
            if nodeid == self._here and op.unit in runners:
                runners[op.unit].heard_presence(op.detail)

    def failed(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        table, runners = self._engine.table, self._engine.local.runners
        table.failed(op.unit, op.number, text_of(message), op.time, repaired=bool(op.detail & REPAIRED))
        if op.detail & NODE:
            table.node_failed(nodeid, text_of(message))
        if nodeid == self._here and op.unit in runners:
            runners[op.unit].heard_failed()

    def error(self, nodeid: int, op: AmfOp, message: bytes) -> None:
        """Who hosts a component deals with it; one that others have started gets no work until it is over."""
        table = self._engine.table
        unit, why = table.cluster.units[op.unit], text_of(message)
        component = unit.components[op.instance]
        if not op.detail:
            table.repaired(op.unit)
        elif component.kind is Kind.EXTERNAL:
            table.error(op.unit, f"{component.name}: {why}", op.time)
        elif unit.nodeid == self._here:
            self._engine.local.blame(Place(unit, component), f": {why}", op.detail)
