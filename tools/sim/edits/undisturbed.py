"""Checks that a service in maintenance is neither started nor stopped, whatever is done to amf.conf.

The manual's exceptions are a start or stop that is in progress, the loss of the node, and a daemon's restart
after a change of the steps. A service's own maintenance also gives way to its removal from the file or from
its node, to the failure of a service that it needs, and to a restart that the lease cannot outlast.

A service that was not at rest when the maintenance began is not judged.
"""

from __future__ import annotations

from typing import Final

from aisexec_tools.sim.cluster.history import Ended, History, Notified, Violation
from aisexec_tools.sim.edits.editions import Service, needed_by
from aisexec_tools.sim.edits.observations import CLUSTER, Holding, Maintenance, Observations
from aisexec_tools.sim.edits.resources import STOP_TIMEOUT, resource_of

PROPERTY = "edits in maintenance"

QUIET: Final = STOP_TIMEOUT + 1.0
"""The seconds without a start, stop or edit after which a service is taken to be at rest."""

INSTALL_TIME: Final = 1.0
"""The seconds by which the daemons may use agreed definitions before the first one has written the file."""


def check(history: History) -> None:
    seen = history.edits
    for period in seen.maintenances:
        for holding in seen.holdings:
            if period.target not in (CLUSTER, f"node{holding.nodeid}", holding.service):
                continue
            stop = {} if holding.is_stopped_by_hand else {"stopped": holding.until}
            for verb, at in {"started": holding.since, **stop}.items():
                if period.since < at < period.until and not _is_exception(history, period, holding, at):
                    text = f"{holding} was {verb} at {at:.3f}, during the maintenance of {period.target}"
                    raise Violation(PROPERTY, text)


def _is_exception(history: History, period: Maintenance, holding: Holding, at: float) -> bool:
    seen, name, since = history.edits, holding.service, period.asked_at - QUIET
    later = ((sample.at - QUIET, sample.at) for sample in seen.samples if period.since < sample.at < at)
    spans = [(since, period.since), *(span for span in later if span[1] + QUIET < at)]
    if not any(is_at_rest(seen, name, *span) for span in spans):
        return True
    editions = seen.editions_between(since, at + INSTALL_TIME)
    needed = {name}.union(*(needed_by(edition, name) for edition in editions))
    used = [held for held in seen.holdings if held.service in needed and held.since <= at]
    used = [held for held in used if since < held.until or held.is_stopped_by_hand]
    hosts = {held.nodeid for held in used} if period.is_of_service else {holding.nodeid}
    records = [item for item in history.records if since < item.at <= at and item.incarnation[0] in hosts]
    if any(isinstance(record, Notified) and record.event == "off" for record in records):
        return True
    if not period.is_of_service:
        return False
    if any(name not in edition for edition in editions):
        return True
    own_hosts = {held.nodeid for held in used if held.service == name}
    if any(edition[name].nodes and not own_hosts <= set(edition[name].nodes) for edition in editions):
        return True
    if any(held.abandoned_at <= at or _is_ended_by_restart(history, held, at) for held in used):
        return True
    if any(_has_failed(seen, held, at) for held in used if held.service != name):
        return True
    is_changed = any(edition[name].steps != editions[0][name].steps for edition in editions)
    return is_changed and any(isinstance(record, Ended) for record in records)


def _is_ended_by_restart(history: History, held: Holding, at: float) -> bool:
    """Return True if the holder's daemon was restarted while its ring needed the quorum device's vote."""
    weights = history.weights
    return bool(history.votes.device) and any(
        2 * sum(weights[member] for member in restart.members) <= sum(weights.values())
        for restart in history.edits.restarts
        if restart.nodeid == held.nodeid and held.since <= restart.at <= min(held.until, at)
    )


def _has_failed(seen: Observations, held: Holding, at: float) -> bool:
    """Return True if an owner has stopped a resource, and the maintenance that allowed it has ended."""
    periods = (period for period in seen.maintenances if period.target in (CLUSTER, held.service))
    is_covered = any(period.since <= held.until and at < period.until for period in periods)
    return held.is_stopped_by_hand and held.until <= at and not is_covered


def is_at_rest(seen: Observations, name: str, since: float, until: float) -> bool:
    """Return True if a service and its related ones ran as defined in an intact cluster during a period."""
    return all(_runs_as_defined(seen, other, since, until) for other in seen.related(name, until))


def _runs_as_defined(seen: Observations, name: str, since: float, until: float) -> bool:
    rings = {sample.members for sample in seen.samples if since <= sample.at <= until}
    definitions = {edition.get(name, Service()) for edition in seen.editions_between(since, until)}
    own = [held for held in seen.holdings if held.service == name and held.since <= until]
    own = [held for held in own if since < held.until]
    return (
        len(rings) == len(definitions) == 1
        and all(rings)
        and all(held.since < since and until < min(held.until, held.failed_at) for held in own)
        and {held.resource for held in own} == set(map(resource_of, definitions.pop().steps))
    )
