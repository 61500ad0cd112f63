"""Reports the positions of this node's replicas, and their lag behind the primary's reports."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.keeping_up import KeepingUp, SilentPrimary
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.messages import PositionReport
from aisexec.services.failover.amf.positions import MARIADB, Database, ServerState
from aisexec.services.failover.amf.replica.poller import QUERY_INTERVAL, Answer
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.positions import (
    follows,
    primary_of,
    report_of,
    reported,
    reports_positions,
    uses_positions,
)
from aisexec.services.failover.amf.table.promotions import is_notified, possible_primaries, promotions
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.structure import NamedTuple

RECEIVE_TIME_MAX: Final = 5.0
"""The seconds within which a replica has to receive what the primary has reported, or it is stale."""

REDIS_RECEIVE_TIME_MAX: Final = 30.0
"""The same where a primary never waits for a replica. With `mysql`, it only degrades the service."""

JOIN_TIME: Final = 3.0
"""The seconds after a start or a promotion that a server gets to connect, or to have its hook run."""

RECENT_REPORTS_MAX: Final = 64
"""The reports that are kept of each replica. They have to reach back to the start of a slow query."""

SAMPLES_MAX: Final = 256
"""The most positions of the primary that are kept. Beyond that, every second one is dropped."""


class Lag(NamedTuple):
    """The age in seconds of the primary's oldest report that a replica has not received, or not applied."""

    received: float = 0.0
    applied: float = 0.0


class LagMeter:
    """Keeps the positions of one primary that the local replica has yet to apply.

    Both times of a lag come from this node's clock: the delivery of the primary's report, and the start of
    the local query. A slow query therefore adds nothing to the lag.
    """

    def __init__(self, database: Database) -> None:
        self._database = database
        self._samples: list[tuple[float, str]] = []
        """Each position with the time at which it was first reported, the oldest first."""

    def on_primary(self, now: float, position: str) -> None:
        """Note a position that the primary has reported."""
        if self._samples and self._samples[-1][1] == position:
            return
        if len(self._samples) == SAMPLES_MAX:
            del self._samples[1::2]
        self._samples.append((now, position))

    def measure(self, state: ServerState, began: float) -> Lag:
        """Return the lag by the answer of a query that has begun at this time."""
        unapplied = self._lacking(state.applied)
        lag = Lag(self._age(self._lacking(state.received), began), self._age(unapplied, began))
        del self._samples[: min(unapplied, len(self._samples) - 1)]  # the server may lose the latest again
        return lag

    def _lacking(self, own: str) -> int:
        """Return the index that follows the newest sample which a position includes."""
        for index in reversed(range(len(self._samples))):
            if self._database.compare(own, self._samples[index][1]).has_all:
                return index + 1
        return 0

    def _age(self, index: int, began: float) -> float:
        return max(0.0, began - self._samples[index][0]) if index < len(self._samples) else 0.0


class _Replica:
    """What this node remembers for one local replica."""

    def __init__(self, unit: LocalUnit) -> None:
        self.unit = unit
        self.answer = Answer()
        """The latest answer that has been measured and judged."""
        self.recent: dict[int, deque[tuple[float, PositionReport]]] = {}
        """The members' latest reports with the times of their delivery, by node."""
        self.last_known: dict[int, ServerState] = {}
        self.round: tuple[Table, int, int] | None = None
        """While there is no primary, the table, the ring and the round."""
        self.round_began = 0.0
        self.roles: object = None
        self.roles_changed = 0.0
        self.metered: object = None
        """The promotion and the run of the primary whose positions `meter` has."""
        self.meter: LagMeter | None = None
        self.lag = Lag()
        self.keeping_up: KeepingUp | None = None
        self.silent = SilentPrimary(unit)

    @property
    def receive_time_max(self) -> float:
        return RECEIVE_TIME_MAX if self.unit.position.database is MARIADB else REDIS_RECEIVE_TIME_MAX


