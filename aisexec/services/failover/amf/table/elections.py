"""Chooses a primary by the replicas' data, where the agent's scores would not do.

MariaDB's primary is the current replica that has received the most. A semi-synchronous primary acknowledges a
write once any one replica has received it, and a restart discards what that replica has not applied. So the
choice waits while a write may be on a server that it cannot use.

A replica that has diverged can apply nothing, so it never wins, and its own writes block nothing. It
acknowledges writes until the cluster stops its IO thread, so its relay log counts like any other.

Only current replicas are chosen, so the election does not affect the rules of the record, or their model.

The agent's other scores are ignored. A tie goes to a move's target, then to a last primary that has not
failed, and then to the replica that has applied the most. While the agent still elects, during an upgrade, it
needs all replicas but one, and all of them after a full stop.

Redis's scores still choose its primary, but only among the replicas that no other is ahead of in one history.
With any agent, the last primary gets its chance when the service starts.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum, auto
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.positions import MARIADB, REDIS, Order
from aisexec.services.failover.amf.positions.mariadb import has_diverged, relay_log_of
from aisexec.services.failover.amf.table.attributes import SCORE_PREFIX, AttributeKey, parse_score
from aisexec.services.failover.amf.table.failures import is_exhausted, start_failure
from aisexec.services.failover.amf.table.fitness import Choice
from aisexec.services.failover.amf.table.last_position import (
    last_position,
    may_lack_last_position,
    unpublished_source,
)
from aisexec.services.failover.amf.table.positions import (
    final,
    has_followed,
    has_reported_final,
    is_redis,
    reported,
    stale_position,
    uses_positions,
)
from aisexec.services.failover.amf.table.records import ACTIVE, QUIESCED, STANDBY, STOP_ANNOUNCED
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.structure import NamedTuple

NEUTRAL_SCORE: Final = "1"
"""The score that the table gives a replica in place of the agent's, which is 100."""

_COVERS: Final = (Order.EQUAL, Order.AHEAD)


class Cause(Enum):
    """Why no primary is chosen. Each describes the units that the election names."""

    NO_CURRENT = auto()
    """The record lists no replica that is known to be current."""
    STARTING = auto()
    """They are about to run."""
    UNANSWERED = auto()
    """Their first query since the primary's end has not ended."""
    MISSING = auto()
    """They are current, and their positions are unknown."""
    RESTARTED = auto()
    """They may have discarded writes of the last primary, whose position is unknown."""
    BEHIND = auto()
    """They lack the last position of the last primary, which does not run."""
    DIVERGED = auto()
    """None of these current replicas has all that the others have."""
    STALE_AHEAD = auto()
    """They are stale, and have or may have writes that all current replicas lack."""
    UNUSABLE = auto()
    """They have received the most, and cannot be promoted."""


class Election(NamedTuple):
    """Either the units that may be promoted, or the cause of the wait."""

    scores: Mapping[int, int] = {}
    """The rank of each unit that has received the most. The highest should be promoted."""
    cause: Cause | None = None
    units: tuple[Unit, ...] = ()


def _wait(cause: Cause, units: Iterable[Unit]) -> Election:
    return Election(cause=cause, units=tuple(units))


def elect(table: Table, group: Group) -> Election:
    """Return the outcome for a group in which no unit may be active."""
    assert table.chooses_primary(group)
    return _Electorate(table, group).outcome()


