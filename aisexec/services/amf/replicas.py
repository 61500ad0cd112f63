"""Replicas of a service, one on each of some nodes: what an agent is told of them.

The agent is promoted where its unit is active.  Variables are those of Pacemaker's promotable clones.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from aisexec.services.amf.agents import resource_name
from aisexec.services.amf.model import Unit
from aisexec.services.amf.table import Table
from aisexec_ipc.layouts.amf import HaState

META: Final = "OCF_RESKEY_CRM_meta_"

CLONE: Final[Mapping[str, str]] = {
    "promotable": "true", "promoted_node_max": "1", "master_node_max": "1", "clone_node_max": "1",
    "globally_unique": "false", "notify": "true",
}  # fmt: skip

OLD_WORDS: Final = {"promoted": "master", "unpromoted": "slave"}
"""Many agents know only these."""

OPERATIONS: Final = ("start", "stop", "promote", "demote")
"""Of which the others are told, if the agent wants that."""


def of_clone(table: Table, unit: Unit) -> dict[str, str]:
    """Variables that do not change with the roles: also the guard has them, when it ends everything."""
    if unit.replica is None:
        return {}
    group = table.cluster.groups[unit.group]
    nodes = len(group.units)
    most = str(min(group.active or nodes, nodes))
    told = {**CLONE, "clone_max": str(nodes), "promoted_max": most, "master_max": most}
    return {f"{META}{name}": value for name, value in told.items()}


def surroundings(table: Table, unit: Unit, operation: str = "", actor: Unit | None = None) -> dict[str, str]:
    """Variables for an action of a unit's agent.  operation: what the actor is about to do, or has done."""
    group = table.cluster.groups[unit.group]
    units = [table.cluster.units[number] for number in group.units]
    if unit.replica is None:
        return {}
    lists: dict[str, Sequence[str]] = {
        "promoted": names(table, unit, HaState.ACTIVE),
        "unpromoted": names(table, unit, HaState.STANDBY),
        "available": [one.node for one in units],
        "all": [node.name for node in table.cluster.nodes],
        **{one: [actor.node] if one == operation and actor is not None else [] for one in OPERATIONS},
    }
    lists["active"] = [*lists["promoted"], *lists["unpromoted"]]
    lists |= {old: lists[new] for new, old in OLD_WORDS.items()}
    resource = resource_name(unit.replica.name)
    told: dict[str, str] = {}
    for what, nodes in lists.items():
        told[f"notify_{what}_uname"] = " ".join(nodes) or " "
        told[f"notify_{what}_resource"] = " ".join([resource] * len(nodes)) or " "
    return {f"{META}{name}": value for name, value in told.items()}


def names(table: Table, unit: Unit, role: HaState, *, confirmed: bool = True) -> list[str]:
    """Nodes on which a unit of the same group has this role; confirmed: those where that is carried out."""
    cluster = table.cluster
    instances = cluster.groups[unit.group].instances
    found = ((number, one) for instance in instances for number, one in table.given[instance].items())
    return [
        cluster.units[number].node
        for number, one in found
        if one.role is role and (one.done or not confirmed)
    ]
