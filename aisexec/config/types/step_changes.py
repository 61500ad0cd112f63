"""Decides which steps of a service keep running through a change of amf.conf.

The units follow this decision, and `aisctl config diff` shows it.

If one of several consecutive addresses changes, the others stay up. `cleanup` counts as the first step. The
removal of a service's last `mount` also restarts the steps between it and the previous mount. An AMF-aware
service restarts as a whole, unless only timeouts or checks change.

A parameter is reloadable if the agent declares OCF 1.1 and `reload-agent`, and marks the parameter with
reloadable="1". The monitor action runs after the reload. The `reload` action of older agents is not used,
because many of them ignore the new value there.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import replace
from itertools import count, groupby
from typing import Final

from aisexec.config.types.cluster import DEFAULT_TIMES, Cluster, Component, Group, Kind
from aisexec_ipc.structure import NamedTuple

LONE_NAMES: Final = frozenset(("safComp=program", "safComp=unit"))
"""The names of a service's only program. It gets another name when the service gets a second program."""

ADDRESS_NAME: Final = "safComp=address"
"""The name of a service's first address. The others have a number after it."""

Steps = Sequence[Component]
"""The components of a unit, in start order."""


class StepChanges(NamedTuple):
    """What a change does to the steps of one unit. New steps that are not in `kept` start."""

    kept: Mapping[str, Component]
    """The new definitions of the steps that keep running, by name."""
    stopped: Steps
    """The old definitions of the other steps."""


def step_changes(old: Steps, new: Steps, reloadable: Mapping[str, Set[str]]) -> StepChanges:
    """Keep the steps above the first one that is new, has changed, or has lost a step above it.

    Consecutive addresses do not count as being above each other.
    `reloadable` has the variables that each agent can reload, by step name.
    """
    kept = _unaffected(old, new, reloadable)
    # The CSIs of an SA-aware unit belong together, and do not follow the order of its components.
    is_whole = any(step.aware or step.kind is Kind.EXTERNAL for step in (*old, *new))
    if is_whole and not len(old) == len(kept) == len(new):
        kept = []
    by_name = {step.name: step for step in kept}
    return StepChanges(by_name, [step for step in old if step.name not in by_name])


def _unaffected(old: Steps, new: Steps, reloadable: Mapping[str, Set[str]]) -> list[Component]:
    before = {step.name: step for step in old}
    same = {
        step.name
        for step in new
        if step.name in before
        and _can_become(before[step.name], step, reloadable.get(step.name, frozenset()))
    }
    # A second program moves the addresses in the start order, because a lone program always starts last. So
    # the position of an unchanged address does not count.
    addresses = {name for name in same if before[name].kind is Kind.ADDRESS}
    in_turn = (name for name in before if name not in addresses)
    kept: list[Component] = []
    for new_step in new:
        if new_step.name not in addresses and not (
            new_step.name in same and new_step.name == next(in_turn, None)
        ):
            beside = consecutive_addresses(new[len(kept) :], new_step)
            return kept + [step for step in beside if step.name in addresses]
        kept.append(new_step)
    return kept


def consecutive_addresses(steps: Steps, member: Component) -> list[Component]:
    """Return an address with those directly above and below it, or [] for another kind of step."""
    if member.kind is not Kind.ADDRESS:
        return []
    groups = (list(alike) for _, alike in groupby(steps, lambda step: step.kind))
    return next((alike for alike in groups if any(step.name == member.name for step in alike)), [])


def _can_become(old: Component, new: Component, reloadable: Set[str]) -> bool:
    """Return True if a running step can take on a new definition."""
    if old == new:
        return True
    first, second = (
        replace(component.setup, times=DEFAULT_TIMES, carries=False, env=()) for component in (old, new)
    )
    return first == second and changed_variables(old, new) <= reloadable


def changed_variables(old: Component, new: Component) -> set[str]:
    """Return the environment variables that are added, removed or changed, such as an agent's parameters."""
    return {name for name, _ in dict(old.env).items() ^ dict(new.env).items()}


def restarts_for_node_names(old: Cluster, was: Group, new: Cluster) -> bool:
    """Return True if a service's agent gets the names of its nodes, and one of those nodes is renamed.

    All replicas restart, because the primary knows its synchronous standby by the old name, too.
    """
    replica = old.units[was.units[0]].replica if was.units else None
    if replica is None or not replica.takes_node_list:
        return False
    names = {node.nodeid: node.name for node in new.nodes}
    units = (old.units[number] for number in was.units)
    return any(names.get(unit.nodeid, unit.node) != unit.node for unit in units)


def with_running_names(new: Steps, running: Steps) -> tuple[Component, ...]:
    """Return the new steps under the names by which the guard knows them.

    An address keeps its name wherever its line moves, and a program if it only gains or loses other programs.
    """
    new = _with_address_names(new, running)
    old_names, new_names = ({_short(step) for step in steps} for steps in (running, new))
    steps = list(new)
    if LONE_NAMES.isdisjoint(old_names ^ new_names):
        return tuple(steps)
    for old in (step for step in running if _short(step) not in new_names):
        for place, step in enumerate(steps):
            is_renamed = _short(step) not in old_names and not LONE_NAMES.isdisjoint(map(_short, (old, step)))
            if is_renamed and _can_become(old, renamed := replace(step, name=old.name), frozenset()):
                steps[place] = renamed
                break
    return tuple(steps)


def _with_address_names(new: Steps, running: Steps) -> list[Component]:
    """Match the addresses by value. Another step gets an unused name if an address keeps its own."""
    before = {(step.address, step.instance): step for step in running if step.kind is Kind.ADDRESS}
    matches = [before.get((step.address, step.instance)) for step in new]
    taken = {_short(old) for old in matches if old is not None}
    used = {_short(step) for step in (*new, *running)}
    numbered = (f"{ADDRESS_NAME}-{number}" for number in count(2))
    unused = (name for name in numbered if name not in used)
    steps = []
    for step, old in zip(new, matches, strict=True):
        name = step.name if old is None else old.name
        if old is None and _short(step) in taken:
            name = next(unused) + name.removeprefix(_short(step))
        steps.append(step if name == step.name else replace(step, name=name))
    return steps


def _short(component: Component) -> str:
    return component.name.partition(",")[0]
