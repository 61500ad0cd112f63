from collections.abc import Callable

from aisexec_tools.sim.cluster._process import Process

class TooManyEventsError(RuntimeError):
    """The run exceeded its event limit."""

class Agenda:
    """The simulator's event queue and clock. It holds frames in flight, node timers and plan steps.

    Simultaneous events run in insertion order, so a run depends only on the seed.
    """

    now: float
    events: int
    """The number of events processed so far."""
    until: float
    events_max: int
    condition: Callable[[], bool] | None
    """`until`, `events_max` and `condition` stop happen(). They may change while it runs."""
    woken: list[Process]
    """Processes that were blocked in the middle of a turn and must resume before the next event."""

    @property
    def pending(self) -> int:
        """The number of scheduled events."""

    def clear(self) -> None:
        """Drop all scheduled events."""

    def at(self, when: float, action: Callable[..., object], *arguments: object) -> None:
        """Schedule an action at a virtual time."""

    def later(self, delay: float, action: Callable[[], object]) -> None:
        """Schedule an action after a delay in seconds."""

    def push(self, at: float, action: Callable[..., object], arguments: tuple[object, ...]) -> None:
        """Like at(), with the arguments as a tuple."""

    def process_events(self) -> bool:
        """Process events until a process is woken or `until` is reached. Return True if `condition` became
        true.

        Raises TooManyEventsError.
        """
