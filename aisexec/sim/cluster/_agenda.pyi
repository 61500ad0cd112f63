from collections.abc import Callable

from aisexec.sim.cluster._process import Process

class TooManyEventsError(RuntimeError):
    """The cluster does not come to rest."""

class Agenda:
    """Frames on their way, timers of nodes, steps of the plan.

    Ties are broken by the order in which things were put in, so a run depends on the seed alone.
    """

    now: float
    events: int
    """Handled so far."""
    until: float
    events_max: int
    condition: Callable[[], bool] | None
    """These three end happen(); they may change meanwhile."""
    woken: list[Process]
    """Executives that have waited in the middle of a turn, and go on before anything else happens."""

    @property
    def pending(self) -> int:
        """How much is going to happen."""

    def clear(self) -> None:
        """Nothing is."""

    def at(self, when: float, action: Callable[..., object], *arguments: object) -> None:
        """Do something at a time."""

    def later(self, delay: float, action: Callable[[], object]) -> None:
        """Do something after so many seconds."""

    def push(self, at: float, action: Callable[..., object], arguments: tuple[object, ...]) -> None:
        """As at()."""

    def happen(self) -> bool:
        """One thing after the other, until somebody is woken; True: the condition has come to hold.

        Raises TooManyEventsError.
        """
