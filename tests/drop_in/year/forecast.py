"""Compares what the cluster says before a single fault with what happens after it."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from tests.drop_in.year.cluster import Cluster
from tests.drop_in.year.recipe import ask

ELECTION = 45.0
"""Seconds for the election and the promotion, which the time of `what-if` does not include."""


class Forecast(NamedTuple):
    """What `aisctl status` and `aisctl node what-if` say about db before a node fails."""

    state: str
    summary: str
    move: dict[str, Any] | None
    """The row of `what-if` for db, or None if db would stay where it is."""

    @property
    def promises_writes(self) -> bool:
        """True if either command lets the operator expect that the database survives."""
        return self.state == "healthy" or self.move is None or self.move["to"] is not None


def record(cluster: Cluster, victim: str) -> Forecast:
    """Ask another node what would happen if `victim` failed."""
    witness = next(name for name in cluster.servers.running() if name != victim)
    status = cluster.status(witness)
    moves = json.loads(cluster.run(witness, f"aisctl node what-if --json {victim} 2>/dev/null"))["moves"]
    move = next((one for one in moves if one["service"] == "db"), None)
    return Forecast(status["state"], status["summary"], move)


@contextmanager
def single_fault(cluster: Cluster, victim: str) -> Iterator[Forecast]:
    """Record the forecast, let the block make `victim` fail, and wait for what was promised.

    The block must leave the fault in place. If nothing was promised, nothing is awaited.
    """
    forecast = record(cluster, victim)
    began = time.time()
    yield forecast
    if not forecast.promises_writes:
        return
    move = forecast.move or {}
    limit = (move.get("seconds") or 0) + ELECTION
    ended = time.time()
    while not _has_survived(cluster, victim, move.get("to"), ended):
        # The block itself may have outlasted the limit, so the client gets a moment for its next row.
        is_in_time = time.time() < max(began + limit, ended + 5)
        assert is_in_time, f"db has not survived {victim} within {limit:.0f} s, in spite of {forecast}"
        time.sleep(0.2)


def _has_survived(cluster: Cluster, victim: str, target: str | None, since: float) -> bool:
    """Return true if the client has written since that time, and the expected node is a primary."""
    if cluster.client.last_write() <= since:
        return False
    names = [target] if target else [name for name in cluster.servers.running() if name != victim]
    return any(ask(cluster.servers[name], "select pg_is_in_recovery()") == "f" for name in names)
