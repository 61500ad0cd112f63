"""The environment variables that describe a service's copies and replicas to its OCF agents.

The variables are those of Pacemaker's clones and promotable clones. Agents rely on them for safety: the
Filesystem agent, for example, refuses to mount a local file system in a clone.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from aisexec.config.types.cluster import META, NODE_LIST, OCF_ROOT, Component, Group, Unit
from aisexec.services.base.programs import NODE_CHECK_PREFIX, Command
from aisexec.services.failover.amf.messages import AGENT_OPERATIONS
from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.table.promotions import is_demoted
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import HaState
from aisexec_ipc.structure import NamedTuple

LEGACY_ROLES: Final = {"promoted": "master", "unpromoted": "slave"}
"""Maps role names to Pacemaker's legacy names. Many agents understand only the legacy names."""

KILL_PREFIX: Final = f"{NODE_CHECK_PREFIX}kill of "
"""The guard runs `kill_command` under this prefix and the replica's name, beside the agent's actions."""

KILL_MARIADB: Final = '. "$OCF_ROOT/lib/heartbeat/mysql-common.sh"; kill -KILL "$(cat "$OCF_RESKEY_pid")"'
"""The agent's library supplies the default of the parameter `pid`, which distributions patch."""

KILL_REDIS: Final = (
    'kill -KILL "$(cat "${OCF_RESKEY_rundir:-/var/run/$0}/${OCF_RESKEY_pidfile_name:-$0-server.pid}")"'
)
"""The defaults follow the agent's name."""

Lists = dict[str, list[str]]
"""The node names for each notify variable, such as `promoted` or `stop`."""


class Notification(NamedTuple):
    """What a notify action tells an agent: that a node's copy is about to do something, or has done it."""

    node: str
    operation: str
    is_after: bool
    is_lost: bool = False
    """True if the node was a primary, and its release stands for its demotion and its stop."""

    @property
    def name(self) -> str:
        """The name that agents use, such as `post-demote`."""
        return f"{'post' if self.is_after else 'pre'}-{self.operation}"


def is_clone(group: Group, component: Component) -> bool:
    """Return True if the component is meant to run on several nodes at once."""
    return component.standby or group.active != 1


def clone_variables(group: Group, unit: Unit, component: Component) -> dict[str, str]:
    """Return the clone variables, which stay the same in every role. They are empty outside a clone.

    The guard also uses these variables when it has to stop a resource itself.
    """
    if not is_clone(group, component):
        return {}
    nodes = len(group.units)
    active = min(group.active or nodes, nodes)
    variables = {
        "clone": str(group.units.index(unit.number)),
        "clone_max": str(min(active + group.standby, nodes) if component.standby else active),
        "clone_node_max": "1",
        "globally_unique": "false",
        "notify": "true" if component.wants_notifications else "false",
    }
    if component.promotes:
        variables |= {"promotable": "true", "promoted_max": str(active), "master_max": str(active)}
        variables |= {"promoted_node_max": "1", "master_node_max": "1"}
    return {f"{META}{name}": value for name, value in variables.items()}


def default_node_list(table: Table, unit: Unit, component: Component) -> dict[str, str]:
    """Return the variable that gives an agent the service's nodes, unless amf.conf sets its `node_list`.

    The list is not part of the component's definition, so a new node restarts nothing.
    """
    if not component.takes_node_list:
        return {}
    units = table.cluster.groups[unit.group].units
    return {NODE_LIST: " ".join(table.cluster.units[number].node for number in units)}


def action_variables(table: Table, unit: Unit, component: Component, action: str) -> dict[str, str]:
    """Return the notify variables for an action other than notify, such as start or promote.

    The result is empty if the agent gets no notifications.
    """
    if not (component.wants_notifications and is_clone(table.cluster.groups[unit.group], component)):
        return {}
    return _variables(component, _lists(table, unit, component, action, unit.node))


def notification_variables(
    table: Table, unit: Unit, component: Component, notification: Notification, *, has_failed: bool
) -> dict[str, str]:
    """Return the variables for the notify action of `unit`. `has_failed` is True if its resource has failed.

    Pacemaker announces all operations of a transition together, and agents recognise a recovery or a
    switchover by that combination. AMF sends one notification for each operation, so this function adds the
    other operations that Pacemaker would have listed.
    """
    actor = notification.node
    lists = _lists(table, unit, component, notification.operation, actor)
    if component.promotes:
        lists |= _replica_lists(table, unit, notification, lists, has_failed=has_failed)
    kind = "post" if notification.is_after else "pre"
    names = {f"{META}notify_type": kind, f"{META}notify_operation": notification.operation}
    return {**_variables(component, lists), **names}


