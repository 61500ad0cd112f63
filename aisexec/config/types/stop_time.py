"""Adds up the stop timeouts of amf.conf, for which a takeover waits after the lost node's lease.

The guard kills processes, removes addresses and shuts file systems down at once. Only commands take time. An
OCF agent's stop action has the step's `stop` timeout, or else the one in the agent's metadata.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Final

from aisexec.config.types.cluster import Cluster, Component, Kind, Unit

CLEANUP_STEP_TIMEOUT: Final = 10.0
"""The seconds that a service's `cleanup` command gets when the lease has expired, as in release 1.4.0."""


def command_timeout(component: Component) -> float:
    """Return the seconds for the stop command in amf.conf that the guard runs, or 0 if there is none.

    The guard kills a systemd unit instead. An agent has an action, whose timeout amf.conf may leave open.
    """
    if component.kind is Kind.CLEANUP:
        return min(component.times.cleanup, CLEANUP_STEP_TIMEOUT)
    if component.kind not in (Kind.PROGRAM, Kind.COMMANDS) or component.systemd_unit:
        return 0.0
    if component.cleanup:
        return component.times.cleanup
    return component.times.terminate if component.terminate else 0.0


def agents_of(unit: Unit) -> list[Component]:
    return [one for one in unit.components if one.kind is Kind.AGENT]


def _is_last(component: Component) -> bool:
    return component.carries or component.kind is Kind.CLEANUP


def _stops_last(unit: Unit) -> bool:
    """Return True if the guard runs a command of this unit only after those of all other units."""
    commands = (one for one in unit.components if one.kind not in (Kind.ADDRESS, Kind.MOUNT))
    return any(map(_is_last, commands))


def node_stop_stages(
    cluster: Cluster, needed: Set[int], nodeid: int, timeout: Callable[[Component], float]
) -> tuple[float, float]:
    """Return the seconds for a node's ordinary stops, and for those of storage and cleanup, which come last.

    `needed` has the groups that another one runs `after`. `timeout` returns an agent's stop timeout.
    """
    first = last = in_turn = 0.0
    for unit in (one for one in cluster.units if one.nodeid == nodeid):
        times = [
            (_is_last(one), timeout(one) if one.kind is Kind.AGENT else command_timeout(one))
            for one in unit.components
        ]
        own = sum(seconds for is_last, seconds in times if not is_last)
        first = max(first, own)
        last = max(last, sum(seconds for is_last, seconds in times if is_last))
        if unit.group in needed or cluster.groups[unit.group].needs:
            in_turn += own
    return max(first, in_turn), last


def unit_stop_time(unit: Unit, needed: Set[int]) -> float | None:
    """Return the seconds in which a unit stops, or None if only its node's time is certain.

    Only that node knows the metadata of its own agents, and it announces one time for all of them.
    """
    agents, commands = agents_of(unit), sum(map(command_timeout, unit.components))
    has_dependents = bool(agents or commands) and unit.group in needed
    if has_dependents or _stops_last(unit) or not all(one.times.terminate for one in agents):
        return None
    return commands + sum(one.times.terminate for one in agents)


def with_awaited(cluster: Cluster, own: dict[int, float]) -> dict[int, float]:
    """Return the longest time of each group in `own` and of those there that it runs `with` or `after`."""
    followers: dict[int, list[int]] = {}
    for group in (cluster.groups[number] for number in own):
        for other in {*group.needs, *group.beside}:
            followers.setdefault(other, []).append(group.number)
    found: dict[int, float] = {}
    for slowest in sorted(own, key=own.__getitem__, reverse=True):
        pending = [slowest]
        while pending:
            if (number := pending.pop()) not in found:
                found[number] = own[slowest]
                pending += followers.get(number, ())
    return found
