"""Runs placement on a copy of the table, to predict the effect of losing nodes."""

from __future__ import annotations

from collections.abc import Set
from copy import copy
from typing import Final

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.messages import FIT
from aisexec.services.failover.amf.positions import MARIADB, REDIS, Order
from aisexec.services.failover.amf.positions.mariadb import has_other_writer
from aisexec.services.failover.amf.table.failures import start_failure
from aisexec.services.failover.amf.table.positions import is_redis, primary_of, reported, uses_positions
from aisexec.services.failover.amf.table.preferences import decide
from aisexec.services.failover.amf.table.records import NodeState, Plan
from aisexec.services.failover.amf.table.role_checks import leaders, takeover_doubt
from aisexec.services.failover.amf.table.scheduler import candidates
from aisexec.services.failover.amf.table.state import Table

ROUNDS_MAX: Final = 8
"""The maximum number of planning passes over all groups. Services that displace others need several."""

LAG_MIN: Final = 5
"""The seconds by which the lags of two replicas must differ, so that the age of a report is not the cause."""


def plan_without(table: Table, groups: list[Group], lost: Set[int], *, is_crash: bool = False) -> Plan:
    """Return the plan that the scheduler would reach once the `lost` and the absent nodes are released.

    With `is_crash`, no replica can catch up with a lost primary.
    """
    trial = copy(table)
    trial.present = table.present.difference(lost)
    trial.plan = dict(table.plan)
    trial.nodes = {
        nodeid: node if nodeid in trial.present else NodeState() for nodeid, node in table.nodes.items()
    }
    trial.replica_reports = {
        nodeid: has for nodeid, has in table.replica_reports.items() if nodeid in trial.present
    }
    trial.retained = None
    trial.fitness = dict(table.fitness)
    for _ in range(ROUNDS_MAX):
        earlier = dict(trial.plan)
        for group in groups:
            units = candidates(trial, group) if trial.present else []
            if is_crash:
                units = _without_outdone(table, group, lost, units)
            if units and leaders(table, group) and not leaders(trial, group):
                elected = min(units, key=lambda unit: _rank_in_election(table, unit))
                trial.fitness[elected] = trial.fitness.get(elected, FIT)._replace(not_leading="")
            before = {instance: trial.plan[instance] for instance in group.instances}
            plan = decide(trial, group, units, before).plan
            trial.plan |= {instance: plan.get(instance, {}) for instance in group.instances}
        if trial.plan == earlier:
            break
    return trial.plan


def _without_outdone(table: Table, group: Group, lost: Set[int], units: list[int]) -> list[int]:
    """Drop the replicas that would lose to another one if their primary were lost now.

    Reports differ in age, so a higher position counts only with a reason why the other one stays lower.
    """
    primary = primary_of(table, group) if uses_positions(table, group) else None
    if primary is None or primary.nodeid not in lost or (source := reported(table, primary)) is None:
        return units
    database = REDIS if is_redis(primary) else MARIADB
    scores = table.scores(group) or {}
    scored = (table.cluster.units[number] for number in units if scores.get(number, -1) >= 0)
    states = {unit.number: state for unit in scored if (state := reported(table, unit))}

    def is_outdone(number: int, other: int) -> bool:
        own, theirs = states[number], states[other]
        lags = not own.is_following or table.positions[number].lag >= table.positions[other].lag + LAG_MIN
        has_written = database is MARIADB and has_other_writer(theirs.received, source.received)
        return (lags or has_written) and database.compare(own.received, theirs.received) is Order.BEHIND

    return [one for one in units if one not in states or not any(is_outdone(one, other) for other in states)]


def _rank_in_election(table: Table, unit: int) -> tuple[bool, bool]:
    """Assume that an election is won by a node that could take over, as the status does."""
    problem = start_failure(table, unit) or table.fitness.get(unit, FIT).reason
    return bool(takeover_doubt(table, table.cluster.units[unit])), bool(problem)
