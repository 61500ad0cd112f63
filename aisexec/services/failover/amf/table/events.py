"""The table's inputs: delivered messages and membership changes.

The other inputs are a snapshot (snapshot.py), a reload (reload.py), an administrative command (commands.py)
and a state file (admin_state.py). Members of two releases must derive the same assignments from all of these.
"""

from __future__ import annotations

from typing import Final

from aisexec.services.failover.amf.messages import (
    LOW_32_BITS,
    AmfMessage,
    EnterPhase,
    FitnessReport,
    Go,
    Keep,
    LeaseConfirmed,
    LeftoverReport,
    LeftoversStopped,
    MoveOverdue,
    NodeIdle,
    NodeLeaving,
    NodeRunning,
    NodeStopping,
    PositionReport,
    ReleaseNode,
    ReleaseUnit,
    ReloadApplied,
    ReplicaReport,
    RestoreAttribute,
    SetAttribute,
    ShutdownAnnounced,
    TargetCaughtUp,
    UnitReport,
)
from aisexec.services.failover.amf.table import data_updates, positions, updates
from aisexec.services.failover.amf.table.assignments import (
    release,
    require_confirmations_again,
    restart_checksum,
)
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec.services.failover.amf.table.fitness import apply_fitness, forget_fitness, forget_ignored_fitness
from aisexec.services.failover.amf.table.held_moves import on_target_caught_up
from aisexec.services.failover.amf.table.preferences import forget_ignored_preferences
from aisexec.services.failover.amf.table.records import Phase
from aisexec.services.failover.amf.table.rollbacks import on_move_overdue
from aisexec.services.failover.amf.table.stamps import Stamps
from aisexec.services.failover.amf.table.state import Table, has_one_primary
from aisexec.services.ledger.decision import Claim
from aisexec_ipc.structure import NamedTuple

RESTARTED: Final = "node restarted"
"""The default reason why nothing runs on a node."""

_RingMessage = (
    Go | Keep | NodeIdle | NodeLeaving | NodeRunning | NodeStopping | ReleaseNode | ReleaseUnit
    | PositionReport | ReplicaReport | ShutdownAnnounced
)  # fmt: skip
"""The messages that count only in the ring for which they were sent."""

RecordInput = ReplicaReport | ReloadApplied | LeftoverReport
"""The messages at which the records of replicas are adapted to amf.conf."""


class Ring(NamedTuple):
    """The ring in which a message is delivered."""

    seq: int
    all_report: bool
    """True if every participating member reports the services that it holds with `Keep`."""


# Delivered messages.


def on_message(table: Table, ring: Ring, sender: int, message: AmfMessage, time: int) -> None:
    """Apply a message, if it concerns the table. Raise LookupError if it names an unknown entity."""
    match message:
        case _ if isinstance(message, UnitReport):
            updates.apply_report(table, message, sender, time)
        case _ if isinstance(message, _RingMessage) and message.ring == ring.seq:
            _on_ring_message(table, ring, sender, message, time)
        case EnterPhase(phase) if phase in tuple(Phase):
            updates.enter_phase(table, Phase(phase))
        case LeaseConfirmed() if message == lease_confirmation(table, ring.seq, sender):
            if sender in table.nodes:
                table.nodes[sender].unleased = False
        case ReloadApplied():
            table.leftover_nodes.discard(sender)
        case LeftoversStopped():
            updates.clear_awaited_leftovers(table, message.instance, sender)
        case FitnessReport():
            apply_fitness(table, message, sender, time)
        case TargetCaughtUp():
            on_target_caught_up(table, message.unit)
        case MoveOverdue():
            on_move_overdue(table, message, time)
        case SetAttribute() | RestoreAttribute():
            key = AttributeKey(message.nodeid, message.name, message.persistent)
            if isinstance(message, RestoreAttribute):
                updates.put_attribute(table, key, message.value, message.time, if_newer=True)
            else:
                updates.put_attribute(table, key, message.value, time, if_newer=False)
    if isinstance(message, RecordInput):
        leftovers = message.leftovers if isinstance(message, LeftoverReport) else ()
        data_updates.on_report(table, sender, leftovers, time)


