"""Measures whether a replica is nearly level with its primary, or at least gains on it.

Under a writer the positions are never equal. So a replica is *nearly level* if it has applied what the
primary had about `LEVEL_LAG` earlier. A server can take a minute to notice a dead link, so only the queries
count that end after the measurement has begun.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from math import inf
from typing import Final

from aisexec.config.types.cluster import Unit
from aisexec.services.base.service import Context
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.limits import MOVE_WAIT_MAX
from aisexec.services.failover.amf.messages import QueryPositions, Send
from aisexec.services.failover.amf.positions import queried_database
from aisexec.services.failover.amf.table.positions import follows, reported
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec_ipc.structure import NamedTuple

POLL_INTERVAL: Final = 0.05
"""Seconds between two calls of `CatchUp.advance`."""

QUERY_INTERVAL: Final = 0.5

LEVEL_LAG: Final = 1.0
"""Seconds by which a nearly level replica may lag, in addition to the time between two of its answers."""

MARKS_MAX: Final = 64
"""The number of the primary's positions that are kept. They cover half a minute."""


class Progress(Enum):
    """The state of the best target."""

    LEVEL = auto()
    WAITING = auto()
    STUCK = auto()
    """No target has gained for `MOVE_WAIT_MAX`."""


class _Mark(NamedTuple):
    time: float
    position: str


@dataclass(slots=True)
class _Server:
    answers: int
    """The unit's count of `PositionQueried` messages."""
    answered_at: float = -inf
    asked_after: float = -inf
    """The time of the answer before the latest one."""
    least_distance: float = inf
    received: str | None = None
    """What the server has received by its latest answer, or None if that is unknown."""
    received_at: float = -inf
    """The time of the first answer that has shown this."""
    has_advanced: bool = False
    """True if the answer before that one has shown less."""


class CatchUp:
    """One measurement. `queried` counts the `PositionQueried` messages of each unit."""

    def __init__(
        self, context: Context, status: NodeStatus, send: Send, queried: Mapping[int, int], primary: Unit
    ) -> None:
        assert primary.replica is not None
        database = queried_database(primary.replica)
        assert database is not None
        self.primary = primary
        self.database = database
        self._context = context
        self._status = status
        self._send = send
        self._queried = queried
        self._group = status.table.cluster.groups[primary.group]
        self._servers = {number: _Server(queried.get(number, 0)) for number in self._group.units}
        self._marks = deque[_Mark](maxlen=MARKS_MAX)
        self._query_at = context.now
        self._gained_at = context.now

    def advance(self, targets: Sequence[Unit]) -> Progress:
        """Take the new answers, and ask for more unless one of the targets is nearly level."""
        now = self._context.now
        self._note_answers()
        if any(map(self._is_level, targets)):
            self._gained_at = now
            progress = Progress.LEVEL
        else:
            for target in targets:
                self._note_gain(target)
            progress = Progress.STUCK if now >= self._gained_at + MOVE_WAIT_MAX else Progress.WAITING
        # A command may still wait for another service, so the answers have to stay fresh in any case.
        if now >= self._query_at and self._status.synchronised:
            self._query_at = now + QUERY_INTERVAL
            self._send(QueryPositions(self._group.number))
        return progress

    def is_known(self, unit: Unit) -> bool:
        """Return True if a unit's server has answered a recent query of this measurement."""
        is_recent = self._context.now < self._servers[unit.number].answered_at + MOVE_WAIT_MAX
        return is_recent and reported(self._status.table, unit) is not None

    def distance(self, target: Unit) -> int | None:
        """Return how much a replica has yet to apply, or None if that is unknown."""
        state = reported(self._status.table, target)
        if state is None or not (self._marks and self.is_known(target) and self.is_known(self.primary)):
            return None
        return self.database.distance(state.applied, self._marks[-1].position)

    def silence(self, replicas: Sequence[Unit]) -> float:
        """Return for how many seconds the answers show a running primary, and none of these receiving."""
        if not all(map(self.is_known, replicas)):
            return 0.0
        answered_at = min(self._servers[unit.number].answered_at for unit in (self.primary, *replicas))
        return answered_at - max(self._servers[unit.number].received_at for unit in replicas)

    def has_advanced(self, replica: Unit) -> bool:
        """Return True if a replica has received something during this measurement."""
        return self._servers[replica.number].has_advanced

    def _note_answers(self) -> None:
        now = self._context.now
        for number, server in self._servers.items():
            if server.answers == self._queried.get(number, 0):
                continue
            server.answers = self._queried[number]
            server.asked_after, server.answered_at = server.answered_at, now
            state = reported(self._status.table, self._status.table.cluster.units[number])
            received = None if state is None else state.received
            if received != server.received:
                server.has_advanced = None not in (received, server.received)
                server.received = received
                server.received_at = now
            if number == self.primary.number and state is not None:
                if not self._marks:  # the replicas' first queries may have preceded this one
                    self._query_at = now
                self._marks.append(_Mark(now, state.applied))

    def _is_level(self, target: Unit) -> bool:
        table = self._status.table
        state = reported(table, target)
        if state is None or self.distance(target) is None:
            return False
        if not (follows(table, target) and state.is_applying):
            return False
        due = self._servers[target.number].asked_after - LEVEL_LAG
        mark = next((mark for mark in reversed(self._marks) if mark.time <= due), self._marks[0])
        is_current = table.data_state(self._group, target.nodeid) is DataState.CURRENT
        return is_current and self.database.compare(state.applied, mark.position).has_all

    def _note_gain(self, target: Unit) -> None:
        server = self._servers[target.number]
        distance = self.distance(target)
        if distance is not None and distance < server.least_distance and follows(self._status.table, target):
            if server.least_distance < inf:
                self._gained_at = self._context.now
            server.least_distance = distance