class _Electorate:
    """The facts about the replicas of one group."""

    def __init__(self, table: Table, group: Group) -> None:
        self._table = table
        self._group = group
        self._record = table.replica_record(group)
        self._plan = table.plan[group.instances[0]]
        units = [table.cluster.units[number] for number in group.units]
        if not self._record.primary and len(self._plan) > group.standby:
            # The other nodes have no replica, because `standby` limits their number.
            units = [unit for unit in units if unit.number in self._plan or unit.nodeid not in table.present]
        self._units = units
        self._current = [unit for unit in units if table.data_state(group, unit.nodeid) is DataState.CURRENT]
        self._running = [unit for unit in units if runs(table, unit)]
        states = {unit.number: final(table, unit) for unit in self._running}
        self._states = {number: state for number, state in states.items() if state is not None}
        self._compared = [unit for unit in self._current if unit.number in self._states]
        self._last_position = last_position(table, group)
        for unit in self._compared:
            if unit.nodeid == self._record.primary:
                state = self._states[unit.number]  # its promotion has given up any relay log
                self._states[unit.number] = state._replace(received=state.applied)
        # The primary may have ended before it could make these stale.
        diverged = [unit for unit in self._compared if self._has_diverged(unit)]
        if diverged != self._compared:
            self._current = [unit for unit in self._current if unit not in diverged]
            self._compared = [unit for unit in self._compared if unit not in diverged]

    def outcome(self) -> Election:
        if not self._current:
            return _wait(Cause.NO_CURRENT, ())
        if self._record.forced:
            # An operator has accepted the loss of data, so the positions are not compared.
            forced = {unit.number: 0 for unit in self._current if self._is_usable(unit)}
            return Election(forced) if forced else _wait(Cause.STARTING, self._current)
        if wait := self._awaited():
            return wait
        source = unpublished_source(self._table, self._group)
        if source in self._current and source not in self._compared and self._is_usable(source):
            return Election({source.number: 0})  # only it is known to have all that it has acknowledged
        if wait := self._missing():
            return wait
        best = [unit for unit in self._compared if self._has_received_all(unit)]
        if not best:
            return _wait(Cause.DIVERGED, self._compared)
        stale = (unit for unit in self._units if unit not in self._current)
        if ahead := [unit for unit in stale if self._is_ahead(unit, best)]:
            # A stale replica may have the only copy of an acknowledged write. A current replica that is still
            # starting may turn out to have it too.
            returning = [unit for unit in self._current if self._is_starting(unit)]
            return _wait(Cause.STARTING, returning) if returning else _wait(Cause.STALE_AHEAD, ahead)
        if usable := [unit for unit in best if self._is_usable(unit)]:
            return Election(_ranks({unit.number: self._merit(unit, usable) for unit in usable}))
        is_coming = any(map(self._is_coming, best))
        return _wait(Cause.STARTING if is_coming else Cause.UNUSABLE, best)

    # Whose position is needed.

    def _awaited(self) -> Election | None:
        """Return the wait for the answers that are on their way."""
        table = self._table
        if any(self._is_target(unit) and self._has_last_position(unit) for unit in self._compared):
            return None
        is_start = self._group.instances[0] not in table.handovers
        if is_start and (starting := [unit for unit in self._current if self._is_starting(unit)]):
            return _wait(Cause.STARTING, starting)
        asked = (unit for unit in self._running if not table.is_stalled(unit))
        unanswered = [unit for unit in asked if not has_reported_final(table, unit)]
        return _wait(Cause.UNANSWERED, unanswered) if unanswered else None

    def _missing(self) -> Election | None:
        """Return the wait for the current replicas that may have a write which the compared ones lack."""
        if any(map(self._has_last_position, self._compared)):
            return None  # no replica can have more than its primary
        last = self._record.primary
        missing = [unit for unit in self._current if unit not in self._compared]
        if not self._compared or any(unit.nodeid != last for unit in missing):
            return _wait(Cause.STARTING if all(map(self._is_starting, missing)) else Cause.MISSING, missing)
        if not last or any(unit.nodeid == last for unit in self._compared):
            return None
        if self._last_position is not None and not any(map(self._is_past_last_position, self._compared)):
            wait = _wait(Cause.BEHIND, self._compared)
        elif restarted := [unit for unit in self._compared if self._has_restarted(unit)]:
            wait = _wait(Cause.RESTARTED, restarted)
        else:
            return None
        return _wait(Cause.STARTING, missing) if any(map(self._is_starting, missing)) else wait

    def _has_last_position(self, unit: Unit) -> bool:
        last = self._last_position
        return last is not None and compare(self._states[unit.number].received, last) is Order.EQUAL

    def _is_past_last_position(self, unit: Unit) -> bool:
        last = self._last_position
        return last is not None and compare(self._states[unit.number].received, last) is Order.AHEAD

    def _has_restarted(self, unit: Unit) -> bool:
        return not has_followed(self._table, unit, self._states[unit.number].run)

    def _is_starting(self, unit: Unit) -> bool:
        return unit not in self._running and self._is_coming(unit)

    def _is_coming(self, unit: Unit) -> bool:
        """Return True if a replica is no standby yet, and can be expected to become one."""
        table = self._table
        if is_joining(table, unit.nodeid):
            return True
        if table.is_stalled(unit) or start_failure(table, unit.number) or not table.is_in_service(unit):
            return False
        has_room = unit.number in self._plan or len(self._plan) <= self._group.standby
        return has_room and not (unit in self._running and _has_role(table, unit, STANDBY))

    # The comparison.

    def _has_diverged(self, unit: Unit) -> bool:
        """Return True if a current replica contradicts another one, which is known to follow the primary."""
        own = self._states[unit.number]
        for other in self._compared:
            theirs = self._states[other.number].received
            if self._has_last_position(other) and has_diverged(own.applied, theirs):
                return True
            if not own.is_applying and has_diverged(own.received, theirs, from_source=True):
                return True
        return False

    def _has_received_all(self, unit: Unit) -> bool:
        own = self._states[unit.number].received
        others = (self._states[other.number].received for other in self._compared)
        return all(compare(own, other) in _COVERS for other in others)

    def _is_ahead(self, stale: Unit, best: list[Unit]) -> bool:
        """Return True if a stale replica has, or may alone have acknowledged, a write that `best` lack."""
        # A crash takes from the last primary only the writes that it has not acknowledged.
        has_last_primary = any(unit.nodeid == self._record.primary for unit in self._compared)
        if state := self._states.get(stale.number):
            bounds = [state.received]
        elif stored := stale_position(self._table, stale):
            bounds = [stored.at_least] if has_last_primary else [stored.at_least, stored.at_most]
        else:
            return False
        own = self._states[best[0].number].received
        if has_diverged(bounds[0], own):
            acknowledged = relay_log_of(bounds[0]), *bounds[1:]
            return not has_last_primary and any(MARIADB.distance(own, bound) for bound in acknowledged)
        return any(compare(bound, own) is Order.AHEAD for bound in bounds)

    def _is_target(self, unit: Unit) -> bool:
        return self._plan.get(unit.number) is ACTIVE

    def _is_usable(self, unit: Unit) -> bool:
        table = self._table
        if not (_has_role(table, unit, STANDBY) or (self._is_target(unit) and unit in self._running)):
            return False
        is_barred = table.is_barred_by_agent(unit) and not self._record.forced
        is_unable = table.lacks_disk_for_promotion(unit) or table.is_in_maintenance(unit.nodeid)
        return table.is_in_service(unit) and not (is_barred or is_unable)

    def _merit(self, unit: Unit, others: list[Unit]) -> tuple[int, ...]:
        """Return the order among replicas that have received the same. Placement keeps a move's target."""
        is_last = unit.nodeid == self._record.primary
        has_failed = unit.number in self._table.recovering or is_exhausted(self._table, unit.number)
        own = self._states[unit.number].applied
        orders = [compare(own, self._states[other.number].applied) for other in others]
        return is_last and not has_failed, orders.count(Order.AHEAD), not is_last