class PositionReports:
    """Sends the `PositionReport` of each local replica. Calls `on_answer` when `update` has new work."""

    def __init__(self, status: NodeStatus, local: LocalUnits, on_answer: Callable[[], None]) -> None:
        self._status = status
        self._local = local
        self._context = local.host.context
        self._replicas: dict[int, _Replica] = {}
        """The local replicas whose groups report positions, by the group's number."""
        self._on_answer = on_answer
        self._timer: Alarm | None = None
        local.neighbours.on_position.append(lambda _: on_answer())

    def on_reload(self) -> None:
        """Follow the numbers of a new amf.conf."""
        units = {runner.unit for runner in self._local.runners.values()}
        self._replicas = {one.unit.config.group: one for one in self._replicas.values() if one.unit in units}

    def last_known(self, unit: Unit) -> ServerState | None:
        """Return the last state that a unit has reported to this daemon, even if it has stopped or left."""
        replica = self._replicas.get(unit.group)
        return None if replica is None else replica.last_known.get(unit.nodeid)

    def held_back(self, group: Group) -> set[int]:
        """Return the other nodes whose positions do not allow their replicas to be current."""
        table = self._status.table
        replica = self._replicas.get(group.number)
        if replica is None or not uses_positions(table, group):
            return set()
        if replica.keeping_up is None:
            nodes = set(table.nodes_of(group) - table.replica_record(group).current)
        else:
            nodes = replica.keeping_up.held_back(table, group)
        nodes |= replica.silent.fallen_behind(replica.receive_time_max)
        return nodes - {self._status.nodeid}

    def update(self, groups: Iterable[Group]) -> None:
        """Take in the new reports and answers, and send this node's reports if they have changed."""
        table = self._status.table
        for group in groups:
            config = table.ties.units.get((group.number, self._status.nodeid))
            if config is None or not reports_positions(table, group):
                self._replicas.pop(group.number, None)
                continue
            if group.number not in self._replicas:
                self._replicas[group.number] = _Replica(self._local.runners[config.number].unit)
            replica = self._replicas[group.number]
            self._note_round(replica, group)
            self._note_roles(replica, group, config)
            self._note_reports(replica, group)
            self._note_primary(replica, group, config)
            self._note_answer(replica, group)
            self._note_silence(replica, group)
            self._local.reports.send((PositionReport, config.number), self._report(replica, group, config))

    def _note_round(self, replica: _Replica, group: Group) -> None:
        """Query at once when a primary has ended, because its successor waits for the final positions."""
        table = self._status.table
        known = replica.round
        now = table, self._status.ring_seq, table.position_rounds.get(group.number, 0)
        if possible_primaries(table, group):
            replica.round = None
        elif known is None or known[0] is not table or known[1:] != now[1:]:
            replica.round = now
            replica.round_began = self._context.now
            replica.unit.position.refresh()

    def _note_roles(self, replica: _Replica, group: Group, config: Unit) -> None:
        table = self._status.table
        is_active = config.number in table.actives(group.instances[0])
        roles = promotions(table, group), is_notified(table, config), is_active
        if roles != replica.roles:
            replica.roles = roles
            replica.roles_changed = self._context.now
            if is_active:
                replica.unit.position.on_action_ended()  # the service's hook runs now

    def _note_reports(self, replica: _Replica, group: Group) -> None:
        table = self._status.table
        for unit in (table.cluster.units[number] for number in group.units):
            report = report_of(table, unit)
            if report is None:
                replica.recent.pop(unit.nodeid, None)
                continue
            recent = replica.recent.setdefault(unit.nodeid, deque(maxlen=RECENT_REPORTS_MAX))
            if recent and recent[-1][1] is report:
                continue
            recent.append((self._context.now, report))
            if report.state:
                self._note_receipt(replica, unit, report.state[0])
                replica.last_known[unit.nodeid] = report.state[0]
            if replica.keeping_up is not None and _calls_for_verdict(table, unit, report):
                replica.unit.position.refresh()

    def _note_receipt(self, replica: _Replica, unit: Unit, state: ServerState) -> None:
        """Take new writes on another node's replica as a sign that the local primary serves."""
        position = replica.unit.position
        before = replica.last_known.get(unit.nodeid)
        is_own_replica = replica.unit.is_own_primary and follows(self._status.table, unit)
        if before is None or position.queried is None or not is_own_replica:
            return
        if position.queried.distance(before.received, state.received):
            position.served_at = self._context.now

    def _note_primary(self, replica: _Replica, group: Group, config: Unit) -> None:
        table = self._status.table
        primary = primary_of(table, group)
        database = replica.unit.position.queried
        if primary is None or primary is config or database is None:
            replica.metered = replica.meter = None
            replica.lag = Lag()
        elif (state := reported(table, primary)) is not None:
            metered = promotions(table, group), state.run
            if replica.meter is None or replica.metered != metered:
                replica.metered = metered
                replica.meter = LagMeter(database)
                replica.lag = Lag()
            replica.meter.on_primary(self._context.now, state.applied)

    def _note_answer(self, replica: _Replica, group: Group) -> None:
        table = self._status.table
        position = replica.unit.position
        if not replica.unit.role.may_write:
            replica.keeping_up = None
        if position.answer is replica.answer:
            return
        before = replica.answer.state
        state, began_at, _ = replica.answer = position.answer
        if state is None:
            return
        if replica.meter is not None:
            replica.lag = replica.meter.measure(state, began_at)
        if position.database is MARIADB and _acknowledges_in_vain(table, replica.unit, state):
            position.stop_receiving()
        if position.database is None or not (state.is_writable and replica.unit.is_own_primary):
            return
        if replica.keeping_up is None or replica.keeping_up.run != state.run:
            replica.keeping_up = KeepingUp(position.database, state.run, before)
        earlier = {}
        for nodeid, recent in replica.recent.items():
            earlier[nodeid] = next((report for time, report in reversed(recent) if time <= began_at), None)
        replica.keeping_up.on_answer(table, group, self._status.nodeid, state, earlier)

    def _note_silence(self, replica: _Replica, group: Group) -> None:
        replica.silent.update(self._status.table, group, self._context.now)
        # Neither a hung query nor a check that passes causes an update.
        if replica.silent.suspects and not (self._timer and self._timer.pending):
            self._timer = self._context.call_later(QUERY_INTERVAL, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._on_answer()

    def _report(self, replica: _Replica, group: Group, config: Unit) -> PositionReport:
        table = self._status.table
        state, began_at, problem = replica.answer
        report = PositionReport(self._status.ring_seq, config.number, problem=problem)
        if replica.round is not None and began_at >= replica.round_began:
            report = report._replace(is_final=True, round=replica.round[2])
        if state is None:
            return report
        report = report._replace(state=(state,), is_joining=began_at < replica.roles_changed + JOIN_TIME)
        primary = primary_of(table, group)
        if primary is config and replica.keeping_up is not None:
            return report._replace(diverged=tuple(sorted(replica.keeping_up.diverged)))
        if primary is None or primary is config:
            return report
        return report._replace(
            primary=primary.nodeid,
            lag=int(replica.lag.received),
            apply_lag=int(replica.lag.applied),
            is_behind=replica.lag.received >= replica.receive_time_max,
        )


def _calls_for_verdict(table: Table, unit: Unit, report: PositionReport) -> bool:
    """Return True if the primary's next answer may make a replica stale, or current again."""
    if unit.nodeid in table.replica_record(table.cluster.groups[unit.group]).current:
        return report.is_behind
    return follows(table, unit) and not report.is_behind


def _acknowledges_in_vain(table: Table, unit: LocalUnit, state: ServerState) -> bool:
    """Return True if a diverged replica still receives, although another one could take over.

    Without such a replica, no failover relies on its acknowledgements, and the primary would wait for them.
    """
    primary = primary_of(table, unit.group)
    report = None if primary is None else report_of(table, primary)
    if report is None or unit.config.nodeid not in report.diverged or unit.may_be_run_by_hand:
        return False
    return state.is_following and not state.is_applying and len(table.replica_record(unit.group).current) > 1
