from collections.abc import Callable, Iterator

from aisexec.diagnostics.timing import LoopStats, TokenStats

class Timing:
    """Measures how long token visits and iterations of the event loop take."""

    token: TokenStats
    loop: LoopStats

    def __init__(
        self,
        collecting: Callable[[], float] = ...,
        clock: Callable[[], float] = ...,
        cpu: Callable[[], float] = ...,
    ) -> None:
        """`collecting` returns the total seconds of garbage collection, and `cpu` the total CPU time."""
    def wakes(self) -> None:
        """Record that the loop has polled its sockets and starts to work."""
    def sleeps(self) -> None:
        """Record that the loop has finished its work and polls its sockets again."""
    def token_came(self, now: float) -> None:
        """Record that the token was read at `now`. Only the first call in a turn counts."""
    def token_passed(self, backlog: int) -> None:
        """Record a unicast, which ends the visit if a token has just arrived.

        `backlog` is the number of frames that were queued when the token arrived.
        """
    def turn_over(self) -> bool:
        """End the turn and return whether the token was forwarded in it. A held token is not measured."""
    def token_means(self) -> Iterator[tuple[str, int]]:
        """Yield corosync's averages over recent tokens: rotation time and visit time in ms, and backlog."""
