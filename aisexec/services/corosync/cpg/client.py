"""The state of one client of the closed process group (CPG) service."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum

from aisexec.services.base.service import Client
from aisexec.services.corosync.cpg.iteration import Iteration
from aisexec_ipc.layouts.cpg import PartialType


class Membership(Enum):
    """The group membership state of a connection. A connection is in at most one group."""

    UNJOINED = "unjoined"
    JOIN_STARTED = "join started"
    JOIN_COMPLETED = "join completed"
    LEAVE_STARTED = "leave started"


@dataclass(slots=True)
class CpgClient:
    """The CPG service's state for one client connection."""

    client: Client
    state: Membership = Membership.UNJOINED
    group: bytes = b""
    pid: int = 0
    configured: bool = False
    """True once the client has asked for the initial Totem configuration, which it gets only once."""
    changes: int = 0
    """The number of group membership changes sent to this connection."""
    changes_at_first_fragment: int = 0
    message_size: int = 0
    fragments_size: int = 0
    """The total size of the fragmented message being sent, and the bytes sent so far."""
    begun: set[tuple[int, int]] = field(default_factory=set)
    """The (node id, pid) of each sender whose fragmented message this client has received from the start."""
    finalized: bool = False
    iterations: dict[int, Iteration] = field(default_factory=dict)
    entries: int = 0
    """The total number of entries in the client's open iterations."""

    def move(self, state: Membership, group: bytes, pid: int) -> None:
        """Set the connection's membership state, group and pid."""
        self.state, self.group, self.pid = state, group, pid
        if state is Membership.UNJOINED:
            self.begun.clear()

    def gets_fragment(self, sender: tuple[int, int], place: int) -> bool:
        """Record a fragment, and return True if this client has received all earlier ones of its message.

        Otherwise its library might append the fragment to the start of an older message.
        """
        if place == PartialType.FIRST:
            self.begun.add(sender)
        gets = sender in self.begun
        if place == PartialType.LAST:
            self.begun.discard(sender)
        return gets

    def may_send(self) -> bool:
        """Return True if the client may multicast, which it can as soon as it has asked to join."""
        return self.state in (Membership.JOIN_STARTED, Membership.JOIN_COMPLETED)

    def receives(self) -> bool:
        """Return True if the group's events are delivered to this connection."""
        return self.state in (Membership.JOIN_COMPLETED, Membership.LEAVE_STARTED) and not self.finalized
