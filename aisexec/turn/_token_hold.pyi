class TokenHold:
    """Decides whether to delay the token for request-reply clients, while they mostly reply in time (see
    pacing).
    """

    reply_time: float
    """The seconds that clients get to send their next message."""
    replies: int
    """The number of holds so far in which the next message arrived in time."""

    def begin(self, now: float, away: float, requests: int) -> bool:
        """Return whether to hold the token at this visit, which has something to send.

        `away` is the seconds since the token left, and `requests` the number of client requests since then.
        """
    def may_continue(self, now: float) -> bool:
        """Return whether the token may be held for another message."""
    def reserve(self, visit: int) -> int:
        """Return how many of a visit's `visit` frames must remain unused for holding to be worthwhile."""
    def ended(self, replied: bool) -> None:
        """Record a hold's outcome. Each consecutive miss doubles the number of visits until the next hold."""
