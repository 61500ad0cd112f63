"""The lease under which this node's services run. The guard stops them when it expires."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

from aisexec.services.base.lease import RENEWAL, Lease
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.failover.amf.cluster.readoption import Readoption
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.drivers.environment import Mode
from aisexec.services.failover.amf.messages import RenewLease, Send
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Claim
from aisexec.services.ledger.engine import Ledger
from aisexec.services.notices.stalled_sync import describe_stalled_sync, describe_sync_wait
from aisexec.totem.types import LOG_NOTICE, LOG_WARNING

UNLIMITED_LEASE: Final = 10 * 365 * 86400.0
"""The seconds added to the guard's lease to make it endless while no other node can take over."""

_MOMENT: Final = 0.001


class ServiceLease:
    """Renews the lease while this node has work, and tells the guard when the lease ends.

    Calls `on_expired` with the reason if the lease has run out and other nodes are allowed to take over.
    """

    def __init__(
        self,
        status: NodeStatus,
        send: Send,
        local: LocalUnits,
        takeover: Takeover,
        readoption: Readoption,
        on_expired: Callable[[str], None],
    ) -> None:
        self._context = local.host.context
        self._status = status
        self._local = local
        self._takeover = takeover
        self._readoption = readoption
        self._on_expired = on_expired
        self.lease = Lease(
            self._context,
            lambda: takeover.ledger.decision.lease,
            lambda: local.is_busy or self._has_work,
            lambda serial: send(RenewLease(serial)),
            self._on_lease_over,
            self._extend_guard_lease,
        )
        self._guard_lease_end = 0.0
        self._logged_end: float | None = None
        """The end of the last lease whose expiry was logged. Each `start` of an expired lease reports it."""
        self._guard_expiry: Alarm | None = None
        """Fires when the guard's lease ends during re-adoption, in which `lease` might not be running."""
        self.is_unlimited = False
        """True if the last lease that this daemon has given the guard has no end."""
        self._inherited_end: float | None = None
        """The time at which this daemon cuts off the lease that an earlier daemon gave the guard."""
        self._inputs: object = None
        """The inputs of `_update_limit` at its last run, so that it runs again only when they change."""
        self.pause_recovery = PauseRecovery(self._context, takeover.ledger, self.lease, self._stop_services)
        takeover.ledger.add_lease(lambda: self._has_unexpired_lease or self._may_inherit_lease)

    @property
    def _may_inherit_lease(self) -> bool:
        """True until the guard of an earlier daemon has reported what it has kept running.

        A new guard has no lease. If its node asked for a renewal, each join would postpone a takeover.
        """
        return self._context.machine.has_earlier_guard and not self._status.is_guard_ready

    @property
    def _has_work(self) -> bool:
        return self._local.host.mode is Mode.RUN and self._local.has_work

    @property
    def _runs_services(self) -> bool:
        """True if services might be running here.

        `is_busy` alone does not show that, because it is also true during the search for strays, which needs
        no lease.
        """
        return self._local.is_busy and not self._local.inventory.is_searching

    @property
    def _has_unexpired_lease(self) -> bool:
        """True if this node's services depend on a lease that still runs.

        Only the guard knows the end of an earlier daemon's lease. If that has passed, the guard is stopping
        the services, and a renewal does not change that. An inherited lease without an end needs no renewal.
        """
        if not (self._status.participates and self._takeover.may_be_replaced):
            return False
        if self.lease.is_running or self._guard_lease_end:
            return self.lease.is_running and self.lease.seconds > 0
        is_inherited = self._readoption.is_pending and self._local.host.mode is Mode.HOLD
        is_limited = Use.SERVICES not in self._takeover.ledger.decision.inherited
        return is_inherited and is_limited and self._runs_services

    @property
    def _keeps_inherited_work(self) -> bool:
        """True if the lease is to be renewed for services that an earlier daemon started.

        The table must show those services, and the ledger must allow this node to hold them. The renewal
        cannot wait until re-adoption has ended. Re-adoption ends only after the coordinator's `Go` message
        has allowed the partition to run services, and another member can delay `Go` until the lease is over.
        An early term has no table yet. It renews only what the ledger has not released.
        """
        readoption = self._readoption
        local = self._local
        if not (readoption.is_pending and local.host.mode is Mode.HOLD and local.is_busy):
            return False
        if not (self.lease.valid and self.lease.seconds > 0):
            return False
        return self.lease.is_early or (self._status.is_ready and not readoption.has_unlisted)

    @property
    def _may_wait_after_pause(self) -> bool:
        """True if the services may wait for a new lease after a pause of the machine has let it expire.

        The guard keeps them frozen during the wait (see `PauseRecovery`). A node with a watchdog never
        waits: the watchdog resets a node whose services outlast the lease, and the other nodes rely on that
        reset to take over without fencing. An idle node allows the wait too, because the guard learns this
        only with a lease, which it gets before the first service starts.
        """
        return not (self._readoption.is_pending or self._takeover.has_watchdog)

    @property
    def guard_lease_end(self) -> float:
        """The end of the last lease that this daemon has given the guard, or 0 if it has given none."""
        return inf if self.is_unlimited else self._guard_lease_end

    @property
    def has_lapsed(self) -> bool:
        """True if the lease has run out, so that other nodes might have taken over."""
        return self._takeover.may_be_replaced and self.lease.seconds <= 0

    def update(self) -> None:
        """Apply the ledger's rule LEASE.

        The lease is renewed only in a settled term, and is unlimited only if every charter allows that.
        """
        status = self._status
        decision = self._takeover.ledger.decision
        may_hold = status.synchronised and status.participates and decision.may_hold
        inputs = (
            status.ring_seq, may_hold, decision.term, decision.unleased, decision.kept, status.is_ready,
            status.table.is_in_maintenance(status.nodeid), self._readoption.is_pending,
        )  # fmt: skip
        if Use.SERVICES in decision.renewable and self._has_unexpired_lease:
            self.lease.renew_early()
        else:
            self.lease.valid = may_hold and self._takeover.claim is not Claim.NOTHING
        if inputs != self._inputs:
            self._inputs = inputs
            self._update_limit()

    def start_if_needed(self) -> None:
        """Start renewing the lease if this node has work, or may keep the services of an earlier daemon."""
        if not self.lease.is_running and (self._has_work or self._keeps_inherited_work):
            self.lease.start()
        if self._readoption.is_pending and self._inherited_end is None:
            self._inherited_end = self._context.now + self._takeover.ledger.decision.lease
            self._limit_inherited_lease()

    def _limit_inherited_lease(self) -> None:
        """End the lease that an earlier daemon gave the guard, unless this daemon renews it in time.

        The inherited lease might be unlimited for a reason that no longer holds, so it must end by
        `_inherited_end`. But it might also end sooner, and the guard does not report when. Sending
        `_inherited_end` to the guard in advance could thus extend the lease. This method therefore waits
        until that time, and then tells the guard that the lease ends now.
        """
        context = self._context
        ledger = self._takeover.ledger
        assert self._inherited_end is not None
        if self._guard_lease_end or not self._local.is_busy:
            return
        if Use.SERVICES in ledger.decision.inherited:
            self._inherited_end = context.now + max(ledger.decision.lease, RENEWAL)
        if (left := self._inherited_end - context.now) > _MOMENT:
            context.call_later(min(RENEWAL, left), self._limit_inherited_lease)
        else:
            context.machine.programs.lease(context.now)
            # The guard reports the expiry only if a component is running, and none may be running just now,
            # for example between a component's stop and its restart. So tell the units directly not to
            # restart their components.
            self._local.give_up()
            self._on_guard_lease_over()

    def _update_limit(self) -> None:
        """Suspend the lease when maintenance begins on this node, and reinstate it when maintenance ends."""
        status = self._status
        before = status.in_maintenance
        if self._readoption.is_pending and not status.is_ready:
            # The guard keeps the earlier daemon's lease until the table shows what runs here.
            return
        is_wanted = status.table.is_in_maintenance(status.nodeid)
        status.in_maintenance = is_wanted and Use.SERVICES in self._takeover.ledger.decision.unleased
        if self._readoption.is_pending:
            if status.in_maintenance is not before:
                seconds = self._takeover.ledger.decision.lease
                self._extend_guard_lease(self._context.rotation_began_at + seconds)
        elif self._runs_services and not self.lease.is_running and self._takeover.may_be_replaced:
            # The lease expired while no other node could take over. Now one can, so the lease is needed
            # again.
            self.lease.start()
        if self._guard_lease_end and not self._readoption.is_pending:
            self._extend_guard_lease(self._guard_lease_end)

    def _extend_guard_lease(self, until: float) -> None:
        if self.pause_recovery.is_waiting:
            return
        ledger = self._takeover.ledger
        grace = ledger.decision.lease if self._may_wait_after_pause else 0.0
        config = ledger.fences.fencing.config
        is_fenced = ledger.decision.is_fenced_first and config.always_powers_off(self._status.nodeid)
        self._context.machine.programs.allow_pause(grace, is_fenced=is_fenced)
        self._guard_lease_end = until
        self.is_unlimited = not self._takeover.may_be_replaced
        extra = UNLIMITED_LEASE if self.is_unlimited else 0.0
        self._context.machine.programs.lease(until + extra, outlives=self._takeover.services_survive_daemon)
        if self._guard_expiry is not None:
            self._guard_expiry.cancel()
            self._guard_expiry = None
        if self._readoption.is_pending and not self.is_unlimited:
            left = max(0.0, until - self._context.now)
            self._guard_expiry = self._context.call_later(left, self._on_guard_lease_over)

    def _on_guard_lease_over(self) -> None:
        """Give up re-adoption. The guard is stopping everything, and reports that only when it is done."""
        if self._readoption.is_pending and self._runs_services and not self.lease.is_running:
            self._stop_services()

    def _on_lease_over(self) -> None:
        if not self._takeover.may_be_replaced:
            self._log_lost_contact()
        elif not (self._local.is_busy and self._may_wait_after_pause and self.pause_recovery.begin()):
            self._stop_services()

    def _log_lost_contact(self) -> None:
        if self._logged_end != self._guard_lease_end and self._context.sync_wait is None:
            self._logged_end = self._guard_lease_end
            text = "Lost contact with the other nodes; services keep running, because no node can take over"
            self._context.log(LOG_NOTICE, f"{text}. Check the network and the other nodes")

    def _stop_services(self) -> None:
        self.pause_recovery.cancel()
        self._context.machine.programs.allow_pause(0.0)
        seconds = self._takeover.ledger.decision.lease
        context = self._context
        text = f"No renewal for {seconds:.1f} s: lease expired, stopping all services on this node"
        reason = "lease expired without a renewal"
        if not context.ring_has_quorum:
            text = f"No quorum for {seconds:.1f} s: lease expired, stopping all services on this node"
            reason = "lease expired without quorum"
        # A short lease can expire before the wait for a message counts as a stall.
        elif (stall := context.check_stall(at_once=True)) is not None:
            text += f"; {describe_stalled_sync(context, stall)}"
            reason = "lease expired during a stalled synchronisation"
        elif (wait := context.sync_wait) is not None:
            text += f"; the members are waiting for {describe_sync_wait(context, wait)}"
            reason = "lease expired during a synchronisation"
        self._context.log(LOG_WARNING, text)
        self._on_expired(reason)


