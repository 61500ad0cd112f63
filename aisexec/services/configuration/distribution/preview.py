"""Predicts what a new configuration does to the services, to quorum and to the nodes that are absent."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import replace
from typing import Final

from aisexec.config.types.agent_metadata import reloadable_variables
from aisexec.config.types.cluster import Cluster, Component, Group, Kind
from aisexec.config.types.disk_users import disk_conflicts
from aisexec.config.types.options import ExecutiveOptions, Reconfiguration
from aisexec.config.types.resources import ResourceKey, resource_key
from aisexec.config.types.step_changes import (
    Steps,
    changed_variables,
    restarts_for_node_names,
    step_changes,
    with_running_names,
)
from aisexec.icmap import Value
from aisexec.services.configuration.distribution.messages import Action, ServiceChange
from aisexec_ipc.structure import NamedTuple
from aisexec_ipc.votes import TieBreaker, is_two_node, votes_needed

Effect = tuple[Action, str]
"""An action and its reason."""

Agents = Mapping[str, str]
"""The metadata of OCF agents, which says what each can reload, by the agent's path."""


class Maintenance(NamedTuple):
    """The services and nodes that are in maintenance, and the nodes on which each service runs."""

    services: frozenset[str] = frozenset()
    nodes: frozenset[int] = frozenset()
    places: frozenset[tuple[str, int]] = frozenset()
    members: frozenset[int] = frozenset()
    """The members that are in a maintenance of their own, and not only in the cluster's."""


NO_MAINTENANCE: Final = Maintenance()

_CALM: Final = (Action.UPDATE, Action.RELOAD, Action.MAY_MOVE)
"""The actions that the interruption of a needed service outweighs."""


def service_changes(
    old: Cluster, new: Cluster, agents: Agents, maintenance: Maintenance = NO_MAINTENANCE
) -> list[ServiceChange]:
    """Return what happens to each service that differs, or that depends on one that restarts."""
    before = {group.name: group for group in old.groups if group.enabled}
    after = {group.name: group for group in new.groups if group.enabled}
    defined = {group.name for group in new.groups}
    found: dict[str, ServiceChange] = {}
    needed_by = _needed_in_maintenance(new, maintenance)
    for name, group in (before | after).items():
        if name not in after:
            effect = Action.STOP, "it is disabled" if name in defined else "it is removed"
        elif name not in before:
            effect = Action.START, "it may run on " + ", ".join(_hosts(new, group).values())
        elif (difference := _difference(old, before[name], new, group, agents)) is not None:
            effect = difference
        else:
            continue
        hosts = _hosts(old, before[name]) if name in before else _hosts(new, group)
        found[name] = _under(maintenance, ServiceChange(group.label, *effect), name, hosts)
        if found[name].action is Action.RESTART and name in needed_by:
            found[name] = _deferred(found[name], f"the maintenance of {needed_by[name]}")
    added = [name for name in after if name not in before]
    deferred = (name for name in before if name in found and found[name].action is Action.DEFERRED)
    still_running = {key: found[name].service for name in deferred for key in _keys(old, before[name])}
    for name in (name for name in added if still_running and found[name].action is Action.START):
        for key in sorted(_keys(new, after[name]) & still_running.keys())[:1]:
            found[name] = _deferred(found[name], f"the deferred change of {still_running[key]}")
    interrupted = [name for name, change in found.items() if change.action in (Action.STOP, Action.RESTART)]
    for cause in (causes := added + interrupted):  # the list grows with the services that depend on these
        for name, group in after.items():
            is_calm = name not in found or found[name].action in _CALM
            needed = group.needs + (group.beside if cause in before else ())
            if is_calm and cause in _names(new, needed):
                action, reason = Action.MAY_RESTART, f"it depends on {found[cause].service}"
                if cause not in before:
                    action, reason = Action.RESTART, f"it stops until {found[cause].service} has started"
                reason += f"; {found[name].reason}" if name in found else ""
                change = ServiceChange(group.label, action, reason)
                # A service's own maintenance does not keep it running without a service that it needs.
                of_nodes = maintenance._replace(services=frozenset())
                found[name] = _under(of_nodes, change, name, _hosts(old, before[name]))
                causes.append(name)
    return list(found.values())


def _needed_in_maintenance(cluster: Cluster, maintenance: Maintenance) -> dict[str, str]:
    """Map each service whose restart would stop one in maintenance on its node to the label of that one."""
    found: dict[str, str] = {}
    for group in (group for group in cluster.groups if group.name in maintenance.services):
        for nodeid in _hosts(cluster, group):
            chain = [group.number] if (group.name, nodeid) in maintenance.places else []
            for number in chain:  # the list grows
                for needed in (cluster.groups[other] for other in cluster.groups[number].needs):
                    if (needed.name, nodeid) in maintenance.places and needed.number not in chain:
                        found[needed.name] = group.label
                        chain.append(needed.number)
    return found


