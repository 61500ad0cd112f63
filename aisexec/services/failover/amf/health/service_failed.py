"""The health rules for a service that runs twice, cannot be stopped, does not run or does not work."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Unit
from aisexec.config.types.disks import is_kernel_name, source_of
from aisexec.services.failover.amf.cluster.disks import MOUNT_ONCE
from aisexec.services.failover.amf.health.elections import (
    awaits_backlog,
    awaits_election,
    awaits_receipt,
    awaits_score,
    forced_promotions,
    instead_of_cut_off,
)
from aisexec.services.failover.amf.health.nodes import end_maintenance
from aisexec.services.failover.amf.health.progress import are_dependencies_coming
from aisexec.services.failover.amf.health.replicas import NO_DISK, has_trouble
from aisexec.services.failover.amf.health.role_checks import without_leader
from aisexec.services.failover.amf.health.service_facts import (
    NOT_BY_HAND,
    ServiceFacts,
    latest_time,
    list_problems,
    list_units,
    see_why,
)
from aisexec.services.failover.amf.health.service_stopped import is_switched_off
from aisexec.services.failover.amf.health.service_unknown import awaits_release
from aisexec.services.failover.amf.health.targets import (
    NO_VOTE,
    end_service_maintenance,
    remedy,
    repair_shortfall,
)
from aisexec.services.failover.amf.health.view import Verdict
from aisexec.services.failover.amf.messages import FIT, Shortfall, TroubleCause
from aisexec.services.failover.amf.names import service_of, short_name
from aisexec.services.failover.amf.table.records import ACTIVE, Phase
from aisexec.services.failover.amf.table.state import Table, has_single_active
from aisexec.services.failover.amf.table.switchovers import awaits_successor
from aisexec_ipc.layouts.amf import Presence
from aisexec_ipc.status.advice import NO_ADVICE, WAIT, Act, Advice, Condition, Fact, act
from aisexec_ipc.status.health import Health, abbreviate

UNDECIDED: Final = (
    "No replica is promoted, because after a restore or an edit it is unknown which has the newest data."
)

UNMOUNT_COPY: Final = "unmount the disk and mark it noauto in /etc/fstab"
REMOVE_ADDRESS: Final = "remove the address from the interface and from the network configuration"


# The service may be running twice.


def runs_twice(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if several members may be active, although only one should be."""
    holders = service.holders
    if len(holders) < 2 or not has_single_active(service.group):
        return None
    not_stuck = [unit for unit in holders if not service.table.is_stuck(unit.nodeid)]
    if len(holders) == 2 and len(not_stuck) == 1 and not_stuck[0] not in service.active:
        # The successor of a stuck unit can be assigned, and still wait for its disk.
        return None
    reason = f"It may be running twice, on {list_units(holders)}, which can corrupt its data."
    # The advice is to keep the unit that the scheduler has chosen, or else the first one.
    planned = service.table.plan[service.instance.number]
    surplus = [unit for unit in holders if planned.get(unit.number) is not ACTIVE] or holders[1:]
    stop = act(Act.STOP_BY_HAND, *(unit.label for unit in surplus), subject=service.instance.label)
    return Verdict(Health.FAILED, reason, Advice.of(stop))


