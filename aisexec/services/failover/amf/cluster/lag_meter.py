"""Measures on a replica's node for how long the primary has had writes that the local server lacks.

Both times come from this node's clock: the delivery of the primary's report, and the start of the local
query. A slow query therefore adds nothing to the lag.
"""

from __future__ import annotations

from typing import Final

from aisexec.services.failover.amf.positions import Database, ServerState
from aisexec_ipc.structure import NamedTuple

SAMPLES_MAX: Final = 256
"""The most positions of the primary that are kept. Beyond that, every second one is dropped."""


class Lag(NamedTuple):
    """The age in seconds of the primary's oldest report that a replica has not received, or not applied."""

    received: float = 0.0
    applied: float = 0.0


class LagMeter:
    """Keeps the positions of one primary that the local replica has yet to apply."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._samples: list[tuple[float, str]] = []
        """Each position with the time at which it was first reported, the oldest first."""

    def on_primary(self, now: float, position: str) -> None:
        """Note a position that the primary has reported."""
        if self._samples and self._samples[-1][1] == position:
            return
        if len(self._samples) == SAMPLES_MAX:
            del self._samples[1::2]
        self._samples.append((now, position))

    def measure(self, state: ServerState, began: float) -> Lag:
        """Return the lag by the answer of a query that has begun at this time."""
        unapplied = self._lacking(state.applied)
        lag = Lag(self._age(self._lacking(state.received), began), self._age(unapplied, began))
        del self._samples[: min(unapplied, len(self._samples) - 1)]  # the server may lose the latest again
        return lag

    def _lacking(self, own: str) -> int:
        """Return the index that follows the newest sample which a position includes."""
        for index in reversed(range(len(self._samples))):
            if self._database.compare(own, self._samples[index][1]).has_all:
                return index + 1
        return 0

    def _age(self, index: int, began: float) -> float:
        return max(0.0, began - self._samples[index][0]) if index < len(self._samples) else 0.0
