from collections.abc import Iterable
from typing import Generic, TypeVar

Kind = TypeVar("Kind")

class Timers(Generic[Kind]):
    """A set of deadlines in seconds, at most one of each kind.

    If two deadlines are equal, the kind that is listed first expires first.
    """

    def __init__(self, kinds: Iterable[Kind]) -> None:
        """Raise ValueError if `kinds` has duplicates or more than KINDS_MAX entries."""
    def start(self, timer: Kind, deadline: float) -> None:
        """Start or restart a timer."""
    def stop(self, *timers: Kind) -> None:
        """Stop the timers; those that are not running are ignored."""
    def running(self, timer: Kind) -> bool:
        """Return whether the timer is running."""
    @property
    def armed(self) -> dict[Kind, float]:
        """The running timers and their deadlines."""
    def next(self) -> float | None:
        """Return the earliest deadline, or None if no timer is running."""
    def pop_due(self, now: float) -> Kind | None:
        """Stop and return the earliest timer that has expired, if any."""