def mounted_twice(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if several members have mounted one of the service's exclusive disks."""
    if service.holders and (what := service.view.mounted_twice(service.group)):
        return Verdict(Health.FAILED, f"{what}, which can destroy its files.", MOUNT_ONCE)
    return None


def foreign_copy(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if a member has one of the service's disks or addresses outside cluster control."""
    view = service.view
    reported = [(nodeid, copy) for nodeid, report in sorted(view.strays.items()) for copy in report.copies]
    if not reported:
        return None
    names = {service_of(step.name) for unit in service.present for step in unit.components[:1]}
    copies = [(view.names[nodeid], copy) for nodeid, copy in reported if copy.service in names]
    if not copies:
        return None
    node, worst = max(copies, key=lambda found: (not found[1].is_leaving, found[1].is_disk))
    reason = f"On {node}, {worst.description} outside cluster control"
    advice = WAIT if worst.is_leaving else NO_ADVICE
    for is_disk, cure in (True, UNMOUNT_COPY), (False, REMOVE_ADDRESS):
        if nodes := {name: None for name, copy in copies if copy.is_disk is is_disk and not copy.is_leaving}:
            advice |= Advice.of(act(Act.REMOVE_CAUSE, *nodes, subject=cure))
    is_only_copy = not service.holders and all(name == node for name, _ in copies)
    if is_only_copy and is_switched_off(service.table, service.instance):
        return Verdict(Health.DEGRADED, f"It is stopped. {reason}.", advice, in_transition=worst.is_leaving)
    if worst.is_disk:
        reason += ". A second mount can destroy its files, so new starts wait."
        devices = (source_of(step).device for unit in service.present for step in unit.components)
        if device := next(filter(is_kernel_name, devices), ""):
            reason += f" If {device} is another disk there, name the disk by /dev/disk/by-id or UUID=."
    else:
        reason += ", so clients may reach the wrong node."
    return Verdict(Health.FAILED, reason, advice, in_transition=worst.is_leaving)


def stray_found(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if a member has found the service running outside cluster control."""
    view = service.view
    table = service.table
    group = service.group
    nodes = sorted(nodeid for nodeid, report in view.strays.items() if group.number in report.found)
    if not nodes:
        return None
    names = [view.names[nodeid] for nodeid in nodes]
    where = view.named(nodes)
    advice = Advice.of(act(Act.STOP_BY_HAND, *names, subject=service.instance.label))
    details = _describe_active_members(service)
    if not service.holders and is_switched_off(table, service.instance):
        # The stray is the only copy, so the data is not in danger.
        reason = f"It should be stopped, but runs on {where} outside cluster control."
        return Verdict(Health.DEGRADED, reason + details, advice)
    # A node lists an early stray as `unchecked` until it has stopped it. It does not stop a late one.
    unchecked = [nodeid for nodeid in nodes if group.number in view.strays[nodeid].unchecked]
    if not unchecked:
        reason = f"A second copy runs on {where} outside cluster control, which can corrupt its data."
        return Verdict(Health.FAILED, reason + details, advice)
    if table.is_in_maintenance(unchecked[0]):
        obstacle = "maintenance suspends its stop"
        advice |= end_maintenance(view, unchecked[0])
    elif group.number in table.maintained:
        obstacle = "maintenance suspends its stop"
        advice |= end_service_maintenance(group)
    else:
        obstacle = "it cannot be stopped"
        advice |= Advice.of(act(Act.READ_LOG, *names))
    reason = f"A copy may be running on {where} outside cluster control, and {obstacle}."
    return Verdict(Health.FAILED, reason + details, advice)


def _describe_active_members(service: ServiceFacts) -> str:
    """Return a sentence for each node on which the members of a systemd unit are still active."""
    text = ""
    for unit in service.present:
        trouble = service.table.troubles.get(unit.number)
        if trouble and trouble.cause is TroubleCause.ACTIVE_MEMBERS:
            text += f" On {unit.label}, {trouble.reason}."
    return text


# The service cannot be stopped.


def cannot_stop(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if a unit's stop has failed, or is held up by a process that uses its disk."""
    for unit in service.present:
        state = service.table.units[unit.number]
        if state.presence is Presence.TERMINATION_FAILED:
            return Verdict(
                _health_without(service, unit),
                f"On {unit.label}, {state.note or 'it cannot be stopped'}. The stop is retried.",
                Advice.of(act(Act.REMOVE_CAUSE, unit.label)),
                since=latest_time([state.since]),
            )
        trouble = service.table.troubles.get(unit.number)
        if trouble and trouble.cause is TroubleCause.STOP_HELD_UP:
            return Verdict(
                _health_without(service, unit),
                f"On {unit.label}, {trouble.reason}. After the stop timeout, a disk's users are killed.",
                Advice.of(act(Act.REMOVE_CAUSE, unit.label, subject="end that use")),
                since=latest_time([trouble.since]),
                in_transition=True,
            )
    return None


def _health_without(service: ServiceFacts, unit: Unit) -> Health:
    is_served = any(other is not unit for other in service.active)
    return Health.DEGRADED if is_served else Health.FAILED


def on_stuck_node(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if the service is down, and a node's failed stop keeps others from taking over."""
    if service.is_running:
        return None
    table = service.table
    for unit in service.holders:
        trouble = table.troubles.get(unit.number)
        is_held = table.is_stuck(unit.nodeid) or has_trouble(table, unit, TroubleCause.HELD_BY_FAILED_STOP)
        if unit.nodeid in service.view.stuck and trouble and is_held:
            what, advice = service.view.stuck[unit.nodeid]
            reason = f"On {unit.label}, {trouble.reason}. A takeover waits for {what}."
            return Verdict(Health.FAILED, reason, NOT_BY_HAND | advice, since=latest_time([trouble.since]))
    return None


# The service does not run.


def not_running(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if the service has no active unit. The verdict names the first thing that it lacks."""
    if service.active:
        return None
    if service.holders:
        return _starting_or_stopping(service)
    table = service.table
    group = service.group
    if table.phase is not Phase.WORKING:
        return _cluster_starting(service)
    if verdict := without_leader(service.view, group):
        return verdict
    since = latest_time(table.units[unit.number].since for unit in service.present)
    if missing := table.missing_dependencies(group):
        reason = f"It is not running: it starts after {abbreviate(missing)}."
        is_coming = are_dependencies_coming(table, group)
        return Verdict(Health.FAILED, reason, see_why(missing[0]), since=since, in_transition=is_coming)
    return _lacks_data(service) or _unassigned(service, since)


def _starting_or_stopping(service: ServiceFacts) -> Verdict:
    view = service.view
    table = service.table
    for unit in service.holders:
        if table.is_in_maintenance(unit.nodeid):
            reason = f"Maintenance has interrupted its start or stop on {list_units(service.holders)}."
            return Verdict(Health.FAILED, reason, end_maintenance(view, unit.nodeid or view.nodeid))
    unit = service.holders[0]
    if unit.nodeid in view.votes.without_quorum:
        reason = f"It cannot run on {unit.label}: {NO_VOTE}."
        return Verdict(Health.FAILED, reason, view.repair_vote([unit.nodeid]))
    if verdict := awaits_receipt(service, unit):
        return verdict
    verb = "starting" if service.assignments[unit.number].role is ACTIVE else "stopping"
    reason = f"It is {verb} on {unit.label}"
    pending = table.units[unit.number].step
    if pending and pending.component < len(unit.components):
        reason += f" (step {short_name(unit.components[pending.component].name)})"
    return Verdict(Health.FAILED, f"{reason}.", service.why, in_transition=True)


def _cluster_starting(service: ServiceFacts) -> Verdict:
    problems = {unit.number: service.table.registration_problem(unit) for unit in service.units}
    if unregistered := [unit for unit in service.units if problems[unit.number]]:
        reason = f"It is not running yet ({list_problems(unregistered, problems)})."
    else:
        reason = "It is not running: the cluster is starting."
    return Verdict(Health.FAILED, reason, WAIT, in_transition=True)


def _lacks_data(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if no usable replica is known to have the newest data."""
    view = service.view
    table = service.table
    group = service.group
    if not table.guards_replicas(group) or not table.record_statuses(group):
        return None
    usable = [unit for unit in service.present if table.is_in_service(unit)]
    if not usable or awaits_successor(table, group):
        return None
    record = table.replica_record(group)
    if not record.current:
        reason = UNDECIDED
        if record.is_tentative:
            target = view.named([record.primary])
            reason = f"No replica is promoted, because the result of the promotion on {target} was lost."
        return Verdict(Health.FAILED, reason, forced_promotions(service, usable))
    if not table.is_record_certain(group):
        # An absent node may have a newer record.
        awaited = (record.contenders - table.present) or (table.nodes_of(group) - table.present)
    elif current := [unit for unit in usable if unit.nodeid in record.current]:
        return _lacks_disk(service, current)
    else:
        awaited = record.current
    if not awaited:
        return None
    is_lost = Condition(Fact.DATA_LOST, tuple(view.named([nodeid]) for nodeid in sorted(awaited)))
    bring_back = remedy(view, [unit for unit in service.units if unit.nodeid in awaited])
    advice = bring_back | forced_promotions(service, usable, is_lost)
    reason = f"No replica is promoted, because {view.named(awaited)} may have newer data."
    return Verdict(Health.FAILED, reason, advice, since=service.lost_since(awaited))


def _lacks_disk(service: ServiceFacts, current: list[Unit]) -> Verdict | None:
    """Return a verdict if a bad state disk keeps each current replica from being promoted."""
    if not all(map(service.table.lacks_disk_for_promotion, current)):
        return None
    problems = list_problems(current, {unit.number: NO_DISK for unit in current})
    advice = Advice.of(act(Act.REPAIR_DISK, *(unit.label for unit in current)))
    return Verdict(Health.FAILED, f"No replica with current data can be promoted ({problems}).", advice)


def _unassigned(service: ServiceFacts, since: float | None) -> Verdict:
    """Return the verdict for a service that is ready to start, but that the scheduler has given no node."""
    table = service.table
    obstacles = {unit.number: next(table.obstacles(unit), "") for unit in service.units}
    for unit in service.present:
        obstacles[unit.number] = _obstacle_on_member(table, unit, obstacles[unit.number])
    if all(obstacles.values()):
        reason = f"It is not running, and no node can run it ({list_problems(service.units, obstacles)})."
        return Verdict(Health.FAILED, reason, remedy(service.view, service.units) or service.why, since=since)
    is_permitted = table.permits(service.instance.number)
    if not is_permitted and (verdict := awaits_release(service, table.nodes_of(service.group))):
        return verdict
    is_open = is_permitted and not awaits_successor(table, service.group)
    if is_open and (verdict := awaits_election(service)):
        return verdict
    if is_permitted and (verdict := awaits_backlog(service)):
        return verdict
    if is_open and not table.chooses_primary(service.group) and (verdict := awaits_score(service)):
        return verdict
    what = "no replica has been promoted" if service.units[0].replica else "no node has been assigned"
    reason = f"It is not running: {what} yet."
    return Verdict(Health.FAILED, reason, service.why, since=since, in_transition=True)


def _obstacle_on_member(table: Table, unit: Unit, obstacle: str) -> str:
    """Return what keeps a present unit from starting. `obstacle` is the first that placement has found."""
    if table.is_in_maintenance(unit.nodeid):
        return "the node is in maintenance"
    if not obstacle and table.lacks_disk_for_promotion(unit):
        return NO_DISK
    return obstacle


# The service has an active unit that does not work.


def broken(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if an active unit does not work."""
    outages = [verdict for unit in service.active if (verdict := _outage(service, unit))]
    if not outages:
        return None
    if len(outages) < len(service.active):
        # Another active unit still works.
        return outages[0]._replace(state=Health.DEGRADED)
    return outages[0]


def _outage(service: ServiceFacts, unit: Unit) -> Verdict | None:
    table = service.table
    state = table.units[unit.number]
    trouble = table.troubles.get(unit.number)
    since = None if trouble is None else latest_time([trouble.since])
    if trouble is not None and trouble.is_unknown:
        reason = f"It may be running on {unit.label}, where {trouble.reason}."
        advice = NOT_BY_HAND | WAIT | Advice.of(act(Act.READ_LOG, unit.label))
        return Verdict(Health.UNKNOWN, reason, advice, since=since, in_transition=True)
    if trouble is not None and trouble.has_failed and table.is_in_maintenance(unit.nodeid):
        reason = f"On {unit.label}, {trouble.reason}. Maintenance suspends its restart and its check."
        advice = end_maintenance(service.view, unit.nodeid or service.view.nodeid)
        return Verdict(Health.FAILED, reason, advice, since=since)
    if state.presence is Presence.RESTARTING:
        reason = f"On {unit.label}: {state.note or 'restarting'}."
        since = latest_time([state.since])
        is_sound = not state.last_failure
        return Verdict(Health.FAILED, reason, service.why, since, in_transition=True, is_coming_up=is_sound)
    if trouble is not None and trouble.has_failed:
        reason = f"On {unit.label}, {trouble.reason}."
        is_sound = trouble.cause is TroubleCause.NO_FAULT
        return Verdict(Health.FAILED, reason, service.why, since, in_transition=True, is_coming_up=is_sound)
    fitness = table.fitness.get(unit.number, FIT)
    if fitness.shortfall is Shortfall.LINK:
        reason = f"Its virtual IP on {unit.label} is unreachable: {fitness.reason}."
        advice = repair_shortfall(Shortfall.LINK, unit.label) | instead_of_cut_off(service, unit)
        return Verdict(Health.FAILED, reason, advice)
    return None
