"""The barrier that keeps the units added by a reload from starting too early.

A new unit might be an old one under a new name, and the old one might still run on another node. The table
would not show that, because it covers only the current amf.conf. So new units wait until every member has
sent `ReloadApplied`.
"""

from __future__ import annotations

from collections.abc import Callable, Set

from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.sync import MISMATCH_GRACE_TIME
from aisexec.services.failover.amf.messages import ReloadApplied, Send
from aisexec.services.failover.amf.runner.local_units import LocalUnits


class ReloadBarrier:
    """Sends this node's `ReloadApplied`, and collects those of the other members.

    Calls `on_recheck` once after each reload, when all nodes have had enough time to load the file.
    """

    def __init__(
        self, status: NodeStatus, send: Send, local: LocalUnits, on_recheck: Callable[[], None]
    ) -> None:
        self._on_recheck = on_recheck
        self._recheck: Alarm | None = None
        self._status = status
        self._send = send
        self._local = local
        self._awaited: set[int] = set()
        self._must_send = False

    def on_reload(self) -> None:
        """Begin waiting for all members to apply the new amf.conf."""
        self._awaited, self._must_send = set(self._status.table.present), True
        if self._recheck is not None:
            self._recheck.cancel()
        self._recheck = self._local.host.context.call_later(2 * MISMATCH_GRACE_TIME, self._on_recheck)

    def on_synchronised(self) -> None:
        """Repeat the barrier in a new ring, whose members may differ or may have dropped earlier messages."""
        if self._local.neighbours.new:
            self.on_reload()
        self._must_send = bool(self._status.table.cluster.units)

    def send_if_due(self, is_unsure: Callable[[], bool]) -> None:
        """Send `ReloadApplied` if it is pending and the table shows everything that runs on this node.

        A component that still runs with its old configuration also delays the message, because the reload may
        have moved that component into a new unit.
        """
        if self._must_send and not is_unsure() and self._local.runs_only(lambda unit: not unit.runs_outdated):
            self._must_send = False
            self._send(ReloadApplied())

    def on_applied(self, nodeid: int) -> None:
        """Record that `nodeid` has the same amf.conf as this node, and has stopped all removed units."""
        self._awaited.discard(nodeid)

    def release(self, lost: Set[int]) -> bool:
        """Let the new units start if that is safe. Return True if this call has unblocked any unit.

        `lost` holds the absent or mismatched nodes that may still run services. The new units wait for the
        mismatched ones among them, which have another amf.conf and so might run a new unit under its old
        name.
        """
        local, neighbours = self._local, self._local.neighbours
        is_due = bool(neighbours.new and not self._awaited)
        if not is_due or not local.runs_only() or self._status.table.mismatched & lost:
            return False
        neighbours.new.clear()
        return True
