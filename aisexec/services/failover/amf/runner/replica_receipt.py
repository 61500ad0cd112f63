"""The end of a demotion: the primary publishes its last position, and waits until its replicas have that.

The wait is part of the demotion, so the server keeps running, the replicas stop only afterwards, and the node
may still make a replica stale.

The wait ends at once if the node has to stop everything, so it needs no share of the lease. A unit that a
reload has removed gets no reports, so it publishes its position without waiting for the replicas.

The server is read-only meanwhile. The wait takes at most 30 seconds, and ends after five seconds without
progress.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.config.types.cluster import Component, Unit
from aisexec.exit_limits import (
    GAIN_WAIT_MAX,
    LINK_WAIT_MAX,
    POSITION_RETRY_TIME,
    RECEIPT_WAIT_MAX,
    RECORD_WAIT_MAX,
)
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.replica.poller import ANSWER_TIME
from aisexec.services.failover.amf.runner.stop_causes import is_stop_planned
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.fitness import is_sound_node
from aisexec.services.failover.amf.table.last_position import includes
from aisexec.services.failover.amf.table.positions import (
    report_of,
    reported,
    reports_positions,
    uses_positions,
)
from aisexec.services.failover.amf.table.records import NONE, STOP_ANNOUNCED
from aisexec.totem.types import LOG_WARNING

POLL_INTERVAL_MIN: Final = 0.01
POLL_INTERVAL_MAX: Final = 0.25
"""The bounds of the back-off, in seconds, between two looks at the answers. The service is down meanwhile."""

ANSWER_WAIT_MAX: Final = 2 * ANSWER_TIME
"""The seconds for a running query and the last one. Without an answer, there is no last position."""


class Receipt:
    """One demoted primary's wait. `stops` says that its server stops afterwards."""

    def __init__(self, unit: LocalUnit, replica: Component, *, stops: bool) -> None:
        self._unit = unit
        self._replica = replica
        self._is_move = not (stops or unit.is_assigned_active)
        """True if the replica can get the active role back without a stop."""
        self._gains: dict[int, tuple[str | None, float]] = {}
        """What each replica's node has reported as received, and since when."""

    def run(self) -> Task:
        """Run after a demote action that has succeeded."""
        if not self._is_sound:
            return
        deadline = self._now + RECEIPT_WAIT_MAX - RECORD_WAIT_MAX
        position = yield from self._ask()
        if position is not None and self._is_sound:
            self._publish(position)
            yield from self._wait(lambda: self._has_reports and self._is_any_gaining(position), deadline)
            if self._is_sound:
                self._publish(position)
        if self._may_wait and self._has_reports:
            yield from self._leave_behind(self._known_to_lack(position))

    def _publish(self, position: str) -> None:
        """Publish the position, with the nodes that are known to have received it so far."""
        unit = self._unit
        table = unit.env.host.table
        if not uses_positions(table, unit.group):
            return
        receivers = []
        for other in (table.cluster.units[number] for number in unit.group.units):
            state = reported(table, other)
            if other.nodeid != unit.config.nodeid and state and includes(other, state.received, position):
                receivers.append(other.nodeid)
        unit.agent.last_position.publish(position, receivers)

    @property
    def _has_reports(self) -> bool:
        return not self._unit.records.is_removed

    @property
    def _now(self) -> float:
        return self._unit.env.host.context.now

    @property
    def _is_sound(self) -> bool:
        """True for the record's primary, unless it has failed, or its node has to stop everything at once."""
        unit = self._unit
        host = unit.env.host
        is_urgent = not is_stop_planned(unit) if unit.records.is_removed else host.mode is Mode.STOP
        if is_urgent or self._replica.name in unit.env.faults:
            return False
        is_recorded = host.table.replica_record(unit.group).primary == unit.config.nodeid
        # The positions of mysql delay no failover, such as the move after a failed link.
        may_delay = uses_positions(host.table, unit.group) or is_sound_node(host.table, unit.config)
        return reports_positions(host.table, unit.group) and may_delay and is_recorded

    @property
    def _may_wait(self) -> bool:
        """False also once a move has been given up, because this replica is then promoted again."""
        return self._is_sound and not (self._is_move and self._unit.is_assigned_active)

    def _wait(self, is_pending: Callable[[], bool], deadline: float) -> Task:
        interval = POLL_INTERVAL_MIN
        while self._may_wait and is_pending() and self._now + interval < deadline:
            yield from self._unit.env.waiter.sleep(interval)
            interval = min(1.2 * interval, POLL_INTERVAL_MAX)

    def _ask(self) -> Task:
        """Return the position of the server if that accepts no more writes, and otherwise None."""
        unit = self._unit
        poller = unit.position
        asked_at = self._now
        poller.refresh()
        # Unlike `Poller.fresh`, this wait ends when the node has to stop everything.
        yield from self._wait(lambda: poller.answer.began_at < asked_at, asked_at + ANSWER_WAIT_MAX)
        if poller.database:  # with mysql, an account that may not query must not prolong each move
            yield from self._wait(lambda: poller.state is None, asked_at + POSITION_RETRY_TIME)
        state = poller.state if poller.answer.began_at >= asked_at else None
        if state is not None and not state.is_writable:
            return state.applied
        if state is not None and unit.records.is_removed and poller.database:
            # Such a unit gets no pre-demote, in which MariaDB's agent ends the writes.
            unit.agent.last_position.publish(state.applied, None)
        elif self._may_wait:
            cause = "its server still accepts writes" if state else poller.answer.problem or "no answer"
            label = unit.group.label
            text = f"The demotion of {label} waits for no replica, because its last position is unknown: "
            effect = "A move may go back, and a shutdown counts as the loss of this primary"
            unit.env.host.context.log(LOG_WARNING, f"{text}{cause}. {effect}")
        return None

    def _lacking(self, position: str) -> list[Unit]:
        """Return the current replicas that run, and whose reports do not show the position as received."""
        unit = self._unit
        table = unit.env.host.table
        nodes = (table.replica_record(unit.group).current & table.present) - {unit.config.nodeid}
        found = []
        for number, assignment in table.assignments_of(unit.group):
            other = table.cluster.units[number]
            runs = assignment.role is not NONE and table.units[number].presence not in STOP_ANNOUNCED
            state = reported(table, other)
            if other.nodeid in nodes and runs and not (state and includes(other, state.received, position)):
                found.append(other)
        return found

    def _is_any_gaining(self, position: str) -> bool:
        is_gaining = False
        for other in self._lacking(position):
            state = reported(self._unit.env.host.table, other)
            received = state.received if state else None
            known = self._gains.get(other.nodeid)
            if known is None or received not in (None, known[0]):
                known = self._gains[other.nodeid] = received, self._now
            timeout = GAIN_WAIT_MAX if state is None or state.is_following else LINK_WAIT_MAX
            is_gaining |= self._now < known[1] + timeout
        return is_gaining

    def _known_to_lack(self, position: str | None) -> list[Unit]:
        """Return the current replicas that lack the position, or else one that was reported long before."""
        table = self._unit.env.host.table
        if position is not None:
            return [other for other in self._lacking(position) if reported(table, other)]
        current = table.replica_record(self._unit.group).current
        units = (table.cluster.units[number] for number in self._unit.group.units)
        reports = ((other, report_of(table, other)) for other in units if other.nodeid in current)
        return [other for other, report in reports if report is not None and report.is_behind]

    def _leave_behind(self, behind: list[Unit]) -> Task:
        """Have these replicas made stale."""
        unit = self._unit
        if not behind:
            return
        names = ", ".join(other.node for other in behind)
        text = f"The last writes of {unit.group.label} have not reached {names}, whose data is out of date"
        advice = "check the replication. If the service stays down, bring this node back"
        unit.env.host.context.log(LOG_WARNING, f"{text}; {advice}")
        nodes = unit.agent.left_behind = frozenset(other.nodeid for other in behind)

        def is_any_current() -> bool:
            return not nodes.isdisjoint(unit.env.host.table.replica_record(unit.group).current)

        try:
            unit.neighbours.on_switchover()
            yield from self._wait(lambda: self._has_reports and is_any_current(), self._now + RECORD_WAIT_MAX)
        finally:
            unit.agent.left_behind = frozenset()
