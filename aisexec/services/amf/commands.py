"""What operators' commands ask: what there is, what has happened and why, what would happen; and orders."""

from __future__ import annotations

import struct
from collections.abc import Callable, Collection, Iterator, Mapping

from aisexec.services.amf.admin import check_request
from aisexec.services.amf.messages import Function
from aisexec.services.amf.model import Unit
from aisexec.services.amf.names import Named, find, said, units_of
from aisexec.services.amf.roles import short
from aisexec.services.amf.steps import parts
from aisexec.services.amf.table import Event, Given, Table
from aisexec.services.amf.takeover import Takeover
from aisexec.services.amf.why import what_if, why
from aisexec.services.base import Client, Context
from aisexec.services.lease import lease
from aisexec.services.lease_length import STOPPING
from aisexec.totem.types import LOG_NOTICE
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import (
    AMF_ENTITY_REQUEST,
    AMF_LIST_REQUEST,
    AMF_WHAT_IF_REQUEST,
    AmfRequest,
    Entity,
    HaState,
    Operation,
    Operational,
    Presence,
    Row,
    pack_rows,
    pack_text,
)
from aisexec_ipc.layouts.calls import payload
from aisexec_ipc.votes import votes_needed

UNDER_WAY = (Presence.INSTANTIATING, Presence.TERMINATING)


class Commands:
    """Of one node."""

    def __init__(
        self,
        context: Context,
        table: Callable[[], Table],
        order: Callable[..., None],
        takeover: Takeover,
    ) -> None:
        """order: an operation of all nodes, see messages.pack_op."""
        self._takeover = takeover
        self._context = context
        self._table = table
        self._order = order

    def handlers(self) -> Mapping[AmfRequest, Callable[[Client, bytes], None]]:
        """By the request's id."""
        return {
            AmfRequest.LIST: self._list,
            AmfRequest.HISTORY: self._history,
            AmfRequest.WHY: self._why,
            AmfRequest.WHAT_IF: self._what_if,
            AmfRequest.ADMIN: self._admin,
        }

    def _list(self, client: Client, message: bytes) -> None:
        request = AMF_LIST_REQUEST.unpack(message)
        rows = list(listed(self._table(), components=bool(said(request.entity))))
        self._context.respond(client.id, pack_rows(AmfRequest.LIST, CsError.OK, rows, request.skip))

    def _history(self, client: Client, message: bytes) -> None:
        request, table = AMF_LIST_REQUEST.unpack(message), self._table()
        name = said(request.entity)
        named = find(table.cluster, name) if name else None
        if name and named is None:
            self._context.respond(client.id, pack_rows(AmfRequest.HISTORY, CsError.NOT_EXIST, []))
            return
        events = reversed(table.history)
        rows = [told(table, event) for event in events if named is None or _concerns(table, event, named)]
        self._context.respond(client.id, pack_rows(AmfRequest.HISTORY, CsError.OK, rows, request.skip))

    def _why(self, client: Client, message: bytes) -> None:
        table = self._table()
        named = find(table.cluster, said(AMF_ENTITY_REQUEST.unpack(message).entity))
        if named is None:
            self._context.respond(client.id, pack_text(AmfRequest.WHY, CsError.NOT_EXIST))
            return
        fences = self._takeover.fencing.states().values()
        reasons = why(table, named, self._context.wall_time)
        lines = [*self._partner(table), *reasons, *(f"Waited for: {state}." for state in fences)]
        self._context.respond(client.id, pack_text(AmfRequest.WHY, CsError.OK, lines))

    def _partner(self, table: Table) -> Iterator[str]:
        """Of two nodes one has come back alone."""
        if table.decides or not self._takeover.lost.two_node:
            return
        for node in table.cluster.nodes:
            if node.nodeid not in table.present:
                name = node.name
                yield f"{name} may still run something. If it is off, say so: aisexec-amf gone {name}"

    def _what_if(self, client: Client, message: bytes) -> None:
        request = AMF_WHAT_IF_REQUEST.unpack(message)
        packed = payload(message, AMF_WHAT_IF_REQUEST.size, 4 * request.nodes)
        nodes = struct.unpack(f"<{request.nodes}I", packed)
        after = round(1000 * (takeover_time(self._context)))
        rows = list(what_if(self._table(), nodes, after, decides=self._decides_without(nodes)))
        self._context.respond(client.id, pack_rows(AmfRequest.WHAT_IF, CsError.OK, rows, request.skip))

    def _decides_without(self, lost: Collection[int]) -> bool:
        """Could the others go on?  Nodes count as one vote each."""
        options, there = self._context.options, self._table().present
        if not options.votequorum:
            return True
        if self._takeover.lost.two_node:
            return there.isdisjoint(lost) or self._context.map.text("amf.two_node_takeover") == "yes"
        return len(there.difference(lost)) >= votes_needed(options.quorum.expected_votes, 0)

    def _gone(self, name: str, named: Named | None) -> tuple[CsError, str]:
        """An operator says that a lost node is off.  Locks wait for nodes that have no services, too."""
        if named is not None and named.entity is not Entity.NODE:
            return CsError.INVALID_PARAM, "only a node can be gone"
        options, lost = self._context.options, self._takeover.lost
        nodes = {str(nodeid): nodeid for nodeid in (*options.addresses, *lost.since)} | lost.removed
        nodes.update((text, nodeid) for nodeid, text in options.names.items())
        nodeid = nodes.get(name) if named is None else named.number
        if nodeid is None:
            return CsError.NOT_EXIST, f"there is no {name}"
        if nodeid in self._context.members:
            return CsError.BAD_OPERATION, "the node is there"
        self._context.log(LOG_NOTICE, f"An operator says that node {nodeid} is off")
        self._takeover.gone(nodeid)
        return CsError.OK, ""

    def _admin(self, client: Client, message: bytes) -> None:
        request, table = AMF_ENTITY_REQUEST.unpack(message), self._table()
        named, node = find(table.cluster, said(request.entity)), said(request.node)
        target = find(table.cluster, node) if node else Named(Entity.NODE, 0)
        if request.operation not in tuple(Operation):
            error, text = CsError.INVALID_PARAM, "there is no such operation"
        elif request.operation == Operation.GONE:
            error, text = self._gone(said(request.entity), named)
        elif self._context.nodeid in table.strangers:
            error, text = CsError.BAD_OPERATION, "this node has another amf.conf: say it on another one"
        elif named is None or target is None or target.entity is not Entity.NODE:
            error, text = CsError.NOT_EXIST, f"there is no {said(request.entity) if named is None else node}"
        else:
            error, text = check_request(table, Operation(request.operation), named, target.number)
        if error == CsError.TRY_AGAIN and self._context.options.votequorum and not self._context.quorate:
            error, text = CsError.BAD_OPERATION, f"{text}, and cannot go on without quorum"
        if (
            error == CsError.OK
            and request.operation != Operation.GONE
            and named is not None
            and target is not None
        ):
            self._order(
                Function.ADMIN,
                detail=request.operation,
                instance=named.entity,
                unit=named.number,
                number=target.number,
            )
        if error == CsError.OK:
            what = f"{Operation(request.operation).name.lower()} {said(request.entity)}"
            self._context.log(LOG_NOTICE, f"Order of uid {client.uid}, process {client.pid}: {what}")
        self._context.respond(client.id, pack_text(AmfRequest.ADMIN, error, [text] if text else ()))


