"""The delays of jobs: their limits, and the back-off of a work queue."""

from __future__ import annotations

import math
from datetime import timedelta
from typing import Final, NamedTuple, TypeAlias

from aisexec_ipc.layouts.msg_work import DELAY_MAX, backoff_after, is_backoff
from libais import limits
from libais.errors import InvalidParamError

Delay: TypeAlias = float | timedelta
"""A number means seconds.  A negative delay is over already."""

LONGEST: Final = DELAY_MAX // 1000
"""The longest delay in seconds."""


class _DefaultBackoff(float):
    """A number of seconds that can be told from an equal one that the program has chosen."""


DEFAULT_BACKOFF: Final[float] = _DefaultBackoff(limits.BACKOFF_DEFAULT)
"""The default of `backoff`.  Unlike a chosen one, it spares the first `nack`, and has a lower maximum."""


class Backoff(NamedTuple):
    """A delay that starts at `first` seconds, and doubles with each failed delivery up to `longest`."""

    first: float
    longest: float
    spares_first: bool = False
    """True if `nack` does not delay a first delivery, because the program may only be handing it back."""

    def after_nack(self, deliveries: int) -> float:
        """Return the delay for a plain `nack`."""
        return 0.0 if self.spares_first and deliveries == 1 else self.after(deliveries)

    def after(self, deliveries: int) -> float:
        """Return the seconds for which a job waits after this many deliveries."""
        return backoff_after(self.first, self.longest, deliveries)


def to_backoff(first: float | None, longest: float) -> Backoff | None:
    """Validate the options `backoff` and `max_backoff`.  Raises InvalidParamError."""
    if is_default := isinstance(first, _DefaultBackoff):
        longest = min(longest, limits.MAX_BACKOFF_DEFAULT)
        first = min(limits.BACKOFF_DEFAULT, longest)
    if first is None or first == 0:
        return None
    if not is_backoff(first, longest):
        advice = f"backoff must be between 0 and max_backoff, which must be at most {LONGEST} seconds"
        raise InvalidParamError(f"backoff={first}, max_backoff={longest}", advice=advice)
    return Backoff(first, longest, spares_first=is_default)


def to_delay(delay: Delay, what: str) -> int:
    """Return a delay in milliseconds, rounded up.  Raises InvalidParamError and TypeError."""
    seconds = delay.total_seconds() if isinstance(delay, timedelta) else delay
    try:
        is_valid = seconds <= LONGEST
    except TypeError:
        raise TypeError(f"{what}: delay must be seconds or a timedelta, not {type(delay).__name__}") from None
    if not is_valid:
        raise InvalidParamError(what, advice=f"delay must be at most {LONGEST} seconds, not {seconds}")
    return math.ceil(1000 * max(seconds, 0))
