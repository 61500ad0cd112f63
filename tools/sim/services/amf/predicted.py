"""Checks that a failover after a single fault in a calm cluster takes no longer than `what-if` has said."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from typing import Final, NamedTuple

from aisexec_tools.sim.checkers.calm import SETTLING_TIMEOUTS, network_faults
from aisexec_tools.sim.cluster.history import (
    Ended,
    Forecast,
    History,
    Notified,
    Record,
    Regular,
    Started,
    Violation,
)
from aisexec_tools.sim.services.amf.cluster import ON_ONE, REPLICATED, USER

PROPERTY = "failover time"

BEGINS: Final = {**dict.fromkeys((*ON_ONE, USER), "runs"), **dict.fromkeys(REPLICATED, "promoted")}
"""The services that are judged, each with the event that shows its takeover."""

STARTING: Final = 0.2
"""Seconds for the steps that run before that event, such as those of a service that it runs `after`."""


class Failover(NamedTuple):
    """A forecast, and the seconds that the takeover has taken. Those are infinite if it has not happened."""

    forecast: Forecast
    seconds: float
    evidence: tuple[Record, ...]


def check(history: History) -> None:
    """Compare each failover with its forecast."""
    for forecast, seconds, evidence in failovers(history):
        if forecast.at + seconds > _deadline(history, forecast):
            outcome = "it never started" if seconds == inf else f"it took {seconds:.2f} s"
            text = (
                f"what-if gave {forecast.service} at most {forecast.seconds:.2f} s to fail over from node"
                f" {forecast.lost}, which was lost at {forecast.at:.3f}, but {outcome}"
            )
            raise Violation(PROPERTY, text, evidence)


def failovers(history: History) -> Iterator[Failover]:
    """Yield the failovers that nothing but their own fault has disturbed."""
    for forecast in history.forecasts if not history.corrupted else ():
        if forecast.service not in BEGINS:
            continue
        later = [one for one in history.records if one.at > forecast.at]
        start = next((one for one in later if _is_takeover(one, forecast)), None)
        until = min(_deadline(history, forecast), inf if start is None else start.at)
        if _is_calm(history, forecast, until) and _stays_lost(history, forecast, later, until):
            yield Failover(forecast, start.at - forecast.at if start else inf, (start,) if start else ())


def _deadline(history: History, forecast: Forecast) -> float:
    return forecast.at + forecast.seconds / (1 - history.drift) + forecast.slowness + STARTING


def _is_takeover(record: Record, forecast: Forecast) -> bool:
    return (
        isinstance(record, Notified)
        and (record.pid, record.event) == (0, BEGINS[forecast.service])
        and record.content[0].endswith(f"={forecast.service}")
        and record.incarnation[0] != forecast.lost
    )


def _is_calm(history: History, forecast: Forecast, until: float) -> bool:
    """Return True if the run lasts until then, and has no other fault from well before this one."""
    token = max(one.token for one in history.records if isinstance(one, Started))
    since = forecast.at - SETTLING_TIMEOUTS * token
    steps = [one for one in history.disturbances if one[0] <= until and one[1] >= since]
    others = [one for one in network_faults(history, since, until) if one.begin != forecast.at]
    return len(steps) == 1 and not others and until <= min(forecast.until, history.ended_at)


def _stays_lost(history: History, forecast: Forecast, later: list[Record], until: float) -> bool:
    """Return False if the lost node has returned, or has won the fence race or the quorum device's vote."""
    for record in (one for one in later if one.at <= until and one.incarnation == forecast.observer):
        if isinstance(record, Ended) or (isinstance(record, Regular) and forecast.lost in record.members):
            return False
    rings = (one for one in later if isinstance(one, Regular) and one.members == (forecast.lost,))
    return not any(one.at <= until and tuple(one.ring) in history.voted_for for one in rings)
