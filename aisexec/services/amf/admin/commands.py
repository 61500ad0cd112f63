"""The library calls behind `aisexec-amf`: status, history, why, what-if and administrative commands."""

from __future__ import annotations

import struct
from collections.abc import Callable, Collection, Mapping

from aisexec.services.amf.admin.operations import Verdict, validate_request
from aisexec.services.amf.admin.pending import NO_QUORUM, PendingCommands
from aisexec.services.amf.admin.status import history_rows, status_rows
from aisexec.services.amf.admin.why import gone_hint, what_if, why
from aisexec.services.amf.cluster.status import NodeStatus
from aisexec.services.amf.cluster.takeover import Takeover
from aisexec.services.amf.messages import AdminCommand, Send
from aisexec.services.amf.names import EntityRef, decode_name, find_entity
from aisexec.services.base import Client, Context
from aisexec.services.lease_length import STOPPING
from aisexec.services.ledger.messages import Use
from aisexec.totem.types import LOG_NOTICE
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import (
    AMF_ENTITY_REQUEST,
    AMF_LIST_REQUEST,
    AMF_WHAT_IF_REQUEST,
    AmfRequest,
    Entity,
    Operation,
    pack_rows,
    pack_text,
)
from aisexec_ipc.layouts.calls import payload
from aisexec_ipc.votes import votes_needed


