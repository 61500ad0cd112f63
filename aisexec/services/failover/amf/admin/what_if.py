"""Predicts a failover with the scheduler's placement, votequorum's count and the ledger's rules."""

from __future__ import annotations

from collections.abc import Iterator, Set
from copy import copy
from typing import Final

from aisexec.config.types.cluster import Group, Instance, Unit
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.health.observer import Observer
from aisexec.services.failover.amf.table.preferences import decide
from aisexec.services.failover.amf.table.records import ACTIVE, NodeState, Plan
from aisexec.services.failover.amf.table.scheduler import candidates
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.ledger.charter import Use
from aisexec_ipc.health import Release
from aisexec_ipc.layouts.amf import Entity, Row

ROUNDS_MAX: Final = 8
"""The most times that all groups are planned. It takes several if services displace others."""


def what_if(table: Table, lost: Set[int], health: Observer, takeover: Takeover) -> Iterator[Row]:
    """Yield a row for each service that would have to move or stop if the `lost` nodes failed."""
    cluster, may_act = table.cluster, health.may_act_without(lost)
    view = health.view()
    if not (view.quorate and view.participates):
        note = "unknown: this node " + ("has another amf.conf" if view.quorate else "has no quorum")
        yield from (Row(Entity.INSTANCE, one.name, one.label, "unknown", note) for one in cluster.instances)
        return
    groups = sorted(cluster.groups, key=lambda group: table.ties.order[group.number])
    then = _plan_without(table, groups, lost if may_act else table.present)
    for instance in (cluster.instances[number] for group in groups for number in group.instances):
        old, new = _actives(table, table.plan, instance), _actives(table, then, instance)
        added = [unit for unit in new if unit not in old]
        for source in (unit for unit in old if unit not in new):
            row = Row(Entity.INSTANCE, instance.name, instance.label, source.label)
            if not added:
                yield row._replace(note="nobody" if may_act else "nobody: there is no quorum")
            elif table.is_in_maintenance((target := added.pop(0)).nodeid):
                yield row._replace(note=f"nobody: {target.label} is in maintenance")
            else:
                yield _with_release(row, source, target, lost, health, takeover, table)


def _with_release(
    row: Row, source: Unit, target: Unit, lost: Set[int], health: Observer, takeover: Takeover, table: Table
) -> Row:
    """Rule START: a takeover waits for every absent node, and not only for the one that ran the service."""
    ledger = takeover.ledger
    awaited = sorted({*lost, *ledger.decision.awaited(Use.SERVICES)}, key=lambda n: (n != source.nodeid, n))
    nodeid = max(awaited, key=health.release_of, default=source.nodeid)
    release = health.release_of(nodeid)
    if release is Release.OPERATOR:
        note = f"nobody until {ledger.fences.name_of(nodeid)} is confirmed off; then {target.label}"
        return row._replace(note=note, presence=release)
    if release is Release.FENCE:
        seconds = ledger.fences.race_delay(target.nodeid, nodeid)
    else:
        units = {one: table.ties.units.get((source.group, one)) for one in lost} | {source.nodeid: source}
        stops = {one: takeover.stop_times.of_unit(unit) if unit else 0.0 for one, unit in units.items()}
        seconds = max(ledger.explain.takeover_time(one, stop) for one, stop in stops.items())
    after = round(1000 * seconds)
    return row._replace(note=target.label, nodeid=target.nodeid, presence=release, after=after)


def _actives(table: Table, plan: Plan, instance: Instance) -> list[Unit]:
    """Return the units that are planned to be active, unless a service that they start `after` is not."""
    groups = table.cluster.groups
    for needed in groups[instance.group].needs:
        if not any(ACTIVE in plan[one].values() for one in groups[needed].instances):
            return []
    return [table.cluster.units[unit] for unit, role in plan[instance.number].items() if role is ACTIVE]


def _plan_without(table: Table, groups: list[Group], lost: Set[int]) -> Plan:
    """Return the plan that the scheduler would reach once the `lost` and the absent nodes are released."""
    trial = copy(table)
    trial.present, trial.plan = table.present.difference(lost), dict(table.plan)
    trial.nodes = {one: node if one in trial.present else NodeState() for one, node in table.nodes.items()}
    trial.replica_reports = {one: has for one, has in table.replica_reports.items() if one in trial.present}
    trial.retained = None
    for _ in range(ROUNDS_MAX):
        earlier = dict(trial.plan)
        for group in groups:
            units = candidates(trial, group) if trial.present else []
            plan = decide(trial, group, units, {one: trial.plan[one] for one in group.instances}).plan
            trial.plan |= {one: plan.get(one, {}) for one in group.instances}
        if trial.plan == earlier:
            break
    return trial.plan
