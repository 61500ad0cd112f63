"""This node's part in the planned moves of primaries: its queries, and the timers of its own primaries.

A primary is *cut off* if the link of its virtual IP is down, and its replicas receive nothing. No target can
catch up then, so the primary fails, and its successor is chosen as after a crash.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from math import inf
from typing import Final

from aisexec.config.types.cluster import Group, Recovery, Unit
from aisexec.services.base.programs import Ran, describe_failure
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.drivers.replicas import KILL_MARIADB, KILL_PREFIX, KILL_REDIS, kill_command
from aisexec.services.failover.amf.limits import MOVE_FINISH_MAX, MOVE_WAIT_MAX
from aisexec.services.failover.amf.messages import (
    MoveOverdue,
    PositionQueried,
    QueryPositions,
    Send,
    TargetCaughtUp,
)
from aisexec.services.failover.amf.positions import REDIS, queried_database
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.fitness import has_lost_link
from aisexec.services.failover.amf.table.positions import (
    follows,
    is_outrun,
    is_redis,
    report_of,
    reported,
    reports_positions,
    uses_positions,
)
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.rollbacks import demoted_source, is_unfinished
from aisexec.services.failover.amf.table.state import Table
from aisexec.totem.types import LOG_WARNING
from aisexec_ipc.structure import NamedTuple

POLL_INTERVAL: Final = 0.05
"""Seconds between two calls of `CatchUp.advance`."""

QUERY_INTERVAL: Final = 0.5

CAUGHT_UP_LAG: Final = 1.0
"""Seconds by which a caught-up replica may lag, in addition to the time between two of its answers."""

MARKS_MAX: Final = 64
"""The number of the primary's positions that are kept. They cover half a minute."""

REPEAT_INTERVAL: Final = 1.0
"""Seconds after which a message is sent again, because a reload or a new ring may have voided it."""

RETRY_PAUSE: Final = 10.0
"""Seconds after which an automatic move measures a target again that has not gained."""

ABANDONED_PAUSE: Final = 300.0
"""Seconds before an automatic move is repeated after a rollback. Each such attempt is an outage."""

REPORTED_LAG_MAX: Final = 4
"""An automatic move causes no queries of its own while its target reports more seconds of lag than this."""

CUT_OFF_TIME: Final = 3.0
"""The seconds for which a primary is cut off before it fails. MariaDB stops waiting for replicas after 10."""

KILL_TIMEOUT: Final = 5.0


class Progress(Enum):
    """The state of the best target."""

    CAUGHT_UP = auto()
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
    """Measures whether a replica has caught up with its primary, or at least gains on it.

    Under a writer the positions are never equal. So a replica has *caught up* if it has applied what the
    primary had about `CAUGHT_UP_LAG` earlier. A server can take a minute to notice a dead link, so only the
    queries count that end after the measurement has begun.

    An object is one measurement. `queried` counts the `PositionQueried` messages of each unit.
    """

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
        """Take the new answers, and ask for more unless one of the targets has caught up."""
        now = self._context.now
        self._note_answers()
        if any(map(self._has_caught_up, targets)):
            self._gained_at = now
            progress = Progress.CAUGHT_UP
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

    def _has_caught_up(self, target: Unit) -> bool:
        table = self._status.table
        state = reported(table, target)
        if state is None or self.distance(target) is None:
            return False
        if not (follows(table, target) and state.is_applying):
            return False
        due = self._servers[target.number].asked_after - CAUGHT_UP_LAG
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


@dataclass(slots=True)
class _OwnMove:
    """The move of a local primary, until another node's replica is the primary."""

    catch_up: CatchUp | None = None
    measure_at: float = 0.0
    is_released: bool = False
    """True if this node has released an automatic move."""
    overdue_at: float | None = None
    """When to give the move up, if the primary has been demoted."""
    since_link_loss: CatchUp | None = None
    """The measurement that shows whether the primary is cut off."""