class Commands:
    """Answers operators' requests from the local table, and multicasts the commands that change it."""

    def __init__(self, context: Context, status: NodeStatus, send: Send, takeover: Takeover) -> None:
        self._context = context
        self._status = status
        self._takeover = takeover
        self._ledger = takeover.ledger
        self.pending = PendingCommands(context, status, send, takeover.ledger)

    def handlers(self) -> Mapping[AmfRequest, Callable[[Client, bytes], None]]:
        """Return the handlers by request id."""
        return {
            AmfRequest.LIST: self._list,
            AmfRequest.HISTORY: self._history,
            AmfRequest.WHY: self._why,
            AmfRequest.WHAT_IF: self._what_if,
            AmfRequest.ADMIN: self._admin,
        }

    def _list(self, client: Client, message: bytes) -> None:
        request = AMF_LIST_REQUEST.unpack(message)
        rows = list(status_rows(self._status.table, components=bool(decode_name(request.entity))))
        self._context.respond(client.id, pack_rows(AmfRequest.LIST, CsError.OK, rows, request.skip))

    def _history(self, client: Client, message: bytes) -> None:
        request, table = AMF_LIST_REQUEST.unpack(message), self._status.table
        name = decode_name(request.entity)
        target = find_entity(table.cluster, name) if name else None
        if name and target is None:
            self._context.respond(client.id, pack_rows(AmfRequest.HISTORY, CsError.NOT_EXIST, []))
            return
        rows = list(history_rows(table, target))
        self._context.respond(client.id, pack_rows(AmfRequest.HISTORY, CsError.OK, rows, request.skip))

    def _why(self, client: Client, message: bytes) -> None:
        table = self._status.table
        target = find_entity(table.cluster, decode_name(AMF_ENTITY_REQUEST.unpack(message).entity))
        if target is None:
            self._context.respond(client.id, pack_text(AmfRequest.WHY, CsError.NOT_EXIST))
            return
        lines = []
        if self._ledger.is_two_node and not table.may_assign:  # one of two nodes has started alone
            lines += [
                gone_hint(node.name) for node in table.cluster.nodes if node.nodeid not in table.present
            ]
        lines += why(table, target, self._context.wall_time)
        lines += [f"Waiting for {what}." for what in self._ledger.waiting_for(Use.SERVICES)]
        self._context.respond(client.id, pack_text(AmfRequest.WHY, CsError.OK, lines))

    def _what_if(self, client: Client, message: bytes) -> None:
        request = AMF_WHAT_IF_REQUEST.unpack(message)
        packed = payload(message, AMF_WHAT_IF_REQUEST.size, 4 * request.nodes)
        nodes = struct.unpack(f"<{request.nodes}I", packed)
        after = round(1000 * (self._ledger.lease + STOPPING))
        rows = list(what_if(self._status.table, nodes, after, may_assign=self._may_assign_without(nodes)))
        self._context.respond(client.id, pack_rows(AmfRequest.WHAT_IF, CsError.OK, rows, request.skip))

    def _may_assign_without(self, lost: Collection[int]) -> bool:
        """Return True if the remaining nodes could take over, assuming one vote for each node."""
        options, present = self._context.options, self._status.table.present
        if not options.votequorum:
            return True
        if self._ledger.is_two_node:
            return present.isdisjoint(lost) or self._context.map.text("amf.two_node_takeover") == "yes"
        return len(present.difference(lost)) >= votes_needed(options.quorum.expected_votes, 0)

    def _admin(self, client: Client, message: bytes) -> None:
        request = AMF_ENTITY_REQUEST.unpack(message)
        name, destination = decode_name(request.entity), decode_name(request.node)
        if request.operation not in tuple(Operation):
            error, text = Verdict(CsError.INVALID_PARAM, "unknown operation")
        elif request.operation == Operation.GONE:
            error, text = self._declare_gone(name)
        else:
            error, text = self._submit(client, Operation(request.operation), name, destination)
        if error == CsError.OK:
            what = f"{Operation(request.operation).name.lower()} {name}"
            self._context.log(LOG_NOTICE, f"Command accepted from uid {client.uid}, pid {client.pid}: {what}")
        if error != CsError.OK or request.operation == Operation.GONE:
            self._context.respond(client.id, pack_text(AmfRequest.ADMIN, error, [text] if text else ()))

    def _submit(self, client: Client, operation: Operation, name: str, destination: str) -> Verdict:
        """Validate a command against the local table, and multicast it if it is valid."""
        table = self._status.table
        if self._context.nodeid in table.mismatched:
            text = "amf.conf on this node differs from the cluster's; run the command on another node"
            return Verdict(CsError.BAD_OPERATION, text)
        target = find_entity(table.cluster, name)
        node = find_entity(table.cluster, destination) if destination else EntityRef(Entity.NODE, 0)
        if target is None or node is None or node.entity is not Entity.NODE:
            return Verdict(CsError.NOT_EXIST, f"there is no {name if target is None else destination}")
        if self._ledger.has_provider and not self._context.quorate:
            return Verdict(CsError.BAD_OPERATION, NO_QUORUM)
        needs_lease = self._ledger.may_be_replaced(Use.SERVICES)
        if operation is Operation.MAINTENANCE_ON and needs_lease and not self._ledger.can_lift_leases:
            absent = sorted(self._context.options.addresses.keys() - set(self._context.members))
            names = ", ".join(map(self._ledger.name_of, absent)) or "the absent nodes"
            text = (
                f"{names} could get quorum without knowing of the maintenance, and start the services again"
            )
            return Verdict(CsError.BAD_OPERATION, f"{text}; wait until more nodes have joined")
        command = AdminCommand(operation, target, node.number)
        verdict = validate_request(table, command)
        if verdict.error == CsError.OK:
            self.pending.submit(client.id, command)
        return verdict

    def _declare_gone(self, name: str) -> Verdict:
        """Accept an operator's word that a lost node is off. Locks need this for nodes without units, too."""
        target = find_entity(self._status.table.cluster, name)
        if target is not None and target.entity is not Entity.NODE:
            return Verdict(CsError.INVALID_PARAM, "only a node can be declared gone")
        nodeid = self._ledger.find_node(name) if target is None else target.number
        if nodeid is None:
            return Verdict(CsError.NOT_EXIST, f"there is no {name}")
        if nodeid in self._context.members:
            return Verdict(CsError.BAD_OPERATION, "the node is still a member of the cluster")
        if not self._ledger.confirm_off(nodeid):
            return Verdict(
                CsError.BAD_OPERATION, NO_QUORUM
            )
        self._context.log(LOG_NOTICE, f"An operator has declared node {nodeid} powered off")
        return Verdict(CsError.OK)
