"""Runs placement on a copy of the table, to predict the effect of losing nodes."""

from __future__ import annotations

from collections.abc import Set
from copy import copy
from typing import Final

from aisexec.config.types.cluster import Group
from aisexec.services.failover.amf.table.preferences import decide
from aisexec.services.failover.amf.table.records import NodeState, Plan
from aisexec.services.failover.amf.table.scheduler import candidates
from aisexec.services.failover.amf.table.state import Table

ROUNDS_MAX: Final = 8
"""The maximum number of planning passes over all groups. Services that displace others need several."""


def plan_without(table: Table, groups: list[Group], lost: Set[int]) -> Plan:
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
