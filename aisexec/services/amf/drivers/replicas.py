"""The environment variables that describe a service's replicas to its OCF agent.

The variables are those of Pacemaker's promotable clones.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from aisexec.services.amf.messages import AGENT_OPERATIONS
from aisexec.services.amf.model import Unit
from aisexec.services.amf.names import resource_name
from aisexec.services.amf.table.state import Table
from aisexec_ipc.layouts.amf import HaState

META: Final = "OCF_RESKEY_CRM_meta_"

CLONE: Final[Mapping[str, str]] = {
    "promotable": "true", "promoted_node_max": "1", "master_node_max": "1", "clone_node_max": "1",
    "globally_unique": "false", "notify": "true",
}  # fmt: skip

LEGACY_ROLES: Final = {"promoted": "master", "unpromoted": "slave"}
"""Maps role names to Pacemaker's legacy names. Many agents understand only the legacy names."""



def clone_variables(table: Table, unit: Unit) -> dict[str, str]:
    """Return the clone variables that stay the same in every role.

    The guard also uses these variables when it has to stop a replica itself.
    """
    if unit.replica is None:
        return {}
    group = table.cluster.groups[unit.group]
    nodes = len(group.units)
    most = str(min(group.active or nodes, nodes))
    variables = {**CLONE, "clone_max": str(nodes), "promoted_max": most, "master_max": most}
    return {f"{META}{name}": value for name, value in variables.items()}


def notify_variables(
    table: Table, unit: Unit, operation: str = "", actor: Unit | None = None
) -> dict[str, str]:
    """Return the notify variables, which list the replicas by role.

    If `actor` is given, the variables also name it as the replica that performs `operation`.
    """
    group = table.cluster.groups[unit.group]
    units = [table.cluster.units[number] for number in group.units]
    if unit.replica is None:
        return {}
    lists: dict[str, Sequence[str]] = {
        "promoted": nodes_with_role(table, unit, HaState.ACTIVE),
        "unpromoted": nodes_with_role(table, unit, HaState.STANDBY),
        "available": [one.node for one in units],
        "all": [node.name for node in table.cluster.nodes],
        **{one: [actor.node] if one == operation and actor is not None else [] for one in AGENT_OPERATIONS},
    }
    lists["active"] = [*lists["promoted"], *lists["unpromoted"]]
    lists |= {old: lists[new] for new, old in LEGACY_ROLES.items()}
    resource = resource_name(unit.replica.name)
    variables: dict[str, str] = {}
    for what, nodes in lists.items():
        variables[f"notify_{what}_uname"] = " ".join(nodes) or " "
        variables[f"notify_{what}_resource"] = " ".join([resource] * len(nodes)) or " "
    return {f"{META}{name}": value for name, value in variables.items()}


def nodes_with_role(table: Table, unit: Unit, role: HaState, *, confirmed: bool = True) -> list[str]:
    """Return the nodes whose unit in the same group as `unit` has `role`.

    Roles that have not been confirmed yet are included only if `confirmed` is False.
    """
    cluster = table.cluster
    instances = cluster.groups[unit.group].instances
    found = ((number, one) for instance in instances for number, one in table.assignments[instance].items())
    return [
        cluster.units[number].node
        for number, one in found
        if one.role is role and (one.done or not confirmed)
    ]
