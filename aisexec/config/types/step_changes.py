"""Decides which steps of a service keep running through a change of amf.conf.

The units follow this decision, and `aisctl config diff` shows it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence, Set
from dataclasses import replace
from typing import Final, NamedTuple

from aisexec.config.types.cluster import DEFAULT_TIMES, Cluster, Component, Group, Kind

LONE_NAMES: Final = frozenset(("safComp=program", "safComp=unit"))
"""The names of a service's only program. It gets another name when the service gets a second program."""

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

    `reloadable` has the variables that each agent can reload, by step name.
    """
    kept = _unaffected(old, new, reloadable)
    # The CSIs of an SA-aware unit belong together, and do not follow the order of its components.
    is_whole = any(one.aware or one.kind is Kind.EXTERNAL for one in (*old, *new))
    if is_whole and not len(old) == len(kept) == len(new):
        kept = []
    by_name = {one.name: one for one in kept}
    return StepChanges(by_name, [one for one in old if one.name not in by_name])


def _unaffected(old: Steps, new: Steps, reloadable: Mapping[str, Set[str]]) -> list[Component]:
    before = {one.name: one for one in old}
    same = {
        one.name
        for one in new
        if one.name in before and _can_become(before[one.name], one, reloadable.get(one.name, frozenset()))
    }
    # A second program moves the addresses in the start order, because a lone program always starts last. So
    # the position of an unchanged address does not count.
    addresses = {name for name in same if before[name].kind is Kind.ADDRESS}
    in_turn = (name for name in before if name not in addresses)
    kept = []
    for one in new:
        if one.name not in addresses and not (one.name in same and one.name == next(in_turn, None)):
            break
        kept.append(one)
    return kept


def _can_become(old: Component, new: Component, reloadable: Set[str]) -> bool:
    """Return True if a running step can take on a new definition."""
    if old.carries and not new.carries and old.kind is not Kind.MOUNT:
        return False  # a guard of release 1.5.0 would still stop it last, later than other nodes expect
    first, second = (replace(one.setup, times=DEFAULT_TIMES, carries=False, env=()) for one in (old, new))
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
    """Return the new steps, in which a program keeps its name if it only gains or loses other programs."""
    old_names, new_names = ({_short(one) for one in steps} for steps in (running, new))
    steps = list(new)
    for old in (one for one in running if _short(one) not in new_names):
        for place, one in enumerate(steps):
            is_renamed = _short(one) not in old_names and not LONE_NAMES.isdisjoint(map(_short, (old, one)))
            if is_renamed and _can_become(old, renamed := replace(one, name=old.name), frozenset()):
                steps[place] = renamed
                break
    return tuple(steps)


def _short(component: Component) -> str:
    return component.name.partition(",")[0]