def compare(position: str, other: str) -> Order:
    """Compare two positions. If a relay log hides whether they have one history, the numbers decide."""
    order = MARIADB.compare(position, other)
    if order is Order.INCOMPARABLE:
        lacks, exceeds = MARIADB.distance(position, other), MARIADB.distance(other, position)
        if bool(lacks) != bool(exceeds):
            return Order.BEHIND if lacks else Order.AHEAD
    return order


def _ranks(keys: Mapping[int, tuple[int, ...]]) -> dict[int, int]:
    order = sorted(set(keys.values()))
    return {number: order.index(key) for number, key in keys.items()}


def _has_role(table: Table, unit: Unit, role: int) -> bool:
    return any(has.role == role and has.done for has in table.unit_assignments[unit.number].values())


def runs(table: Table, unit: Unit) -> bool:
    """Return True if a member's replica is a standby or a demoted primary, and neither starts nor stops."""
    if unit.nodeid not in table.present or table.units[unit.number].presence in STOP_ANNOUNCED:
        return False
    return _has_role(table, unit, STANDBY) or _has_role(table, unit, QUIESCED)


# The scheduler.


def by_election(table: Table, group: Group, choice: Choice) -> Choice:
    """Replace the scores by the election's, and give up a planned successor that has lost it."""
    if not table.chooses_primary(group):
        return choice
    if any(map(table.may_be_active, group.units)):
        return choice._replace(scores=_forecast(table, choice.scores or ()))
    election = elect(table, group)
    if election.cause is Cause.UNANSWERED:
        return choice._replace(scores={})
    before = {
        instance: {unit: role if unit in election.scores else STANDBY for unit, role in roles.items()}
        for instance, roles in choice.before.items()
    }
    return Choice(choice.units, before, election.scores)


