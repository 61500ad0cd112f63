"""The delays of jobs: their limits, and the back-off of a work queue."""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from aisexec_ipc.layouts.msg_work import DELAY_MAX
from libais.errors import InvalidParamError

LONGEST: Final = DELAY_MAX // 1000
"""The longest delay in seconds."""

DOUBLINGS_MAX: Final = 64
"""This many doublings take a millisecond far beyond LONGEST, and cannot overflow a float."""


class Backoff(NamedTuple):
    """A delay that starts at `first` seconds, and doubles with each failed delivery up to `longest`."""

    first: float
    longest: float

    def after(self, deliveries: int) -> float:
        """Return the seconds for which a job waits after this many deliveries."""
        return min(math.ldexp(self.first, min(deliveries - 1, DOUBLINGS_MAX)), self.longest)


def to_backoff(first: float | None, longest: float) -> Backoff | None:
    """Validate the options `backoff` and `max_backoff`.  Raises InvalidParamError."""
    if first is None:
        return None
    if not 0 < first <= longest <= LONGEST:
        advice = f"backoff must be positive and at most max_backoff, which must be at most {LONGEST} seconds"
        raise InvalidParamError(f"backoff={first}, max_backoff={longest}", advice=advice)
    return Backoff(first, longest)


def to_delay(seconds: float, what: str) -> int:
    """Return a delay in milliseconds, rounded up.  Raises InvalidParamError."""
    if not 0 <= seconds <= LONGEST:
        raise InvalidParamError(what, advice=f"delay must be between 0 and {LONGEST} seconds, not {seconds}")
    return math.ceil(1000 * seconds)
