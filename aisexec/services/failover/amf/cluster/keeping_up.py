"""Decides on a primary's node which replicas keep up, and so may be current.

Each verdict needs a new answer of the writable primary. So the loss of a primary makes no replica stale,
although its last reported position may include writes that no replica will ever get.

A link that is down is no verdict, because post-demote cuts all links. It only degrades the service.
`SilentPrimary` has the exception, which is a primary whose queries fail.

Each node queries its server every 2 seconds. A semi-synchronous replica is stale at once if it lacks writes
after its own restart, or after the primary has stopped waiting for it. A backlog or a failed query alone
makes no replica stale. A server notices dropped packets only after about a minute, so until then the status
says that its replica lacks writes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set
from functools import partial
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.messages import PositionReport
from aisexec.services.failover.amf.positions import Database, Order, ServerState
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.fitness import has_lost_link
from aisexec.services.failover.amf.table.positions import follows, is_outrun, primary_of, reported
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.structure import NamedTuple

Report = PositionReport | None
Reports = Mapping[int, Report]

LAG_MAX: Final = 5.0
"""The seconds after which such a replica is stale. They outlast a restart of its daemon."""


class _Goal(NamedTuple):
    """A position of the primary that a replica has to receive, in this run of its server."""

    run: str
    position: str


class KeepingUp:
    """The verdicts of one promotion of one run of the local server."""

    def __init__(self, database: Database, run: str, before: ServerState | None) -> None:
        self._database = database
        self.run = run
        self._last = before
        """The server's previous answer, which is at first one from before the promotion."""
        self._has_judged = False
        self._runs: dict[int, str] = {}
        """The run of each replica's server at the previous answer."""
        self._goals: dict[int, _Goal] = {}
        self._admitted: dict[int, str] = {}
        """The stale replicas that may become current, each with the run of its server."""
        self.fallen_behind: set[int] = set()
        """The current replicas that have to become stale."""
        self.diverged: set[int] = set()
        """The stale replicas that have writes which the primary lacks."""

    def held_back(self, table: Table, group: Group) -> set[int]:
        """Return the nodes that must not be current."""
        current = table.replica_record(group).current
        self.fallen_behind &= current
        for nodeid, run in list(self._admitted.items()):
            unit = table.ties.units.get((group.number, nodeid))
            if nodeid in current or unit is None or _following_run(table, unit) != run:
                del self._admitted[nodeid]
        return self.fallen_behind | (table.nodes_of(group) - current - self._admitted.keys())

    def on_answer(
        self, table: Table, group: Group, here: int, primary: ServerState, earlier: Reports
    ) -> None:
        """Judge the replicas. `earlier` has each node's last report from before the query began."""
        assert primary.is_writable
        has_not_waited = self._has_not_waited(primary)
        self._last = primary
        self._has_judged = True
        current = table.replica_record(group).current
        for unit in (table.cluster.units[number] for number in group.units):
            nodeid = unit.nodeid
            if nodeid == here:
                continue
            if nodeid not in current:
                self._judge_stale(table, unit, primary, earlier.get(nodeid), has_not_waited=has_not_waited)
            elif self._has_fallen(table, unit, primary, earlier.get(nodeid), has_not_waited=has_not_waited):
                self.fallen_behind.add(nodeid)
            if nodeid in current or reported(table, unit) is None:
                self._goals.pop(nodeid, None)
                self.diverged.discard(nodeid)
            if (state := reported(table, unit)) is not None:
                self._runs[nodeid] = state.run

    def _has_not_waited(self, primary: ServerState) -> bool:
        """Return True if a semi-synchronous primary has acknowledged a write without waiting."""
        last = self._last
        if not primary.is_semi_sync or not primary.unwaited:
            return False
        if self._has_judged and last is not None and primary.unwaited >= last.unwaited:
            return primary.unwaited > last.unwaited
        # The count has no baseline, because it also rises in a replica, and an operator can reset it.
        return not primary.is_waiting and (last is None or last.applied != primary.applied)

    def _has_fallen(
        self, table: Table, unit: Unit, primary: ServerState, earlier: Report, *, has_not_waited: bool
    ) -> bool:
        """Return True if a current replica has not kept up."""
        state = reported(table, unit)
        if state is None:
            return has_not_waited
        # A diverged replica keeps receiving, but cannot apply. A later answer alone can seem diverged too.
        answers = [state, *earlier.state] if earlier is not None and earlier.state else []
        if {self._database.compare(one.applied, primary.applied) for one in answers} == {Order.DIVERGED}:
            return True
        if self._database.compare(state.received, primary.applied).has_all:
            return False
        # A restart discards the relay log, with the writes that the replica has acknowledged.
        has_restarted = primary.is_semi_sync and self._runs.get(unit.nodeid, state.run) != state.run
        is_behind = earlier is not None and earlier.is_behind and table.positions[unit.number].is_behind
        # A primary that waits without a link acknowledges nothing that its successor lacks.
        source = primary_of(table, table.cluster.groups[unit.group])
        is_excused = primary.is_waiting and source is not None and has_lost_link(table, source)
        return has_not_waited or has_restarted or (is_behind and (not is_excused or is_outrun(table, unit)))

    def _judge_stale(
        self, table: Table, unit: Unit, primary: ServerState, earlier: Report, *, has_not_waited: bool
    ) -> None:
        compare = self._database.compare
        nodeid = unit.nodeid
        state = reported(table, unit)
        if has_not_waited:
            self._admitted.pop(nodeid, None)
        if state is None:
            return
        # The goal is newer than the last reason to doubt the replica. Redis can also begin a new history.
        goal = self._goals.get(nodeid)
        is_doubted = has_not_waited or table.positions[unit.number].is_behind
        is_void = goal is not None and not compare(primary.applied, goal.position).has_all
        if goal is None or goal.run != state.run or is_doubted or is_void:
            goal = self._goals[nodeid] = _Goal(state.run, primary.applied)
        # Only an earlier answer shows a divergence, because a later one is normally ahead.
        if earlier is None or not earlier.state or earlier.state[0].run != state.run:
            return
        if compare(earlier.state[0].applied, primary.applied) in (Order.AHEAD, Order.DIVERGED):
            self.diverged.add(nodeid)
            self._admitted.pop(nodeid, None)
            return
        self.diverged.discard(nodeid)
        needs_all = primary.is_semi_sync and not primary.is_waiting
        has_enough = compare(state.received, primary.applied if needs_all else goal.position).has_all
        if has_enough and _following_run(table, unit) is not None:
            self._admitted[nodeid] = state.run


