"""Delays the token briefly for clients that make one call after another but are starved of CPU.

A token that circulates at full speed picks up one call per visit, and takes the CPU from the clients that
were answered and would make the next calls. Waiting lets one visit take several calls. The token never waits
for a single client, which can send a whole batch by itself, or when there are enough CPUs.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, Protocol

from aisexec.turn.starvation import Starvation

CALLERS_MAX: Final = 256
"""The maximum number of answered clients that are tracked between two checks."""

AWAY_MIN: Final = 2
"""The token waits only if this many clients are busy, and while this many calls are to come."""

PAUSE: Final = 0.0003
"""The seconds between checks whether the awaited clients have made their next calls."""

PAUSES_OF_A_ROTATION_MAX: Final = 0.003
"""The maximum seconds that all members together wait for busy clients in one rotation."""


class Caller(Protocol):
    """A client's connection, or its `Pipeline` if its service answers by events."""

    @property
    def pid(self) -> int: ...
    @property
    def depth(self) -> int:
        """The calls that the client keeps under way at once."""

    @property
    def unanswered(self) -> int:
        """The calls that are under way now."""


class Callers:
    """Tracks one node's busy clients. Starvation describes `run_delay`."""

    def __init__(self, run_delay: Callable[[int], float]) -> None:
        self._starvation = Starvation(run_delay)
        self._before: Mapping[int, Caller] = {}
        self._busy: list[Caller] = []
        self._watched = 0

    def look(self, answered: Mapping[int, Caller], now: float) -> bool:
        """Return whether busy clients lack CPU time. `answered` are the clients since the last call."""
        self._busy = [caller for number, caller in answered.items() if number in self._before]
        self._before = answered
        if sum(caller.depth > 0 for caller in self._busy) < AWAY_MIN:
            return False
        if all(caller.pid != self._watched for caller in self._busy):
            self._watched = self._busy[0].pid
        self._starvation.look(self._watched, now)
        return self._starvation.starved

    def pause(self, waited: float, members: int) -> float:
        """Return the seconds to wait at a visit that has already waited `waited`, or 0.0 to continue.

        A visit always waits once, because the clients that wait for the ring are about to be answered.
        """
        left = PAUSES_OF_A_ROTATION_MAX / max(1, members) - waited
        to_come = (caller.depth - caller.unanswered for caller in self._busy)
        if left <= 0 or (waited >= PAUSE and sum(to_come) < AWAY_MIN):
            return 0.0
        return min(PAUSE, left)
