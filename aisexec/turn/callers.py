"""When the ring waits a little for programs that make one call after the other, and get no processor.

A token that goes round as fast as it can finds one of their calls at each visit, and takes the processors of
the programs that have been answered and would make the next ones.  So it waits if they are kept from running:
then one visit takes the calls of several.  A single program is never waited for, and nobody where there are
processors enough.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, Protocol

from aisexec.turn.starvation import Starvation

CALLERS_MAX: Final = 256
"""Programs whose answers are counted between two looks."""

AWAY_MIN: Final = 2
"""Programs from which on they are waited for; longer, while so many have not called since their answer."""

PAUSE: Final = 0.0003
"""Seconds between two looks whether they have."""

PAUSES_OF_A_ROTATION_MAX: Final = 0.003
"""Seconds of all members together, if all have such programs."""


class Caller(Protocol):
    """A connection."""

    @property
    def pid(self) -> int: ...
    @property
    def is_answered(self) -> bool:
        """All that it has asked."""


class Callers:
    """Those of one node.  run_delay: see Starvation."""

    def __init__(self, run_delay: Callable[[int], float]) -> None:
        self._starvation = Starvation(run_delay)
        self._before: Mapping[int, Caller] = {}
        self._busy: list[Caller] = []
        self._watched = 0

    def look(self, answered: Mapping[int, Caller], now: float) -> bool:
        """answered: since the last look, by id.  Are several of them kept from going on?"""
        self._busy = [caller for number, caller in answered.items() if number in self._before]
        self._before = answered
        if len(self._busy) < AWAY_MIN:
            return False
        if all(caller.pid != self._watched for caller in self._busy):
            self._watched = self._busy[0].pid
        self._starvation.look(self._watched, now)
        return self._starvation.starved

    def pause(self, waited: float, members: int) -> float:
        """Seconds to wait at a visit that has so long, 0.0 for not at all.

        Once in any case: those that wait for the ring are about to be answered.
        """
        left = PAUSES_OF_A_ROTATION_MAX / max(1, members) - waited
        if left <= 0 or (waited >= PAUSE and sum(caller.is_answered for caller in self._busy) < AWAY_MIN):
            return 0.0
        return min(PAUSE, left)
