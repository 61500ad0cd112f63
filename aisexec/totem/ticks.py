"""The times of the failure detector, which all follow from the token timeout."""

from __future__ import annotations

from typing import Final

TICKS_PER_TOKEN: Final = 100
TICK_MIN: Final = 0.05
"""The detector counts in ticks: a hundredth of the token timeout, but at least this many seconds."""

EARLY_TOKEN_MIN: Final = 500
"""The least `early_token` in milliseconds. The detector's rules need ten ticks."""

INTERVAL_TICKS: Final = 2
"""The token is overdue after this many ticks, and ALIVE is repeated as often. An idle ring holds it for one.
"""

FRESH_TICKS: Final = 3 * INTERVAL_TICKS
"""A report counts for this many ticks, so that a lost ALIVE does no harm."""

CUT_OFF_TICKS: Final = 3
"""A node is cut off from a member that has not received from it for the token timeout plus this many ticks.
"""

SILENT_TICKS: Final = CUT_OFF_TICKS + 1
"""A member is silent after the token timeout plus this many ticks, so a minority acts before the majority."""


def tick_of(token: float) -> float:
    """Return the seconds of a tick for a token timeout."""
    return max(token / TICKS_PER_TOKEN, TICK_MIN)


def drop_time(token: float) -> float:
    """Return the seconds after which a member counts as silent."""
    return token + SILENT_TICKS * tick_of(token)
