"""The AMF service: connects the layers of this package to the executive. See docs/internals/amf.md.

AMF has five kinds of input: client requests, the guard's events, delivered messages, reloads and membership
changes. This file has a section for each. It decides nothing about services, only the order in which the
parts learn of an input.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from contextlib import contextmanager
from functools import partial
from typing import ClassVar, cast

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.options import ExecutiveOptions
from aisexec.services.base.calls import request_table, with_client_state
from aisexec.services.base.exchange import STATE_HEAD, Version
from aisexec.services.base.exit import ExitWait, Stage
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
from aisexec.services.failover.amf.admin.outages import Outages
from aisexec.services.failover.amf.api.active_services import ActiveServices
from aisexec.services.failover.amf.api.attribute_requests import AttributeRequests
from aisexec.services.failover.amf.api.requests import Requests
from aisexec.services.failover.amf.api.tracking import Tracking
from aisexec.services.failover.amf.cluster.checksums import Checksums
from aisexec.services.failover.amf.cluster.coordinator import Coordinator
from aisexec.services.failover.amf.cluster.exit.waits import ExitWaits
from aisexec.services.failover.amf.cluster.failback import FailbackTimers
from aisexec.services.failover.amf.cluster.hello import Handshake
from aisexec.services.failover.amf.cluster.planned_moves import PlannedMoves
from aisexec.services.failover.amf.cluster.replica_keeper import ReplicaKeeper
from aisexec.services.failover.amf.cluster.self_fencing import SelfFencing
from aisexec.services.failover.amf.cluster.status import LifecycleEvent, NodeStatus
from aisexec.services.failover.amf.cluster.supervisor import Supervisor
from aisexec.services.failover.amf.cluster.sync import Agreement, TableSync
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.header import AMF_OP, Function
from aisexec.services.failover.amf.health.observer import Observer
from aisexec.services.failover.amf.limits import AMF_UNSENT_BYTES_MAX, AMF_UNSENT_MAX
from aisexec.services.failover.amf.messages import (
    LOW_32_BITS,
    SERVICE,
    AmfMessage,
    Continue,
    Go,
    Hello,
    MismatchIdle,
    NodeLeaving,
    ReloadPosition,
    ShutdownAnnounced,
    SnapshotEntry,
)
from aisexec.services.failover.amf.reports import Reports
from aisexec.services.failover.amf.routing import Router
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.node_fitness import NodeFitness
from aisexec.services.failover.amf.runner.start_checks import StartChecks
from aisexec.services.failover.amf.table import events
from aisexec.services.failover.amf.table.records import Phase
from aisexec.services.failover.amf.table.reload import migrate
from aisexec.services.failover.amf.table.scheduler import schedule
from aisexec.services.failover.amf.table.snapshot import restore
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.history.engine import History
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec.services.notices.engine import Notices
from aisexec.totem.types import LOG_ERR, Configuration, RingId
from aisexec_ipc.layouts.amf import CALLS, SERVICE_NAME, AmfRequest


class Amf(Service):
    """Owns the parts of AMF on this node, and passes the executive's events to them.

    The handlers only change state. After each input, `settle` runs once and acts on the new state.
    """

    id: ClassVar[int] = SERVICE
    name: ClassVar[str] = "aisexec availability management framework B.01.01"
    subsystem: ClassVar[str] = "AMF"
    socket: ClassVar[str | None] = SERVICE_NAME
    syncs: ClassVar[bool] = True

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        return cls(
            context,
            publisher=cast("Evt", others[Evt.id]),
            ledger=cast("Ledger", others[Ledger.id]),
            watchdog=cast("Wd", others[Wd.id]),
            quorum=cast("Quorum", others[Quorum.id]),
            durable=cast("Durable | None", others.get(Durable.id)),
            disks=cast("DiskMonitor", others[DiskMonitor.id]),
            history=cast("History", others[History.id]),
            notices=cast("Notices", others[Notices.id]),
        )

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
        self._ledger = ledger
        self.history = history
        self._clients: dict[int, Client] = {}
        self._settle_holds = 1
        """The number of handlers in progress, including `settle` itself. `settle` waits until this is 0.

        The initial value of 1 holds `settle` back until `start` has run.
        """
        self._is_unsettled = False
        """True if the state may have changed since `settle` last acted on it."""
        self._changed_units: set[int] = set()
        """The units whose entries in the table have changed since then."""
        self.on_units_changed: Callable[[Set[int] | None], None] = lambda units: None
        """Called after each message with the units whose assignments have changed, or with None for all."""
        self.on_unit_failed: Callable[[int], None] = lambda unit: None
        """Called when a unit of this node has failed and has stopped."""

        # The table, and the sending of messages.
        self.status = status = NodeStatus(context.nodeid, Table(context.options.amf))
        self._outbox = Outbox(context, AMF_UNSENT_MAX, AMF_UNSENT_BYTES_MAX)
        self._reports = Reports(self._multicast, status.table.cluster.digest)
        send = self._send

        # The runner, which starts and stops this node's units.
        self.local = local = LocalUnits(
            context, status.table, self._reports, self.settle, lambda: status.is_guard_ready, history
        )
        self._fitness = NodeFitness(local, lambda: status.synchronised and status.participates)
        self._start_checks = StartChecks(local)

        # The coordination with the other nodes.
        self.sync = sync = TableSync(context, status)
        self.checksums = Checksums(context, status, send, sync)
        self._takeover = takeover = Takeover(local, status, send, ledger, self.settle)
        ledger.subscribe(self.settle)
        disks.on_own_change = self.settle
        self._handshake = handshake = Handshake(context, status, ledger)
        self._supervisor = Supervisor(
            status, send, local, self._fitness, sync, takeover, handshake, quorum, history, self.settle
        )
        self._service_lease = self._supervisor.service_lease
        self._maintenance = self._supervisor.maintenance
        self._exit_waits = ExitWaits(status, local, takeover, self._supervisor)
        self._self_fencing = SelfFencing(status, local, takeover, self._service_lease, watchdog)
        self._coordinator = Coordinator(context, status, send, sync, takeover, handshake)
        self._replicas = ReplicaKeeper(
            status,
            local,
            ledger,
            disks,
            self._supervisor.leftover_tracker.note,
            lambda: self._attributes.save(),
            lambda: self._attributes.acknowledge(),
            self.settle,
        )
        self._failback = FailbackTimers(context, status, send)
        self._moves = moves = PlannedMoves(status, local, send)

        # The calls of OCF agents and SA-aware components.
        self._attributes: AttributeRequests = AttributeRequests(context, status, send, self._replicas)
        self._tracking = Tracking(context, status)
        self._requests = Requests(context, local, self._tracking)

        # The status and the commands for operators.
        self.health = Observer(
            context, status, takeover, quorum, durable, local, disks, history, notices
        )
        """The health model, for status, metrics and alerts."""
        self._dlm_fencing = DlmFencing(context, status, takeover)
        self.commands = Commands(
            context, status, send, takeover, self.health, self._dlm_fencing, history, local.with_defaults,
            moves,
        )  # fmt: skip
        self._notifications = Notifications(context, publisher, history)
        self._active = ActiveServices(status, local, takeover, self._supervisor)
        self._outages = Outages(context, status, self.health.state_times)

        self._router = Router(
            context=context,
            status=status,
            ledger=ledger,
            local=local,
            fitness=self._fitness,
            sync=sync,
            checksums=self.checksums,
            takeover=takeover,
            supervisor=self._supervisor,
            coordinator=self._coordinator,
            replicas=self._replicas,
            moves=moves,
            attributes=self._attributes,
            commands=self.commands,
            dlm_fencing=self._dlm_fencing,
            outages=self._outages,
            on_unit_failed=lambda unit: self.on_unit_failed(unit),  # the alert service replaces the callback
        )

    @property
    def table(self) -> Table:
        """The replicated table."""
        return self.status.table

    def counters(self) -> Mapping[str, int]:
        table = self.table
        without_active = 0
        for group in table.cluster.groups:
            if group.enabled:
                without_active += sum(not table.actives(instance) for instance in group.instances)
        return {
            "services": len(table.cluster.instances),
            "services_without_active": without_active,
            "assignments": sum(map(len, table.assignments)),
            "components": sum(len(runner.unit.running) for runner in self.local.runners.values()),
            "units_failed": sum(bool(unit.fault) for unit in table.units),
            "restarts": self.local.host.restarts,
            "failovers": table.failovers,
            "switchovers": table.switchovers,
            "commands_failed": self.local.commands_failed,
            "healthchecks_late": self._requests.healthchecks_late,
            "start_check_rounds": self._start_checks.finished_rounds,
            "takeover_ms_last": round(1000 * self._outages.last),
            "takeover_ms_max": round(1000 * self._outages.longest),
            "lease_ms_left": round(1000 * self._service_lease.lease.seconds_left),
        }

    # Acting on the new state after each input.

    @contextmanager
    def _handling(self) -> Iterator[None]:
        """Wrap an event handler, so that `settle` runs after the handler and not during it."""
        self._settle_holds += 1
        try:
            yield
        finally:
            self._settle_holds -= 1
        self.settle()

    def settle(self) -> None:
        """Take every action that the current state requires, and repeat while that changes the state."""
        self._is_unsettled = True
        while self._is_unsettled and not self._settle_holds:
            self._is_unsettled = False
            # The parts call `settle` when they change something. Such a call only causes another round.
            self._settle_holds = 1
            try:
                self._settle_once()
            finally:
                self._settle_holds = 0

    def _settle_once(self) -> None:
        if self.status.awaits_ledger_since is not None and not self._ledger.decision.is_deciding:
            self._begin_ring()
        self._reports.send_due()
        self._replicas.update()
        changed_units = self._changed_units | self._replicas.take_changed_units()
        self._changed_units = set()
        # This node acts on the ledger's decision first, so that it reports its resulting state to the ledger.
        has_new_mode = self._supervisor.settle(changed_units)
        self._takeover.update_ledger(may_run_unleased=self._supervisor.may_run_unleased)
        self._coordinator.update()
        self._takeover.release()
        self._moves.update()
        self.checksums.update()
        self._active.update(None if has_new_mode else changed_units)
        if has_new_mode:
            self.on_units_changed(None)

    # Client requests.

    def requests(self) -> Mapping[int, Request]:
        handlers = {**self.commands.handlers(), **self._requests.handlers()}
        handlers[AmfRequest.ATTRIBUTE] = self._attributes.on_request
        handlers[AmfRequest.TRACK_ACTIVE] = self._active.on_request
        find_client = self._clients.__getitem__
        bound = {
            number: with_client_state(self.context, find_client, handler)
            for number, handler in handlers.items()
        }
        return request_table(bound, CALLS)

    def on_connected(self, client: Client) -> None:
        self._clients[client.id] = client

    def on_access_withdrawn(self, client: Client, allowed: Set[int]) -> None:
        """Keep a component connected, because it would otherwise count as failed."""
        is_tracking = self._requests.is_tracking(client) or client.id in self._active.clients
        if self._requests.is_component(client):
            self._active.clients.discard(client.id)
            self._requests.stop_tracking(client)
        elif is_tracking or self.commands.is_waiting(client.id):
            super().on_access_withdrawn(client, allowed)

    def on_disconnected(self, client: Client) -> None:
        del self._clients[client.id]
        self._active.clients.discard(client.id)
        self._requests.on_disconnected(client)
        self._attributes.on_disconnected(client)
        self.commands.on_disconnected(client.id)

    # Startup, the guard's events, and shutdown.

    def start(self) -> None:
        self._supervisor.on_start()
        self._settle_holds = 0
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
            # These queries run through the guard, which accepts requests from now on.
            self._takeover.stop_times.read()
            self._takeover.disks.mount_units.read()
            self._start_checks.on_guard_ready()
        self._self_fencing.after_guard_event(event)
        self._supervisor.after_guard_event(event)

    def advance_exit(self, stage: Stage) -> None:
        if stage is Stage.PREPARING and self.context.machine.is_restarting:
            with self._handling():
                self._exit_waits.restart_moves.advance()
        else:
            self._exit_waits.note_progress(stage)

    def exit_waits(self, stage: Stage) -> Iterator[ExitWait]:
        return self._exit_waits.of(stage)

    def on_leaving(self) -> bool:
        with self._handling():
            return self._supervisor.leave()

    # Sending.

    def _send(self, message: AmfMessage) -> None:
        self._multicast(message)

    def _multicast(self, message: AmfMessage) -> bytes:
        """Queue a message for safe delivery, stamped with the time and this node's digest."""
        data = codec.encode(message, self.context.wall_time, self.table.cluster.digest)
        self._outbox.submit([data], safe=True)
        return data

    @property
    def wants_token(self) -> bool:
        return self._outbox.waits_for_room or self._fitness.wants_token

    def on_token_passed(self) -> None:
        if self._outbox.waits_for_room:
            self._outbox.flush()
        self._fitness.on_token_passed()

    # Delivered messages.

    def messages(self) -> Mapping[int, Message]:
        size = AMF_OP.size
        handlers = {int(kind): Message(partial(self._on_message, kind), size) for kind in Function}
        return handlers | {Function.STATE: Message(self.sync.on_state, STATE_HEAD.size)}

    def _on_message(self, function: Function, sender: int, data: bytes) -> None:
        self._apply_or_drop(function, sender, data)
        # The anomaly is raised last, because a message of an unknown kind must still act as `Continue`.
        codec.check_kind(function, data)

    def _apply_or_drop(self, function: Function, sender: int, data: bytes) -> None:
        """Apply a message, or drop it if its numbers of units and groups refer to another amf.conf."""
        time, digest = codec.decode_stamp(data)
        if sender == self.context.nodeid:
            self._reports.on_delivered(bytes(data))
        has_own_digest = self.sync.on_delivered(digest)
        sender_participates = sender in self.table.present
        if function is Function.CLEAN and not (self.status.participates and sender_participates):
            self._on_report_across_mismatch(sender, codec.decode(function, data))
        if self.status.participates and has_own_digest:
            self._on_own_file_message(sender, codec.decode(function, data), time)
            return
        if not self.status.participates:
            if has_own_digest and sender_participates:
                # This node is mismatched, but a participating member now has the same amf.conf. Force a new
                # ring, in which the members compare their digests again and the mismatch may end.
                self.sync.request_comparison()
            if function is Function.CONTINUE:
                self._supervisor.last_vote.on_message_without_table(sender, codec.decode(function, data))
        elif sender_participates:
            # A reload has overtaken the message, or this node has yet to make the sender's reload.
            message = codec.decode(function, data)
            if isinstance(message, ReloadPosition):
                self.sync.on_reload_position(sender, message)
        else:
            self._on_mismatched_sender(sender, codec.decode(function, data), time)
        self.settle()

    def _on_mismatched_sender(self, sender: int, message: AmfMessage, time: int) -> None:
        if isinstance(message, ShutdownAnnounced):  # it names no unit, so it means the same with any amf.conf
            self._on_own_file_message(sender, message, time)
        elif isinstance(message, MismatchIdle) and self._supervisor.mismatch.on_idle(sender, message):
            # The sender's own hello is dropped. That it runs nothing is as good as a sure one.
            self._handshake.on_hello(sender, Hello(message.ring & LOW_32_BITS))

    def _on_own_file_message(self, sender: int, message: AmfMessage, time: int) -> None:
        """Apply a message, schedule the changed groups, and publish the changes."""
        table = self.table
        is_coordinator = self.status.is_coordinator
        last_serial = table.last_serial
        with self._handling():
            phase_before = table.phase
            try:
                self._apply(sender, message, time)
            except LookupError:
                raise AnomalyError(f"{type(message).__name__} names an entity that does not exist") from None
            had_backlog = bool(table.dirty_groups)
            # The scheduler runs only on delivery, so that it changes the table identically on all nodes.
            scheduled = schedule(table)
            may_schedule = table.may_assign and table.phase is Phase.WORKING
            if had_backlog and table.dirty_groups and may_schedule and is_coordinator:
                # One message schedules only a few groups, so the others need another message.
                self._send(Continue())
            if table.phase is not phase_before:
                self._coordinator.restart_startup_timer()
            changed = table.take_dirty_units()
            self._changed_units |= changed
        # The local units have acted by now, so clients, logs and the state file do not delay them.
        if changed or table.events:
            self._tracking.notify_changes()
        self._maintenance.persist_if_changed()
        self._failback.update()
        self._outages.update(message, time, changed, scheduled)
        self._notifications.log_stops(table, changed, last_serial)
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
                self._supervisor.node_reports.on_delivered(message)

    def _apply(self, sender: int, message: AmfMessage, time: int) -> None:
        """Apply a message to the table, and then pass it to the parts of this node that react to it."""
        if isinstance(message, Go):
            # `Go` can withdraw this partition's permission to run a service, so note first what is held.
            self._supervisor.holdings.record()
        ring = events.Ring(self.status.ring_seq, self.status.all_report)
        events.on_message(self.table, ring, sender, message, time)
        if isinstance(message, events.RecordInput):
            self._attributes.persist()
        self._router.route(sender, message, time)

    # Reloads.

    @property
    def agent_metadata(self) -> Mapping[str, str]:
        """The metadata of the OCF agents in amf.conf, by path."""
        return self._takeover.stop_times.metadata

    def failed_validations(self, new: Cluster) -> list[tuple[str, str]]:
        """See `StartChecks.failed_validations`."""
        return self._start_checks.failed_validations(new)

    def on_reconfigured(self, old: ExecutiveOptions, new: ExecutiveOptions) -> None:
        with self._handling():
            if new.amf != self.table.cluster:
                self._reload(new.amf)
            else:
                self._start_checks.load()

    def on_definitions_changed(self) -> None:
        with self._handling():
            self._reload(self.context.options.amf, is_agreed=True)
            self.sync.restart_if_running()

    def _reload(self, cluster: Cluster, *, is_agreed: bool = False) -> None:
        """Switch to another amf.conf, at the same position in the message order on all nodes.

        `is_agreed` means that the file comes from the definitions service, on which all members agree.
        """
        status = self.status
        has_all_hellos = self._handshake.has_all_hellos
        status.table = migrate(self.table, cluster, has_all_hellos=has_all_hellos or is_agreed)
        # The reload has renumbered the units. `recheck` below re-evaluates all of them.
        self._changed_units.clear()
        position = self.sync.on_reload()
        self._load_parts(status.table)
        if not status.participates or status.table.mismatched:
            # The new file may have ended the mismatch. Only a new ring compares the digests.
            self.sync.request_comparison()
        self._coordinator.restart_startup_timer()
        self._supervisor.recheck()
        self._fitness.report_all()
        if status.synchronised:
            if not (status.table.may_assign and has_all_hellos):
                # The coordinator may still be waiting for this node's hello. If the hello was in flight, it
                # carries the old digest and will be dropped, so send it again.
                self._supervisor.send_hello()
            self._attributes.resend()
        # Either message shows the members that this node has reloaded, and makes them run the scheduler.
        if position is not None:
            self._send(position)
        elif status.synchronised:
            self._send(Continue())

    def _load_parts(self, table: Table) -> None:
        """Bring each part to the table of a new amf.conf."""
        self._takeover.on_reload()
        self._coordinator.on_new_table()
        # The messages in flight carry the old digest, so every node will drop them. The clients that wait
        # for one are told to try again.
        self._attributes.fail_pending_writes()
        self.commands.pending.on_reload()
        self.local.load(table)
        self._supervisor.on_reload()
        self.local.host.notifier.on_new_table(table)
        # `Reports` repeats the dropped reports, with the numbers that the local units now have.
        self._reports.on_reload(table.cluster.digest)
        self._takeover.disks.on_reload()
        self._takeover.stop_times.read()
        self._fitness.load()
        self._start_checks.load()
        self._replicas.on_reload()
        self._reports.send_due()
        self._outages.clear()
        self.local.on_table_replaced()

    # Membership changes. The handlers stand in the order in which a new ring calls them.

    def on_ring_lost(self) -> None:
        self.health.is_ring_lost = True

    def on_configuration(self, change: Configuration) -> None:
        self.health.is_ring_lost = False
        self._dlm_fencing.on_configuration(change)
        # From the transitional configuration on, members may deliver different messages. The local units
        # therefore stop following the table until the next ring is synchronised.
        if self.status.synchronised:
            self.status.synchronised_until = self.context.now
        self.status.synchronised = False
        # Only a term of the new ring can renew the lease.
        self._service_lease.lease.valid = False
        # A ring that was still waiting for the ledger will never begin.
        self.status.awaits_ledger_since = None
        self._reports.on_ring_ended()
        events.on_configuration(self.table, is_losing_members=change.transitional and bool(change.left))
        if change.joined:  # hosts in the other partition may have stale ARP entries for our addresses
            self.context.machine.programs.announce()
        self._supervisor.recheck()

    def sync_init(self, trans: Sequence[int], members: Sequence[int], ring_id: RingId) -> None:
        # Messages wait in the outbox until `_begin_ring`, so that no table changes during the exchange.
        self._outbox.closed = True
        self.status.ring_seq = ring_id.seq
        self._supervisor.holdings.record()
        self._coordinator.on_new_table()
        self._supervisor.readoption.on_new_ring()
        self._supervisor.leftover_tracker.await_reports()
        self._handshake.on_new_ring()
        self._takeover.disks.on_new_ring(members)
        self.sync.start(ring_id.seq, trans)

    def sync_process(self) -> bool:
        return self.sync.send_state()

    def sync_activate(self) -> None:
        with self._handling():
            self._install_table()

    def _install_table(self) -> None:
        """Bring the table to the state that the members have agreed on in the exchange."""
        status = self.status
        table = self.table
        agreement = self.sync.agree()
        status.participates = agreement.participates
        status.all_report = self._ledger.all_report(agreement.present)
        all_have_ledger = agreement.present <= self.context.members_with(Ledger.id)
        events.on_members(table, agreement.present, agreement.mismatched, all_have_ledger=all_have_ledger)
        if agreement.merged and agreement.winner is not None:
            self._merge(agreement.winner)
        self._fitness.forget_rechecks()
        self.sync.finish()
        # A table from a merge, or from a ring that could not assign work, may lack running services. Each
        # member then has to confirm it with a hello before any work is assigned.
        may_be_stale = agreement.merged or not table.may_assign
        needs_hellos = may_be_stale and self.sync.quorate_ring and table.cluster.units
        self._handshake.start(table.present | table.mismatched if needs_hellos else set())
        events.on_new_ring(table, all_report=status.all_report)
        self.local.host.notifier.on_new_table(table, repeats=agreement.merged)
        self._replicas.on_new_ring()
        if not status.participates:
            events.on_mismatch(table)
            self._supervisor.node_reports.void_assignments("amf.conf mismatch")
            self._attributes.fail_pending_writes()
        self._begin_takeover(agreement)

    def _begin_takeover(self, agreement: Agreement) -> None:
        """Tell the takeover which lost nodes may still run services."""
        if not self._ledger.has_provider:
            # Without quorum, every partition runs every service, so there is nothing to wait for.
            events.release_lost(self.table, self.context.wall_time)
            self._takeover.on_new_ring(set())
            return
        # A merge leaves only the agreed table to go by. Otherwise the earlier losses still count.
        still_lost = set() if agreement.merged else self._takeover.lost - agreement.present
        self._takeover.on_new_ring(self.table.lost | still_lost)

    def _merge(self, winner: Version[SnapshotEntry]) -> None:
        """Adopt the winning table if it is not this node's own, and resend the reports that it might lack."""
        status = self.status
        if status.participates and self.context.nodeid not in winner.members:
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
        self.status.awaits_ledger_since = self.context.now
        self.settle()

    def _begin_ring(self) -> None:
        """Send the hello and the queued messages, now that the ledger knows whether the ring has a term."""
        self.status.awaits_ledger_since = None
        self.status.advance(LifecycleEvent.RING_BEGUN)
        # All members have the same table and the ledger has decided, so the parts may act on both.
        self.status.synchronised = True
        # Every member applies a message that is sent from now on to that same table.
        self._outbox.closed = False
        # The reports must precede the hello, because the hello lets the coordinator assign work.
        self._reports.on_new_ring()
        self._fitness.report_all()
        self._supervisor.update_lease()
        if self.table.cluster.units:
            self._supervisor.send_hello()
        self._attributes.resend()
        self._outbox.flush()
        self._supervisor.recheck()
