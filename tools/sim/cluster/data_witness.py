"""Records what the checkers of replicated data need, from the servers and machines alone.

Nothing here reads the product's record or reports. The figures are those of the manual.
"""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from aisexec_tools.sim.cluster.database import Database, Row

GIVEN_UP: Final = "given up"
"""The event of a promotion that lacks acknowledged rows. It lists them as `Loss`."""

NOT_PROMOTED: Final = "not promoted"
"""The event that is recorded when a replica has waited WAIT_MAX for its promotion without any need."""

NOTICE_TIME: Final = 6.0
"""The seconds beyond the limit for staleness in which both nodes query, and the record is stored."""

WAIT_MAX: Final = 30.0
"""The seconds within which a replica that lacks nothing is promoted. They cover a fence and a restart."""

ALONE_TIME: Final = 15.0
"""The seconds in which a primary records that the replicas outside its ring are stale."""


class Loss(NamedTuple):
    row: Row
    holders: tuple[int, ...]
    """The nodes whose running servers still have the row."""
    was_received: bool
    """True if a replica has had the row, even if only in its relay log."""
    is_overdue: bool
    """True if the row's primary has had the time to make the replicas without it stale."""
    is_final: bool
    """True if the row's primary was sound when it was demoted, and its node has learnt its last position."""
    is_at_hand: bool = False
    """True if a replica has the row that had long been level with the primary, and has run on since."""


class Witness:
    """Watches one server."""

    def __init__(self, server: Database) -> None:
        self._server = server
        self.copies: set[Row] = set()
        """The rows that the server has ever received from another, unless it had diverged from them."""
        self.promoted_at = -inf
        self.is_sound = True
        """False from a failed action of the agent until the next promotion."""
        self._promised: dict[Row, float] = {}
        """The rows that the server has acknowledged, each with that time."""
        self._judged_since = inf
        """The time since which the cluster has been able to compare the replicas with this primary."""
        self._overdue_until = self._final_until = -inf
        self._demoted_at = inf
        self._ring: tuple[object, ...] = ()
        self._ring_since = 0.0
        self._has_served_ring = False
        """True if the server has been the primary for ALONE_TIME in its node's present ring."""
        self._waits_since = inf
        self._level_since = self._level_until = inf
        """The latest period in which the replica has had all rows of a primary in its ring."""

    @property
    def _can_decide(self) -> bool:
        node = self._server.node
        return node.serving and node.executive.quorate and not node.paused

    def lacking(self) -> int:
        """Return the number of acknowledged rows that a forced promotion of the server would give up."""
        promised = {row for one in self._server.servers().values() for row in one.witness._promised}
        return len(promised - set(self._server.rows))

    def on_acknowledged(self, row: Row) -> None:
        self._promised[row] = self._server.node.now

    def on_started(self) -> None:
        self._judged_since = self._demoted_at = self._waits_since = self._level_since = inf

    def on_demoted(self) -> None:
        if self.is_sound and self._judged_since < inf:
            self._demoted_at = self._server.node.now

    def on_queried(self) -> None:
        if self._demoted_at < inf and self._can_decide:
            self._final_until = self._demoted_at

    def on_promoted(self) -> None:
        server = self._server
        self.promoted_at, self.is_sound, self._demoted_at = server.node.now, True, inf
        kept, servers = set(server.rows), list(server.servers().values())
        held = {one.node.nodeid: set(one.received) for one in servers if one.runs}
        losses = tuple(loss for one in servers for loss in one.witness._give_up(kept, held))
        if losses:
            server.node.guard.components.record(GIVEN_UP, server.component, server.agent, losses)

    def _give_up(self, kept: set[Row], held: dict[int, set[Row]]) -> list[Loss]:
        witnesses = [server.witness for server in self._server.servers().values()]
        losses = []
        for row in [row for row in self._promised if row not in kept]:
            at = self._promised.pop(row)
            holders = tuple(nodeid for nodeid, rows in held.items() if row in rows)
            was_received = any(row in one.copies for one in witnesses) or bool({*holders} - {row.nodeid})
            is_overdue, is_final = at <= self._overdue_until, at <= self._final_until
            is_at_hand = any(one._is_candidate and one._server.node.nodeid in holders for one in witnesses)
            losses.append(Loss(row, holders, was_received, is_overdue, is_final, is_at_hand))
        return losses

    def on_tick(self) -> None:
        server, node = self._server, self._server.node
        now, servers = node.now, list(server.servers().values())
        ring = (node.incarnation, node.executive.totem.core.ring_id) if self._can_decide else ()
        if ring != self._ring:
            self._ring, self._ring_since, self._has_served_ring = ring, now, False
        self._note_level(servers)
        if not (ring and all(one.answers_at_once for one in servers)):
            self._judged_since = self._waits_since = inf
        elif server.is_writable:
            self._judged_since, self._waits_since = min(self._judged_since, now), inf
            if now - self._judged_since >= server.stale_time + NOTICE_TIME:
                self._overdue_until = now - server.stale_time - NOTICE_TIME
            self._has_served_ring |= now - max(self._ring_since, self.promoted_at) >= ALONE_TIME
        elif self._waits_without_need(servers):
            self._waits_since = min(self._waits_since, now)
            if now - self._waits_since >= WAIT_MAX:
                node.guard.components.record(NOT_PROMOTED, server.component, self._waits_since)
                self._waits_since = inf
        else:
            self._waits_since = inf

    @property
    def _is_candidate(self) -> bool:
        """True if the cluster must know the replica as current, and can compare it with the others."""
        return self._level_until - self._level_since >= NOTICE_TIME

    def _note_level(self, servers: list[Database]) -> None:
        server = self._server
        is_comparable = all(one.answers_at_once for one in servers)
        if server.is_writable or not (self._ring and is_comparable):
            self._level_since = inf
            return
        for primary in (one for one in servers if one.is_primary and one.witness._ring[1:] == self._ring[1:]):
            is_level = server.is_connected and server.has_applied(primary.rows)
            self._level_since = min(self._level_since, server.node.now) if is_level else inf
            self._level_until = server.node.now

    def _waits_without_need(self, servers: list[Database]) -> bool:
        """Return True if this is the last primary, it has all rows, and the cluster can know both."""
        server = self._server
        if any(one.is_primary or one.witness.promoted_at > self.promoted_at for one in servers):
            return False
        members = server.node.executive.totem.core.memb
        present = [one for one in servers if one.node.nodeid in members]
        if not all(one.runs and one.witness._ring[1:] == self._ring[1:] for one in present):
            return False
        if not all(server.has_applied(one.received) for one in servers):
            return False
        listed = {unit.nodeid for unit in server.node.executive.options.amf.units if self._is_peer(unit.name)}
        return self._has_served_ring or listed <= {one.node.nodeid for one in present}

    def _is_peer(self, unit: str) -> bool:
        return unit.rpartition("=")[2] == self._server.component.rpartition("=")[2]
