"""A clock that runs only while the store takes writes. Each node has its own."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec.services.base.service import Context

TICK: Final = 0.1
"""The seconds between two calls of `ServingClock.advance`, while the time matters."""
HOLD_DEFAULT: Final = 560
"""The milliseconds for which an idle ring holds its token under the default timeouts."""
ROTATION_MAX: Final = 0.2
"""If a rotation takes longer than these seconds beyond that, the ring has stalled."""


class ServingClock:
    """Counts a period only after the token has shown that the ring was working in it.

    A node learns of a lost token seconds later, and no program could write meanwhile.
    Invariant: from a call of `upper_bound`, `counted` takes at least n seconds to exceed the result by n.
    """

    def __init__(self, context: Context, takes_writes: Callable[[], bool]) -> None:
        self._context = context
        self._takes_writes = takes_writes
        self.counted = 0.0
        """The seconds for which the store is known to have taken writes."""
        self._counted_until: float | None = None
        """The time up to which `counted` is complete, or None while the clock is stopped."""
        self._earlier_hold = 0.0
        """The value of `_hold` at `_counted_until`. A reload may have shortened it since."""

    @property
    def _hold(self) -> float:
        """The seconds for which an idle ring holds its token."""
        return self._context.map.number("runtime.config.totem.hold", HOLD_DEFAULT) / 1000

    @property
    def _token_pause(self) -> float:
        """The most seconds between two visits of a working ring's token."""
        return max(self._hold, self._earlier_hold) + ROTATION_MAX

    @property
    def _worked_until(self) -> float:
        """The latest time at which the ring is known to have worked. A single node needs no token to send."""
        context = self._context
        return context.now if len(context.members) == 1 else context.rotation_began_at

    @property
    def _step_max(self) -> float:
        """A node that takes back its held token for a message skips a rotation, so a step can span two."""
        return 2 * self._token_pause + TICK

    @property
    def is_running(self) -> bool:
        return self._counted_until is not None

    def start(self) -> None:
        """Count from now, unless the clock is running."""
        if self._counted_until is None:
            self._earlier_hold = self._hold
            self._counted_until = self._context.now

    def on_ring_lost(self) -> None:
        """Count the end of the ring, and stop."""
        self.advance()
        if self._counted_until is not None:
            now, last_token = self._context.now, self._context.ring_ended_at
            # Unless its token is overdue, the ring has worked until a node has come or left.
            end = now if now - last_token <= self._token_pause else last_token
            if 0 < (step := end - self._counted_until) <= self._step_max:
                self.counted += step
        self.stop()

    def stop(self) -> None:
        """Count nothing until the next `start`."""
        self._counted_until = None

    def advance(self) -> None:
        """Count the rotations of the token since the last call."""
        if self._counted_until is None:
            return
        if not self._takes_writes():
            self._counted_until = self._context.now
            return
        step = self._worked_until - self._counted_until
        if step > 0:
            self._counted_until += step
            # The ring has stalled in a longer step. That still counts a little, in case all are so long.
            self.counted += step if step <= self._step_max else TICK
            self._earlier_hold = self._hold

    def upper_bound(self) -> float:
        """Return the most that `counted` can have reached once it includes the present moment."""
        if self._counted_until is None:
            return self.counted
        now = self._context.now
        if now - self._counted_until > TICK:  # no key may have needed the ticks
            self.advance()
        return self.counted + now - self._counted_until
