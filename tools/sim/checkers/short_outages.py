"""Checks that, with `totem.lease`, a node that is back well within its lease costs no service and no lock.

The checker judges a run up to its first step that is not such an outage, because other faults have late
effects, such as the retry of a failed unit.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from aisexec_tools.sim.checkers.index import name
from aisexec_tools.sim.checkers.standing import is_majority, weights
from aisexec_tools.sim.cluster.history import History, Notified, Violation

PROPERTY = "short outages"

RETURN_TIME: Final = 2.5
"""The seconds of its lease that a node gets to find the others, to synchronise and to renew the lease."""

LOSSES: Final = {"ended": "stops", "demoted": "demotes", "lost": "loses the lock", "off": "is powered off"}
"""The events that an outage must not cause."""


class Outage(NamedTuple):
    """A period in which one node was cut off from all others, or paused."""

    begin: float
    end: float


def check(history: History) -> None:
    """Check the time from the beginning of each outage until the node would have been replaced."""
    for outage, until in judged(history):
        for record in (one for one in history.records if outage.begin <= one.at < until):
            if isinstance(record, Notified) and is_loss(record):
                what = " ".join((LOSSES[record.event], *map(str, record.content[:1])))
                text = (
                    f"{name(record.incarnation)} {what}, although the outage at {outage.begin:.3f} took only"
                    f" {outage.end - outage.begin:.1f} s of a lease of {history.separate_lease:g} s"
                )
                raise Violation(PROPERTY, text, (record,))


def is_loss(record: Notified) -> bool:
    """Return True if an event is the end of a step, a role, a lock or a node's power."""
    if record.event == "ended":  # checks, hooks and fence commands are no services
        return str(record.content[0]).startswith("safComp=")
    return record.event in LOSSES


def judged(history: History) -> Iterator[tuple[Outage, float]]:
    """Yield the short outages of a settled cluster, each with the time until which it is the only cause."""
    lease, votes = history.separate_lease, history.votes
    is_lossy = any(fault.begin == 0.0 for fault in history.network_faults)
    if not lease or is_lossy or history.corosync or not votes.provider or votes.device or votes.unlisted:
        return
    started: set[str] = set()
    outages: list[Outage] = []
    calm_at, until = 0.0, history.settled_at or history.ended_at
    for at, verb, arguments in history.steps:
        if verb == "start" and arguments[0] not in started and not outages:
            started.add(arguments[0])
            calm_at = at + lease
        elif verb != "use" and not verb.startswith("lck.") and not (verb == "start" and outages):
            seconds = float(arguments[1]) if _isolates_one(history, verb, arguments) else lease
            if at < calm_at or seconds > lease - RETURN_TIME or len(started) < len(weights(history)):
                until = at
                break
            outages.append(Outage(at, at + seconds))
            calm_at = at + seconds + RETURN_TIME
    for outage in outages:
        yield outage, min(until, outage.end + history.takeover_time)


def _isolates_one(history: History, verb: str, arguments: tuple[str, ...]) -> bool:
    """Return True if a step takes one node out of the ring, and leaves a majority in it."""
    if verb not in ("pause", "snapshot", "partition"):
        return False
    nodes = weights(history).keys()
    sides = sorted(({*map(int, side.split(","))} for side in arguments[0].split("/")), key=len)
    is_whole = verb != "partition" or (len(sides) == 2 and sides[0] | sides[1] == nodes)
    return is_whole and len(sides[0]) == 1 and is_majority(history, nodes - sides[0])
