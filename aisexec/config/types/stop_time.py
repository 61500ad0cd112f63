"""Adds up the stop timeouts of amf.conf, for which a takeover waits after the lost node's lease.

The guard kills processes, removes addresses and shuts file systems down at once. Only an OCF agent's stop
action takes time: the step's `stop` timeout, or else the one in the agent's metadata.
"""

from __future__ import annotations

from collections.abc import Callable, Set

from aisexec.config.types.cluster import Cluster, Component, Kind, Unit


def agents_of(unit: Unit) -> list[Component]:
    return [one for one in unit.components if one.kind is Kind.AGENT]


def _stops_last(unit: Unit) -> bool:
    """Return True if the guard runs a command of this unit only after those of all other units."""
    commands = (one for one in unit.components if one.kind not in (Kind.ADDRESS, Kind.MOUNT))
    return any(one.carries or one.kind is Kind.CLEANUP for one in commands)


def node_stop_stages(
    cluster: Cluster, needed: Set[int], nodeid: int, timeout: Callable[[Component], float]
) -> tuple[float, float]:
    """Return the seconds for a node's ordinary agents, and for the storage agents that stop last.

    `needed` has the groups that another one runs `after`. `timeout` returns an agent's stop timeout.
    """
    first = last = in_turn = 0.0
    for unit in (one for one in cluster.units if one.nodeid == nodeid):
        own = sum(timeout(one) for one in agents_of(unit) if not one.carries)
        first = max(first, own)
        last = max(last, sum(timeout(one) for one in agents_of(unit) if one.carries))
        if unit.group in needed or cluster.groups[unit.group].needs:
            in_turn += own
    return max(first, in_turn), last


def unit_stop_time(unit: Unit, needed: Set[int]) -> float | None:
    """Return the seconds in which a unit stops, or None if only its node's time is certain.

    Only that node knows the metadata of its own agents, and it announces one time for all of them.
    """
    agents = agents_of(unit)
    has_dependents = bool(agents) and unit.group in needed
    if has_dependents or _stops_last(unit) or not all(one.times.terminate for one in agents):
        return None
    return sum(one.times.terminate for one in agents)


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
