"""Counts the time of the leases on this node. A lease ends only by an ordered message."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from aisexec.services.base.deadlines import Deadlines
from aisexec.services.base.service import Context
from aisexec.services.data.kv.key_timers import KeyTimers
from aisexec.services.data.kv.store import Lease


class LeaseTimers:
    """Numbers the renewals alike on all members. Calls `on_due` with a lease and its last renewal."""

    def __init__(
        self, context: Context, takes_writes: Callable[[], bool], on_due: Callable[[int, int], None]
    ) -> None:
        def report(lease: int) -> None:
            on_due(lease, self.last_renewal(lease))

        self._context = context
        self._deadlines = Deadlines[int](context, report)
        self.of_keys = KeyTimers(context, takes_writes, report)
        self._renewals: dict[int, int] = {}
        """The number of each lease's last renewal."""
        self._first_number = 0
        """The number of all leases that have not been renewed since the store resumed."""
        self._ends: dict[int, float] = {}
        """The time at which each lease runs out, unless it is in `of_keys`."""
        self._count = 0
        self.lag = 0.0
        """The seconds since the delivery of the renewal that this node is applying."""

    def stop(self) -> None:
        """Stop counting at the end of a ring. The next ring numbers its renewals from the start."""
        self._forget_renewals()
        self._count = 0
        self.of_keys.clock.stop()

    def _forget_renewals(self) -> None:
        for lease in self._ends:
            self._deadlines.cancel(lease)
        self._ends = {}
        self._renewals = {}

    def restart(self, leases: Mapping[int, Lease]) -> None:
        """Give the leases their full time, because no client could renew them while the store was paused.

        No client renews the lease of a key with a ttl, so that continues with its remaining time.
        """
        self._count += 1
        self._first_number = self._count
        self._forget_renewals()
        for lease in sorted(self.of_keys.resume(leases)):
            self._start(lease, leases[lease].ttl)

    def renew(self, lease: int, ttl: int, *, is_of_key: bool = False) -> None:
        """Count from now, which is after the client has asked."""
        self._count += 1
        self._renewals[lease] = self._count
        if is_of_key or lease in self.of_keys.ends:
            self.of_keys.start(lease, ttl)
        else:
            self._start(lease, ttl)

    def _start(self, lease: int, ttl: int) -> None:
        self._ends[lease] = self._context.now - self.lag + ttl
        self._deadlines.set(ttl, lease)

    def forget(self, lease: int) -> None:
        """Stop counting for a lease that has ended."""
        self._renewals.pop(lease, None)
        if self._ends.pop(lease, None) is None:
            self.of_keys.forget(lease)
        else:
            self._deadlines.cancel(lease)

    def last_renewal(self, lease: int) -> int:
        """Return the number of a lease's last renewal."""
        return self._renewals.get(lease, self._first_number)

    def is_last_renewal(self, lease: int, number: int) -> bool:
        """Return False if the lease has been renewed or has ended since that renewal."""
        exists = lease in self._ends or lease in self.of_keys.ends
        return exists and self.last_renewal(lease) == number

    def seconds_left(self, lease: int) -> int:
        """Return the whole seconds for which a lease lasts without another renewal."""
        if lease in self._ends:
            return max(0, int(self._ends[lease] - self._context.now))
        return max(0, int(self.of_keys.seconds_left(lease)))
