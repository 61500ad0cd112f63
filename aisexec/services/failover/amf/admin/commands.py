"""The library calls for operators: status, health, history, why, what-if and administrative commands."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from aisexec import icmap
from aisexec.services.base.service import Client, Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.admin.catch_up import CatchUpWait
from aisexec.services.failover.amf.admin.dlm_fencing import DlmFencing
from aisexec.services.failover.amf.admin.history import Listing, record_command
from aisexec.services.failover.amf.admin.operations import (
    Verdict,
    confirms_setting,
    validate_plan,
    validate_request,
    waits_of_request,
)
from aisexec.services.failover.amf.admin.pending import NO_QUORUM, PendingCommands
from aisexec.services.failover.amf.admin.planned_moves import ReplicaWait
from aisexec.services.failover.amf.admin.restart_plan import WithDefaults, restart_plan
from aisexec.services.failover.amf.admin.standby_plan import standby_plan
from aisexec.services.failover.amf.admin.status import status_rows
from aisexec.services.failover.amf.admin.what_if import what_if
from aisexec.services.failover.amf.admin.why import why
from aisexec.services.failover.amf.cluster.planned_moves import PlannedMoves
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.health.observer import Observer
from aisexec.services.failover.amf.health.service import service_health
from aisexec.services.failover.amf.health.service_facts import see_why
from aisexec.services.failover.amf.health.waits import waits_of
from aisexec.services.failover.amf.limits import HEALTH_UNITS_MAX, LISTINGS_MAX, MOVE_WAIT_MAX
from aisexec.services.failover.amf.messages import AdminCommand, Send
from aisexec.services.failover.amf.names import EntityRef, decode_name, find_entity
from aisexec.services.failover.amf.table.commands import service_of
from aisexec.services.fencing.fence_topology import REQUEST_KEY, RequestState
from aisexec.services.history.engine import History
from aisexec.services.ledger.charter import Use
from aisexec.services.notices.stalled_sync import describe_stalled_sync
from aisexec.totem.types import LOG_NOTICE
from aisexec_ipc.errors import CsError
from aisexec_ipc.history import pack_events
from aisexec_ipc.layouts.amf import (
    AMF_ENTITY_REQUEST,
    AMF_LIST_REQUEST,
    AMF_LIST_RESPONSE,
    AMF_WHAT_IF_REQUEST,
    AmfRequest,
    Entity,
    Operation,
    Row,
    pack_document,
    pack_rows,
    pack_text,
)
from aisexec_ipc.layouts.calls import payload
from aisexec_ipc.status.advice import WAIT, Act, Advice, Obstacle, act, configure
from aisexec_ipc.status.health import pack_page
from aisexec_ipc.status.rolling import RestartPlan, StandbyPlan, pack_plan

_ANSWERED_AT_ONCE: Final = (Operation.GONE, Operation.FENCE, Operation.ENSURE_OFF)

REPLICA_POLL_INTERVAL: Final = 0.05
"""Seconds between two tests of whether a command still has to wait for a replica."""

MISMATCHED: Final = "amf.conf on this node differs from the cluster's; run the command on another node"


class Commands:
    """Answers operators' requests from the local table, and multicasts the commands that change it."""

    def __init__(
        self,
        context: Context,
        status: NodeStatus,
        send: Send,
        takeover: Takeover,
        health: Observer,
        dlm_fencing: DlmFencing,
        history: History,
        with_defaults: WithDefaults,
        moves: PlannedMoves,
    ) -> None:
        self._moves = moves
        self._with_defaults = with_defaults
        self._history = history
        self._dlm_fencing = dlm_fencing
        self._health = health
        self._context = context
        self._status = status
        self._takeover = takeover
        self._ledger = takeover.ledger
        self.pending = PendingCommands(context, status, send, takeover.ledger)
        self._listings: dict[int, tuple[object, list[Row]]] = {}
        """For each client that has read a part of a listing, its expected next request and all rows."""
        self._deferred: dict[int, Alarm] = {}
        """The timer of each client whose command waits for a replica. A client has one call at a time."""
        self._catch_up_waits: dict[int, CatchUpWait] = {}
        """What the positions say about each of those commands."""

    def is_waiting(self, client: int) -> bool:
        """Return True if a client's command has not been sent yet, because it waits for a replica."""
        return client in self._deferred and self._deferred[client].pending

    def on_disconnected(self, client: int) -> None:
        """Forget a client's command and listing."""
        self.pending.on_disconnected(client)
        self._listings.pop(client, None)
        self._end_wait(client)

    def _end_wait(self, client: int) -> None:
        self._catch_up_waits.pop(client, None)
        if (timer := self._deferred.pop(client, None)) is not None:
            timer.cancel()

    def handlers(self) -> Mapping[AmfRequest, Callable[[Client, bytes], None]]:
        """Return the handlers by request id."""
        return {
            AmfRequest.LIST: self._list,
            AmfRequest.HISTORY: self._history_rows,
            AmfRequest.EVENTS: self._events,
            AmfRequest.HEALTH: self._health_page,
            AmfRequest.WHY: self._why,
            AmfRequest.WHAT_IF: self._what_if,
            AmfRequest.PLAN: self._plan,
            AmfRequest.ADMIN: self._admin_when_ready,
        }

    def _list(self, client: Client, message: bytes) -> None:
        request = AMF_LIST_REQUEST.unpack(message)
        table = self._status.table
        components = bool(decode_name(request.entity))
        absent = table.nodes.keys() - set(self._context.members)
        lost_since = {nodeid: round(1e9 * (self._health.lost_since(nodeid) or 0)) for nodeid in absent}
        rows = status_rows(table, components=components, lost_since=lost_since)
        self._send_page(client, AmfRequest.LIST, components, request.skip, rows)

    def _send_page(
        self, client: Client, request: AmfRequest, argument: object, skip: int, current: Iterable[Row]
    ) -> None:
        """Answer with a page of a listing. Only the first reads `current`, so that the pages fit together."""
        expected, rows = self._listings.pop(client.id, (None, []))
        if expected != (request, argument, skip):
            rows = list(current)
        page = pack_rows(request, CsError.OK, rows, skip)
        if left := AMF_LIST_RESPONSE.unpack(page).left:
            self._listings[client.id] = (request, argument, len(rows) - left), rows
            if len(self._listings) > LISTINGS_MAX:
                del self._listings[next(iter(self._listings))]
        self._context.respond(client.id, page)

    def _health_page(self, client: Client, message: bytes) -> None:
        cluster = self._status.table.cluster
        skip = AMF_LIST_REQUEST.unpack(message).skip
        page = []
        units = 0
        for instance in cluster.instances[skip : skip + HEALTH_UNITS_MAX]:
            if units < HEALTH_UNITS_MAX:
                page.append(instance)
                units += len(cluster.groups[instance.group].units)
        health = self._health.cluster(page)
        left = max(0, len(cluster.instances) - skip - len(page))
        version = f"{cluster.digest} {self._status.ring_seq} {health.quorate}"
        self._context.respond(client.id, pack_document(AmfRequest.HEALTH, pack_page(health, version, left)))

    def _listing(self, name: str) -> Listing | None:
        """Return the history of an entity, or all of it for an empty name. Return None for an unknown one."""
        cluster = self._status.table.cluster
        fence_actions = self._ledger.fences.monitor.history.actions
        target = find_entity(cluster, name) if name else None
        return None if name and target is None else Listing(self._history, fence_actions, cluster, target)

    def _history_rows(self, client: Client, message: bytes) -> None:
        request = AMF_LIST_REQUEST.unpack(message)
        listing = self._listing(decode_name(request.entity))
        error, rows = (CsError.NOT_EXIST, []) if listing is None else (CsError.OK, listing.rows())
        self._context.respond(client.id, pack_rows(AmfRequest.HISTORY, error, rows, request.skip))

    def _events(self, client: Client, message: bytes) -> None:
        request = AMF_LIST_REQUEST.unpack(message)
        if (listing := self._listing(decode_name(request.entity))) is None:
            self._context.respond(client.id, pack_text(AmfRequest.EVENTS, CsError.NOT_EXIST))
            return
        page = pack_events(listing.events(request.skip))
        self._context.respond(client.id, pack_document(AmfRequest.EVENTS, page))

    def _why(self, client: Client, message: bytes) -> None:
        table = self._status.table
        target = find_entity(table.cluster, decode_name(AMF_ENTITY_REQUEST.unpack(message).entity))
        if target is None:
            self._context.respond(client.id, pack_text(AmfRequest.WHY, CsError.NOT_EXIST))
            return
        self._context.respond(client.id, pack_text(AmfRequest.WHY, CsError.OK, self.why(target)))

    def why(self, target: EntityRef) -> list[str]:
        """Return the lines of `aisctl service why`."""
        table = self._status.table
        awaits_members = bool(self._status.awaited) and self._ledger.decision.term is not None
        stall = self._context.check_stall()
        stalled_sync = describe_stalled_sync(self._context, stall) if stall and stall.blocks_sync else ""
        now = self._context.wall_time
        lines = list(why(table, target, now, awaits_members=awaits_members, stalled_sync=stalled_sync))
        for waiting in self._catch_up_waits.values():
            lines += waiting.progress if waiting.command and waiting.command.target == target else ()
        if target.entity is Entity.INSTANCE:
            view = self._health.view()
            instance = table.cluster.instances[target.number]
            service = service_health(view, instance)
            group = table.cluster.groups[instance.group]
            lines += dict.fromkeys(text for _, text in waits_of(view, group) if text not in service.reason)
            lines += [f"Health: {service.shown_state}. {service.reason}"] * bool(service.reason)
            if service.advice and service.advice != see_why(service.name):
                lines.append(f"Next step: {service.next_step}")
        # The ledger has not decided on the new ring, and would claim to wait for quorum.
        if stalled_sync or self._context.sync_wait:
            return lines
        unsure = map(self._ledger.fences.name_of, sorted(self._status.awaited))
        waits = [
            Obstacle(
                f"{name} to stop or report the services that it may still run",
                Advice.of(act(Act.READ_LOG, name)),
            )
            for name in unsure
        ]
        waits += self._ledger.explain.obstacles(Use.SERVICES)
        lines += [
            f"Waiting for {obstacle.what}." + f" {obstacle.advice.text}" * (obstacle.advice != WAIT)
            for obstacle in waits
        ]
        return lines

    def _what_if(self, client: Client, message: bytes) -> None:
        request = AMF_WHAT_IF_REQUEST.unpack(message)
        packed = payload(message, AMF_WHAT_IF_REQUEST.size, 4 * request.nodes)
        nodes = struct.unpack(f"<{request.nodes}I", packed)
        self._takeover.count_workload()
        rows = what_if(self._status.table, frozenset(nodes), self._health, self._takeover)
        self._send_page(client, AmfRequest.WHAT_IF, nodes, request.skip, rows)

    def _plan(self, client: Client, message: bytes) -> None:
        """Answer with the plan for a node's rolling standby or a service's rolling restart."""
        request = AMF_LIST_REQUEST.unpack(message)
        table = self._status.table
        target = find_entity(table.cluster, decode_name(request.entity))
        plan: StandbyPlan | RestartPlan
        if target is not None and target.entity is Entity.NODE:
            refusal = self._refusal(AdminCommand(Operation.LOCK, target, 0))
            plan = StandbyPlan(refusal) if refusal else standby_plan(table, target.number, request.skip)
        elif target is not None and (group := service_of(table, target)) is not None:
            refusal = self._refusal(AdminCommand(Operation.RESTART, target, 0))
            plan = RestartPlan(refusal) if refusal else restart_plan(table, group, self._with_defaults)
        else:
            self._context.respond(client.id, pack_text(AmfRequest.PLAN, CsError.NOT_EXIST))
            return
        self._context.respond(client.id, pack_document(AmfRequest.PLAN, pack_plan(plan)))

    def _refusal(self, command: AdminCommand) -> str:
        """Return why `_submit` would refuse a standby or a restart even after waiting for replicas, or ""."""
        if self._context.nodeid in self._status.table.mismatched:
            return MISMATCHED
        if self._ledger.has_provider and not self._context.quorate:
            return NO_QUORUM
        error, reason = validate_plan(self._status.table, command)
        return reason if error is CsError.BAD_OPERATION else ""

    def _admin_when_ready(self, client: Client, message: bytes) -> None:
        """Handle a command.

        A planned move first waits up to MOVE_WAIT_MAX for each `ReplicaWait`, and while its target gains.
        """
        deadlines: dict[ReplicaWait, float] = {}
        targets = CatchUpWait(self._moves)
        request = bytes(message)

        def attempt() -> None:
            self._end_wait(client.id)
            now = self._context.now
            table = self._status.table
            command = self._for_replicas(request)
            waits = waits_of_request(table, command) if command else ()
            ends = [deadlines.setdefault(wait, now + MOVE_WAIT_MAX) for wait in waits]
            targets.advance(table, command)
            if targets.refusal:
                answer = pack_text(AmfRequest.ADMIN, CsError.BAD_OPERATION, [targets.refusal])
                self._context.respond(client.id, answer)
            elif targets.progress or any(now < end for end in ends):
                self._deferred[client.id] = self._context.call_later(REPLICA_POLL_INTERVAL, attempt)
                self._catch_up_waits[client.id] = targets
            else:
                self._admin(client, request)

        attempt()

    def _for_replicas(self, message: bytes) -> AdminCommand | None:
        """Return the command in a request, or None if it is malformed or no service has replicas."""
        request = AMF_ENTITY_REQUEST.unpack(message)
        table = self._status.table
        if not table.ties.replicas or request.operation not in tuple(Operation):
            return None
        target = find_entity(table.cluster, decode_name(request.entity))
        destination = decode_name(request.node)
        node = find_entity(table.cluster, destination) if destination else EntityRef(Entity.NODE, 0)
        if target is None or node is None or node.entity is not Entity.NODE:
            return None
        return AdminCommand(Operation(request.operation), target, node.number)

    def _admin(self, client: Client, message: bytes) -> None:
        request = AMF_ENTITY_REQUEST.unpack(message)
        name = decode_name(request.entity)
        destination = decode_name(request.node)
        if request.operation not in tuple(Operation):
            error, text = Verdict(CsError.INVALID_PARAM, "unknown operation")
        elif request.operation == Operation.GONE:
            error, text = self._declare_gone(name)
        elif request.operation == Operation.FENCE:
            error, text = self._fence(client, name)
        elif request.operation == Operation.ENSURE_OFF:
            error, text = self._ensure_off(client, name, destination)
        else:
            error, text = self._submit(client, Operation(request.operation), name, destination)
        if error == CsError.OK:
            what = f"{Operation(request.operation).name.lower()} {name}"
            self._context.log(LOG_NOTICE, f"Command accepted from uid {client.uid}, pid {client.pid}: {what}")
        if error == CsError.OK and request.operation != Operation.ENSURE_OFF:
            cluster = self._status.table.cluster
            record_command(self._history, cluster, client, Operation(request.operation), name, destination)
        if error != CsError.OK or request.operation in _ANSWERED_AT_ONCE:
            self._context.respond(client.id, pack_text(AmfRequest.ADMIN, error, [text] if text else ()))

    def _submit(self, client: Client, operation: Operation, name: str, destination: str) -> Verdict:
        """Validate a command against the local table, and multicast it if it is valid."""
        table = self._status.table
        if self._context.nodeid in table.mismatched:
            return Verdict(CsError.BAD_OPERATION, MISMATCHED)
        target = find_entity(table.cluster, name)
        node = find_entity(table.cluster, destination) if destination else EntityRef(Entity.NODE, 0)
        if target is None or node is None or node.entity is not Entity.NODE:
            return Verdict(CsError.NOT_EXIST, f"there is no {name if target is None else destination}")
        if self._ledger.has_provider and not self._context.quorate:
            # After a merge, such a command could undo those that were given with quorum.
            return Verdict(CsError.BAD_OPERATION, NO_QUORUM)
        is_for_nodes = target.entity in (Entity.CLUSTER, Entity.NODE)  # a service keeps its lease
        needs_lease = is_for_nodes and self._ledger.decision.may_be_replaced(Use.SERVICES)
        if operation is Operation.MAINTENANCE_ON and needs_lease and not self._ledger.explain.can_lift_leases:
            absent = sorted(self._context.options.addresses.keys() - self._ledger.members)
            names = ", ".join(map(self._ledger.fences.name_of, absent)) or "the absent nodes"
            text = (
                f"{names} could get quorum without knowing of the maintenance, and start the services again"
            )
            same = configure("give all nodes the same nodelist and quorum section, and reload")
            advice = (self._ledger.explain.bring_back(absent) or same).clause
            return Verdict(CsError.BAD_OPERATION, f"{text}; {advice}")
        command = AdminCommand(operation, target, node.number)
        verdict = validate_request(table, command)
        if verdict.error == CsError.OK and (danger := self.pending.fencing_risk(command)):
            # With `two_node`, both nodes keep quorum when the cable is cut. The peer would not learn of the
            # maintenance, and would fence this node.
            return Verdict(CsError.BAD_OPERATION, danger)
        if verdict.error == CsError.OK:
            self.pending.submit(client.id, command, verdict)
        elif self._may_lack_stored_settings() and confirms_setting(table, command):
            # The command seems to change nothing, as `maintenance off` in a partition that has missed the
            # `on`, or `service start` just after a boot. Unless it is sent, the stored setting wins later.
            self.pending.submit(client.id, command, verdict)
            return Verdict(CsError.OK)
        return verdict

    def _may_lack_stored_settings(self) -> bool:
        """Return True if a node may have stored a setting that the table does not show yet.

        That node is absent, or it is a member whose state file can still be on its way.
        """
        table = self._status.table
        has_absent_nodes = bool(self._context.options.addresses.keys() - table.present)
        return has_absent_nodes or not table.may_assign or bool(self._status.awaited)

    def _fence(self, client: Client, name: str) -> Verdict:
        """Start fencing a node. That can take minutes, so the client reads the result from cmap."""
        ledger = self._ledger
        nodeid = self._ledger.fences.find_node(name)
        if client.uid:
            return Verdict(CsError.BAD_OPERATION, "only root may fence a node")
        if nodeid is None:
            return Verdict(CsError.NOT_EXIST, f"there is no node {name}")
        if nodeid == self._context.nodeid:
            return Verdict(CsError.BAD_OPERATION, "a node cannot fence itself; run this on another node")
        if not ledger.fences.with_device([nodeid]):
            return Verdict(CsError.BAD_OPERATION, "corosync.conf has no fence device for this node")
        if ledger.decision.term is None:
            return Verdict(CsError.BAD_OPERATION, NO_QUORUM)

        def publish(state: str) -> None:
            self._context.map.set(f"{REQUEST_KEY}{nodeid}", icmap.text(state))

        def on_done(problem: str) -> None:
            publish(f"{RequestState.FAILED}: {problem}" if problem else RequestState.FENCED)

        publish(RequestState.RUNNING)
        ledger.fences.fence(nodeid, "an operator has asked for it", on_done)
        return Verdict(CsError.OK)

    def _ensure_off(self, client: Client, name: str, since: str) -> Verdict:
        """Answer dlm_controld's fence agent, which repeats the request until it succeeds."""
        nodeid = self._ledger.fences.find_node(name)
        if client.uid:
            return Verdict(CsError.BAD_OPERATION, "only root may fence a node")
        if nodeid is None or nodeid == self._context.nodeid:
            return Verdict(CsError.NOT_EXIST, f"there is no other node {name}")
        if not (since.isdecimal() and int(since) < 2**63):
            return Verdict(CsError.INVALID_PARAM, "the time must be in seconds since 1970")
        wait = self._dlm_fencing.ensure_off(nodeid, int(since))
        return Verdict(CsError.BAD_OPERATION, f"waiting for {wait}") if wait else Verdict(CsError.OK)

    def _declare_gone(self, name: str) -> Verdict:
        """Accept an operator's confirmation that a lost node is off.

        A node without AMF units is accepted too, because the lock service also waits for this confirmation.
        """
        target = find_entity(self._status.table.cluster, name)
        if target is not None and target.entity is not Entity.NODE:
            return Verdict(CsError.INVALID_PARAM, "only a node can be declared gone")
        nodeid = self._ledger.fences.find_node(name) if target is None else target.number
        if nodeid is None:
            return Verdict(CsError.NOT_EXIST, f"there is no {name}")
        if nodeid in self._context.members:
            return Verdict(CsError.BAD_OPERATION, "the node is still a member of the cluster")
        if not self._ledger.fences.confirm_off(nodeid):
            if self._ledger.decision.is_deciding:  # as it is just after the operator has cut the power
                return Verdict(CsError.TRY_AGAIN, "the membership is changing")
            return Verdict(CsError.BAD_OPERATION, NO_QUORUM)
        self._context.log(LOG_NOTICE, f"An operator has declared node {nodeid} powered off")
        return Verdict(CsError.OK)