class PlannedMoves:
    """Answers `QueryPositions`, releases held moves, and reports the moves that take too long."""

    def __init__(self, status: NodeStatus, local: LocalUnits, send: Send) -> None:
        self._context = local.host.context
        self._status = status
        self._local = local
        self._send = send
        self._queried = Counter[int]()
        """The number of `PositionQueried` messages of each unit."""
        self._asked: dict[str, tuple[float, float]] = {}
        """For each local unit that owes that message, by name, when it was asked first and last."""
        self._moves: dict[str, _OwnMove] = {}
        self._alarm: Alarm | None = None
        local.neighbours.on_position.append(self._on_position)

    def catch_up(self, primary: Unit) -> CatchUp:
        """Begin to compare the replicas with a primary."""
        return CatchUp(self._context, self._status, self._send, self._queried, primary)

    def on_message(self, message: QueryPositions | PositionQueried) -> None:
        """Count an answer, or query the local replica."""
        table = self._status.table
        if isinstance(message, PositionQueried):
            self._queried[table.cluster.units[message.unit].number] += 1
            return
        config = table.ties.units.get((message.group, self._status.nodeid))
        if config is not None and (unit := self._local.neighbours.units.get(config.number)) is not None:
            now = self._context.now
            self._asked[config.name] = self._asked.get(config.name, (now, now))[0], now
            unit.position.refresh()

    def update(self) -> None:
        """Act on the table and on the time."""
        table = self._status.table
        is_busy = False
        for unit in table.ties.replicas if self._status.synchronised else ():
            group = table.cluster.groups[unit.group]
            if unit.nodeid == self._status.nodeid and reports_positions(table, group):
                is_busy |= self._advance(group, unit)
        if is_busy and not (self._alarm and self._alarm.pending):
            self._alarm = self._context.call_later(POLL_INTERVAL, self.update)

    def _on_position(self, unit: LocalUnit) -> None:
        name = unit.config.name
        began_at = unit.position.answer.began_at
        if name in self._asked and began_at >= self._asked[name][0]:
            _, last = self._asked.pop(name)
            if last > began_at:
                self._asked[name] = last, last
            self._context.call_later(0, partial(self._confirm, unit))  # the report has to be sent first

    def _confirm(self, unit: LocalUnit) -> None:
        if not unit.records.is_removed and reports_positions(self._status.table, unit.group):
            self._send(PositionQueried(unit.config.number))

    def _advance(self, group: Group, unit: Unit) -> bool:
        """Return True while the unit's move needs the timer."""
        table = self._status.table
        actives = table.actives(group.instances[0])
        if actives and unit.number not in actives:
            self._moves.pop(unit.name, None)
            return False
        move = self._moves.setdefault(unit.name, _OwnMove())
        if demoted_source(table, group) is unit:
            self._time_demotion(move, unit)
            return True
        move.overdue_at = None
        held = [table.cluster.units[one] for one in group.units if table.held_moves.get(one) is False]
        if held and actives and uses_positions(table, group) and _could_fail_over(table, unit, held[0]):
            move.since_link_loss = move.since_link_loss or self.catch_up(unit)
            self._watch_replicas(move, move.since_link_loss, held[0])
            return True
        move.since_link_loss = None
        if held and actives:
            return self._measure(move, unit, held[0])
        move.catch_up = None
        return False

    def _watch_replicas(self, move: _OwnMove, catch_up: CatchUp, target: Unit) -> None:
        """Fail a primary without a link if it is cut off, and otherwise move it as planned."""
        table = self._status.table
        primary = catch_up.primary
        group = table.cluster.groups[primary.group]
        current = table.replica_record(group).current
        others = (table.cluster.units[number] for number in group.units if number != primary.number)
        replicas = [target, *(other for other in others if other.nodeid in current or reported(table, other))]
        has_caught_up = catch_up.advance([target]) is Progress.CAUGHT_UP
        is_silent = catch_up.silence(replicas) >= CUT_OFF_TIME
        if is_redis(primary):  # a cut-off replica seems caught up only until the next ping
            has_caught_up &= is_silent and self._local.runners[primary.number].unit.position.hears_replicas
        if is_silent and not has_caught_up:
            move.since_link_loss = None
            self._fail(primary)
        elif has_caught_up or catch_up.has_advanced(target):
            self._measure(move, primary, target)

    def _fail(self, primary: Unit) -> None:
        """Kill the server of a primary that is cut off, and then fail its unit.

        A clean stop would wait for the replicas. MariaDB would then acknowledge the commits that they lack,
        whereas it discards them after a kill, and so can follow its successor.
        """
        host = self._local.host
        runner = self._local.runners[primary.number]
        replica = primary.replica
        assert replica is not None
        reason = f"is cut off from its clients and replicas: {host.table.fitness[primary.number].reason}"

        def on_killed(result: Ran) -> None:
            if (result.status or result.timed_out) and not is_redis(primary):
                text = f"The primary on {primary.label} {reason}, but its kill {describe_failure(result)}"
                self._context.log(LOG_WARNING, f"{text}; repair the link")
            else:
                runner.on_fault(replica, reason, Recovery.COMPONENT_FAILOVER)
                runner.reconcile()

        command = kill_command(replica, KILL_REDIS if is_redis(primary) else KILL_MARIADB)
        request = host.dispatcher.register(on_killed)
        host.programs.run(request, KILL_PREFIX + replica.name, command, KILL_TIMEOUT)

    def _time_demotion(self, move: _OwnMove, unit: Unit) -> None:
        table = self._status.table
        now = self._context.now
        if move.is_released:
            move.is_released = False
            move.measure_at = now + ABANDONED_PAUSE
        if move.overdue_at is None:
            move.overdue_at = now + MOVE_FINISH_MAX
        if now >= move.overdue_at and is_unfinished(table, unit):
            move.overdue_at = now + REPEAT_INTERVAL
            (assignment,) = table.unit_assignments[unit.number].values()
            self._send(MoveOverdue(unit.number, assignment.serial))

    def _measure(self, move: _OwnMove, primary: Unit, target: Unit) -> bool:
        table = self._status.table
        now = self._context.now
        if now < move.measure_at:
            return True
        is_unknown = any(one and one.problem for one in (report_of(table, primary), report_of(table, target)))
        only_warns = is_unknown and not uses_positions(table, table.cluster.groups[primary.group])
        if move.catch_up is None or move.catch_up.primary is not primary:
            report = report_of(table, target)
            is_far = report is None or report.apply_lag > REPORTED_LAG_MAX or not follows(table, target)
            if is_far and not only_warns:
                return False
            move.catch_up = self.catch_up(primary)
        progress = move.catch_up.advance([target])
        if progress is Progress.CAUGHT_UP or only_warns:
            self._send(TargetCaughtUp(target.number))
            move.is_released = True
            move.measure_at = now + REPEAT_INTERVAL
            move.catch_up = None
        elif progress is Progress.STUCK:
            move.measure_at = now + RETRY_PAUSE
            move.catch_up = None
        return True


def _could_fail_over(table: Table, primary: Unit, target: Unit) -> bool:
    """Return True if only the primary has lost its link, and the target can take over as after a crash."""
    own = reported(table, primary)
    replica = reported(table, target)
    if own is None or replica is None or not has_lost_link(table, primary) or has_lost_link(table, target):
        return False
    if not is_redis(primary):
        # A MariaDB that has stopped waiting for its replicas may have acknowledged writes that they lack.
        return replica.is_applying and own.is_waiting and not is_outrun(table, target)
    # Redis's election passes over a replica without a link, even if that has received more.
    others = (table.cluster.units[one] for one in table.cluster.groups[primary.group].units)
    unreachable = (reported(table, one) for one in others if one is not primary and has_lost_link(table, one))
    has_less = any(REDIS.distance(replica.received, other.received) for other in unreachable if other)
    return replica.is_applying and not has_less
