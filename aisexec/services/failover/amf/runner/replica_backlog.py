"""What a replica's node does while its server receives and applies the last writes of a primary.

No failed check restarts the replica meanwhile if its server answers. A replica that is stopped while there is
no primary gets up to 30 seconds to apply its relay log.

A failed check must not restart a replica that may have the only copy of a write.
A replica's check can fail because its primary has crashed, and a restart discards its relay log. So a replica
whose server answers is restarted only beside a primary that has answered a query since that check.

Without positions, MariaDB's recovery waits for post-demote instead (replica_notifications.py). The replicas
of other agents restart at once, because a synchronous primary may be waiting for them.
"""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.services.base.lease import token_timeout
from aisexec.services.base.programs import Ran
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.replica.poller import SILENCE_MAX
from aisexec.services.failover.amf.runner.replica_following import POLL_INTERVAL
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.last_position import (
    has_applied_all,
    has_backlog,
    last_position,
    may_lack_last_position,
)
from aisexec.services.failover.amf.table.positions import (
    has_reported_final,
    primary_of,
    reported,
    uses_positions,
)
from aisexec.services.failover.amf.table.promotions import possible_primaries
from aisexec.totem.types import LOG_NOTICE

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


class FailedChecks:
    """Decides about the fault that a check has found in a unit's standby replica."""

    def __init__(self, unit: LocalUnit) -> None:
        self._unit = unit
        self._failed_at: float | None = None
        """When the check has failed, until the decision."""
        self._has_logged = False
        """True if a failure has been ignored since the replica last had a primary."""

    def on_check_failed(self, component: Component, result: Ran) -> None:
        """Ask the server, unless the agent has found it stopped."""
        unit = self._unit
        faults = unit.env.faults
        is_stopped = result.status == ocf.NOT_RUNNING and not result.timed_out
        is_unpromoted = result.timed_out or result.status not in ocf.PROMOTED
        is_standby = component.promotes and unit.is_running_standby and is_unpromoted
        if is_standby and not is_stopped and component.name in faults:
            self._failed_at = unit.env.host.context.now
            unit.position.refresh()

    def delays_recovery(self) -> bool:
        """Return True while the decision is open. Remove the fault if the replica has to keep running."""
        if self._failed_at is None:
            return False
        if self._is_undecided(self._failed_at):
            return True
        self._failed_at = None
        return False

    def reset(self) -> None:
        """Forget the failure, because the guard has stopped everything."""
        self._failed_at = None

    def _is_undecided(self, failed_at: float) -> bool:
        unit = self._unit
        replica = unit.replica
        context = unit.env.host.context
        faults = unit.env.faults
        if replica is None or faults.keys() != {replica.name} or not unit.is_running_standby:
            return False
        if unit.mode is Mode.STOP or unit.is_winding_down:
            return False
        if unit.position.answer.began_at < failed_at:
            return context.now < failed_at + 2 * SILENCE_MAX  # an earlier query may have to end first
        if unit.position.state is None:
            return False
        if not self._has_answering_primary:
            self._ignore(replica)
            return False
        self._has_logged = False
        faults[replica.name] = faults[replica.name]._replace(needs_recheck=True)
        return context.now < failed_at + SILENCE_MAX + token_timeout(context)

    @property
    def _has_answering_primary(self) -> bool:
        unit = self._unit
        table = unit.env.host.table
        primary = primary_of(table, unit.group) if unit.mode is Mode.RUN else None
        return primary is not None and reported(table, primary) is not None

    def _ignore(self, replica: Component) -> None:
        """Go on checking. With a fault, the replica could not be promoted."""
        unit = self._unit
        fault = unit.env.faults.pop(replica.name)
        unit.checks.start(replica)
        if not self._has_logged:
            self._has_logged = True
            text = f"{unit.group.label}: {short_name(replica.name)} {fault.reason}"
            unit.env.host.context.log(LOG_NOTICE, f"{text}; it is not restarted while no primary answers")
