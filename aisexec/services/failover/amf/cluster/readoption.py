"""Re-adoption of the services that the guard has kept running while the daemon restarted.

If the other nodes still have these services in their table, this node need not report anything: to them, the
restart looked like a brief partition. Otherwise this node claims the services with `NodeRunning`, and keeps
those that are not active elsewhere. It also claims its services when a merge replaces its table with one that
lacks them.

After a crash, a step that was still starting is started again, unless it has had a check in maintenance. A
service may move if all nodes that know where it runs are restarted, and then join a node with outdated
information. All services may restart if one node is absent, another node's daemon crashes, and the rest lack
quorum.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from aisexec.services.base.lease import separate_lease, token_timeout
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import RunningUnit
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.table.state import is_adoptable
from aisexec.totem.types import LOG_NOTICE

HELLO_TIMEOUT_MIN: Final = 1.0
"""The minimum number of seconds that a claim waits for the other members' hellos.

The wait is extended to the token timeout, or to half of `totem.lease`, if either is longer.
"""


class ReadoptionState(Enum):
    """Whether this node runs services that might be unknown to the other nodes."""

    NONE = auto()
    PENDING = auto()
    """Some local services might be missing from the table.

    They keep running while this node waits for the table to show them.
    """
    REFUSED = auto()
    """This node cannot claim its running services in this ring, so they have to stop."""


class Readoption:
    """Decides whether and when this node claims its running services. Calls `on_refused` if it cannot."""

    def __init__(
        self, context: Context, status: NodeStatus, local: LocalUnits, on_refused: Callable[[], None]
    ) -> None:
        self._context = context
        self._status = status
        self._local = local
        self._on_refused = on_refused
        self._state = ReadoptionState.NONE
        self._is_claim_delivered = False
        self._hellos: set[int] = set()
        self._timeout: Alarm | None = None

    @property
    def is_pending(self) -> bool:
        """True while running services are waiting to be re-adopted."""
        return self._state is ReadoptionState.PENDING

    @property
    def has_unreported(self) -> bool:
        """True if this node has yet to claim a unit that the table does not show."""
        return self._state is not ReadoptionState.NONE and not self._is_claim_delivered and self.has_unlisted

    @property
    def has_unlisted(self) -> bool:
        """True if a unit is active or stopping on this node although the table does not show that."""
        for running in self._local.running_units:
            if running.standby:
                continue
            assignments = self._status.table.unit_assignments[running.unit].values()
            if not any(assignment.may_be_active for assignment in assignments):
                return True
        return any(unit.serves_unlisted_instance for unit in self._local.neighbours.units.values())

    @property
    def has_all_hellos(self) -> bool:
        """True if every other member has sent a hello since this ring formed, and so is synchronised."""
        return self._status.table.present <= self._hellos | {self._status.nodeid}

    def start(self) -> None:
        """Note that this node runs services that might be unknown to the other nodes."""
        if self._state is ReadoptionState.NONE:
            self._state = ReadoptionState.PENDING

    def finish(self) -> None:
        """Note that the table covers everything that runs here."""
        if self._state is ReadoptionState.PENDING:
            self._state = ReadoptionState.NONE
        self._cancel_timeout()

    def on_new_ring(self) -> None:
        """Forget the hellos, the claim and any refusal of the previous ring."""
        if self._state is ReadoptionState.REFUSED:
            self._state = ReadoptionState.NONE
        self._hellos.clear()
        self._is_claim_delivered = False
        self._cancel_timeout()

    def on_hello(self, nodeid: int) -> None:
        """Record a member's hello."""
        self._hellos.add(nodeid)

    def on_claim_delivered(self) -> None:
        """Note that this node's `NodeRunning` message has been delivered."""
        self._is_claim_delivered = True

    def claim(self) -> list[RunningUnit] | None:
        """Return the units to claim now, or None if hellos are outstanding or the units have to stop."""
        cluster = self._status.table.cluster
        running = self._local.running_units
        units = [cluster.units[one.unit] for one in running]
        if not all(unit.nodeid and is_adoptable(cluster.groups[unit.group]) for unit in units):
            self._refuse()
        elif self.has_all_hellos:
            self._cancel_timeout()
            return running
        elif self._timeout is None:
            # A hello might never arrive: if a reload happens while it is in flight, it carries the old digest
            # and all nodes drop it. So the wait needs a timeout.
            seconds = max(HELLO_TIMEOUT_MIN, token_timeout(self._context), separate_lease(self._context) / 2)
            self._timeout = self._context.call_later(seconds, self._refuse)
        return None

    def _refuse(self) -> None:
        was_pending = self.is_pending
        self._state = ReadoptionState.REFUSED
        if was_pending:
            text = "Stopping local services: the other nodes have no record of them"
            self._context.log(LOG_NOTICE, f"{text}. During an upgrade, check the version of each node")
            self._cancel_timeout()
            self._on_refused()

    def _cancel_timeout(self) -> None:
        if self._timeout is not None:
            self._timeout.cancel()
            self._timeout = None