def _forecast(table: Table, standbys: Iterable[int]) -> dict[int, int]:
    """Rank the successors of a primary that may still write. Positions of different ages do not compare."""
    keys: dict[int, tuple[int, ...]] = {}
    for number in standbys:
        if (state := reported(table, table.cluster.units[number])) is not None:
            keys[number] = state.is_following, state.is_applying, -table.positions[number].apply_lag
    return _ranks(keys)


def by_offset(table: Table, group: Group, choice: Choice) -> Choice:
    """Pass over the Redis replicas that are behind another candidate, even a planned successor."""
    scores = choice.scores or {}
    behind = _behind(table, group, [number for number in choice.units if scores.get(number, -1) >= 0])
    if behind is None:
        return choice._replace(scores={})
    if not behind:
        return choice
    before = {
        instance: {unit: STANDBY if unit in behind else role for unit, role in roles.items()}
        for instance, roles in choice.before.items()
    }
    return Choice(choice.units, before, {unit: score for unit, score in scores.items() if unit not in behind})


def _behind(table: Table, group: Group, candidates: Iterable[int]) -> set[int] | None:
    """Return the Redis candidates that another one is ahead of, or None while their answers are awaited."""
    units = [table.cluster.units[number] for number in candidates]
    units = [unit for unit in units if is_redis(unit) and runs(table, unit) and not table.is_stalled(unit)]
    if len(units) < 2 or not uses_positions(table, group):
        return set()
    has_ended_cleanly = last_position(table, group) is not None or unpublished_source(table, group)
    if has_ended_cleanly or any(map(table.may_be_active, group.units)):
        return set()  # each successor is compared with the primary itself
    if not all(has_reported_final(table, unit) for unit in units):
        return None
    eligible = (unit for unit in units if not may_lack_last_position(table, unit))
    states = {unit.number: state for unit in eligible if (state := final(table, unit))}
    # A crashed primary can be back before the answers, with a new history and the data of its last snapshot.
    known = [unit for unit in units if unit.number in states and group.instances[0] in table.handovers]
    restarted = {unit.number for unit in known if not has_followed(table, unit, states[unit.number].run)}

    def is_behind(number: int, other: int) -> bool:
        order = REDIS.compare(states[number].received, states[other].received)
        is_doubted = order is Order.INCOMPARABLE and number in restarted and other not in restarted
        return order is Order.BEHIND or is_doubted

    return {number for number in states if any(is_behind(number, other) for other in states)}