def _following_run(table: Table, unit: Unit) -> str | None:
    """Return the run of a replica's server if it follows the primary within the limit."""
    state = reported(table, unit)
    if state is None or not follows(table, unit) or table.positions[unit.number].is_behind:
        return None
    return state.run


class SilentPrimary:
    """Decides which current replicas are stale while one local primary runs, but its queries fail.

    A crash also fails the queries and cuts the links. So the verdict needs a check of the primary that has
    passed after a replica's limit had expired.
    """

    def __init__(self, unit: LocalUnit) -> None:
        self._unit = unit
        self.suspects: dict[int, float] = {}
        """The nodes whose own reports show that they do not follow the silent primary, and since when."""

    def update(self, table: Table, group: Group, now: float) -> None:
        """Take in the latest reports."""
        unit = self._unit
        before, self.suspects = self.suspects, {}
        is_primary = unit.is_own_primary and primary_of(table, group) is unit.config
        if not is_primary or unit.position.state is not None:
            return
        others = table.replica_record(group).current - {unit.config.nodeid}
        for other in (table.cluster.units[number] for number in group.units):
            if other.nodeid not in others or reported(table, other) is None:
                continue
            if not follows(table, other) or table.positions[other.number].is_behind:
                self.suspects[other.nodeid] = before.get(other.nodeid, now)

    def fallen_behind(self, limit: float) -> set[int]:
        """Return the nodes that have not followed for `limit` seconds, after which the primary still ran."""
        replica = self._unit.replica
        ran_at = None if replica is None else self._unit.checks.passed_at.get(replica.name)
        if ran_at is None:
            return set()
        return {nodeid for nodeid, since in self.suspects.items() if since + limit <= ran_at}


class LagTimers:
    """Times for how long a local primary has run without the replicas that its record lists as current.

    It has a timer for each record and missing replica, and calls `on_expiry` when one expires.
    """

    def __init__(self, context: Context, on_expiry: Callable[[], None]) -> None:
        self._context = context
        self._on_expiry = on_expiry
        self._timers: dict[str, dict[int, Alarm | None]] = {}
        """The timers by the record's name and the node. An expired timer is None."""

    def overdue(self, record: str, missing: Set[int]) -> set[int]:
        """Note which replicas of a record are missing now, and return those that have been for LAG_MAX."""
        timers = self._timers.setdefault(record, {})
        for nodeid in timers.keys() - missing:
            if (timer := timers.pop(nodeid)) is not None:
                timer.cancel()
        for nodeid in sorted(missing - timers.keys()):
            timers[nodeid] = self._context.call_later(LAG_MAX, partial(self._expire, record, nodeid))
        return {nodeid for nodeid, timer in timers.items() if timer is None}

    def _expire(self, record: str, nodeid: int) -> None:
        self._timers[record][nodeid] = None
        self._on_expiry()