def _under(
    maintenance: Maintenance, change: ServiceChange, name: str, hosts: Mapping[int, str]
) -> ServiceChange:
    """Return a service's change as maintenance lets it happen."""
    running = [nodeid for nodeid in hosts if (name, nodeid) in maintenance.places]
    paused = [hosts[nodeid] for nodeid in running or hosts if nodeid in maintenance.nodes]
    if running and name in maintenance.services and change.action not in (Action.STOP, Action.MAY_MOVE):
        return _deferred(change, "its maintenance")
    if paused and len(paused) == len(running or hosts):
        return _deferred(change, f"the maintenance of {', '.join(paused)}")
    if running and paused:
        return change._replace(reason=f"{change.reason}; maintenance defers this on {', '.join(paused)}")
    return change


def _deferred(change: ServiceChange, cause: str) -> ServiceChange:
    return change._replace(action=Action.DEFERRED, reason=f"{change.action} after {cause}: {change.reason}")


def _keys(cluster: Cluster, group: Group) -> set[ResourceKey]:
    return {resource_key(step) for number in group.units for step in cluster.units[number].components}


def _difference(old: Cluster, was: Group, new: Cluster, now: Group, agents: Agents) -> Effect | None:
    before, after = _steps(old, was), _steps(new, now)
    changed = (nodeid for nodeid in after if before.get(nodeid, after[nodeid]) != after[nodeid])
    effects = [_step_effect(before[nodeid], after[nodeid], agents) for nodeid in changed]
    effects += _placement_effect(old, was, new, now)
    if is_renamed := restarts_for_node_names(old, was, new):
        effects.append((Action.RESTART, "a node is renamed, and its agent uses the names of the nodes"))
    staying = before.keys() & after.keys()
    if effects and len(staying) > 1:
        restarts = (_restarts_copy(was, before[nodeid], after[nodeid], agents) for nodeid in staying)
        if is_renamed or all(restarts):
            effects.append((Action.RESTART, "all copies restart together"))
    if _limits(was) != _limits(now):
        effects.append((Action.UPDATE, "its limits change"))
    if not effects:
        return None
    order = Action.RESTART, Action.MAY_MOVE, Action.RELOAD, Action.UPDATE
    action = min((action for action, _ in effects), key=order.index)
    return action, "; ".join(dict.fromkeys(reason for _, reason in effects))


def _restarts_copy(group: Group, old: Steps, new: Steps, agents: Agents) -> bool:
    """Return True if a node restarts or replaces a step that several nodes run at a time."""
    kept, stopped = step_changes(old, with_running_names(new, old), _reloadable(old, agents))

    def is_copied(step: Component) -> bool:
        return step.aware or step.standby or (group.active != 1 and not step.instance)

    starts_one = sum(map(is_copied, new)) > sum(map(is_copied, kept.values()))
    return starts_one and any(map(is_copied, stopped))


def _reloadable(steps: Steps, agents: Agents) -> Mapping[str, Set[str]]:
    return {
        step.name: reloadable_variables(agents.get(step.instantiate[0], ""))
        for step in steps
        if step.kind is Kind.AGENT
    }


def _step_effect(old: Steps, new: Steps, agents: Agents) -> Effect:
    """Name the steps that stop, restart, start and reload on a node that runs all of them."""
    matched = with_running_names(new, old)
    kept, stopped = step_changes(old, matched, _reloadable(old, agents))
    before = {step.name: step for step in old}
    gone = [step for step in stopped if all(step.name != other.name for other in matched)]
    steps = {"stops": gone, "restarts": [], "starts": [], "reloads": [], "keeps": []}
    for shown, new_step in zip(new, matched, strict=True):
        if new_step.name in kept:
            steps["reloads" if changed_variables(before[new_step.name], new_step) else "keeps"].append(shown)
        else:
            steps["restarts" if new_step.name in before else "starts"].append(shown)
    # The name of an address says nothing if the lines have been renumbered.
    is_renumbered = any(step.address and step != same for step, same in zip(new, matched, strict=True))
    labels = {
        verb: [step.address if is_renumbered and step.address else _label(step) for step in some]
        for verb, some in steps.items()
    }
    reason = "; ".join(f"{verb} {', '.join(some)}" for verb, some in labels.items() if some)
    return Action.RESTART if stopped else Action.RELOAD if steps["reloads"] else Action.UPDATE, reason


def _label(step: Component) -> str:
    return step.name.removeprefix("safComp=")


