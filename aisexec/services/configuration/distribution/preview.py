"""Predicts what a new configuration does to the services, to quorum and to the nodes that are absent."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from aisexec.config.types.cluster import Cluster, Component, Group
from aisexec.config.types.options import ExecutiveOptions, Reconfiguration
from aisexec.icmap import Value
from aisexec.services.configuration.distribution.messages import Action, ServiceChange
from aisexec_ipc.votes import TieBreaker, is_two_node, votes_needed


def service_changes(old: Cluster, new: Cluster) -> list[ServiceChange]:
    """Return what happens to each service that differs, or that depends on one that restarts."""
    before = {group.name: group for group in old.groups if group.enabled}
    after = {group.name: group for group in new.groups if group.enabled}
    defined = {group.name for group in new.groups}
    found: dict[str, ServiceChange] = {}
    for name, group in (before | after).items():
        if name not in after:
            effect = Action.STOP, "it is disabled" if name in defined else "it is removed"
        elif name not in before:
            effect = Action.START, "it may run on " + ", ".join(_hosts(new, group).values())
        elif (difference := _difference(old, before[name], new, group)) is not None:
            effect = difference
        else:
            continue
        found[name] = ServiceChange(group.label, *effect)
    interrupted = [name for name, one in found.items() if one.action in (Action.STOP, Action.RESTART)]
    for cause in interrupted:  # the list grows with the services that depend on these
        for name, group in after.items():
            is_calm = name not in found or found[name].action is Action.UPDATE
            if is_calm and cause in _names(new, group.needs + group.beside):
                reason = f"it depends on {found[cause].service}"
                found[name] = ServiceChange(group.label, Action.MAY_RESTART, reason)
                interrupted.append(name)
    return list(found.values())


def _difference(old: Cluster, was: Group, new: Cluster, now: Group) -> tuple[Action, str] | None:
    before, after = _steps(old, was), _steps(new, now)
    kept = [nodeid for nodeid in after if nodeid in before]
    if any([one.setup for one in before[n]] != [one.setup for one in after[n]] for n in kept):
        return Action.RESTART, "its steps change"
    if left := [name for nodeid, name in _hosts(old, was).items() if nodeid not in after]:
        return Action.MAY_MOVE, "it may no longer run on " + ", ".join(left)
    if _placement(old, was) != _placement(new, now):
        return Action.MAY_MOVE, "its placement rules change"
    if list(before) != list(after):
        action = Action.MAY_MOVE if now.adjusts or now.failback is not None else Action.UPDATE
        return action, "it may run on " + ", ".join(_hosts(new, now).values())
    if before != after or _limits(was) != _limits(now):
        return Action.UPDATE, "its checks or limits change, and it keeps running"
    return None


def _hosts(cluster: Cluster, group: Group) -> dict[int, str]:
    return {cluster.units[n].nodeid: cluster.units[n].node or "any node" for n in group.units}


def _steps(cluster: Cluster, group: Group) -> dict[int, list[Component]]:
    """Return the components by node id, without their names, which contain the name of the node."""
    found: dict[int, list[Component]] = {}
    for unit in (cluster.units[number] for number in group.units):
        found.setdefault(unit.nodeid, []).extend(replace(one, name="") for one in unit.components)
    return found


def _names(cluster: Cluster, groups: Sequence[int]) -> list[str]:
    return [cluster.groups[number].name for number in groups]


def _placement(cluster: Cluster, group: Group) -> object:
    relations = group.beside, group.needs, group.apart, group.prefers_apart
    instances = [(cluster.instances[n].name, cluster.instances[n].parts) for n in group.instances]
    rules = group.redundancy, group.active, group.adjusts, group.failback, group.optional, group.node_checks
    return [_names(cluster, one) for one in relations], instances, rules


def _limits(group: Group) -> object:
    allowances = group.component_restarts, group.unit_restarts, group.repairs
    return allowances, group.standby, group.max_active, group.max_standby


def dangers(old: ExecutiveOptions, new: Reconfiguration, members: Sequence[int]) -> Iterator[str]:
    """Yield the reasons for which a valid configuration must not be distributed to these members."""
    options, quorum = new.options, new.options.quorum
    if not options.encrypted:
        yield "The change turns encryption off. To do that, edit the file on each node and reload."
    if not old.votequorum or quorum == old.quorum or quorum.last_man_standing or quorum.allow_downscale:
        return
    votes, needed = _votes_of(members, options, new.keys), _votes_needed(options)
    with_device = votes + (quorum.device.votes if quorum.device is not None else 0)
    is_tie = quorum.tie_breaker is not TieBreaker.NONE and 2 * with_device == quorum.expected_votes
    if with_device < needed and not is_tie:
        yield (
            f"The running nodes would have {with_device} of the {needed} votes that quorum needs, and all"
            " services would stop. Start the nodes that are down, and add one node at a time. If several"
            " nodes will never return, remove them with one command."
        )
        return
    absent = old.addresses.keys() & options.addresses.keys() - set(members)
    needs_device = votes < needed or _votes_of(members, old, old.keys) < _votes_needed(old)
    if absent and needs_device and (quorum.device or old.quorum.device):
        yield (
            "The nodes that are down could get the quorum device's vote without knowing of this change, and"
            " run the services a second time. Start them first, or remove them."
        )


def _votes_of(members: Sequence[int], options: ExecutiveOptions, keys: Mapping[str, Value]) -> int:
    written = (
        keys.get(f"nodelist.node.{place}.quorum_votes")
        for place, nodeid in enumerate(options.addresses)
        if nodeid in members
    )
    return sum(1 if one is None else one.number for one in written)


def _votes_needed(options: ExecutiveOptions) -> int:
    two_node = is_two_node(options.quorum.two_node, len(options.addresses))
    return votes_needed(options.quorum.expected_votes, 0, two_node=two_node)


def locks_out_absent_nodes(old: ExecutiveOptions, new: ExecutiveOptions) -> bool:
    """Return True if a node with the old corosync.conf cannot join, and so cannot get the new one."""
    return new.crypto != old.crypto or 0 < old.config_version < new.config_version
