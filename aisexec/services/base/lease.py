"""The lease that bounds how long a node may use its locks and services without hearing from the others.

A node that holds something renews its lease periodically. The lease runs for `lease` seconds from the last
token that went round all members of a quorate ring. When it expires, the node tells its clients that they
have lost what they held. The same token counts for later grants, so a node that was paused can find its lease
already expired when it processes an old grant.

The other nodes reassign what it held only after `takeover_time`, counted from the last token
that they had in a ring with that node. See C. Gray and D. Cheriton, Leases, 1989.

A renewal is a multicast, so that the token rotates even on an idle ring. A token counts only while the
ledger's claim is not NOTHING. The others' last token with a node is no earlier than the start of that node's
lease, and they wait one more second, in which its clients can stop.

A synchronisation normally does not delay renewals. In three cases, a lease is renewed only after the
synchronisation, so services stop if that takes too long:

* The lease has already expired, or its node was paused for longer than the lease.
* Other nodes may have had quorum in the meantime, for example after most of the daemons have crashed.
* A node is absent, so the members need the vote of the quorum device, and the member with the lowest node id
  has just started. That member decides on renewals, but gets the device's vote only after it has
  synchronised.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.config.types.lease_length import SPARE, lease_length
from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm

RENEWAL: Final = SPARE / 4
"""Seconds between renewals. If one fails, the rest of the lease lasts until a new ring has formed."""

STAGGER, STAGGER_SLOTS = RENEWAL / 32, 8
"""Renewals are staggered by `STAGGER` seconds over `STAGGER_SLOTS` slots, by node id.

The token rotation caused by the first node's renewal then renews the leases of all.
"""

PAUSE_MIN: Final = 0.5
"""A renewal that is this many seconds late shows that the daemon or its machine was paused."""

LEASE_KEY: Final = "runtime.config.totem.lease"

_MICROSECOND = 1e-6


def token_timeout(context: Context) -> float:
    """Return Totem's token timeout in seconds."""
    return context.map.number("runtime.config.totem.token", 3000) / 1000


def separate_lease(context: Context) -> float:
    """Return `totem.lease` in seconds, or 0 if the lease follows from Totem's timeouts."""
    return context.map.number(LEASE_KEY, 0) / 1000


def configured_lease(context: Context) -> float:
    """Return the lease, in seconds, that this node's configuration calls for. The ledger has to confirm it.
    """
    consensus = context.map.number("runtime.config.totem.consensus", 3600)
    return lease_length(token_timeout(context), consensus / 1000, separate_lease(context))


class Lease:
    """This node's lease. It is renewed for as long as `is_needed` returns True."""

    def __init__(
        self,
        context: Context,
        length: Callable[[], float],
        is_needed: Callable[[], bool],
        renew: Callable[[int], None],
        over: Callable[[], None],
        lasts: Callable[[float], None] = lambda until: None,
    ) -> None:
        """Create a lease that is not running yet.

        `length` returns its seconds. `renew` multicasts a number that is later passed to `on_renewed`; this
        moves the token even on an idle ring. `over` is called when the lease expires. `lasts` is given each
        new expiry time.
        """
        self._context = context
        self._length = length
        self._is_needed = is_needed
        self._renew = renew
        self._on_expired = over
        self._on_extended = lasts
        self._alarm: Alarm | None = None
        self._since = 0.0
        """Start of the lease: the time of the last token rotation that counts."""
        self._valid = False
        self.is_early = False
        """True while the lease is renewed although the services are synchronising, and so cannot send."""
        self.resumed_at = float("-inf")
        """The end of the latest pause that has delayed a renewal."""
        self._due_at = 0.0
        self._interval = RENEWAL + context.nodeid % STAGGER_SLOTS * STAGGER

    @property
    def valid(self) -> bool:
        """True while token rotations extend the lease: the ring is quorate, or there is no quorum provider.
        """
        return self._valid

    @valid.setter
    def valid(self, valid: bool) -> None:
        self._count_token()
        self._valid = valid
        self.is_early = False

    def renew_early(self) -> None:
        """Make the lease valid during a synchronisation. The caller has checked that it has not expired."""
        self._valid = self.is_early = True

    def _count_token(self) -> None:
        if self._valid:
            self._since = max(self._since, self._context.rotation_began_at)

    @property
    def seconds(self) -> float:
        """Seconds until the lease expires; 0 if other nodes may already have taken over."""
        self._count_token()
        return max(0.0, self._since + self._length() - self._context.now)

    @property
    def seconds_left(self) -> float:
        """Seconds until the lease expires; 0 if it is not being renewed."""
        return self.seconds if self.is_running else 0.0

    @property
    def is_running(self) -> bool:
        """True while the lease is being renewed."""
        return self._alarm is not None and self._alarm.pending

    def start(self) -> None:
        """Start renewing the lease and watching for its expiry, unless that is already happening."""
        if not self.is_running:
            self._renew_or_expire()

    def _renew_or_expire(self) -> None:
        left = self.seconds
        if left <= 0:
            self._on_expired()
            return
        now = self._context.now
        self._on_extended(now + left)
        pause = self._since + self._interval - now
        if pause <= 0:
            self.request_renewal()
            pause = self._interval
        self._due_at = now + min(left, pause)
        self._alarm = self._context.call_later(min(left, pause), self._on_timer)

    def request_renewal(self) -> None:
        """Multicast a renewal, which extends the lease when it is delivered, or only move the token."""
        if self.is_early:
            self._context.want_token()
        else:
            self._renew(int(self._context.now / _MICROSECOND))

    def _on_timer(self) -> None:
        if self._context.now - self._due_at > PAUSE_MIN:
            self.resumed_at = self._context.now
        if self._is_needed():
            self._renew_or_expire()

    def on_renewed(self, number: int) -> None:
        """Extend the lease: all members have received the renewal that carried `number`."""
        if self._valid:
            self._since = max(self._since, number * _MICROSECOND)
            self._on_extended(self._context.now + self.seconds)
