"""Checks that no service waits for one that it shares nothing with.

A service must run unless it has a reason to wait, or a service that `with` or `after` connect it to has one.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from aisexec_tools.sim.cluster.history import History, Started, Violation
from aisexec_tools.sim.edits.editions import Service, common_nodes
from aisexec_tools.sim.edits.observations import Holding, Sample
from aisexec_tools.sim.edits.resources import kind_of, resource_of

PROPERTY = "unrelated services"

WAIT_MAX: Final = 60.0
"""The seconds for which a service may be down without a reason. They cover a lease and several stops."""


def check(history: History) -> None:
    since: dict[str, float] = {}
    for sample in history.edits.samples:
        since = {name: since.get(name, sample.at) for name in overdue(history, sample)}
        for name, at in since.items():
            if sample.at - at >= WAIT_MAX:
                held = ", ".join(map(str, history.edits.held_at(sample.at))) or "nothing"
                text = f"{name} is down from {at:.1f} to {sample.at:.1f} for no reason; running: {held}"
                raise Violation(PROPERTY, text)


def overdue(history: History, sample: Sample) -> Iterator[str]:
    """Yield the services that lack a resource, and have no reason to wait."""
    seen = history.edits
    held = {(holding.service, holding.resource) for holding in seen.held_at(sample.at)}
    for name, service in seen.edition_at(sample.at).items() if _may_start_services(history, sample) else ():
        is_down = any((name, resource_of(step)) not in held for step in service.steps)
        if is_down and not any(_may_wait(history, sample, other) for other in seen.related(name, sample.at)):
            yield name


def _may_start_services(history: History, sample: Sample) -> bool:
    """Return False in a maintenance of nodes, and while only an operator can release an absent node."""
    begun = (period for period in history.edits.maintenances if period.asked_at <= sample.at)
    of_nodes = [period for period in begun if not period.is_of_service]
    if not sample.members or any(sample.at < period.ended_at for period in of_nodes):
        return False
    return not (_has_unfenced_node(history, sample) and (of_nodes or history.votes.two_node))


def _has_unfenced_node(history: History, sample: Sample) -> bool:
    return len(sample.members) < len(history.weights) and not history.has_fence


def _may_wait(history: History, sample: Sample, name: str) -> bool:
    seen, at = history.edits, sample.at
    edition = seen.edition_at(at)
    maintained = {period.target for period in seen.maintenances if period.asked_at <= at < period.ended_at}
    failing = [holding for holding in seen.held_at(at) if holding.resource in sample.failing]
    # A stop that has failed after the lease holds the services that ran on that node when the lease expired.
    unfenced = [] if history.has_fence else failing
    blocked = {held.nodeid: held.abandoned_at for held in unfenced if held.abandoned_at <= at}
    unreleased = [held for held in seen.holdings if held.abandoned_at == blocked.get(held.nodeid)]
    stuck = {holding.service for holding in failing + unreleased}
    if name in maintained | stuck:
        return True
    if name not in edition:
        return False
    steps = edition[name].steps
    if not common_nodes(edition, name, tuple(node for node in sample.members if node not in blocked)):
        return True
    if _has_unfenced_node(history, sample) and "disk" in map(kind_of, steps):
        return True
    lingering = {other for cause in maintained | stuck for other in seen.related(cause, at)}
    return any(
        _may_be_the_same(history, at, name, step, holding)
        for holding in seen.holdings
        # The cluster does not know what an owner has stopped.
        if holding.since <= at and (at < holding.until or holding.is_stopped_by_hand or holding in unreleased)
        if holding.service in lingering
        for step in steps
    )


def _may_be_the_same(history: History, at: float, name: str, step: str, holding: Holding) -> bool:
    """Return True if a step names the held resource, or is new and might be another spelling of it."""
    if resource_of(step) == holding.resource:
        return True
    seen = history.edits
    editions = seen.editions_between(holding.since, at)
    spellings = [
        {old for old in edition.get(holding.service, Service()).steps if resource_of(old) == holding.resource}
        for edition in editions
    ]
    is_lost = not set.intersection(*spellings)
    is_new = any(step not in edition.get(name, Service()).steps for edition in seen.editions_between(0.0, at))
    if not is_lost:
        return False
    # A new daemon knows neither what a lost step was, nor which steps are new.
    starts = (record for record in history.records if isinstance(record, Started))
    restarted = {record.incarnation[0] for record in starts if holding.since < record.at <= at}
    is_similar = kind_of(step) == kind_of(holding.resource) or holding.nodeid in restarted
    return is_similar and (is_new or restarted >= history.weights.keys())
