"""Decides whether services can continue after a pause of the machine has let the lease expire.

Until that is decided, the guard keeps the services frozen, unless it has already stopped them. See "Pauses"
in docs/internals/amf.md.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.base.lease import RENEWAL, Lease
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.ledger.engine import Ledger
from aisexec.totem.types import LOG_NOTICE


class PauseRecovery:
    """Tries to renew the lease after a pause. The attempt lasts for at most one lease period.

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
