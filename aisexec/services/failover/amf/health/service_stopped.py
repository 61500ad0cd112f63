"""The health rule for a service that amf.conf or an operator has stopped."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.config.types.cluster import Group, Instance
from aisexec.services.failover.amf.health.nodes import end_maintenance
from aisexec.services.failover.amf.health.service_facts import ServiceFacts, list_units
from aisexec.services.failover.amf.health.targets import reachable
from aisexec.services.failover.amf.health.view import Verdict
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.status.advice import NAMED_MAX, WAIT, Advice, aisctl, configure
from aisexec_ipc.status.health import Health


def on_purpose(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if the service, or one that it needs, has been told to stop."""
    table = service.table
    group = service.group
    if is_switched_off(table, service.instance):
        reason = "An operator has stopped it." if group.enabled else "It is disabled in amf.conf."
        advice = switch_on(table, group, service.instance.label, "to start it")
    elif not service.active and (dependency := _stopped_dependency(table, group)) is not None:
        reason = f"It needs {dependency.label}, which is stopped on purpose."
        advice = switch_on(table, dependency, dependency.label, f"to start {dependency.label}")
    else:
        return None
    # Replicas stop after their primary, and an operator who reads "stopped" may shut their nodes down.
    replicas = [unit for unit in service.present if unit.replica and unit.number in service.assignments]
    running = service.holders or replicas
    if not running:
        return Verdict(Health.STOPPED, reason, advice)
    reason = f"{reason} It has not yet stopped on {list_units(running)}."
    # A node in maintenance stops nothing, so waiting would not help.
    in_maintenance = (unit.nodeid for unit in running if table.is_in_maintenance(unit.nodeid))
    if nodeid := next(in_maintenance, None):
        return Verdict(Health.DEGRADED, reason, end_maintenance(service.view, nodeid))
    return Verdict(Health.DEGRADED, reason, WAIT, in_transition=True)


def for_shutdown(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if the service stops because a shutdown takes quorum away."""
    view = service.view
    table = service.table
    # Maintenance keeps a service running, with or without quorum.
    if not table.is_losing_quorum or any(table.is_in_maintenance(unit.nodeid) for unit in service.holders):
        return None
    what = f"It is stopping on {list_units(service.holders)}" if service.holders else "It has been stopped"
    reason = f"{what}, because the cluster has no quorum after the shutdown of {view.named(table.shutdowns)}."
    state = Health.DEGRADED if service.active else Health.FAILED
    return Verdict(state, reason, WAIT | view.start(view.shut_down[:NAMED_MAX]), in_transition=True)


def is_stopped_on_purpose(table: Table, instance: Instance) -> bool:
    """Return True if amf.conf or an operator has stopped a service, or one that it needs."""
    group = table.cluster.groups[instance.group]
    return is_switched_off(table, instance) or _stopped_dependency(table, group) is not None


def is_switched_off(table: Table, instance: Instance) -> bool:
    """Return True if amf.conf or an operator has stopped the service itself."""
    return _are_switched_off(table, table.cluster.groups[instance.group], [instance.number])


def _are_switched_off(table: Table, group: Group, instances: Iterable[int]) -> bool:
    admin = table.admin
    return (
        not group.enabled
        or (Entity.CLUSTER, 0) in admin
        or (Entity.GROUP, group.number) in admin
        or all((Entity.INSTANCE, instance) in admin for instance in instances)
        or all((Entity.UNIT, unit) in admin for unit in group.units)
    )


def _stopped_dependency(table: Table, group: Group) -> Group | None:
    """Return a stopped group that `group` runs `with` or `after`, directly or through others."""
    for dependency in reachable(table, group, lambda dependent: dependent.beside + dependent.needs):
        if _are_switched_off(table, dependency, dependency.instances):
            return dependency
    return None


def switch_on(table: Table, group: Group, name: str, purpose: str) -> Advice:
    """Return the advice for a service of `group` that amf.conf or an operator has stopped."""
    admin = table.admin
    if not group.enabled:
        return configure("remove 'enabled = no' from amf.conf and reload", purpose)
    # The command has to name what the operator has stopped: the cluster, the service or its units.
    if (Entity.CLUSTER, 0) in admin:
        name = "--all"
    elif all((Entity.UNIT, unit) in admin for unit in group.units):
        name = f"{group.label}/{table.cluster.units[group.units[0]].label}"
    return Advice.of(aisctl("service", "start", name, purpose=purpose))
