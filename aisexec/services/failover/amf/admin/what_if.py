"""Predicts a failover with the scheduler's placement, votequorum's count and the ledger's rules."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Set
from typing import Final

from aisexec.config.types.cluster import Group, Instance, Unit
from aisexec.config.types.failover_time import failover_times
from aisexec.config.types.stop_time import with_awaited
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.health.findings import start_doubt
from aisexec.services.failover.amf.health.following import failover_wait
from aisexec.services.failover.amf.health.observer import Observer
from aisexec.services.failover.amf.health.replicas import UNSCORED
from aisexec.services.failover.amf.health.role_checks import NO_ROOM_TO_ELECT
from aisexec.services.failover.amf.health.targets import expected_failure, reachable, takeover_problem
from aisexec.services.failover.amf.health.view import View
from aisexec.services.failover.amf.table.forecast import plan_without
from aisexec.services.failover.amf.table.records import ACTIVE, Plan
from aisexec.services.failover.amf.table.role_checks import with_needed
from aisexec.services.failover.amf.table.state import Table, has_single_active
from aisexec.services.ledger.charter import Use
from aisexec_ipc.layouts.amf import Entity, HaState, Row
from aisexec_ipc.status.health import Release
from aisexec_ipc.structure import NamedTuple

STOPS_FIRST: Final = "a shutdown first stops it in order, even if the daemon is started again at once"


class Move(NamedTuple):
    """A service that would leave the unit `source`. `target` is None if no other unit would get it."""

    row: Row
    source: Unit
    target: Unit | None


def what_if(table: Table, lost: Set[int], health: Observer, takeover: Takeover) -> Iterator[Row]:
    """Yield a row for each service that would have to move or stop if the `lost` nodes failed."""
    cluster = table.cluster
    may_act = health.may_act_without(lost)
    view = health.view()
    if not (view.quorate and view.participates):
        note = "unknown: this node " + ("has another amf.conf" if view.quorate else "has no quorum")
        for instance in cluster.instances:
            yield Row(Entity.INSTANCE, instance.name, instance.label, "unknown", note)
        return
    groups = sorted(cluster.groups, key=lambda group: table.ties.order[group.number])
    then = plan_without(table, groups, lost if may_act else table.present, is_crash=True)
    moves = list(_moves(table, groups, then))
    if not may_act:
        note = "nobody: " + ("the cluster has only one node" if view.is_single_node else "there is no quorum")
        # The term that follows the return of quorum needs new proof about the nodes that are absent now.
        later = {
            nodeid: _in_effect(view, nodeid, absence.later_release)
            for nodeid, absence in view.absences.items()
        }
        if manual := view.named(nodeid for nodeid in later if later[nodeid] is Release.OPERATOR):
            note += f"; afterwards nobody until {manual} returns or is confirmed off"
        # If the nodes shut down instead of failing, the services stop as planned before quorum is lost.
        is_planned = health.would_stop_services(lost)
        for row, source, _ in moves:
            stops = is_planned and not table.is_in_maintenance(source.nodeid)
            yield row._replace(note=f"{note}; {STOPS_FIRST}" if stops else note)
        return
    # By the ledger's rule START, a takeover waits until every absent node is released, including the nodes
    # that did not run the service.
    awaited = sorted({*lost, *takeover.ledger.decision.awaited(Use.SERVICES)})
    releases = {nodeid: health.release_of(nodeid) for nodeid in awaited}
    seconds = _seconds(table, takeover, moves, lost, awaited)
    doubted = [move.target for move in moves if move.target and _why_doubted(table, move.target)]
    for row, source, target in moves:
        # The slowest wait decides. Among equal ones, the note names a node that has the service or its disk.
        waits = [(release, nodeid == source.nodeid, nodeid) for nodeid, release in releases.items()]
        for nodeid, release in _disk_waits(table, health, takeover, source, lost):
            waits.append((release, True, nodeid))
        ranked = []
        for release, is_own, nodeid in waits:
            ranked.append((_in_effect(view, nodeid, release), is_own, nodeid, release))
        release, _, nodeid, by_design = max(ranked, default=(Release.TIME, True, source.nodeid, Release.TIME))
        needed = with_needed(table, cluster.groups[source.group])
        elected = {group.number for group in needed if group.leader_check}
        needs_election = bool(elected) and any(move.source.group in elected for move in moves)
        numbers = {group.number for group in needed}
        successors = [move.target for move in moves if move.target and move.target.group in numbers]
        waits_for_data = (failover_wait(table, successor, lost) for successor in successors)
        awaited_disks = (health.awaited_disks(cluster.groups[one.group], lost) for one in successors)
        if target is None:
            yield row._replace(note=_without_target(view, cluster.groups[source.group], lost, then))
        elif table.is_in_maintenance(target.nodeid):
            yield row._replace(note=f"nobody: {target.label} is in maintenance")
        elif target.nodeid in view.unadmitted:
            yield row._replace(note=f"nobody: {target.label} has not yet been added")
        elif needs_election and view.is_leader_key_blocked:
            # A program such as Patroni elects its leader in the key-value store, whose reserve is used up.
            yield row._replace(note=f"nobody: {NO_ROOM_TO_ELECT}")
        elif doubt := _doubt(table, target, doubted):
            yield row._replace(note=doubt)
        elif wait := next(filter(None, waits_for_data), ""):
            # MariaDB's failover waits, for example for a current replica that has restarted.
            yield row._replace(note=f"nobody: {wait}")
        elif disks := next(filter(None, awaited_disks), None):
            # With one of three state disks full and the primary lost, too few disks can store the promotion.
            yield row._replace(note=f"nobody: the state directory on {view.named(disks)} is not writable")
        elif release is Release.OPERATOR:
            note = f"nobody until {takeover.ledger.fences.name_of(nodeid)} is confirmed off"
            if by_design is Release.FENCE:
                note += ", because it cannot be fenced"
            yield row._replace(note=f"{note}; then {target.label}", presence=release)
        else:
            if needs_election:
                row = row._replace(role=HaState.STANDBY)  # tells the tools to add "+ election" to the time
            after = round(1000 * seconds[source.group])
            yield row._replace(note=target.label, nodeid=target.nodeid, presence=release, after=after)


def _why_doubted(table: Table, target: Unit) -> str:
    return expected_failure(table, target) or start_doubt(table, target)


def _doubt(table: Table, own: Unit, doubted: list[Unit]) -> str:
    """Return the note for a move to `own`, if it depends on a move to one of the `doubted` units."""
    needed = {group.number for group in with_needed(table, table.cluster.groups[own.group])}
    for target in doubted:
        group = table.cluster.groups[target.group]
        if group.number in needed and (target.nodeid == own.nodeid or has_single_active(group)):
            doubt = _why_doubted(table, target)
            attempt = "" if group.leader_check else "; the cluster would still try"
            return f"nobody: {target.label} cannot take {group.label} over ({doubt}){attempt}"
    return ""


def _without_target(view: View, own: Group, lost: Set[int], then: Plan) -> str:
    """Return the note for a service that the plan `then` lacks. An agent may yet score a replica."""
    table = view.table
    for group in (own, *reachable(table, own, lambda other: other.beside + other.needs)):
        if any(ACTIVE in then[instance].values() for instance in group.instances):
            continue
        for unit in (table.cluster.units[number] for number in group.units):
            if unit.nodeid in lost:
                continue
            if takeover_problem(view, unit) == UNSCORED:
                return f"unknown: the agent has not scored the replica of {group.label} on {unit.label}"
    for unit in (table.cluster.units[number] for number in own.units):
        if unit.nodeid not in lost and unit.nodeid in table.maintenance:
            return f"nobody: {unit.label} is in maintenance"
    return "nobody"


def _in_effect(view: View, nodeid: int, release: Release) -> Release:
    """Return what a takeover really waits for, given that a node's fence may be known not to work."""
    return Release.OPERATOR if release is Release.FENCE and view.is_unfenceable(nodeid) else release


