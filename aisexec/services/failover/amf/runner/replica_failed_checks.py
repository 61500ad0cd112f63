"""Keeps a failed check from restarting a replica that may have the only copy of a write.

A replica's check can fail because its primary has crashed, and a restart discards its relay log. So a replica
whose server answers is restarted only beside a primary that has answered a query since that check.

Without positions, MariaDB's recovery waits for post-demote instead (replica_notifications.py). The replicas
of other agents restart at once, because a synchronous primary may be waiting for them.
"""

from __future__ import annotations

from aisexec.config.types.cluster import Component
from aisexec.services.base.lease import token_timeout
from aisexec.services.base.programs import Ran
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.replica.poller import SILENCE_MAX
from aisexec.services.failover.amf.runner.unit_state import LocalUnit
from aisexec.services.failover.amf.table.positions import primary_of, reported
from aisexec.totem.types import LOG_NOTICE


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
