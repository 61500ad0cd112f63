"""Determines which units could take a service over, by the same obstacles that the scheduler uses."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from aisexec.config.types.cluster import Group, Unit
from aisexec.services.failover.amf.health.following import failed_start_advice
from aisexec.services.failover.amf.health.nodes import SAME_DEFINITIONS, clear_node, end_maintenance
from aisexec.services.failover.amf.health.replicas import repair_replica, replica_problem
from aisexec.services.failover.amf.health.view import View
from aisexec.services.failover.amf.messages import FIT, Shortfall
from aisexec.services.failover.amf.table.failures import start_failure
from aisexec.services.failover.amf.table.role_checks import takeover_doubt
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Entity
from aisexec_ipc.status.advice import (
    NAMED_MAX,
    NO_ADVICE,
    Act,
    Advice,
    Condition,
    Fact,
    act,
    aisctl,
    configure,
)

NO_VOTE: Final = "the node has no quorum, because the quorum device does not vote for it"
NOT_ADMITTED: Final = "the cluster has not yet agreed to add the node"

_REPAIRS: Final[Mapping[Shortfall, tuple[Act, str]]] = {
    Shortfall.CHECK: (Act.REMOVE_CAUSE, "fix what the node check reports"),
    Shortfall.REQUIRED_CHECK: (Act.REMOVE_CAUSE, "fix what the node check reports"),
    Shortfall.LINK: (Act.REPAIR_LINK, ""),
    Shortfall.NOT_INSTALLED: (Act.REMOVE_CAUSE, "install or unmask the systemd unit"),
}


def reachable(table: Table, group: Group, edges: Callable[[Group], Iterable[int]]) -> Iterator[Group]:
    """Yield the groups that can be reached from `group` by following `edges` one or more times."""
    seen = {group.number}
    waiting = [group]
    while waiting:
        for number in edges(waiting.pop()):
            if number not in seen:
                seen.add(number)
                waiting.append(table.cluster.groups[number])
                yield waiting[-1]


def end_service_maintenance(group: Group) -> Advice:
    """Return the advice for a service that is in maintenance by itself."""
    given = Condition(Fact.WORK_DONE)
    return Advice.of(aisctl("maintenance", "off", "--service", group.label, given=given))


def takeover_problem(view: View, unit: Unit) -> str:
    """Return why a unit could not take over, or "" if it could.

    The services that the unit runs `with` must be able to run on its node, too.
    """
    table = view.table
    if problem := _own_problem(table, unit):
        return problem
    if unit.nodeid in view.votes.without_quorum:
        return NO_VOTE
    if unit.nodeid in view.unadmitted:
        return NOT_ADMITTED
    for leader in reachable(table, table.cluster.groups[unit.group], lambda follower: follower.beside):
        own = table.ties.units.get((leader.number, unit.nodeid))
        if own is None or (not table.occupies(leader, unit.nodeid) and _own_problem(table, own)):
            return f"{leader.label} cannot run there"
    return ""


def _own_problem(table: Table, unit: Unit) -> str:
    if problem := next(table.own_obstacles(unit), "") or next(table.separations(unit), ""):
        return problem
    if table.is_in_maintenance(unit.nodeid):
        return "the node is in maintenance"
    return expected_failure(table, unit) or ("" if unit.replica is None else replica_problem(table, unit))


def expected_failure(table: Table, unit: Unit) -> str:
    """Return why a takeover by a unit should fail although the scheduler may try it, or ""."""
    if problem := table.fitness.get(unit.number, FIT).reason or start_failure(table, unit.number):
        return problem
    trouble = table.troubles.get(unit.number)
    # Replicas and SA-aware units run even as standbys, so any trouble is an obstacle to their takeover. Other
    # units run nothing as standbys. Their trouble is an obstacle only if `has_failed` or `is_unknown` is set;
    # otherwise it is a past restart loop, which does not prevent a start.
    if trouble and (trouble.has_failed or trouble.is_unknown or unit.replica or unit.is_sa_aware):
        return trouble.reason
    return takeover_doubt(table, unit)


def repair_shortfall(shortfall: Shortfall, *names: str) -> Advice:
    """Return the advice for nodes that are unfit for a service."""
    kind, subject = _REPAIRS.get(shortfall, (Act.REMOVE_CAUSE, ""))
    return Advice.of(act(kind, *names, subject=subject))


def clear_unit(table: Table, unit: Unit) -> Advice:
    """Return the advice for a service that has failed on a node."""
    target = f"{table.cluster.groups[unit.group].label}/{unit.label}"
    cause = act(Act.REMOVE_CAUSE, unit.label, subject=failed_start_advice(table, unit))
    return Advice.of(cause, aisctl("service", "clear", target))


def remedy(view: View, units: Iterable[Unit]) -> Advice:
    """Return the simplest ways to make one of these units usable. The advice is empty if none is known."""
    units = list(units)
    advice = NO_ADVICE
    ranked = (_remedy(view, unit) for unit in units if unit.nodeid not in view.absences)
    for _, steps in sorted((entry for entry in ranked if entry[1]), key=lambda entry: entry[0])[:NAMED_MAX]:
        advice |= steps
    return advice | view.bring_back({unit.nodeid for unit in units})


def restore_last_primary(view: View, group: Group) -> Advice:
    """Return the advice to undo an edit that has taken the last primary's node out of the service."""
    table = view.table
    last = table.replica_record(group).primary
    is_removed = last not in view.names or (last in view.absences and view.absences[last].is_removed)
    if is_removed or last in table.nodes_of(group):
        return NO_ADVICE
    return configure(f"put {view.names[last]} back into the `nodes` of {group.label}, and apply amf.conf")


def _remedy(view: View, unit: Unit) -> tuple[int, Advice]:
    """Return a rank, which grows with the effort, and the advice that makes a member's unit usable."""
    table = view.table
    nodeid = unit.nodeid
    if nodeid in table.mismatched:
        return 2, SAME_DEFINITIONS
    if nodeid in view.votes.without_quorum:
        return 1, view.repair_vote([nodeid])
    if nodeid in view.unadmitted:
        return 2, view.unadmitted[nodeid]
    if (Entity.NODE, nodeid) in table.admin:
        # The operator may be loading a dump there, and the end of the standby would stop that server.
        has_relay_log = unit.replica is not None and unit.replica.known_agent.has_relay_log
        given = Condition(Fact.WORK_DONE) if has_relay_log else None
        return 0, Advice.of(aisctl("node", "unstandby", unit.node, given=given))
    if (Entity.UNIT, unit.number) in table.admin:
        return 0, Advice.of(
            aisctl("service", "start", f"{table.cluster.groups[unit.group].label}/{unit.label}")
        )
    if nodeid and table.is_in_maintenance(nodeid):
        return 1, end_maintenance(view, nodeid)
    if nodeid in table.nodes and table.nodes[nodeid].fault:
        return 2, clear_node(unit.node, is_stuck=table.is_stuck(nodeid))
    if table.units[unit.number].fault:
        return 2, clear_unit(table, unit)
    if (trouble := table.troubles.get(unit.number)) and trouble.has_failed:
        return 2, Advice.of(act(Act.REMOVE_CAUSE, unit.label))
    fitness = table.fitness.get(unit.number, FIT)
    if fitness.reason:
        return 2, repair_shortfall(fitness.shortfall, unit.label)
    if start_failure(table, unit.number):
        return 2, clear_unit(table, unit)
    if takeover_doubt(table, unit):
        return 2, repair_replica(table, unit) or repair_shortfall(Shortfall.CHECK, unit.label)
    return 2, repair_replica(table, unit)
