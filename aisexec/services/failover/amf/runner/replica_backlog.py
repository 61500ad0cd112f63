"""What a replica's node does while its server receives and applies the last writes of a primary.

No failed check restarts the replica meanwhile if its server answers. A replica that is stopped while there is
no primary gets up to 30 seconds to apply its relay log.
"""

from __future__ import annotations

from typing import Final

from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.runner.replica_following import POLL_INTERVAL
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.last_position import (
    has_applied_all,
    has_backlog,
    last_position,
    may_lack_last_position,
)
from aisexec.services.failover.amf.table.positions import has_reported_final, reported, uses_positions
from aisexec.services.failover.amf.table.promotions import possible_primaries

QUERY_DELAY_MIN: Final = 0.05
QUERY_DELAY_MAX: Final = 1.0
"""The bounds of the back-off, in seconds, between the queries for which a successor may be waiting."""

STOP_WAIT_MAX: Final = 30.0
"""The most seconds that the stop of a replica without a primary waits for its relay log."""


class ExtraQueries:
    """Asks a replica's server more often than usual while it catches up with a primary that has ended."""

    def __init__(self, unit: LocalUnit) -> None:
        self._unit = unit
        self._timer: Alarm | None = None
        self._delay = QUERY_DELAY_MIN

    def update(self) -> None:
        """Begin those queries if they are due."""
        if self._timer is None and self._is_due:
            self._query()

    def _query(self) -> None:
        if not self._is_due:
            self._timer = None
            self._delay = QUERY_DELAY_MIN
            return
        self._unit.position.refresh()
        self._timer = self._unit.env.host.context.call_later(self._delay, self._query)
        self._delay = min(1.5 * self._delay, QUERY_DELAY_MAX)

    @property
    def _is_due(self) -> bool:
        unit = self._unit
        table = unit.env.host.table
        if not (_is_post_demote_pending(unit) and uses_positions(table, unit.group)):
            return False
        has_ended = last_position(table, unit.group) is not None or not possible_primaries(table, unit.group)
        return has_ended and (may_lack_last_position(table, unit.config) or has_backlog(table, unit.config))


def _is_post_demote_pending(unit: LocalUnit) -> bool:
    pending = unit.agent.pending
    return unit.is_running_standby and any("demote" in operations for operations in pending.current.values())


def apply_before_stop(unit: LocalUnit) -> Task:
    """Let a replica that has no primary apply its relay log, which would not outlast the stop."""
    deadline = unit.env.host.context.now + STOP_WAIT_MAX
    while _is_applying(unit) and unit.env.host.context.now < deadline:
        yield from unit.env.waiter.sleep(POLL_INTERVAL)


def _is_applying(unit: LocalUnit) -> bool:
    table = unit.env.host.table
    if unit.mode is not Mode.RUN or unit.env.faults or not _is_post_demote_pending(unit):
        return False
    if has_applied_all(table, unit.config) or possible_primaries(table, unit.group):
        return False
    state = reported(table, unit.config)
    if state is None or not state.is_applying:
        return False
    return has_backlog(table, unit.config) or not has_reported_final(table, unit.config)
