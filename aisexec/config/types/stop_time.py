"""Adds up the stop timeouts of amf.conf, for which a takeover waits after the lost node's lease.

The guard kills processes and removes addresses at once. Agents, stop commands, systemd units without
processes and unmounts take time. Each begins when the later steps of its service have ended, and all steps of
the services that run `after` it.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence, Set
from typing import Final

from aisexec.config.types.cluster import Cluster, Component, Kind, Unit
from aisexec.config.types.disks import is_disk
from aisexec_ipc.structure import NamedTuple

CLEANUP_STEP_TIMEOUT: Final = 10.0
"""The seconds that a service's `cleanup` command gets when the lease has expired, as in release 1.4.0."""


def command_timeout(component: Component) -> float:
    """Return the seconds for the stop command in amf.conf that the guard runs, or 0 if there is none.

    Systemd units and agents have no such command. See `Timeouts` for them.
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


def systemd_units(units: Iterable[Unit]) -> list[str]:
    """Return the sorted names of the systemd units that these service units start."""
    return sorted({one.systemd_unit for unit in units for one in unit.components} - {""})


def _is_block_mount(component: Component) -> bool:
    """Return True for a mount of a block device or an image. The guard detaches other mounts at once."""
    device, _, _, options = component.mount
    is_local = (device.startswith("/") and not device.startswith("//")) or "=" in device.partition(":")[0]
    return is_local and {"bind", "rbind"}.isdisjoint(options.split(","))


class Timeouts(NamedTuple):
    """What amf.conf does not say about the stop timeouts on a node."""

    of_agent: Callable[[Component], float]
    """Returns an agent's stop timeout: that of its `stop` line, or else the one in its metadata."""
    without_processes: Set[str]
    """The systemd units that the guard has to stop, because killing them would not end their work."""

    def awaited(self, unit: Unit, component: Component) -> float:
        """Return the seconds for which other nodes wait for the own stop of one of a unit's components."""
        if component.kind is Kind.AGENT:
            return self.of_agent(component)
        is_unfenced_disk = unit.unfenced_takeover and is_disk(component)
        if is_unfenced_disk or component.systemd_unit in self.without_processes:
            return component.times.terminate
        return command_timeout(component)


def ordered_stop_time(cluster: Cluster, units: Sequence[Unit], timeouts: Timeouts) -> float:
    """Return the seconds until the guard has ended the last stop that other nodes wait for.

    They wait for an unmount only with `unfenced_takeover`, but that of any disk delays the stops after it.
    """
    by_group = defaultdict(list)
    for unit in units:
        by_group[unit.group].append(unit)
    begins, longest = defaultdict[int, float](float), 0.0
    dependents = Counter(number for group in cluster.groups for number in group.needs)
    order = [group.number for group in cluster.groups if not dependents[group.number]]
    for number in order:  # the list grows by each group whose dependents have all been added up
        end = begins[number]
        for unit in by_group[number]:
            time = begins[number]
            for one in reversed(unit.components):
                if seconds := timeouts.awaited(unit, one):
                    time += seconds
                    longest = max(longest, time)
                elif _is_block_mount(one):
                    time += one.times.terminate
            end = max(end, time)
        for other in cluster.groups[number].needs:
            begins[other] = max(begins[other], end)
            dependents[other] -= 1
            if not dependents[other]:
                order.append(other)
    return longest


def unit_stop_time(unit: Unit, needed: Set[int], timeouts: Timeouts) -> float | None:
    """Return the seconds in which a unit stops, or None if only its node's time is certain.

    Only that node knows the metadata of its own agents, and it announces one time for all of them.
    """
    commands = (one for one in unit.components if one.kind not in (Kind.ADDRESS, Kind.MOUNT))
    if any(one.carries for one in commands):
        return None  # the command waits for an unmount
    if not all(one.times.terminate for one in agents_of(unit)):
        return None
    seconds = sum((timeouts.awaited(unit, one) for one in unit.components), 0.0)
    return None if seconds and unit.group in needed else seconds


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
