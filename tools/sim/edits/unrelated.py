"""Checks that no service waits for one that it shares nothing with.

A service must run unless it has a reason to wait, or a service that `with` or `after` connect it to has one.

It may be down for WAIT_MAX because of an unconnected service only in these cases:

* Its new step is of the same kind as a step that the other service has lost.
* One edit has added it and taken a program, unit or agent from the other service, or that step's node may
  have missed edits.
* Each of its nodes has failed to stop something after its lease.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise, product
from typing import Final

from aisexec_tools.sim.cluster.history import History, Violation
from aisexec_tools.sim.edits.editions import Service, common_nodes
from aisexec_tools.sim.edits.observations import CLUSTER, Holding, Sample
from aisexec_tools.sim.edits.resources import kind_of, resource_of
from aisexec_tools.sim.edits.undisturbed import QUIET, is_at_rest

PROPERTY = "unrelated services"

WAIT_MAX: Final = 60.0
"""The seconds for which a service may be down without a reason. They cover a lease and several stops."""

_PROCESSES: Final = ("program", "unit", "vm")


def check(history: History) -> None:
    since: dict[str, float] = {}
    for sample in history.edits.samples:
        since = {name: since.get(name, sample.at) for name in overdue(history, sample)}
        for name, at in since.items():
            if sample.at - at >= WAIT_MAX + history.fence.extra_time:
                held = ", ".join(map(str, history.edits.held_at(sample.at))) or "nothing"
                text = f"{name} is down from {at:.1f} to {sample.at:.1f} for no reason; running: {held}"
                raise Violation(PROPERTY, text)


def overdue(history: History, sample: Sample) -> Iterator[str]:
    """Yield the services that lack a resource, and have no reason to wait."""
    seen = history.edits
    held = {(holding.service, holding.resource) for holding in seen.held_at(sample.at)}
    for name, service in seen.edition_at(sample.at).items() if _may_start_services(history, sample) else ():
        exclusive = (step for step in service.steps if kind_of(step) != "data")
        is_down = any((name, resource_of(step)) not in held for step in exclusive)
        if is_down and not any(_may_wait(history, sample, other) for other in seen.related(name, sample.at)):
            yield name


def _may_start_services(history: History, sample: Sample) -> bool:
    """Return False in the cluster's maintenance, and while only an operator can release an absent node."""
    seen, absent = history.edits, history.weights.keys() - sample.members
    if not sample.members or (absent and history.votes.two_node and not history.has_fence):
        return False
    for period in (period for period in seen.maintenances if period.asked_at <= sample.at):
        lost = {nodeid for nodeid in absent if period.target in (CLUSTER, f"node{nodeid}")}
        ended_at = period.end_for(sample.members)
        if sample.at < ended_at and (lost or period.target == CLUSTER):
            return False
        later = (other.members for other in seen.samples if ended_at + QUIET < other.at <= sample.at)
        if lost and not history.has_fence and lost.difference(*later):
            return False  # the node was lost in its maintenance, or just as that ended
    return True


def _on_maintained_nodes(history: History, sample: Sample) -> dict[int, set[str]]:
    """Return the members in maintenance, each with the services that it ran or may have been starting."""
    seen = history.edits
    found: dict[int, set[str]] = {}
    for period, nodeid in product(seen.maintenances, sample.members):
        if period.target == f"node{nodeid}" and period.asked_at <= sample.at < period.end_for(sample.members):
            since, names = period.asked_at - QUIET, found.setdefault(nodeid, set())
            own = (held for held in seen.holdings if held.nodeid == nodeid and held.since <= sample.at)
            names.update(held.service for held in own if since < held.until or held.is_stopped_by_hand)
            edition = seen.edition_at(period.asked_at)
            allowed = (name for name in edition if nodeid in (edition[name].nodes or sample.members))
            names.update(name for name in allowed if not is_at_rest(seen, name, since, period.asked_at))
    return found


def _may_lack_disk(history: History, sample: Sample, name: str) -> bool:
    """Return True if an absent, unfenced node may have a service's disk, or any disk after a change."""
    absent = set() if history.has_fence else history.weights.keys() - sample.members
    editions = history.edits.editions_between(0.0, sample.at)
    services = (service for edition in editions for service in edition.values())
    there = (service for service in services if absent.intersection(service.nodes or absent))
    suspected, own = {disk for service in there for disk in _disks(service)}, _disks(editions[-1][name])
    related = history.edits.related(name, sample.at)
    is_changed = any(later.get(other) != editions[0].get(other) for later in editions for other in related)
    return bool(own and suspected) if is_changed else bool(own & suspected)


def _disks(service: Service) -> set[str]:
    return {resource_of(step) for step in service.steps if kind_of(step) == "disk"}


def _is_spared(history: History, sample: Sample, nodeid: int) -> bool:
    """Return True if a failed stop does not fence a member, because the others would lose their quorum."""
    votes, weights = history.votes, history.weights
    if nodeid not in sample.members or votes.two_node or votes.device or votes.tie_breaker:
        return False
    return 2 * sum(weights[other] for other in sample.members if other != nodeid) <= sum(weights.values())


def _may_wait(history: History, sample: Sample, name: str) -> bool:
    seen, at = history.edits, sample.at
    edition = seen.edition_at(at)
    begun = (period for period in seen.maintenances if period.asked_at <= at)
    maintained = {period.target for period in begun if at < period.end_for(sample.members)}
    paused = _on_maintained_nodes(history, sample)
    maintained.update(*paused.values())
    failing = [holding for holding in seen.held_at(at) if holding.resource in sample.failing]
    # A stop that has failed after the lease holds its own service, and keeps all others off that node.
    unfenced = [held for held in failing if not history.has_fence or _is_spared(history, sample, held.nodeid)]
    blocked = {held.nodeid: held.abandoned_at for held in unfenced if held.abandoned_at <= at}
    stuck = {holding.service for holding in failing}
    abandoned = (held for held in seen.holdings if held.abandoned_at == blocked.get(held.nodeid))
    unreleased = [held for held in abandoned if held.service in stuck]
    if name in maintained | stuck:
        return True
    if name not in edition:
        return False
    steps = edition[name].steps
    if not common_nodes(edition, name, set(sample.members).difference(blocked, paused)):
        return True
    if _may_lack_disk(history, sample, name):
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
    # A step has had its wait once its service has started it.
    own = (held for held in seen.holdings if (held.service, held.resource) == (name, resource_of(step)))
    recent = seen.editions_between(max((held.since for held in own if held.since <= at), default=0.0), at)
    is_new = any(step not in edition.get(name, Service()).steps for edition in recent)
    kinds = {kind_of(step), kind_of(holding.resource)}
    may_replace = kinds.issubset(_PROCESSES) and name in _successors(history, at, holding)
    return is_lost and is_new and (len(kinds) == 1 or may_replace)


def _successors(history: History, at: float, holding: Holding) -> set[str]:
    """Return the services added by an edit that took a process from the holder's service, or from these."""
    seen = history.edits
    editions = seen.editions_between(holding.since, at)
    # A node sees all the edits that it has missed as one.
    was_absent = any(holding.nodeid not in one.members for one in seen.samples if holding.since < one.at < at)
    found: set[str] = set()
    for old, new in pairwise(editions):
        names = old.keys() & {holding.service, *found}
        lost = (step for name in names for step in set(old[name].steps) - set(new.get(name, Service()).steps))
        if was_absent or any(kind_of(step) in _PROCESSES for step in lost):
            found |= new.keys() - old.keys()
    return found
