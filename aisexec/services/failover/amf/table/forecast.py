"""Runs placement on a copy of the table, to predict the effect of losing nodes."""

from __future__ import annotations

from collections.abc import Set
from copy import copy
from typing import Final

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.messages import FIT
from aisexec.services.failover.amf.table.failures import start_failure
from aisexec.services.failover.amf.table.preferences import decide
from aisexec.services.failover.amf.table.records import NodeState, Plan
from aisexec.services.failover.amf.table.role_checks import leaders, takeover_doubt
from aisexec.services.failover.amf.table.scheduler import candidates
from aisexec.services.failover.amf.table.state import Table

ROUNDS_MAX: Final = 8
"""The maximum number of planning passes over all groups. Services that displace others need several."""


def plan_without(table: Table, groups: list[Group], lost: Set[int]) -> Plan:
    """Return the plan that the scheduler would reach once the `lost` and the absent nodes are released."""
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
            if units and leaders(table, group) and not leaders(trial, group):
                elected = min(units, key=lambda unit: _rank_in_election(table, unit))
                trial.fitness[elected] = trial.fitness.get(elected, FIT)._replace(not_leading="")
            before = {instance: trial.plan[instance] for instance in group.instances}
            plan = decide(trial, group, units, before).plan
            trial.plan |= {instance: plan.get(instance, {}) for instance in group.instances}
        if trial.plan == earlier:
            break
    return trial.plan


def _rank_in_election(table: Table, unit: int) -> tuple[bool, bool]:
    """Assume that an election is won by a node that could take over, as the status does."""
    problem = start_failure(table, unit) or table.fitness.get(unit, FIT).reason
    return bool(takeover_doubt(table, table.cluster.units[unit])), bool(problem)
