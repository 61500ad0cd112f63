"""Delays the answer to an administrative command until the command is durable.

A command takes effect only if it is delivered while the ring has quorum. The client gets its answer when this
node has stored the command on disk. A command that begins maintenance also waits until the ledger has
suspended the leases of the affected nodes.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.admin.operations import Verdict, validate
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import AdminCommand, Send
from aisexec.services.failover.amf.table.admin_state import ADMIN_STATE_FILE
from aisexec.services.ledger.engine import Ledger
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import NO_OP, AmfRequest, Entity, Operation, pack_text

POLL_INTERVAL: Final = 0.005

TIMEOUT_LEASES: Final = 3
"""The timeout of a command, as a multiple of the lease. A new ring forms within one lease."""

NO_QUORUM: Final = "this node has no quorum; run the command on a node that has"


class Progress(Enum):
    """How far a command has come."""

    SENT = auto()
    DROPPED = auto()
    """All nodes have ignored the command, because the ledger had no term when the command was delivered."""
    APPLIED = auto()


@dataclass(slots=True)
class Pending:
    """A command whose client is waiting. Each client has at most one, because its call blocks."""

    command: AdminCommand
    answer: Verdict
    """OK, or NO_OP for a command that only confirms a setting."""
    deadline: float
    progress: Progress = Progress.SENT


class PendingCommands:
    """The commands of this node's clients that have not been answered yet."""

    def __init__(self, context: Context, status: NodeStatus, send: Send, ledger: Ledger) -> None:
        self._context = context
        self._status = status
        self._send = send
        self._ledger = ledger
        self._pending: dict[int, Pending] = {}
        self._timer: Alarm | None = None

    def submit(self, client: int, command: AdminCommand, answer: Verdict) -> None:
        """Multicast a command, and answer the client later."""
        timeout = TIMEOUT_LEASES * self._ledger.decision.lease
        self._pending[client] = Pending(command, answer, self._context.now + timeout)
        self._send(command)
        self._poll_later()

    def on_delivered(self, command: AdminCommand, *, applied: bool) -> None:
        """Note the delivery of one of this node's commands, before the table applies it."""
        for client, pending in self._pending.items():
            if pending.progress is Progress.SENT and pending.command == command:
                pending.progress = Progress.APPLIED if applied else Progress.DROPPED
                error, reason = validate(self._status.table, command)
                if applied and error not in (CsError.OK, NO_OP):  # the table has changed since it was sent
                    self._answer(client, error, reason)
                elif applied and error is CsError.OK:  # a stored setting may have arrived since it was sent
                    pending.answer = Verdict(error)
                return

    def on_reload(self) -> None:
        """Fail the commands that have not been applied, because the reload has renumbered their targets."""
        for client, pending in list(self._pending.items()):
            if pending.progress is not Progress.APPLIED:
                self._answer(client, CsError.BAD_OPERATION, "amf.conf has just changed; repeat the command")

    def on_disconnected(self, client: int) -> None:
        """Forget a client's command."""
        self._pending.pop(client, None)

    def fencing_risk(self, command: AdminCommand) -> str:
        """Return a text if the command puts this node into maintenance and a lost node may still fence it."""
        target = command.target
        explain = self._ledger.explain
        is_for_here = target.entity is Entity.CLUSTER or target == (Entity.NODE, self._context.nodeid)
        peers = explain.peers_that_may_fence
        if command.operation is not Operation.MAINTENANCE_ON or not is_for_here or not peers:
            return ""
        name = self._ledger.fences.name_of(peers[0])
        advice = explain.way_out(peers[0]).clause
        return f"{name} is lost, and could fence this node without knowing of the maintenance; {advice}"

    def _poll_later(self) -> None:
        if self._pending and (self._timer is None or not self._timer.pending):
            self._timer = self._context.call_later(POLL_INTERVAL, self._poll)

    def _poll(self) -> None:
        for client, pending in list(self._pending.items()):
            has_changed = pending.progress is Progress.APPLIED and pending.answer.error is CsError.OK
            if has_changed and (danger := self.fencing_risk(pending.command)):
                self._answer(client, CsError.BAD_OPERATION, f"maintenance is on here, but {danger}")
            elif pending.progress is Progress.APPLIED and self._is_safe(pending.command):
                self._answer(client, *pending.answer)
            elif self._context.now >= pending.deadline:
                self._answer(client, CsError.BAD_OPERATION, self._describe_timeout(pending))
            elif pending.progress is Progress.DROPPED and self._ledger.decision.term is not None:
                pending.progress = Progress.SENT
                self._send(pending.command)
            elif pending.progress is Progress.DROPPED and not self._ledger.decision.is_deciding:
                self._answer(client, CsError.BAD_OPERATION, NO_QUORUM)
        self._poll_later()

    def _is_safe(self, command: AdminCommand) -> bool:
        table = self._status.table
        if command.operation is Operation.MAINTENANCE_ON:
            nodes = filter(table.is_in_maintenance, table.present & table.nodes.keys())
            if self._ledger.decision.is_deciding or not all(map(self._ledger.explain.is_unleased, nodes)):
                return False
        return self._context.machine.is_synced(ADMIN_STATE_FILE)

    def _answer(self, client: int, error: CsError, text: str = "") -> None:
        del self._pending[client]
        self._context.respond(client, pack_text(AmfRequest.ADMIN, error, [text] if text else ()))

    def _describe_timeout(self, pending: Pending) -> str:
        if stall := self._context.check_stall():
            names = ", ".join(map(self._ledger.fences.name_of, stall.lacking))
            return f"delivery to {names} is stalled; the command may still take effect when that ends"
        if pending.progress is not Progress.APPLIED:
            return (
                "the cluster is changing its membership;"
                " check the status, and repeat the command if necessary"
            )
        return "the command is in effect, but not enough nodes have stored it; check their state directories"
