"""Handles services that this node cannot stop: the node asks to be fenced, or lets its watchdog reset it."""

from __future__ import annotations

from aisexec.services.base.programs import Clean, ProgramEvent, StopFailed
from aisexec.services.corosync.watchdog.engine import Condition, Wd
from aisexec.services.failover.amf.cluster.service_lease import ServiceLease
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.totem.types import LOG_ERR


class SelfFencing:
    """Tells the ledger about failed stops and the watchdog, and decides when the watchdog may be fed."""

    def __init__(
        self, status: NodeStatus, local: LocalUnits, takeover: Takeover, lease: ServiceLease, watchdog: Wd
    ) -> None:
        self._status = status
        self._local = local
        self._takeover = takeover
        self._lease = lease.lease
        watchdog.condition = Condition(self._objection, self._is_harmless, takeover.set_reset_time)

    def after_guard_event(self, event: ProgramEvent) -> None:
        """Note whether a stop has failed and has not succeeded since."""
        host = self._local.host
        if isinstance(event, StopFailed) and host.guard_stop_failure is None:
            text = f"The guard cannot stop all services, and keeps trying: {event.problem}"
            host.context.log(LOG_ERR, f"{text}. Remove the cause, or power this node off")
        if isinstance(event, StopFailed | Clean):
            host.guard_stop_failure = event.problem if isinstance(event, StopFailed) else None
            host.unstopped_steps = frozenset(event.components if isinstance(event, StopFailed) else ())
            self._local.report_troubles()
        has_guard_failed = host.guard_stop_failure is not None
        self._takeover.has_failed_stop = has_guard_failed or self._local.has_failed_stop

    def _is_harmless(self) -> bool:
        """Return True if nothing runs here that another node may take over."""
        return self._local.is_known and not (self._local.is_busy and self._takeover.may_be_replaced)

    def _objection(self) -> str:
        """Return why the watchdog must not be fed, or an empty string."""
        if self._takeover.ledger.fences.failed_stops.must_reset:
            return "a service cannot be stopped"
        if self._is_harmless() or (self._status.is_guard_ready and self._lease.seconds > 0):
            return ""
        return "the lease has expired, and services are still running"
