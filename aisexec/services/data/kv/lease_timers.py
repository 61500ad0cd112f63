"""Counts the time of the leases on this node. A lease ends only by an ordered message."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from aisexec.services.base.deadlines import Deadlines
from aisexec.services.base.service import Context
from aisexec.services.data.kv.store import Lease


class LeaseTimers:
    """Numbers the renewals alike on all members. Calls `on_due` with a lease and its last renewal."""

    def __init__(self, context: Context, on_due: Callable[[int, int], None]) -> None:
        self._context = context
        self._deadlines = Deadlines[int](context, lambda lease: on_due(lease, self._renewals[lease][0]))
        self._renewals: dict[int, tuple[int, float]] = {}
        """The number of each lease's last renewal, and the time at which that runs out."""
        self._count = 0
        self.lag = 0.0
        """The seconds since the delivery of the renewal that this node is applying."""

    def stop(self) -> None:
        """Stop counting at the end of a ring. The next ring numbers its renewals from the start."""
        for lease in list(self._renewals):
            self.forget(lease)
        self._count = 0

    def restart(self, leases: Mapping[int, Lease]) -> None:
        """Give every lease its full time, because no client could renew it while the store was paused."""
        for lease in sorted(leases):
            self.renew(lease, leases[lease].ttl)

    def renew(self, lease: int, ttl: int) -> None:
        """Count from now, which is after the client has asked."""
        self._count += 1
        self._renewals[lease] = self._count, self._context.now - self.lag + ttl
        self._deadlines.set(ttl, lease)

    def forget(self, lease: int) -> None:
        """Stop counting for a lease that has ended."""
        del self._renewals[lease]
        self._deadlines.cancel(lease)

    def last_renewal(self, lease: int) -> int:
        """Return the number of a lease's last renewal."""
        return self._renewals[lease][0]

    def is_last_renewal(self, lease: int, number: int) -> bool:
        """Return False if the lease has been renewed or has ended since that renewal."""
        return lease in self._renewals and self._renewals[lease][0] == number

    def seconds_left(self, lease: int) -> int:
        """Return the whole seconds for which a lease lasts without another renewal."""
        return max(0, int(self._renewals[lease][1] - self._context.now))
