"""Decides from lost pings whether passive mode avoids a link that is up (docs/protocol/knet.md, 5.5)."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Final

WINDOW: Final = 128
"""Losses are counted over this many answered pings."""

LOSSES_MIN: Final = 6
"""A link with fewer losses in the window is never avoided."""

AVOID_RATIO: Final = 6
"""A link is avoided if it has this many times the losses of another link."""

RETURN_RATIO: Final = 2
"""A link that still loses packets is used again if all other links have this many times its losses."""

ANSWERS_MIN: Final = 16
"""A link must have answered this many pings before another one is compared with it."""

UNANSWERED_MAX: Final = 64
"""The maximum number of unanswered pings that a link remembers."""

HOLD_DOWN_MIN: Final = 30.0
"""A link is avoided for at least this many seconds. The time doubles whenever the loss comes back."""

HOLD_DOWN_MAX: Final = 3600.0
"""The longest hold-down in seconds. A link that has been usable for this long starts at the shortest."""

ROUNDING: Final = 1e-6
"""The time in a pong differs from the time of its ping by less than this many seconds."""


class Loss:
    """The recent packet loss of one link. `is_avoided` is the result.

    A ping is lost only if a later one is answered first, so a slow or paused peer loses nothing. Consecutive
    lost pings count as one loss, so an outage does not look like a link that keeps losing packets.
    """

    __slots__ = ("_changed_at", "_gaps", "_hold_down", "_unanswered", "answers", "is_avoided")

    def __init__(self) -> None:
        self.is_avoided = False
        self.answers = 0
        """The number of answered pings in the window."""
        self._gaps = 0
        """One bit for each answered ping in the window, which is set if the ping before it was lost."""
        self._unanswered: deque[float] = deque(maxlen=UNANSWERED_MAX)
        self._changed_at = float("-inf")
        self._hold_down = HOLD_DOWN_MIN

    @property
    def losses(self) -> int:
        """The number of losses in the window."""
        return self._gaps.bit_count()

    def on_ping(self, now: float) -> None:
        """Record a ping that this node sends."""
        self._unanswered.append(now)

    def on_pong(self, sent_at: float) -> None:
        """Record the answer to the ping of `sent_at`. Duplicates and answers to other pings are ignored."""
        unanswered = self._unanswered
        if not any(abs(at - sent_at) < ROUNDING for at in unanswered):
            return
        follows_loss = unanswered[0] < sent_at - ROUNDING
        while unanswered and unanswered[0] < sent_at + ROUNDING:
            unanswered.popleft()
        self._gaps = (self._gaps << 1 | follows_loss) % (1 << WINDOW)
        self.answers = min(self.answers + 1, WINDOW)

    def compare(self, others: Iterable[Loss], now: float) -> bool:
        """Compare this link with the node's other links that are up. Return True if `is_avoided` changes."""
        fewest = min((other.losses for other in others if other.answers >= ANSWERS_MIN), default=None)
        elapsed = now - self._changed_at
        if self.is_avoided:
            is_best = fewest is not None and fewest >= max(LOSSES_MIN, RETURN_RATIO * self.losses)
            # A link may lose packets only under load, so it can look well as soon as it is avoided.
            if elapsed < self._hold_down or (self.losses and not is_best):
                return False
        elif fewest is None or self.losses < max(LOSSES_MIN, AVOID_RATIO * fewest):
            return False
        elif elapsed < HOLD_DOWN_MAX:
            self._hold_down = min(2 * self._hold_down, HOLD_DOWN_MAX)
        else:
            self._hold_down = HOLD_DOWN_MIN
        self.is_avoided = not self.is_avoided
        self._changed_at = now
        return True