class PauseRecovery:
    """Decides whether services can continue after a pause of the machine has let the lease expire.

    Until that is decided, the guard keeps the services frozen, unless it has already stopped them. See
    "Pauses" in docs/internals/amf.md.

    It tries to renew the lease. The attempt lasts for at most one lease period.

    Calls `on_failed` if the services must stop.
    """

    def __init__(self, context: Context, ledger: Ledger, lease: Lease, on_failed: Callable[[], None]) -> None:
        self._context = context
        self._ledger = ledger
        self._lease = lease
        self._on_failed = on_failed
        self._lineage = 0
        """The ledger's `lineage` when the lease expired. It changes if this node might have missed a term."""
        self._deadline = 0.0
        self._timer: Alarm | None = None

    @property
    def is_waiting(self) -> bool:
        """True while the guard's lease must not be extended, because that would thaw the services."""
        return self._timer is not None

    def begin(self) -> bool:
        """Handle the lease's expiry. Return False if no recent pause explains it."""
        if not self.is_waiting:
            self._deadline = self._lease.resumed_at + self._ledger.decision.lease
            if self._context.now >= self._deadline:
                return False
            text = (
                "The lease expired after a pause of this node; checking whether another node has taken over"
            )
            self._context.log(LOG_NOTICE, text)
            self._lineage = self._ledger.decision.lineage
            self._timer = self._context.call_later(0.0, self._check)
        return True

    def cancel(self) -> None:
        """Stop waiting."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    @property
    def _may_have_missed_term(self) -> bool:
        return self._ledger.decision.lineage != self._lineage

    def _check(self) -> None:
        context = self._context
        lease = self._lease
        self._timer = None
        if self._may_have_missed_term or context.now >= self._deadline:
            self._on_failed()
        elif lease.valid and lease.seconds > 0:
            context.log(LOG_NOTICE, "No other node has taken over during the pause; the lease is renewed")
            lease.start()
        else:
            self._timer = context.call_later(RENEWAL, self._check)
            if lease.valid:
                lease.request_renewal()
