"""The health rules for a service that works, but has a fault or might not survive the next failure."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Redundancy, Unit
from aisexec.config.types.disks import DISK_REMEDY
from aisexec.services.failover.amf.health.following import (
    has_diverged,
    primary_cause,
    replica_cause,
    unknown_primary,
)
from aisexec.services.failover.amf.health.nodes import end_maintenance
from aisexec.services.failover.amf.health.replicas import (
    NOT_NOTIFIED,
    UNSCORED,
    is_standby,
    repair_replica,
    with_staleness,
)
from aisexec.services.failover.amf.health.service_facts import ServiceFacts, list_problems, list_units
from aisexec.services.failover.amf.health.targets import NO_VOTE, clear_unit, remedy, repair_shortfall
from aisexec.services.failover.amf.health.view import Verdict
from aisexec.services.failover.amf.messages import FIT, TroubleCause
from aisexec.services.failover.amf.table.failures import is_exhausted, start_failure
from aisexec.services.failover.amf.table.positions import follows
from aisexec.services.failover.amf.table.promotions import awaits_notification
from aisexec.services.failover.amf.table.records import MAKE_IT_A_STEP
from aisexec.services.failover.amf.table.replica_record import DataState
from aisexec.services.failover.amf.table.state import has_single_active
from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.status.advice import Advice, configure, repair_fence
from aisexec_ipc.status.health import Health, Release

NAME_THE_PARTS: Final = configure("replace that 'unit' line in amf.conf by one for each of those units")


def unprotected(service: ServiceFacts, problems: dict[int, str]) -> Verdict | None:
    """Return a verdict if an active unit is at risk, or if no spare unit could replace it.

    `problems` says what would keep each spare unit from taking over.
    """
    for unit in service.active:
        if verdict := _at_risk(service, unit):
            return verdict
    return _lacks_redundancy(service, problems)


def needs_its_node(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if the service would not survive the loss of an active unit's node.

    That is no fault in a cluster of one node, which has nothing to fail over to.
    """
    if service.view.is_single_node:
        return None
    return _has_no_spare(service) or _would_lose_quorum(service) or _unfenceable(service)


def _at_risk(service: ServiceFacts, unit: Unit) -> Verdict | None:
    view = service.view
    table = service.table
    if unit.nodeid in view.votes.without_quorum:
        return Verdict(Health.DEGRADED, f"On {unit.label}, {NO_VOTE}.", view.repair_vote([unit.nodeid]))
    if trouble := table.troubles.get(unit.number):
        advice = _advice_for_trouble(service, trouble.cause)
        passes = trouble.cause is TroubleCause.CHANGE_DUE
        return Verdict(Health.DEGRADED, f"On {unit.label}, {trouble.reason}.", advice, in_transition=passes)
    fitness = table.fitness.get(unit.number, FIT)
    if fitness.reason:
        advice = repair_shortfall(fitness.shortfall, unit.label)
        return Verdict(Health.DEGRADED, f"It runs on {unit.label}, where {fitness.reason}.", advice)
    if table.is_in_maintenance(unit.nodeid):
        reason = f"{unit.label} is in maintenance, so the service is neither restarted nor moved."
        return Verdict(Health.DEGRADED, reason, end_maintenance(view, unit.nodeid or view.nodeid))
    if (cause := unknown_primary(table, unit)).text:
        return Verdict(Health.DEGRADED, f"On {unit.label}, {cause.text}.", cause.advice)
    return None


def _advice_for_trouble(service: ServiceFacts, cause: TroubleCause) -> Advice:
    if cause is TroubleCause.CHECK_STARTS_PROCESSES:
        return configure(MAKE_IT_A_STEP)
    return NAME_THE_PARTS if cause is TroubleCause.ONLY_GROUPS_UNITS else service.why


