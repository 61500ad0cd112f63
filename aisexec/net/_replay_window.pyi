"""Replay protection: accepts each frame of a session once, and none that arrives far too late.

This is the window of RFC 4303, section 3.4.3, with a rising floor. A frame that is older than one received a
while ago is rejected even if it was never seen, because an attacker may have recorded it while this node
could not receive it.
"""

class ReplayWindow:
    """Accepts each counter above `floor` once, in any order within REPLAY_WINDOW of the highest one."""

    heard_at: float
    """When the last authentic frame arrived."""
    highest: int

    def __init__(self, floor: int, now: float) -> None: ...
    def is_new(self, counter: int, now: float) -> bool:
        """Return whether this counter is unseen and recent enough to be accepted."""

    def mark(self, counter: int, now: float) -> None:
        """Record an authentic frame, so that its counter is rejected from now on. The counter must be new."""

    def is_silent(self, now: float) -> bool:
        """Return whether the session has been silent for so long that it must answer a challenge again."""
