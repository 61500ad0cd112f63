"""Explains why a service is not up yet: its running actions, what it waits for, and its last failure."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import takewhile

from aisexec.config.types.cluster import Group, Instance, Unit
from aisexec.services.failover.amf.health.replicas import has_trouble
from aisexec.services.failover.amf.health.service_facts import ServiceFacts
from aisexec.services.failover.amf.health.targets import reachable
from aisexec.services.failover.amf.health.view import Verdict, View
from aisexec.services.failover.amf.health.waits import waits_of
from aisexec.services.failover.amf.limits import START_EXTENSION_MAX
from aisexec.services.failover.amf.messages import TroubleCause
from aisexec.services.failover.amf.table.records import ACTIVE, STOPPED
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.failover.amf.table.stop_causes import is_recovering
from aisexec.services.history.entries import RUN, Entry, describe_action
from aisexec_ipc.history import EventKind
from aisexec_ipc.layouts.amf import Presence
from aisexec_ipc.status.health import (
    EXTENDED_START,
    MOVING,
    NAMED_MAX,
    STARTING,
    Health,
    RunningAction,
    ServiceHealth,
    abbreviate,
)


def with_progress(view: View, instance: Instance, health: ServiceHealth) -> ServiceHealth:
    """Return the verdict on a service, with the details that explain why it is failed or degraded."""
    if health.state not in (Health.FAILED, Health.DEGRADED):
        return health
    table = view.table
    group = table.cluster.groups[instance.group]
    all_units = [table.cluster.units[number] for number in group.units]
    units = [unit for unit in all_units if unit.nodeid in table.present]
    since = health.since
    reason = health.reason
    last_failure = ""
    if health.state is Health.FAILED and instance.name in view.down_since:
        down_since = view.down_since[instance.name]
        since = min(since or down_since, down_since)
    # A service can also be down for long because its only current replica does not start.
    if health.in_transition or (health.state is Health.FAILED and any(unit.replica for unit in units)):
        last_failure = _last_failure(view, units, since or 0.0)
        failure = f"The last attempt has failed: {last_failure}." if last_failure else ""
        waits = [text for text in dict.fromkeys(_waits(view, group)) if text not in reason]
        reason = " ".join(filter(None, (reason, *waits[:NAMED_MAX], failure)))
    running = []
    for unit in units:
        for operation in view.history.running.get(unit.nodeid, ()):
            if operation.unit == unit.name:
                began_at = operation.since / 1e9
                running.append(RunningAction(unit.label, operation.step, operation.action, began_at))
    actions = tuple(running[:NAMED_MAX])
    extensions = (_describe_extension(action) for action in actions if action.action == EXTENDED_START)
    reason = " ".join((reason, *extensions))
    health = replace(health, reason=reason, since=since, actions=actions, last_failure=last_failure)
    return _with_slow_stops(table, units, health)


def _describe_extension(start: RunningAction) -> str:
    limit = f"{START_EXTENSION_MAX / 60:g} min"
    return f"On {start.node}, step {start.step} has extended its start timeout, which it may do by {limit}."


def _with_slow_stops(table: Table, units: Sequence[Unit], health: ServiceHealth) -> ServiceHealth:
    slow = [unit for unit in units if has_trouble(table, unit, TroubleCause.SLOW_STOP)][:NAMED_MAX]
    if not slow:
        return health
    stops = tuple(f"On {unit.label}, {table.troubles[unit.number].reason}." for unit in slow)
    reason = " ".join((health.reason, *(text for text in stops if text not in health.reason)))
    # The rules for troubles do not know that this one ends by itself.
    in_transition = health.in_transition or health.reason in stops
    return replace(health, reason=reason, slow_stops=stops, in_transition=in_transition)


def _waits(view: View, group: Group) -> Iterator[str]:
    """Yield a sentence for each thing that keeps a node from starting what it has been assigned."""
    table = view.table
    needed = (table.cluster.groups[number] for number in group.needs)
    down = [dependency.label for dependency in needed if _is_down(view, dependency)]
    if down and not table.missing_dependencies(group):  # the reason already names those
        yield f"It waits for {abbreviate(down)}."
    yield from (text for _, text in waits_of(view, group))


def _is_down(view: View, group: Group) -> bool:
    return any(view.table.cluster.instances[number].name in view.down_since for number in group.instances)


def _last_failure(view: View, units: Sequence[Unit], since: float) -> str:
    """Describe the latest action that has failed after `since`, unless it has been repeated with success."""
    found: list[tuple[Entry, Unit]] = []
    for unit in units:
        succeeded = set()
        for entry in reversed(view.history.store.series(EventKind.ACTION, unit.name)):
            if entry.time < since * 1e9:
                break
            if not entry.has_failed:
                succeeded.add((entry.step, entry.action))
            elif entry.action not in (RUN, "check") and (entry.step, entry.action) not in succeeded:
                found.append((entry, unit))
                break
    latest = max(found, key=lambda pair: pair[0].time, default=None)
    return "" if latest is None else f"on {latest[1].label}, {describe_action(latest[0])}"


def are_dependencies_coming(table: Table, group: Group) -> bool:
    """Return True if the cluster runs, or is about to run, all the services that `group` starts after."""
    return all(
        _is_coming(table, needed) for needed in reachable(table, group, lambda dependent: dependent.needs)
    )


def _is_coming(table: Table, group: Group) -> bool:
    if any(table.units[number].presence is Presence.TERMINATION_FAILED for number in group.units):
        return False
    for instance in group.instances:
        for unit, role in table.plan[instance].items():
            if role is ACTIVE and table.hosts(table.cluster.units[unit]) <= table.present:
                return True
    return False


def transition_of(service: ServiceFacts, verdict: Verdict, is_stalled: Callable[[View, Group], bool]) -> str:
    """Return STARTING or MOVING for a service that is down although nothing has failed, or else ""."""
    if verdict.state is not Health.FAILED or not verdict.is_coming_up:
        return ""
    view = service.view
    table = service.table
    needed = reachable(table, service.group, lambda dependent: (*dependent.needs, *dependent.beside))
    down = (service.group, *(group for group in needed if _is_down(view, group)))
    if any(_has_failed(view, group) for group in down):
        return ""
    awaited = reachable(table, service.group, lambda dependent: dependent.needs)
    if any(is_stalled(view, group) for group in awaited):
        return ""
    number = service.instance.number
    previous = table.previous_active.get(number)
    if previous is None or table.handovers.get(number, "").partition(": ")[2] == STOPPED:
        return STARTING
    return STARTING if table.plan[number].get(previous.unit) is ACTIVE else MOVING


def _has_failed(view: View, group: Group) -> bool:
    """Return True if a failure has caused a service's outage, or has happened during it."""
    table = view.table
    restarting = filter(table.may_be_active, table.recovering.intersection(group.units))
    if is_recovering(table, group) or list(restarting):
        return True
    names = (table.cluster.instances[number].name for number in group.instances)
    since = min(view.down_since.get(name, view.wall_time) for name in names) * 1e9
    for number in group.units:
        entries = reversed(view.history.store.series(EventKind.ACTION, table.cluster.units[number].name))
        if any(entry.has_failed for entry in takewhile(lambda entry: entry.time >= since, entries)):
            return True
    return False


def is_moving_as_planned(view: View, instance: Instance, health: ServiceHealth) -> bool:
    """Return True if a service is down only for a clean move of itself or of one that it starts after."""
    table = view.table
    group = table.cluster.groups[instance.group]
    if not health.in_transition or health.last_failure or not _is_coming(table, group):
        return False
    if is_recovering(table, group):
        return False
    down = (
        needed
        for needed in reachable(table, group, lambda dependent: dependent.needs)
        if _is_down(view, needed)
    )
    moved = (instance.number, *(number for needed in down for number in needed.instances))
    return all(needed in table.previous_active and table.previous_active[needed].quiesced for needed in moved)