def takeover_time(context: Context) -> float:
    """Seconds from the loss of a node to the start of its services elsewhere, at most."""
    return lease(context) + STOPPING


def listed(table: Table, *, components: bool = False) -> Iterator[Row]:
    """Everything, each instance with the units that have something to do with it.

    components: all; else those of units for which something is under way.
    """
    cluster = table.cluster
    yield Row(
        Entity.CLUSTER, "cluster", "cluster",
        admin=table.state(Entity.CLUSTER, 0),
        operational=Operational.ENABLED if table.decides else Operational.DISABLED,
        presence=table.phase,
        note="maintenance" if 0 in table.maintenance else "",
    )  # fmt: skip
    for node in cluster.nodes:
        state = table.nodes[node.nodeid]
        there = node.nodeid in table.present
        note = state.fault or ("maintenance" if node.nodeid in table.maintenance else "")
        yield Row(
            Entity.NODE, node.name, node.name,
            note=note if there else "other amf.conf" if node.nodeid in table.strangers else "not there",
            nodeid=node.nodeid,
            admin=table.state(Entity.NODE, node.nodeid),
            operational=Operational.ENABLED if there and not state.fault else Operational.DISABLED,
        )  # fmt: skip
    for instance in cluster.instances:
        yield Row(
            Entity.INSTANCE, instance.name, instance.label, cluster.groups[instance.group].name,
            admin=table.state(Entity.INSTANCE, instance.number),
        )  # fmt: skip
        for number, given in table.given[instance.number].items():
            unit = cluster.units[number]
            yield Row(
                Entity.ASSIGNMENT, instance.name, instance.label, unit.name, _note(table, unit, given),
                nodeid=unit.nodeid, role=given.role, confirmed=given.done, since=given.since,
            )  # fmt: skip
            if components or not given.done:
                yield from _parts(table, unit, given)
    for unit in cluster.units:
        one = table.units[unit.number]
        yield Row(
            Entity.UNIT, unit.name, unit.label, cluster.groups[unit.group].name, one.fault or one.note,
            nodeid=unit.nodeid,
            admin=table.state(Entity.UNIT, unit.number),
            operational=Operational.DISABLED if one.fault else Operational.ENABLED,
            presence=one.presence,
            since=one.since,
        )  # fmt: skip


def _note(table: Table, unit: Unit, given: Given) -> str:
    cannot = unit.replica is not None and given.role is HaState.STANDBY and table.score(unit) is None
    notes = "cannot take over now" if given.done and cannot else "", table.units[unit.number].note
    return "; ".join(filter(None, notes))


def _parts(table: Table, unit: Unit, given: Given) -> Iterator[Row]:
    """Components of a unit that has several."""
    step = table.units[unit.number].step
    found = list(parts(unit, given.role, step, done=given.done)) if len(unit.components) > 1 else []
    for component, presence in found if len(found) > 1 else ():
        yield Row(
            Entity.COMPONENT, component.name, short(component.name), unit.name,
            nodeid=unit.nodeid,
            presence=presence,
            since=step.since if step is not None and presence in UNDER_WAY else 0,
        )  # fmt: skip


def told(table: Table, event: Event) -> Row:
    """Of the history."""
    unit = table.cluster.units[event.unit]
    if event.entity is Entity.INSTANCE:
        instance = table.cluster.instances[event.number]
        name, label = instance.name, instance.label
    else:
        name, label = unit.name, table.cluster.groups[unit.group].label
    return Row(
        event.entity, name, label, unit.label, event.text,
        nodeid=unit.nodeid, role=event.role, since=event.time,
    )  # fmt: skip


def _concerns(table: Table, event: Event, named: Named) -> bool:
    if named.entity is Entity.INSTANCE and event.entity is Entity.INSTANCE:
        return event.number == named.number
    return event.unit in units_of(table.cluster, named)
