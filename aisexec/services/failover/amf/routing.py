"""Passes each delivered message to the parts of this node that react to it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from aisexec.services.base.service import Context
from aisexec.services.failover.amf.admin.commands import Commands
from aisexec.services.failover.amf.admin.dlm_fencing import DlmFencing
from aisexec.services.failover.amf.admin.operations import apply_command
from aisexec.services.failover.amf.admin.outages import Outages
from aisexec.services.failover.amf.api.attribute_requests import AttributeRequests
from aisexec.services.failover.amf.cluster.checksums import Checksums
from aisexec.services.failover.amf.cluster.coordinator import Coordinator
from aisexec.services.failover.amf.cluster.node_reports import NodeReport
from aisexec.services.failover.amf.cluster.planned_moves import PlannedMoves
from aisexec.services.failover.amf.cluster.replica_keeper import ReplicaKeeper
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.supervisor import Supervisor
from aisexec.services.failover.amf.cluster.sync import TableSync
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.messages import (
    AdminCommand,
    AdminState,
    AgentNotified,
    AmfMessage,
    DaemonRestarting,
    DiskClaims,
    DisksFree,
    EnterPhase,
    FitnessReport,
    Go,
    Hello,
    LeftoverReport,
    MountSources,
    NodeDisks,
    NodeIdle,
    NodeLeaving,
    NodeRunning,
    NotifyAgents,
    PositionQueried,
    QueryPositions,
    ReleaseNode,
    ReleaseUnit,
    ReloadApplied,
    ReloadPosition,
    RenewLease,
    RestoreAttribute,
    SetAttribute,
    StrayReport,
    TableChecksum,
    UnitFailed,
    UnitReport,
    WaitReport,
)
from aisexec.services.failover.amf.names import describe_entity, in_words, units_of
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.node_fitness import NodeFitness
from aisexec.services.failover.amf.table.admin_state import restore_admin_state
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING
from aisexec_ipc.layouts.amf import Operation


@dataclass(kw_only=True, eq=False, repr=False)
class Router:
    """Routes the messages that carry this node's digest. It has no state of its own."""

    context: Context
    status: NodeStatus
    ledger: Ledger
    local: LocalUnits
    fitness: NodeFitness
    sync: TableSync
    checksums: Checksums
    takeover: Takeover
    supervisor: Supervisor
    coordinator: Coordinator
    replicas: ReplicaKeeper
    moves: PlannedMoves
    attributes: AttributeRequests
    commands: Commands
    dlm_fencing: DlmFencing
    outages: Outages
    on_unit_failed: Callable[[int], None]

    def route(self, sender: int, message: AmfMessage, time: int) -> None:
        """React to a message that table/events.py has just applied. Some messages need no reaction."""
        is_own = sender == self.context.nodeid
        match message:
            # The most frequent messages come first.
            case RenewLease() if is_own:
                self.supervisor.service_lease.lease.on_renewed(message.serial)
            case _ if isinstance(message, UnitReport):
                self.local.on_report_delivered(sender, message)
                if is_own and isinstance(message, UnitFailed):
                    self.fitness.on_unit_failed(message.unit)
                    self.on_unit_failed(message.unit)

            # The coordinator's decisions.
            case Go():
                self.coordinator.on_go(sender, message)
            case EnterPhase():
                self.coordinator.restart_startup_timer()
            case ReleaseNode():
                self.outages.lost_at = self.coordinator.on_release_node(message)
            case ReleaseUnit():
                self.outages.lost_at = self.coordinator.on_release_unit(message)

            # A node's reports about itself.
            case Hello():
                self.supervisor.on_hello(sender, message)
            case NodeIdle() | NodeLeaving() | NodeRunning() if message.ring == self.status.ring_seq:
                self._on_node_report(sender, message)
            case DaemonRestarting():
                self.ledger.fences.on_restart_announced(sender)
            case ReloadApplied() | LeftoverReport() | StrayReport() | WaitReport():
                self.supervisor.leftover_tracker.on_report(sender, message)
            case DiskClaims() | DisksFree() | MountSources():
                self.takeover.disks.on_message(sender, message)
            case NodeDisks():
                self.takeover.disks.unmanaged.on_report(sender, message)
            case FitnessReport():
                self.fitness.on_delivered(message)

            # The checks that all tables are equal.
            case ReloadPosition():
                self.sync.on_reload_position(sender, message)
            case TableChecksum():
                self.checksums.on_checksum(sender, message)

            # Messages on behalf of operators and OCF agents.
            case AdminCommand():
                self._on_admin_command(sender, message, time)
            case QueryPositions() | PositionQueried():
                self.moves.on_message(message)
            case AdminState():
                self._on_admin_state(sender, message)
            case SetAttribute() | RestoreAttribute():
                self.attributes.on_delivered(sender, message)
            case NotifyAgents():
                self.local.on_notify_agents(sender, message)
            case AgentNotified():
                self.local.on_agent_notified(sender, message)

    def _on_node_report(self, sender: int, message: NodeReport) -> None:
        is_own = sender == self.context.nodeid
        if is_own:
            self.supervisor.node_reports.on_delivered(message)
        match message:
            case NodeLeaving():
                self.ledger.leave(sender, Use.SERVICES)
            case NodeIdle():
                self.dlm_fencing.on_node_idle(sender)
                if is_own:
                    # `NodeIdle` has erased the registrations of this node's external components.
                    self.local.on_table_replaced()
            case NodeRunning() if is_own:
                self.local.on_claim_delivered()
                # `NodeRunning` has erased this node's transient attributes from the table.
                self.attributes.resend()

    def _on_admin_command(self, sender: int, command: AdminCommand, time: int) -> None:
        table = self.status.table
        # A command is ignored outside a term. Otherwise a node that is being cut off could end up with newer
        # settings than the quorate partition, and its settings would win the merge. The exception is a ring
        # in which some member has no quorum provider. That member applies every command, so the others must
        # do the same to keep the tables equal.
        is_accepted = self.ledger.decision.accepts_commands or not table.all_have_ledger
        if sender == self.context.nodeid:
            self.commands.pending.on_delivered(command, applied=is_accepted)
        if not is_accepted or not apply_command(table, command, time):
            return
        self._on_admin_state_changed()
        what = f"{in_words(command.operation)} {describe_entity(table.cluster, command.target)}"
        self.context.log(LOG_NOTICE, f"Administrative command from node {sender}: {what}")
        # Most commands act through the table. These also act on this node's own state.
        match command.operation:
            case Operation.PROMOTE_WITH_DATA_LOSS:
                self.replicas.on_data_loss_accepted(command.target.number)
            case Operation.RESTART:
                self.local.restart(units_of(table.cluster, command.target))
            case Operation.REPAIRED:
                self.local.clear_failures(units_of(table.cluster, command.target))

    def _on_admin_state(self, sender: int, message: AdminState) -> None:
        """Merge the settings from a member's state file into the table."""
        table = self.status.table
        had_commands = bool(table.admin_time)
        settings_before = table.admin, table.maintenance
        if not restore_admin_state(table, message.content):
            return
        # After a restart of the whole cluster, the table has seen no command, and nothing is overruled.
        if had_commands and settings_before != (table.admin, table.maintenance):
            text = f"Adopted the newer locks and maintenance settings of node {sender}"
            self.context.log(LOG_WARNING, text)
        self._on_admin_state_changed()

    def _on_admin_state_changed(self) -> None:
        self.supervisor.maintenance.persist()
        self.coordinator.restart_startup_timer()