def by_last_primary(table: Table, group: Group, choice: Choice) -> Choice:
    """Promote no replica before the last primary's has a score, and let that replica win a tie.

    That primary may have written alone without being able to record it, and no replica has followed it
    further than it has written. A disk that works again shows nothing of a version that it failed to store.
    """
    scores = choice.scores
    if not scores or not table.guards_replicas(group):
        return choice
    if group.instances[0] in table.handovers or table.has_primary(group):
        return choice  # the members have seen the last primary at work
    last = table.ties.units.get((group.number, table.replica_record(group).primary))
    if last is None:
        return choice
    # `Table.scores` waits only for the replicas that have been told to start.
    has_room = len(choice.units) <= group.standby + 1
    roles = [assignment.role for assignment in table.unit_assignments[last.number].values()]
    is_awaited = not roles
    if not table.is_stalled(last):
        is_awaited = STANDBY not in roles  # the start may have come before the end of a stop
    will_start = has_room and last.number in choice.units and is_awaited
    if will_start or is_joining(table, last.nodeid):
        return choice._replace(scores={})
    if last.number in scores and is_redis(last) and uses_positions(table, group):
        # A Redis replica can have the higher score although it lacks the last writes. Unless its answer
        # shows otherwise, it only ties with the last primary.
        others = [table.cluster.units[one] for one, score in scores.items() if score > scores[last.number]]
        if not all(has_reported_final(table, other) for other in others):
            return choice._replace(scores={})
        doubted = (other.number for other in others if not _may_outrank(table, other, last))
        scores = {**scores, **dict.fromkeys(doubted, scores[last.number])}
    best = max(scores.values())
    if scores.get(last.number) == best:
        return choice._replace(scores={**scores, last.number: best + 1})
    return choice._replace(scores=scores)


def _may_outrank(table: Table, other: Unit, last: Unit) -> bool:
    """Return True if a Redis replica's higher score counts against the last primary.

    A restart can end the history in which offsets compare. Nothing then shows that the replica has received
    the last writes, because a rename, a failed query or a loss of quorum skips the wait for them.
    """
    state = reported(table, other)
    if state is None:
        return False
    if has_followed(table, other, state.run):
        return True  # it has outlasted the primary, whose restart may have cost data
    own = reported(table, last)
    if own is not None and REDIS.compare(state.received, own.applied) is Order.AHEAD:
        return True
    ended = last_position(table, table.cluster.groups[last.group])
    return ended is not None and REDIS.compare(state.received, ended).has_all


def is_joining(table: Table, nodeid: int) -> bool:
    """Return True if a member is about to report that it is ready for work."""
    if nodeid not in table.present - table.stopping or table.nodes[nodeid].ready:
        return False
    return not (table.is_stuck(nodeid) or table.is_in_maintenance(nodeid))


def may_become_primary(table: Table, unit: Unit) -> bool:
    """Return True unless a planned successor has yet to win the election."""
    group = table.cluster.groups[unit.group]
    if not table.chooses_primary(group):
        return _behind(table, group, table.scores(group) or ()) is not None
    return any(map(table.may_be_active, group.units)) or unit.number in elect(table, group).scores


def neutralise_scores(table: Table, group: Group) -> None:
    """Give all members' replicas one score, unless an operator has barred them with a negative one.

    The agent then holds no election of its own, which it would otherwise try and log in each monitor. The
    GTIDs that it has published for one are withdrawn.
    """
    if not table.chooses_primary(group):
        return
    attributes = table.attributes
    for unit in (table.cluster.units[number] for number in group.units):
        assert unit.replica is not None
        resource = resource_name(unit.replica.name)
        attributes.withdraw(AttributeKey(unit.nodeid, f"{resource}-gtid"))
        key = AttributeKey(unit.nodeid, SCORE_PREFIX + resource)
        score = attributes.value(key)
        if unit.nodeid not in table.present or parse_score(score or "") < 0:
            continue
        if parse_score(attributes.value(key._replace(persistent=True)) or "") < 0:
            attributes.withdraw(key)  # it would hide the bar
        elif score != NEUTRAL_SCORE:
            attributes.put(key, NEUTRAL_SCORE, 0)