def _lacks_redundancy(service: ServiceFacts, problems: dict[int, str]) -> Verdict | None:
    """Return a verdict if too few units are active, or if no spare could replace the only active one."""
    count = len(service.active)
    wanted = _wanted_copies(service)
    if count < wanted:
        reason = f"It runs on {count} of {wanted} nodes."
    elif count == 1 and service.spares and all(problems.values()):
        # Some agents score a replica only when the primary is gone.
        is_uncertain = UNSCORED in problems.values()
        what = "It is unknown whether it can fail over" if is_uncertain else "It has no failover target"
        reason = f"{what} ({list_problems(service.spares, problems)})."
    else:
        return None
    return Verdict(Health.DEGRADED, reason, remedy(service.view, service.spares) or service.why)


def _wanted_copies(service: ServiceFacts) -> int:
    """Return how many units should be active, leaving out those that an operator has barred."""
    group = service.group
    if has_single_active(group):
        return 1
    configured = service.instance.active if group.redundancy is Redundancy.N_WAY_ACTIVE else group.active
    allowed = sum(_is_allowed(service, unit) for unit in service.units)
    # Without a configured number, the service should run wherever it may.
    return min(configured or allowed, allowed)


def _is_allowed(service: ServiceFacts, unit: Unit) -> bool:
    """Return True if no operator has locked the unit, and its node has the services that it runs `with`."""
    table = service.table
    if (Entity.NODE, unit.nodeid) in table.admin or (Entity.UNIT, unit.number) in table.admin:
        return False
    return all(table.occupies(table.cluster.groups[number], unit.nodeid) for number in service.group.beside)


def _has_no_spare(service: ServiceFacts) -> Verdict | None:
    if len(service.active) != 1 or service.spares:
        return None
    reason = "It has no failover target: amf.conf gives it only one node."
    return Verdict(Health.DEGRADED, reason, configure("add another node to its 'nodes' in amf.conf"))


