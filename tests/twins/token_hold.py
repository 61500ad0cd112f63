"""The plain-Python twin of aisexec/turn/_token_hold.pyx, whose .pyi documents the interface."""

from __future__ import annotations

from aisexec.turn.pacing import (
    HOLD_MAX,
    HOLD_MIN,
    HOLD_ROOM,
    HOLD_SHARE,
    MISSES_MAX,
    REPLY_MAX,
    REPLY_MIN,
    REPLY_SHARE,
    REQUEST_REPLY_MAX,
    REQUEST_REPLY_SHARE,
)


class TokenHold:

    def __init__(self) -> None:
        self.reply_time = REPLY_MAX
        self.replies = 0
        self._until = 0.0
        self._misses = 0
        self._skips_left = 0

    def begin(self, now: float, away: float, requests: int) -> bool:
        if self._skips_left:
            self._skips_left -= 1
            return False
        self._until = now + max(HOLD_MIN, min(HOLD_MAX, HOLD_SHARE * away))
        share = REQUEST_REPLY_SHARE if requests <= REQUEST_REPLY_MAX else REPLY_SHARE
        self.reply_time = max(REPLY_MIN, min(REPLY_MAX, share * away))
        return True

    def may_continue(self, now: float) -> bool:
        return now < self._until

    def reserve(self, visit: int) -> int:
        return int(HOLD_ROOM * visit)

    def ended(self, replied: bool) -> None:
        if replied:
            self._misses = 0
            self.replies += 1
        else:
            self._misses = min(self._misses + 1, MISSES_MAX)
            self._skips_left = 2**self._misses - 1