def _disk_waits(
    table: Table, health: Observer, takeover: Takeover, source: Unit, lost: Set[int]
) -> Iterator[tuple[int, Release]]:
    """Yield the nodes that may keep a disk of the service, or of one that it starts `after`."""
    own = table.cluster.groups[source.group]
    for group in (own, *reachable(table, own, lambda dependent: dependent.needs)):
        nodes = set(takeover.disks.suspects(group))
        holders: set[int] = set()
        for instance in group.instances:
            holders.update(table.cluster.units[unit].nodeid for unit in table.actives(instance))
        if holders <= lost:  # otherwise a survivor holds the disk, which shows that no lost node has it
            nodes |= table.nodes_of(group) & lost
        for nodeid in nodes:
            yield nodeid, health.disk_release_of(group, nodeid)


def _moves(table: Table, groups: list[Group], then: Plan) -> Iterator[Move]:
    """Yield each active assignment that the plan `then` lacks, with the unit that gets it instead."""
    for instance in (table.cluster.instances[number] for group in groups for number in group.instances):
        old = _actives(table, table.plan, instance)
        new = _actives(table, then, instance)
        added = (unit for unit in new if unit not in old)
        for source in (unit for unit in old if unit not in new):
            row = Row(Entity.INSTANCE, instance.name, instance.label, source.label)
            yield Move(row, source, next(added, None))


def _seconds(
    table: Table, takeover: Takeover, moves: list[Move], lost: Set[int], awaited: list[int]
) -> dict[int, float]:
    """Return, for each group that moves, the longest time from the failure to the group's start."""
    stop_times = takeover.stop_times
    explain = takeover.ledger.explain
    digests = {nodeid: stop_times.digest(nodeid) for nodeid in awaited}
    own: dict[int, float] = {}
    for _, source, target in moves:
        if target is None:
            continue
        for nodeid in awaited:
            unit = source if nodeid == source.nodeid else table.ties.units.get((source.group, nodeid))
            stop_time = 0.0 if unit is None else stop_times.of_unit(unit)
            loss = explain.loss_of(nodeid, lost, target.nodeid, stop_time, digests[nodeid])
            own[source.group] = max(own.get(source.group, 0.0), failover_times(loss).at_most)
    return defaultdict(float, with_awaited(table.cluster, own))


def _actives(table: Table, plan: Plan, instance: Instance) -> list[Unit]:
    """Return the units that are planned to be active for an instance.

    The list is empty if the instance starts `after` a service that has no active unit in the plan.
    """
    groups = table.cluster.groups
    for needed in groups[instance.group].needs:
        if not any(ACTIVE in plan[number].values() for number in groups[needed].instances):
            return []
    return [table.cluster.units[unit] for unit, role in plan[instance.number].items() if role is ACTIVE]