def _replica_lists(
    table: Table, unit: Unit, notification: Notification, lists: Lists, *, has_failed: bool
) -> Lists:
    """Return the lists that a notification changes for a promotable agent."""
    actor = notification.node
    units = (table.cluster.units[number] for number in table.cluster.groups[unit.group].units)
    # DRBD outdates a replica that cannot reach a node in this list, unless that node is listed as stopping.
    demoted = {other.node for other in units if is_demoted(table, other)}
    promoted = [node for node in lists["promoted"] if node not in demoted]
    if notification.is_lost:
        standbys = [node for node in _including(lists["unpromoted"], unit.node) if node != actor]
        roles = {"promoted": _including(promoted, actor), "unpromoted": standbys}
        return {"demote": [actor], "stop": [actor], **roles}
    # The PostgreSQL agent PAF cannot demote or stop a crashed server until it has repaired it. It does so
    # only if the notification looks like a recovery: demote and promote, or stop and start, on one node.
    is_own_failure = has_failed and actor == unit.node
    if is_own_failure and notification.name == "pre-demote":
        return {"promote": [actor], "promoted": _including(promoted, actor)}
    if is_own_failure and notification.name == "pre-stop":
        return {"start": [actor], "promoted": promoted, "unpromoted": _including(lists["unpromoted"], actor)}
    if notification.name != "pre-promote":
        return {"promoted": promoted}
    if actor in lists["promoted"]:
        return {}  # the primary restarts in place
    # If the old primary is listed as being demoted, and the new one as a replica, PAF checks that the new
    # primary has received all data.
    old_primaries = nodes_with_role(table, unit, HaState.QUIESCED)
    return {
        "demote": old_primaries,
        "promoted": [*promoted, *old_primaries],
        "unpromoted": _including(lists["unpromoted"], actor),
        "active": _including(lists["active"], actor),
    }


def nodes_with_role(table: Table, unit: Unit, role: HaState, *, confirmed: bool = True) -> list[str]:
    """Return the nodes whose unit in the same group as `unit` has `role`.

    With `confirmed` False, also include units that were assigned `role` but have not yet confirmed it.
    """
    cluster = table.cluster
    nodes = []
    for number, assignment in table.assignments_of(cluster.groups[unit.group]):
        if assignment.role is role and (assignment.done or not confirmed):
            nodes.append(cluster.units[number].node)
    return nodes


def _lists(table: Table, unit: Unit, component: Component, operation: str, actor: str) -> Lists:
    """List the nodes by the role of their copy, with `actor` as the node that performs `operation`."""
    cluster = table.cluster
    lists: Lists = {
        "active": nodes_with_role(table, unit, HaState.ACTIVE),
        "available": [cluster.units[number].node for number in cluster.groups[unit.group].units],
        "all": [node.name for node in cluster.nodes],
        **{one: [actor] if one == operation else [] for one in AGENT_OPERATIONS},
    }
    if component.promotes:
        lists |= {"promoted": lists["active"], "unpromoted": nodes_with_role(table, unit, HaState.STANDBY)}
        lists["active"] = [*lists["promoted"], *lists["unpromoted"]]
    return lists


def _including(nodes: Sequence[str], node: str) -> list[str]:
    return list(dict.fromkeys((*nodes, node)))


def _variables(component: Component, lists: Mapping[str, Sequence[str]]) -> dict[str, str]:
    legacy = {old: lists[new] for new, old in LEGACY_ROLES.items() if new in lists}
    resource = resource_name(component.name)
    variables = {}
    for what, nodes in {**lists, **legacy}.items():
        variables[f"{META}notify_{what}_uname"] = " ".join(nodes) or " "
        variables[f"{META}notify_{what}_resource"] = " ".join([resource] * len(nodes)) or " "
    return variables


def kill_command(component: Component, script: str) -> Command:
    """Return the command that kills a replica's server, for which its agent has no action."""
    argv = "/bin/sh", "-c", script, component.instantiate[0].rpartition("/")[2]
    return Command(argv, {"OCF_ROOT": OCF_ROOT, **dict(component.env)}, keeps=False, leased=False)
