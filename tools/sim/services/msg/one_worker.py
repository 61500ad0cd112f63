"""Checker: no two workers hold one job while both have quorum.

A hold ends with the worker's ack or nack, its exit or that of its node, or its timeout, which the worker can
extend. It also ends when a ring that may have quorum runs without the worker's node, and when a stopping
daemon has stopped its services.
"""

from __future__ import annotations

from collections import defaultdict
from itertools import chain, combinations
from math import inf

from aisexec_tools.sim.checkers.calls import snapshots_of
from aisexec_tools.sim.checkers.index import Tenure, index
from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.services.msg.deliveries import Delivery, deliveries

PROPERTY = "one worker"

RETURNING = "returning jobs"
"""The name of the records that show a daemon in that stage of its exit."""

EARLY = 0.9
"""Factor by which a timeout may end early, to allow for fast node clocks."""


def check(history: History) -> None:
    """Compare all deliveries of each job."""
    if history.corrupted:
        return
    by_job: dict[tuple[int, int], list[Delivery]] = defaultdict(list)
    for delivery in sorted(deliveries(history), key=lambda one: one.event.at):
        by_job[delivery.job].append(delivery)
    for one, other in chain.from_iterable(combinations(some, 2) for some in by_job.values()):
        at = other.event.at
        if at < min(_held_until(history, one), _held_until(history, other)):
            what = f"{other.program} gets a job at {at:.6f} that {one.program} holds since {one.event.at:.6f}"
            raise Violation(PROPERTY, what, (one.event, other.event))


def _held_until(history: History, one: Delivery) -> float:
    indexed, program = index(history), one.program
    excluded = (
        tenure.at
        for tenure in chain.from_iterable(indexed.tenures.values())
        if program.incarnation[0] not in tenure.members
        and tenure.left_at >= one.asked_at
        and may_grant_jobs(history, tenure)
    )
    returning = snapshots_of(history, RETURNING, "exit")
    since, seconds = (0.0, 0.0) if one.extended is None else one.extended.content[:2]
    timeout: float = max(one.asked_at + EARLY * one.ack_timeout, since + EARLY * seconds)
    return min(
        one.settled_at,
        timeout,
        inf if program.ended is None else program.ended.at,
        indexed.until(program.incarnation),
        *excluded,
        *(mark.at for mark in returning if mark.incarnation == program.incarnation),
    )


def may_grant_jobs(history: History, tenure: Tenure) -> bool:
    """Return whether a node was synchronised in a ring, and may have had quorum there."""
    if tenure.synchronised_at is None:
        return False
    if history.votes is not None and not history.votes.provider:
        return True
    return tenure.verdict is None or tenure.quorate_at is not None