def _would_lose_quorum(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if the loss of an active unit's node would leave the others without quorum."""
    view = service.view
    for unit in service.active:
        if not unit.nodeid or view.survives(unit.nodeid):
            continue
        reason = f"It cannot fail over: without {unit.label}, the other nodes would have no quorum."
        if without_vote := view.votes.without_device - {unit.nodeid}:
            reason += f" The quorum device does not vote for {view.named(without_vote)}."
            return Verdict(Health.DEGRADED, reason, view.repair_vote(without_vote))
        advice = view.bring_back(view.absences) or configure("add a third vote ('Two servers' in the manual)")
        return Verdict(Health.DEGRADED, reason, advice)
    return None


def with_quorum_risk(service: ServiceFacts, verdict: Verdict) -> Verdict:
    """Add to the verdict on a degraded service that it also depends on the vote of another member."""
    view = service.view
    if verdict.state is not Health.DEGRADED or verdict.in_transition or not service.active:
        return verdict
    hosts = {unit.nodeid for unit in service.active}
    if any(map(service.table.is_in_maintenance, hosts)):
        return verdict
    others = (service.table.present | service.table.mismatched) - hosts
    needed = [nodeid for nodeid in others if not view.survives(nodeid)]
    if not needed:
        return verdict
    whom = view.named(needed) if len(needed) == 1 else f"any of {view.named(needed)}"
    risk = f"The loss or shutdown of {whom} would stop it, because quorum would be gone."
    return verdict._replace(reason=f"{verdict.reason} {risk}")


def _unfenceable(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if a takeover from an active unit's node needs fencing, which would not work."""
    view = service.view
    for unit in service.active:
        if not unit.nodeid:
            continue
        name = view.named([unit.nodeid])
        disk_release = view.disk_release_of(service.group, unit.nodeid)
        if disk_release is Release.OPERATOR:
            reason = (
                f"It does not fail over if {name} is lost, because no fence device or watchdog would take"
                f" its disk from {name}."
            )
            return Verdict(Health.DEGRADED, reason, configure(DISK_REMEDY[0].lower() + DISK_REMEDY[1:]))
        needs_fence = Release.FENCE in (view.release_of(unit.nodeid), disk_release)
        failed_tests = view.fence_tests(unit.nodeid)
        if needs_fence and failed_tests is not None and failed_tests.is_fatal:
            reason = f"It cannot fail over safely, because {name} cannot be fenced: {failed_tests.problems}."
            return Verdict(Health.DEGRADED, reason, repair_fence(name))
    return None


def impaired(service: ServiceFacts) -> Verdict | None:
    """Return a verdict for the remaining faults, such as those of a standby."""
    return (
        _may_be_split(service)
        or _faulty_unit(service)
        or _changing_roles(service)
        or _unnotified(service)
        or _faulty_server(service)
    )


def _may_be_split(service: ServiceFacts) -> Verdict | None:
    view = service.view
    if not (view.may_run_twice and has_single_active(service.group)):
        return None
    absent = service.table.nodes_of(service.group) & view.absences.keys()
    cut_off = [nodeid for nodeid in absent if not view.absences[nodeid].is_off]
    if not cut_off:
        return None
    reason = f"If {view.named(cut_off)} is only cut off, the service runs there too (split brain)."
    return Verdict(Health.DEGRADED, reason, view.way_out(min(cut_off)))


def _faulty_unit(service: ServiceFacts) -> Verdict | None:
    table = service.table
    for unit in service.present:
        if fault := table.units[unit.number].fault or start_failure(table, unit.number):
            reason = f"It has failed on {unit.label}: {fault}."
            return Verdict(Health.DEGRADED, reason, clear_unit(table, unit))
        trouble = table.troubles.get(unit.number)
        if trouble and not (is_standby(table, unit) and has_diverged(table, unit)):  # that is the cause
            advice = repair_replica(table, unit) or _advice_for_trouble(service, trouble.cause)
            return Verdict(Health.DEGRADED, f"On {unit.label}, {trouble.reason}.", advice)
    # A current fault on any node matters more than a count of past failures.
    for unit in service.present:
        if is_exhausted(table, unit.number):
            reason = f"It has reached its migration_threshold on {unit.label}, which is now its last choice."
            return Verdict(Health.DEGRADED, reason, clear_unit(table, unit))
    return None


def _changing_roles(service: ServiceFacts) -> Verdict | None:
    unconfirmed = {number for number, assignment in service.assignments.items() if not assignment.done}
    changing = [unit for unit in service.present if unit.number in unconfirmed]
    if not changing:
        return None
    reason = f"Its role on {list_units(changing)} is changing."
    return Verdict(Health.DEGRADED, reason, service.why, in_transition=True)


def _unnotified(service: ServiceFacts) -> Verdict | None:
    """Return a verdict while a replica's notification runs. After FOLLOW_TIME, its node reports a trouble."""
    for unit in service.present:
        if awaits_notification(service.table, unit) and not has_diverged(service.table, unit):
            reason = f"On {unit.label}, {NOT_NOTIFIED}."
            return Verdict(Health.DEGRADED, reason, service.why, in_transition=True)
    return None


def _faulty_server(service: ServiceFacts) -> Verdict | None:
    """Return a verdict if a position shows a fault, such as that of one replica among several."""
    table = service.table
    causes = [(unit, replica_cause(table, unit)) for unit in service.present if is_standby(table, unit)]
    causes += [(unit, primary_cause(table, unit)) for unit in service.active]
    for unit, cause in sorted(causes, key=lambda pair: pair[1].is_passing):
        if cause.text:
            reason = f"On {unit.label}, {with_staleness(table, unit, cause.text)}."
            return Verdict(Health.DEGRADED, reason, cause.advice)
    for unit in service.present:
        if follows(table, unit) and table.data_state(service.group, unit.nodeid) is DataState.STALE:
            reason = f"On {unit.label}, its replica follows the primary, but its data is still out of date."
            return Verdict(Health.DEGRADED, reason, service.why)
    return None
