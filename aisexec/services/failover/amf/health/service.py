"""The health of one service.

A rule is a function that returns a `Verdict`, or None if it does not apply. This file tries the rules in
order of severity, and the first verdict decides. The rules themselves are in the other `service_` files.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from aisexec.config.types.cluster import Group, Instance, Unit
from aisexec.services.failover.amf.health import role_checks
from aisexec.services.failover.amf.health import service_degraded as degraded
from aisexec.services.failover.amf.health import service_failed as failed
from aisexec.services.failover.amf.health import service_stopped as stopped
from aisexec.services.failover.amf.health import service_unknown as unknown
from aisexec.services.failover.amf.health.findings import first_finding, unless_unsafe
from aisexec.services.failover.amf.health.following import lags
from aisexec.services.failover.amf.health.progress import transition_of, with_progress
from aisexec.services.failover.amf.health.replicas import replica_problem
from aisexec.services.failover.amf.health.service_facts import ServiceFacts, latest_time
from aisexec.services.failover.amf.health.targets import expected_failure, takeover_problem
from aisexec.services.failover.amf.health.view import Verdict, View
from aisexec.services.failover.amf.table.records import STANDBY
from aisexec_ipc.status.health import Health, ServiceHealth


def service_health(view: View, instance: Instance) -> ServiceHealth:
    """Return the health of a service."""
    service = ServiceFacts(view, instance)
    if (kept := unknown.kept_during_sync(service)) is not None:
        return _health_by_table(service, kept)
    verdict = unknown.out_of_sight(service)
    health = _health_by_table(service) if verdict is None else _health_by_own_guard(service, verdict)
    return with_progress(view, instance, health)


def _judge(service: ServiceFacts, problems: dict[int, str]) -> Verdict:
    """Return the first verdict. Each rule relies on the earlier ones having found nothing."""
    view = service.view
    return (
        _judge_outage(service)
        # From here on, the service has an active unit, but that unit may not work.
        or unknown.in_maintenance(service)
        or failed.broken(service)
        or role_checks.wrong_leader(view, service.group, service.active)
        # The service works, but might not survive the next failure.
        or role_checks.blocked_election(view, service.group)
        or degraded.unprotected(service, problems)
        or unless_unsafe(service, degraded.needs_its_node(service))
        or role_checks.doubted_successor(view, service.group, service.spares)
        or degraded.impaired(service)
        or first_finding(service)
        or Verdict(Health.HEALTHY)
    )


def _judge_outage(service: ServiceFacts) -> Verdict | None:
    """Try the most severe rules. One of them applies to every service that has no active unit."""
    return (
        # The service's data is in danger.
        failed.runs_twice(service)
        or failed.mounted_twice(service)
        or failed.foreign_copy(service)
        or failed.stray_found(service)
        # A node cannot stop the service.
        or failed.cannot_stop(service)
        or failed.on_stuck_node(service)
        # The service waits for something that may still run on another node.
        or unknown.awaits_disk(service)
        or unknown.awaits_resource(service)
        or unknown.on_lost_node(service)
        # The service is not meant to run, or does not run.
        or stopped.on_purpose(service)
        or stopped.for_shutdown(service)
        or _coming_up(failed.not_running(service))
    )


def _is_stalled(view: View, group: Group) -> bool:
    """Return True if no instance of a service is active or coming up."""
    for number in group.instances:
        service = ServiceFacts(view, view.table.cluster.instances[number])
        if service.active or ((verdict := _judge_outage(service)) and verdict.is_coming_up):
            return False
    return True


def _coming_up(verdict: Verdict | None) -> Verdict | None:
    return verdict and verdict._replace(is_coming_up=verdict.in_transition)


def _health_by_own_guard(service: ServiceFacts, verdict: Verdict) -> ServiceHealth:
    """Return the record of a node that cannot trust its table, and so lists only itself as active."""
    view = service.view
    runs_here = view.runs_here(service.group.number)
    return ServiceHealth(
        service.instance.label,
        verdict.state,
        verdict.reason,
        since=verdict.since,
        active=(view.names[view.nodeid],) if runs_here else (),
        in_transition=verdict.in_transition,
        advice=verdict.advice,
    )


def _health_by_table(service: ServiceFacts, verdict: Verdict | None = None) -> ServiceHealth:
    # What would keep each spare unit from taking over, or an empty string, by the unit's number.
    problems = {unit.number: takeover_problem(service.view, unit) for unit in service.spares}
    verdict = verdict or degraded.with_quorum_risk(service, _judge(service, problems))
    since = verdict.since
    if since is None and verdict.state in (Health.HEALTHY, Health.DEGRADED):
        since = latest_time(service.assignments[unit.number].since for unit in service.active)
    standby = [unit for unit in service.spares if _is_standby(service, unit) and not problems[unit.number]]
    counts = service.table.failures
    return ServiceHealth(
        service.instance.label,
        verdict.state,
        verdict.reason,
        since=since,
        active=_node_names(service, filter(service.is_reported_running, service.active)),
        standby=_node_names(service, standby),
        in_transition=verdict.in_transition,
        advice=verdict.advice,
        failures={unit.label: counts[unit.number] for unit in service.present if unit.number in counts},
        lag=lags(service.table, service.group),
        degraded_as_planned=verdict.state is Health.DEGRADED and _is_degraded_as_planned(service, problems),
        transition=transition_of(service, verdict, _is_stalled),
    )


def _is_degraded_as_planned(service: ServiceFacts, problems: dict[int, str]) -> bool:
    """Return True if a service lacks only the units and votes of the nodes that are off as planned.

    The service is judged again, because the verdict on its redundancy hides those of the later rules.
    """
    view = service.view
    if not view.absences or not all(map(view.is_off_as_planned, view.absences)) or view.votes.without_device:
        return False
    remaining = [unit for unit in service.spares if unit.nodeid not in view.absences]
    if all(problems.values()) and any(_is_faulty(service, unit) for unit in remaining):
        return False
    returned = {unit.number: "" for unit in service.spares if unit.nodeid in view.absences}
    with_votes = ServiceFacts(replace(view, survives=lambda _: True), service.instance)
    return _judge(with_votes, problems | returned).state is Health.HEALTHY


def _is_faulty(service: ServiceFacts, unit: Unit) -> bool:
    table = service.table
    return bool(expected_failure(table, unit) or (unit.replica and replica_problem(table, unit)))


def _is_standby(service: ServiceFacts, unit: Unit) -> bool:
    if service.group.leader_check and service.active:
        # Such a service elects its own leader, and the nodes that do not lead have no assignment.
        return True
    assignment = service.assignments.get(unit.number)
    return assignment is not None and assignment.role is STANDBY and assignment.done


def _node_names(service: ServiceFacts, units: Iterable[Unit]) -> tuple[str, ...]:
    """Return the names of the nodes that host these units, each name once."""
    names: dict[str, None] = {}
    for unit in units:
        for nodeid in sorted(service.table.hosts(unit)):
            names[service.view.names.get(nodeid) or str(nodeid)] = None
    return tuple(names)