def _placement_effect(old: Cluster, was: Group, new: Cluster, now: Group) -> Iterator[Effect]:
    before, after = _hosts(old, was), _hosts(new, now)
    if left := [name for nodeid, name in before.items() if nodeid not in after]:
        yield Action.MAY_MOVE, "it may no longer run on " + ", ".join(left)
    elif _placement(old, was) != _placement(new, now):
        yield Action.MAY_MOVE, "its placement rules change"
    elif list(before) != list(after):
        action = Action.MAY_MOVE if now.adjusts or now.failback is not None else Action.UPDATE
        yield action, "it may run on " + ", ".join(after.values())


def _hosts(cluster: Cluster, group: Group) -> dict[int, str]:
    return {cluster.units[n].nodeid: cluster.units[n].node or "any node" for n in group.units}


def _steps(cluster: Cluster, group: Group) -> dict[int, list[Component]]:
    """Return the components by node id, without the part of their names that names the node."""
    found: dict[int, list[Component]] = {}
    for unit in (cluster.units[number] for number in group.units):
        steps = (replace(step, name=step.name.partition(",")[0]) for step in unit.components)
        found.setdefault(unit.nodeid, []).extend(steps)
    return found


def _names(cluster: Cluster, groups: Sequence[int]) -> list[str]:
    return [cluster.groups[number].name for number in groups]


def _placement(cluster: Cluster, group: Group) -> object:
    relations = group.beside, group.needs, group.apart, group.prefers_apart
    own = (cluster.instances[n] for n in group.instances)
    has_csis = any(cluster.units[n].is_sa_aware for n in group.units)  # otherwise they only mirror the steps
    instances = [(instance.name, has_csis and instance.parts) for instance in own]
    rules = group.redundancy, group.active, group.adjusts, group.failback, group.optional, group.node_checks
    checks = group.leader_check, group.switchover, group.takeover_check
    return [_names(cluster, relation) for relation in relations], instances, rules, checks


def _limits(group: Group) -> object:
    allowances = group.component_restarts, group.unit_restarts, group.repairs
    failures = group.migration_threshold, group.failure_timeout
    return allowances, failures, group.standby, group.max_active, group.max_standby


def disturbed_maintenance(old: Cluster, new: Cluster, maintenance: Maintenance) -> Iterator[str]:
    """Yield a refusal for each change that could stop a running service in maintenance.

    Placement follows `with`, `after` and `nodes` at once, so maintenance cannot defer them as it does steps.
    A node's maintenance is stored under its name in amf.conf, and ends if no service has the node any more.
    """
    for node in old.nodes:
        if node.nodeid in maintenance.members and all(kept.nodeid != node.nodeid for kept in new.nodes):
            yield (
                f"{node.name} is in maintenance, and taking it from all services would stop what runs there."
                f" First run: aisctl maintenance off {node.name}"
            )
    after = {group.name: group for group in new.groups if group.enabled}
    before = {group.name: group for group in old.groups}
    protected = maintenance.services & after.keys() & {name for name, _ in maintenance.places}
    for group in (group for group in old.groups if group.name in protected):
        chain = [after[group.name]]
        for now in chain:  # the list grows
            was = before[now.name]
            pairs = (was.beside, now.beside), (was.needs, now.needs)
            is_tied = any(set(_names(new, has)) - set(_names(old, had)) for had, has in pairs)
            hosts = {old.units[number].nodeid for number in was.units}
            lost = hosts - {new.units[number].nodeid for number in now.units}
            is_moved = was is not group and any((was.name, nodeid) in maintenance.places for nodeid in lost)
            if is_tied or is_moved:
                option = "`with` or `after`" if is_tied else "`nodes`"
                yield (
                    f"{group.label} is in maintenance, and the new {option} of {now.label} could"
                    f" stop it. First run: aisctl maintenance off --service {group.label}"
                )
                break
            chain += [new.groups[n] for n in sorted({*now.beside, *now.needs}) if new.groups[n] not in chain]


def dangers(old: ExecutiveOptions, new: Reconfiguration, members: Sequence[int]) -> Iterator[str]:
    """Yield the reasons for which a valid configuration must not be distributed to these members."""
    options, quorum = new.options, new.options.quorum
    if not options.encrypted:
        yield "The change turns encryption off. To do that, edit the file on each node and reload."
    known = set(disk_conflicts(old.amf))
    added = (found for found in disk_conflicts(options.amf) if found.shares_node and found not in known)
    for conflict in {found.device: found for found in added}.values():
        yield f"The services {conflict.text}, and could run on different nodes; {conflict.remedy}."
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
    return sum(1 if votes is None else votes.number for votes in written)


def _votes_needed(options: ExecutiveOptions) -> int:
    two_node = is_two_node(options.quorum.two_node, len(options.addresses))
    return votes_needed(options.quorum.expected_votes, 0, two_node=two_node)


def locks_out_absent_nodes(old: ExecutiveOptions, new: ExecutiveOptions) -> bool:
    """Return True if a node with the old corosync.conf cannot join, and so cannot get the new one."""
    return new.crypto != old.crypto or 0 < old.config_version < new.config_version