def _on_ring_message(table: Table, ring: Ring, sender: int, message: _RingMessage, time: int) -> None:
    match message:
        case Go() if sender == table.coordinator:
            _on_go(table, ring, message.claim)
        case Keep():
            updates.retain(table, message.instances)
        case NodeIdle():
            updates.set_node_idle(table, sender, time, message.reason or RESTARTED)
        case NodeLeaving():
            updates.release_node(table, sender, time, "node left", has_failed=False)
        case NodeRunning() if message.is_stuck:
            # A node with a failed stop cannot report that it is idle. It names the units that remain, so
            # that the other services need not wait for it.
            updates.set_node_stuck(table, sender, message.units, time)
        case NodeRunning():
            updates.adopt_running(table, sender, message.units, time, retains=not ring.all_report)
        case NodeStopping():
            updates.set_node_stopping(table, sender)
        case ShutdownAnnounced() if sender in table.present | table.mismatched:
            # A node that only votes has no amf.conf, and so is mismatched. Its shutdown can still take quorum
            # from a server that is saving its data.
            updates.announce_shutdown(table, sender, takes_quorum=message.takes_quorum)
        case ReleaseNode() if message.nodeid not in table.present:
            updates.release_node(table, message.nodeid, time, "node lost")
        case ReleaseUnit() if (unit := table.cluster.units[message.unit]).nodeid not in table.present:
            release(table, unit, time, "node lost")
            table.mark_group(unit.group)
        case PositionReport() if sender in table.present:
            positions.on_report(table, message, sender)
        case ReplicaReport() if sender in table.present:
            table.replica_reports[sender] = message
            for group in table.cluster.groups:
                if has_one_primary(table.cluster, group):
                    table.mark_group(group.number)


def _on_go(table: Table, ring: Ring, claim: int) -> None:
    table.may_assign = claim != Claim.NOTHING
    if ring.all_report and claim != Claim.EVERYTHING:
        table.retained = table.retained or frozenset()
    elif claim == Claim.OWN:
        updates.retain_active(table)
    elif table.retained is not None:
        updates.lift_retention(table)


def lease_confirmation(table: Table, ring_seq: int, nodeid: int) -> LeaseConfirmed:
    """Return the message that marks a node as bound by a lease again.

    The message is ignored if the ring or the administrative state changes before it is delivered.
    """
    return LeaseConfirmed(ring_seq, nodeid, table.admin_time & LOW_32_BITS)


# The steps of a membership change, in their order.


def on_configuration(table: Table, *, is_losing_members: bool) -> None:
    """Record whether a transitional configuration has begun that lacks members of the old ring."""
    table.is_splitting = is_losing_members and table.all_have_ledger


def on_members(
    table: Table, present: frozenset[int], mismatched: frozenset[int], *, all_have_ledger: bool
) -> None:
    """Record the members that the state exchange has found."""
    table.present = present
    table.mismatched = mismatched
    table.all_have_ledger = all_have_ledger


def on_merge(table: Table) -> None:
    """Forget the reports that a snapshot omits, which the nodes then send again.

    The members whose table has won do so too, or it would differ from the tables restored from it.
    """
    require_confirmations_again(table)
    forget_fitness(table)
    table.failures.clear()
    table.start_failures.clear()
    table.troubles.clear()
    table.findings.clear()


def on_protocol_level(table: Table, level: int) -> None:
    """Record which release's placement rules apply in the new ring."""
    table.protocol_level = level


def on_new_ring(table: Table, *, all_report: bool) -> None:
    """Forget what held only in the old ring. Nothing is assigned until the next `Go`."""
    if not table.all_have_ledger:
        table.admin_stamps = Stamps(table.admin_time)
        table.leftover_nodes.clear()
        forget_ignored_preferences(table)
        forget_ignored_fitness(table)
    table.may_assign = False
    table.stopping = frozenset()
    table.shutdowns = {}
    table.newcomers = frozenset()
    table.replica_reports.clear()
    table.held_moves.clear()
    table.positions.clear()
    table.position_rounds.clear()
    restart_checksum(table)
    updates.lift_retention(table)
    if all_report:
        table.retained = frozenset()


def on_mismatch(table: Table) -> None:
    """Discard the table of a node with another amf.conf, which cannot keep it up to date."""
    table.reset()
    table.retained = frozenset()
    table.admin_time = 0


def on_shutdown_while_mismatched(table: Table, sender: int, message: ShutdownAnnounced) -> None:
    """Record a member's shutdown in the discarded table, because this node may have to keep its vote."""
    updates.announce_shutdown(table, sender, takes_quorum=message.takes_quorum)


def release_lost(table: Table, time: int) -> None:
    """Release all lost nodes at once, as a cluster without a quorum provider does."""
    for nodeid in sorted(table.lost):
        updates.release_node(table, nodeid, time, "node lost")
    table.leftover_nodes &= table.present
