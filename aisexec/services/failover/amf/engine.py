"""The AMF service: connects the layers of this package to the executive. See docs/internals/amf.md."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from contextlib import contextmanager
from functools import partial
from typing import ClassVar, cast

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.options import ExecutiveOptions
from aisexec.services.base.calls import request_table, with_client_state
from aisexec.services.base.exchange import STATE_HEAD, Version
from aisexec.services.base.outbox import Outbox
from aisexec.services.base.programs import Clean, ProgramEvent, Resumed, StopFailed
from aisexec.services.base.service import AnomalyError, Client, Context, Message, Request, Service
from aisexec.services.corosync.quorum import Quorum
from aisexec.services.corosync.watchdog.engine import Wd
from aisexec.services.data.evt.engine import Evt
from aisexec.services.disk.engine import DiskMonitor
from aisexec.services.durable.engine import Durable
from aisexec.services.failover.amf import codec
from aisexec.services.failover.amf.admin.commands import Commands
from aisexec.services.failover.amf.admin.dlm_fencing import DlmFencing
from aisexec.services.failover.amf.admin.notifications import Notifications
from aisexec.services.failover.amf.admin.operations import apply_command
from aisexec.services.failover.amf.admin.outages import Outages
from aisexec.services.failover.amf.api.attribute_requests import AttributeRequests
from aisexec.services.failover.amf.api.requests import Requests
from aisexec.services.failover.amf.api.tracking import Tracking
from aisexec.services.failover.amf.cluster.checksums import Checksums
from aisexec.services.failover.amf.cluster.coordinator import Coordinator
from aisexec.services.failover.amf.cluster.failback import FailbackTimers
from aisexec.services.failover.amf.cluster.hello import Handshake
from aisexec.services.failover.amf.cluster.old_guards import OldGuards
from aisexec.services.failover.amf.cluster.replica_keeper import ReplicaKeeper
from aisexec.services.failover.amf.cluster.restart_moves import RestartMoves
from aisexec.services.failover.amf.cluster.self_fencing import SelfFencing
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.supervisor import Supervisor
from aisexec.services.failover.amf.cluster.sync import TableSync
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.codec import Function
from aisexec.services.failover.amf.health.observer import Observer
from aisexec.services.failover.amf.limits import AMF_UNSENT_BYTES_MAX, AMF_UNSENT_MAX
from aisexec.services.failover.amf.messages import (
    LOW_32_BITS,
    SERVICE,
    AdminCommand,
    AdminState,
    AgentNotified,
    AmfMessage,
    Continue,
    DaemonRestarting,
    DiskClaims,
    DisksFree,
    EnterPhase,
    FitnessReport,
    Go,
    Hello,
    LeftoverReport,
    MismatchIdle,
    MountSources,
    NodeIdle,
    NodeLeaving,
    NodeRunning,
    NotifyAgents,
    OldGuardMounts,
    ReleaseNode,
    ReleaseUnit,
    ReloadApplied,
    ReloadPosition,
    RenewLease,
    RestoreAttribute,
    SetAttribute,
    SnapshotEntry,
    StrayReport,
    TableChecksum,
    UnitFailed,
    UnitReport,
    WaitReport,
)
from aisexec.services.failover.amf.names import describe_entity, in_words, units_of
from aisexec.services.failover.amf.reports import Reports
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.node_fitness import NodeFitness
from aisexec.services.failover.amf.table import events
from aisexec.services.failover.amf.table.admin_state import restore_admin_state
from aisexec.services.failover.amf.table.records import Phase
from aisexec.services.failover.amf.table.reload import migrate
from aisexec.services.failover.amf.table.scheduler import schedule
from aisexec.services.failover.amf.table.snapshot import restore
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.history.engine import History
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec.services.notices.engine import Notices
from aisexec.totem.types import LOG_ERR, LOG_NOTICE, LOG_WARNING, Configuration, RingId
from aisexec_ipc.layouts.amf import CALLS, SERVICE_NAME, AmfRequest, Operation


class Amf(Service):
    """Routes the executive's events and delivered messages to the parts of AMF on this node.

    The handlers only change state. After each input, `settle` runs once and acts on the new state.
    """

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec availability management framework B.01.01"
    subsystem: ClassVar[str] = "AMF"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        ledger, watchdog = cast("Ledger", others[Ledger.id]), cast("Wd", others[Wd.id])
        quorum, durable = cast("Quorum", others[Quorum.id]), cast("Durable | None", others.get(Durable.id))
        disks, history = cast("DiskMonitor", others[DiskMonitor.id]), cast("History", others[History.id])
        events, notices = cast("Evt", others[Evt.id]), cast("Notices", others[Notices.id])
        return cls(context, events, ledger, watchdog, quorum, durable, disks, history, notices)

    def __init__(
        self,
        context: Context,
        publisher: Evt,
        ledger: Ledger,
        watchdog: Wd,
        quorum: Quorum,
        durable: Durable | None,
        disks: DiskMonitor,
        history: History,
        notices: Notices,
    ) -> None:
        super().__init__(context)
        send = self._send
        self._inputs = 1
        """The number of event handlers in progress. `settle` does nothing until this is 0.

        The initial value of 1 holds `settle` back until `start` has run.
        """
        self._is_unsettled = False
        self._changed_units: set[int] = set()
        self._outbox = Outbox(context, AMF_UNSENT_MAX, AMF_UNSENT_BYTES_MAX)
        self.status = status = NodeStatus(context.nodeid, Table(context.options.amf))
        self._reports = reports = Reports(self._multicast, status.table.cluster.digest)
        self.local = local = LocalUnits(
            context, status.table, reports, self.settle, lambda: status.is_guard_ready, history
        )
        self._fitness = NodeFitness(local, lambda: status.synchronised and status.participates)
        self.sync = sync = TableSync(context, status)
        self.checksums = Checksums(context, status, self._send, sync)
        self._takeover = takeover = Takeover(local, status, send, ledger, self.settle)
        self._ledger = ledger
        self._awaits_ledger = False
        """True from the end of synchronisation until the ledger knows whether the ring has a term."""
        ledger.subscribe(self.settle)
        disks.on_own_change = self.settle
        self._handshake = handshake = Handshake(context, status, ledger)
        self._supervisor = Supervisor(status, send, local, sync, takeover, handshake, self.settle)
        self._restart_moves = RestartMoves(status, local, takeover)
        self._service_lease = self._supervisor.service_lease
        self._self_fencing = SelfFencing(status, local, takeover, self._service_lease, watchdog)
        self._maintenance = self._supervisor.maintenance
        self._coordinator = Coordinator(context, status, send, sync, takeover, handshake)
        self._replicas = ReplicaKeeper(
            status,
            local,
            ledger,
            disks,
            lambda: self._attributes.save(),
            lambda: self._attributes.acknowledge(),
        )
        self._attributes: AttributeRequests = AttributeRequests(context, status, send, self._replicas)
        self._tracking = Tracking(context, status)
        self._requests = Requests(context, local, self._tracking)
        self._old_guards = OldGuards(status, local)
        self.health = Observer(
            context, status, takeover, quorum, durable, local, self._old_guards, disks, history, notices
        )
        """The health model, for status, metrics and alerts."""
        self._dlm_fencing = DlmFencing(context, status, takeover)
        self.commands = Commands(
            context, status, send, takeover, self.health, self._dlm_fencing, history, local.with_defaults
        )
        self._notifications = Notifications(context, publisher, history)
        self._outages = Outages(context, status)
        self.history = history
        self._failback = FailbackTimers(context, status, send)
        self._clients: dict[int, Client] = {}
        self.on_units_changed: Callable[[Set[int] | None], None] = lambda units: None
        """Called after each message with the units whose assignments have changed.

        None stands for all units.
        """
        self.on_unit_failed: Callable[[int], None] = lambda unit: None
        """Called when a unit of this node has failed and has stopped."""

    @property
    def table(self) -> Table:
        """The replicated table."""
        return self.status.table

    def counters(self) -> Mapping[str, int]:
        table = self.table
        enabled = (
            instance for group in table.cluster.groups if group.enabled for instance in group.instances
        )
        return {
            "services": len(table.cluster.instances),
            "services_without_active": sum(not table.actives(instance) for instance in enabled),
            "assignments": sum(map(len, table.assignments)),
            "components": sum(len(runner.unit.running) for runner in self.local.runners.values()),
            "units_failed": sum(bool(unit.fault) for unit in table.units),
            "restarts": self.local.host.restarts,
            "failovers": table.failovers,
            "switchovers": table.switchovers,
            "commands_failed": self.local.commands_failed,
            "healthchecks_late": self._requests.healthchecks_late,
            "takeover_ms_last": round(1000 * self._outages.last),
            "takeover_ms_max": round(1000 * self._outages.longest),
            "lease_ms_left": round(1000 * self._service_lease.lease.seconds_left),
        }

    # Acting on the new state after each input.

    @contextmanager
    def _handling(self) -> Iterator[None]:
        """Wrap an event handler, so that `settle` runs after the handler and not during it."""
        self._inputs += 1
        try:
            yield
        finally:
            self._inputs -= 1
        self.settle()

    def settle(self) -> None:
        """Take every action that the current state requires, and repeat while that changes the state."""
        self._is_unsettled = True
        while self._is_unsettled and not self._inputs:
            self._is_unsettled, self._inputs = False, 1
            try:
                self._settle_once()
            finally:
                self._inputs = 0

    def _settle_once(self) -> None:
        if self._awaits_ledger and not self._ledger.decision.is_deciding:
            self._begin_ring()
        self._reports.send_due()
        self._replicas.update()
        units, self._changed_units = self._changed_units, set()
        has_new_mode = self._supervisor.settle(units)
        self._takeover.update_ledger(may_run_unleased=self._supervisor.may_run_unleased)
        self._coordinator.update()
        self._takeover.release()
        self._old_guards.update()
        self.checksums.update()
        if has_new_mode:
            self.on_units_changed(None)

    # Clients and the guard.

    def requests(self) -> Mapping[int, Request]:
        handlers = {**self.commands.handlers(), **self._requests.handlers()}
        handlers[AmfRequest.ATTRIBUTE] = self._attributes.on_request
        find_client = self._clients.__getitem__
        bound = {
            number: with_client_state(self.context, find_client, handler)
            for number, handler in handlers.items()
        }
        return request_table(bound, CALLS)

    def on_connected(self, client: Client) -> None:
        self._clients[client.id] = client

    def on_disconnected(self, client: Client) -> None:
        del self._clients[client.id]
        self._requests.on_disconnected(client)
        self._attributes.on_disconnected(client)
        self.commands.on_disconnected(client.id)

    def start(self) -> None:
        self._supervisor.on_start()
        self._inputs = 0
        self.settle()

    def on_guard_event(self, event: ProgramEvent) -> None:
        with self._handling():
            self._on_guard_event(event)

    def _on_guard_event(self, event: ProgramEvent) -> None:
        if isinstance(event, Resumed):
            self._supervisor.on_guard_resumed(event)
            self._fitness.on_guard_ready()
        elif isinstance(event, Clean):
            # Start the fitness probes before `on_guard_clean` begins the search for strays, because this node
            # can be assigned work as soon as that search ends.
            self._fitness.on_guard_ready()
            self._supervisor.on_guard_clean(event)
            self._attributes.forget_transient()
        elif isinstance(event, StopFailed):
            self._supervisor.on_guard_stop_failed()
        else:
            self.local.on_guard_event(event)
        if isinstance(event, Resumed | Clean):
            self._takeover.stop_times.read()
            self._takeover.disks.mount_units.read()
        self._self_fencing.after_guard_event(event)
        self._supervisor.after_guard_event(event)

    @property
    def is_settling(self) -> bool:
        """True while a restart would stop the services only because a member's hello is still to come."""
        keeps_services = self.context.machine.is_restarting and self.local.is_busy
        return keeps_services and not self._supervisor.readoption.has_all_hellos

    def prepare_restart(self) -> bool:
        with self._handling():
            return self._restart_moves.advance()

    def on_leaving(self) -> bool:
        with self._handling():
            return self._supervisor.leave()

    @property
    def is_stopping_processes(self) -> bool:
        return self._supervisor.is_stopping

    @property
    def stop_timeout(self) -> float:
        return self.local.stop_timeout

    # Sending.

    def _send(self, message: AmfMessage) -> None:
        self._multicast(message)

    def _multicast(self, message: AmfMessage) -> bytes:
        data = codec.encode(message, self.context.wall_time, self.table.cluster.digest)
        self._outbox.submit([data], safe=True)
        return data

    @property
    def wants_token(self) -> bool:
        return self._outbox.waits_for_room

    def on_token_passed(self) -> None:
        if self._outbox.waits_for_room:
            self._outbox.flush()

    # Delivered messages.

    def messages(self) -> Mapping[int, Message]:
        size = codec.AMF_OP.size
        handlers = {int(kind): Message(partial(self._on_message, kind), size) for kind in Function}
        return handlers | {Function.STATE: Message(self.sync.on_state, STATE_HEAD.size)}

    def _on_message(self, function: Function, sender: int, data: bytes) -> None:
        time, digest = codec.decode_stamp(data)
        if sender == self.context.nodeid:
            self._reports.on_delivered(bytes(data))
        same_file, is_present = self.sync.on_delivered(sender, digest), sender in self.table.present
        if function is Function.CLEAN and not (self.status.participates and is_present):
            self._on_report_across_mismatch(sender, codec.decode(function, data))
        if not self.status.participates:
            if same_file and is_present:
                # This node is mismatched, but a participating member now has the same amf.conf. Force a new
                # ring, in which the members compare their digests again and the mismatch may end.
                self.sync.request_comparison()
        elif same_file:
            self._on_own_file_message(sender, codec.decode(function, data), time)
            return
        elif is_present:
            self.sync.on_dropped()
            if isinstance(dropped := codec.decode(function, data), ReloadPosition):
                self.sync.on_reload_position(sender, dropped)
        else:
            idle = codec.decode(function, data)
            if isinstance(idle, MismatchIdle) and self._supervisor.mismatch.on_idle(sender, idle):
                self._handshake.on_hello(sender, Hello(idle.ring & LOW_32_BITS))
        self.settle()

    def _on_own_file_message(self, sender: int, message: AmfMessage, time: int) -> None:
        """Apply a message, schedule the changed groups, and publish the changes."""
        table, is_coordinator = self.table, self.status.is_coordinator
        with self._handling():
            phase = table.phase
            try:
                self._apply(sender, message, time)
            except LookupError:
                raise AnomalyError(f"{type(message).__name__} names an entity that does not exist") from None
            had_backlog = bool(table.dirty_groups)
            # The scheduler runs only on delivery, so that it changes the table identically on all nodes.
            scheduled = schedule(table)
            may_schedule = table.may_assign and table.phase is Phase.WORKING
            if had_backlog and table.dirty_groups and may_schedule and is_coordinator:
                self._send(Continue())
            if table.phase is not phase:
                self._coordinator.restart_startup_timer()
            changed = table.take_dirty_units()
            self._changed_units |= changed
        if changed or table.events:
            self._tracking.notify_changes()
        self._maintenance.persist_if_changed()
        self._failback.update()
        self._outages.update(message, time, changed, scheduled)
        self._notifications.flush(table, time, publish=is_coordinator)
        self.on_units_changed(changed)

    def _on_report_across_mismatch(self, sender: int, message: AmfMessage) -> None:
        """Handle `NodeIdle` or `NodeLeaving` when the sender or this node is mismatched.

        `NodeIdle` is ignored. `NodeLeaving` is passed to the ledger: it contains no unit or group numbers,
        which depend on amf.conf, so it means the same on nodes whose files differ.
        """
        if isinstance(message, NodeLeaving) and message.ring == self.status.ring_seq:
            self._ledger.leave(sender, Use.SERVICES)
            if sender == self.context.nodeid:
                self._supervisor.on_report_delivered(message)

    def _apply(self, sender: int, message: AmfMessage, time: int) -> None:
        """Apply a message to the table, and then pass it to the parts of this node that react to it."""
        if isinstance(message, Go):
            self._supervisor.holdings.record()
        ring = events.Ring(self.status.ring_seq, self.status.all_report)
        events.on_message(self.table, ring, sender, message, time)
        if isinstance(message, events.RecordInput):
            self._attributes.persist()
        match message:
            case RenewLease() if sender == self.context.nodeid:
                self._service_lease.lease.on_renewed(message.serial)
            case DiskClaims() | DisksFree() | MountSources():
                self._takeover.disks.on_message(sender, message)
            case OldGuardMounts():
                self._old_guards.on_report(sender, message)
            case Go():
                self._coordinator.on_go(sender, message)
            case EnterPhase():
                self._coordinator.restart_startup_timer()
            case ReleaseNode():
                self._outages.lost_at = self._coordinator.on_release_node(message)
            case ReleaseUnit():
                self._outages.lost_at = self._coordinator.on_release_unit(message)
            case NodeIdle() | NodeLeaving() | NodeRunning() if message.ring == self.status.ring_seq:
                self._on_node_report(sender, message)
            case _ if isinstance(message, UnitReport):
                self.local.on_report_delivered(sender, message)
                if isinstance(message, UnitFailed) and sender == self.context.nodeid:
                    self._fitness.on_unit_failed(message.unit)
                    self.on_unit_failed(message.unit)
            case _:
                self._apply_other(sender, message, time)

    def _apply_other(self, sender: int, message: AmfMessage, time: int) -> None:
        match message:
            case Hello():
                self._supervisor.on_hello(sender, message)
            case DaemonRestarting():
                self._ledger.fences.on_restart_announced(sender)
            case ReloadApplied() | LeftoverReport() | StrayReport() | WaitReport():
                self._supervisor.leftover_exchange.on_report(sender, message)
            case FitnessReport():
                self._fitness.on_delivered(message)
            case ReloadPosition():
                self.sync.on_reload_position(sender, message)
            case TableChecksum():
                self.checksums.on_checksum(sender, message)
            case AdminCommand():
                self._on_admin_command(sender, message, time)
            case AdminState():
                self._on_admin_state(sender, message)
            case SetAttribute() | RestoreAttribute():
                self._attributes.on_delivered(sender, message)
            case NotifyAgents():
                self.local.on_notify_agents(sender, message)
            case AgentNotified():
                self.local.on_agent_notified(sender, message)

    def _on_node_report(self, sender: int, message: NodeIdle | NodeLeaving | NodeRunning) -> None:
        is_own = sender == self.context.nodeid
        if is_own:
            self._supervisor.on_report_delivered(message)
        match message:
            case NodeLeaving():
                self._ledger.leave(sender, Use.SERVICES)
            case NodeIdle():
                self._dlm_fencing.on_node_idle(sender)
                if is_own:
                    # `NodeIdle` has erased the registrations of this node's external components from the
                    # table.
                    self.local.on_table_replaced()
            case NodeRunning():
                if is_own:
                    self.local.on_claim_delivered()
                    # `NodeRunning` has erased this node's transient attributes from the table.
                    self._attributes.resend()

    def _on_admin_command(self, sender: int, command: AdminCommand, time: int) -> None:
        # A command is ignored outside a term. Otherwise a node that is being cut off could end up with newer
        # settings than the quorate partition, and its settings would win the merge. The exception is a ring
        # in which some member has no quorum provider. That member applies every command, so the others must
        # do the same to keep the tables equal.
        counts = self._ledger.decision.accepts_commands or not self.table.all_have_ledger
        if sender == self.context.nodeid:
            self.commands.pending.on_delivered(command, applied=counts)
        if not counts or not apply_command(self.table, command, time):
            return
        self._on_admin_state_changed()
        what = f"{in_words(command.operation)} {describe_entity(self.table.cluster, command.target)}"
        self.context.log(LOG_NOTICE, f"Administrative command from node {sender}: {what}")
        if command.operation is Operation.PROMOTE_WITH_DATA_LOSS:
            self._replicas.on_data_loss_accepted(command.target.number)
        if command.operation is Operation.RESTART:
            self.local.restart(units_of(self.table.cluster, command.target))
        if command.operation is Operation.REPAIRED:
            self.local.clear_failures(units_of(self.table.cluster, command.target))

    def _on_admin_state(self, sender: int, message: AdminState) -> None:
        table = self.table
        had_commands, before = bool(table.admin_time), (table.admin, table.maintenance)
        if restore_admin_state(table, message.content):
            if had_commands and before != (table.admin, table.maintenance):
                text = f"Adopted the newer locks and maintenance settings of node {sender}"
                self.context.log(LOG_WARNING, text)
            self._on_admin_state_changed()

    def _on_admin_state_changed(self) -> None:
        self._maintenance.persist()
        self._coordinator.restart_startup_timer()

    # Reloads.

    @property
    def agent_metadata(self) -> Mapping[str, str]:
        """The metadata of the OCF agents in amf.conf, by path."""
        return self._takeover.stop_times.metadata

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        with self._handling():
            if new.amf != self.table.cluster:
                self._reload(new.amf)

    def on_definitions_changed(self) -> None:
        with self._handling():
            self._reload(self.context.options.amf, is_agreed=True)
            self.sync.restart_if_running()

    def _reload(self, cluster: Cluster, *, is_agreed: bool = False) -> None:
        """Switch to another amf.conf, at the same position in the message order on all nodes.

        Messages that are still in flight carry the old digest, so every node will drop them. `Reports`
        repeats those that are still needed.
        """
        status, supervisor, has_all_hellos = self.status, self._supervisor, self._handshake.has_all_hellos
        status.table = table = migrate(self.table, cluster, has_all_hellos=has_all_hellos or is_agreed)
        # The reload has renumbered the units. `supervisor.recheck` below re-evaluates all of them.
        self._changed_units.clear()
        position = self.sync.on_reload()
        self._takeover.on_reload()
        self._coordinator.on_new_table()
        self._attributes.fail_pending_writes()
        self.commands.pending.on_reload()
        self.local.load(table)
        supervisor.on_reload()
        self.local.host.notifier.on_new_table(table)
        self._reports.on_reload(cluster.digest)
        self._takeover.disks.on_reload()
        self._old_guards.on_new_table()
        self._takeover.stop_times.read()
        self._fitness.load()
        self._replicas.on_reload()
        self._reports.send_due()
        self._outages.clear()
        self.local.on_table_replaced()
        if not status.participates or table.mismatched:
            self.sync.request_comparison()
        self._coordinator.restart_startup_timer()
        supervisor.recheck()
        self._fitness.report_all()
        if status.synchronised:
            if not (table.may_assign and has_all_hellos):
                # The coordinator may still be waiting for this node's hello. If the hello was in flight, it
                # carries the old digest and will be dropped, so send it again.
                supervisor.send_hello()
            self._attributes.resend()
        # Either message shows the members that this node has reloaded, and makes them run the scheduler.
        if position is not None:
            self._send(position)
        elif status.synchronised:
            self._send(Continue())

    # Membership changes and synchronisation.

    def on_ring_lost(self) -> None:
        self.health.is_ring_lost = True

    def on_configuration(self, change: Configuration) -> None:
        self.health.is_ring_lost = False
        self._dlm_fencing.on_configuration(change)
        # From the transitional configuration on, members may deliver different messages. The local units
        # therefore stop following the table until the next ring is synchronised.
        self.status.synchronised = self._service_lease.lease.valid = self._awaits_ledger = False
        self._reports.on_ring_ended()
        events.on_configuration(self.table, is_losing_members=change.transitional and bool(change.left))
        if change.joined:  # hosts in the other partition may have stale ARP entries for our addresses
            self.context.machine.programs.announce()
        self._supervisor.recheck()

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        self._outbox.closed = True
        self.status.ring_seq = ring_id.seq
        self._supervisor.holdings.record()
        self._coordinator.on_new_table()
        self._supervisor.readoption.on_new_ring()
        self._supervisor.leftover_exchange.on_new_ring()
        self._handshake.on_new_ring()
        self._takeover.disks.on_new_ring(members)
        self._old_guards.on_new_table()
        self.sync.start(ring_id.seq, trans)

    def sync_process(self) -> bool:
        return self.sync.send_state()

    def sync_activate(self) -> None:
        with self._handling():
            self._install_table()

    def _install_table(self) -> None:
        status, table = self.status, self.table
        winner, merged, present, mismatched, status.participates = self.sync.agree()
        status.all_report = self._ledger.all_report(present)
        all_have_ledger = present <= self.context.members_with(Ledger.id)
        events.on_members(table, present, mismatched, all_have_ledger=all_have_ledger)
        if merged and winner is not None:
            self._merge(winner)
        self._fitness.forget_rechecks()
        self.sync.finish()
        may_be_stale = self.sync.quorate_ring and table.cluster.units and (merged or not table.may_assign)
        awaited = table.present | table.mismatched if may_be_stale else set()
        self._handshake.start(awaited)
        events.on_new_ring(table, all_report=status.all_report)
        self.local.host.notifier.on_new_table(table, repeats=merged)
        self._replicas.on_new_ring()
        if not status.participates:
            events.on_mismatch(table)
            self._supervisor.void_assignments("amf.conf mismatch")
            self._attributes.fail_pending_writes()
        if self._ledger.has_provider:
            self._takeover.on_new_ring(table.lost | (set() if merged else self._takeover.lost - present))
        else:
            events.release_lost(table, self.context.wall_time)
            self._takeover.on_new_ring(set())

    def _merge(self, winner: Version[SnapshotEntry]) -> None:
        """Adopt the winning table if it is not this node's own, and resend the reports that it might lack."""
        status, adopts = self.status, self.context.nodeid not in winner.members
        if status.participates and adopts:
            try:
                restore(self.table, winner.entries)
            except (ValueError, LookupError) as error:
                status.participates = False
                text = f"Cannot use the service state received from the other nodes: {error!r}"
                self.context.log(LOG_ERR, f"{text}; this node runs no services in this ring")
            self._supervisor.on_table_adopted()
        if status.participates:
            self._maintenance.send_newer_admin_state()
        events.on_merge(self.table)
        self.local.on_table_replaced()

    def on_synchronised(self) -> None:
        self._awaits_ledger = True
        self.settle()

    def _begin_ring(self) -> None:
        """Send the hello and the queued messages, now that the ledger knows whether the ring has a term."""
        self._awaits_ledger, self.status.synchronised, self._outbox.closed = False, True, False
        # The reports must precede the hello, because the hello lets the coordinator assign work.
        self._reports.on_new_ring()
        self._fitness.report_all()
        self._supervisor.update_lease()
        if self.table.cluster.units:
            self._supervisor.send_hello()
        self._attributes.resend()
        self._outbox.flush()
        self._supervisor.recheck()
