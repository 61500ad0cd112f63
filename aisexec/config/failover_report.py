"""The failover times of a configuration that is not running, for `--explain`, previews and the import."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Set
from contextlib import suppress
from functools import cache
from math import inf
from typing import Final

from aisexec.config.amf.protection import manual_failovers, takes_over_by_time
from aisexec.config.fence_keys import fence_topology
from aisexec.config.model import Effective, Quorum
from aisexec.config.schema import Values
from aisexec.config.types.agent_metadata import advised_stop_timeout
from aisexec.config.types.cluster import Cluster, Component
from aisexec.config.types.failover_time import RESET_FACTOR, Loss, failover_times
from aisexec.config.types.stop_time import (
    Timeouts,
    ordered_stop_time,
    systemd_units,
    unit_stop_time,
    with_awaited,
)
from aisexec.config.types.unit_properties import is_service
from aisexec.totem.ticks import drop_time

Describe = Callable[[str], str]
"""Returns the metadata of the OCF agent with this path. Raises ValueError if it has none."""

NAMES_MAX: Final = 8
"""The most services that a line names."""

TIMES_MAX: Final = 8
"""The most different times that a report lists. The fastest services share the last line."""


def ring_loss(config: Effective) -> Loss:
    """Return the loss of the node with the most votes, as far as Totem and the quorum device decide it."""
    totem, device, count = config.totem, config.quorum.device, len(config.nodes)
    loss = Loss(totem.token, totem.consensus, totem.hold, count - 1 if count else 2)
    loss = loss._replace(lease=totem.lease or None)
    if totem.early_token and config.quorum.provider:
        loss = loss._replace(early_token=totem.offered_token)
    if device is None:
        return loss
    votes = [node.votes for node in config.nodes]
    is_majority = 2 * (sum(votes) - max(votes, default=0)) > sum(votes) + device.votes
    return loss._replace(device_timeout=device.timeout / 1000, needs_device=not is_majority)


def fence_awaits_lease(config: Effective) -> bool:
    """Return True if `totem.lease` delays a fence. With `two_node`, durable state never has a lease."""
    return bool(config.totem.lease) and not (config.quorum.two_node and len(config.nodes) == 2)


def detection_key(loss: Loss) -> str:
    """Return the key that decides when a silent node is detected."""
    return "early_token" if loss.early_token else "token"


def ring_terms(loss: Loss) -> str:
    """Return the timeouts after which the new ring forms, as a sum."""
    if not loss.early_token:
        return "token + consensus"
    return f"early_token + {drop_time(loss.early_token) - loss.early_token:g} s"


def failover_report(
    root: Values,
    config: Effective,
    describe: Describe,
    without_processes: Set[str] = frozenset(),
    harmless: Set[str] = frozenset(),
) -> list[str]:
    """Return the lines of `aisexec --explain` that say how long each service takes to fail over.

    `without_processes` has the service units of systemd that are known to have no processes, and `harmless`
    the mount units that are known to mount no exclusive disk.
    """
    quorum, loss = config.quorum, ring_loss(config)
    if not quorum.provider:
        lines = takeover_lines(loss._replace(awaits_lease=False), config.amf, describe)
        return [*lines, "without quorum, services may run twice during a network partition"]
    if len(config.nodes) == 1:
        return ["none, because there is no other node"]
    loss = loss._replace(fence_awaits_lease=fence_awaits_lease(config))
    return takeover_report(root, quorum, loss, config.amf, describe, without_processes, harmless)


def takeover_report(
    root: Values,
    quorum: Quorum,
    loss: Loss,
    cluster: Cluster,
    describe: Describe,
    without_processes: Set[str] = frozenset(),
    harmless: Set[str] = frozenset(),
) -> list[str]:
    """Return the lines of `failover_report` for several nodes with a quorum provider."""
    takeover = _takeover_loss(root, quorum, loss)
    if takeover is None:
        has_nodes = bool(root.one("nodelist").all("node"))
        cause = f"with {' and '.join(quorum.proof_needed_by)}" if has_nodes else "without a nodelist"
        return [f"{cause}, only after a shutdown, a fence or confirm-off"]
    manual = [group.number for group in manual_failovers(root, quorum, cluster, harmless)]
    lines = takeover_lines(takeover, cluster, describe, without_processes, manual)
    return [*lines, "immediately if the node shuts down cleanly"]


def _takeover_loss(root: Values, quorum: Quorum, loss: Loss) -> Loss | None:
    """Return the loss with the waits for a fence or a watchdog, or None if no takeover follows by itself."""
    section, nodes = root.one("amf"), root.one("nodelist").all("node")
    is_pair = quorum.two_node and len(nodes) == 2
    needs_proof = bool(quorum.proof_needed_by) or not nodes
    by_time = takes_over_by_time(root, quorum)
    topology, targets = fence_topology(root)
    levels = []
    for target in targets:
        with suppress(ValueError):  # check_fence reports it
            levels += topology.levels(target)
    cut_power = [any(device.cuts_power for device in level) for level in levels]
    is_required = bool(levels) and section.value("fence_required") != "no"
    self_fences = section.value("self_fence") == "yes"
    if needs_proof and (is_required or not by_time):
        if not any(cut_power):
            return None
        delay = section.value("fence_delay") / 1000 if is_pair else 0.0
        loss = loss._replace(fence_delay=delay, awaits_lease=False)
    elif self_fences:
        loss = loss._replace(reset_time=RESET_FACTOR * root.one("resources").value("watchdog_timeout"))
    elif is_required:
        loss = loss._replace(fence_delay=0.0, awaits_lease=not all(cut_power))
    return loss


def failover_stages(root: Values, config: Effective) -> dict[str, str]:
    """Return the time of each stage and the keys that decide it, for a service without stop timeouts."""
    if len(config.nodes) == 1:
        return {}
    loss = ring_loss(config)._replace(fence_awaits_lease=fence_awaits_lease(config))
    times = failover_times(loss)
    takeover: Loss | None = loss._replace(awaits_lease=False)
    if config.quorum.provider:
        takeover = _takeover_loss(root, config.quorum, loss)
    latest = f"{_time(takeover)} ({_takeover_terms(root, takeover)})" if takeover else "by hand"
    return {
        "detection": f"{times.detected:.1f} s ({detection_key(loss)})",
        "new membership": f"{times.quorate:.1f} s ({_quorum_terms(loss)})",
        "latest takeover": latest,
    }


def _quorum_terms(loss: Loss) -> str:
    times = failover_times(loss)
    return "the quorum device's timeout" if times.quorate > times.ring_formed else ring_terms(loss)


def _takeover_terms(root: Values, loss: Loss) -> str:
    """Return the keys that decide when a service may start."""
    without_lease = loss._replace(awaits_lease=False, fence_awaits_lease=False)
    if failover_times(loss).released == failover_times(without_lease).released:
        return _quorum_terms(loss) + ", fence_delay" * bool(loss.fence_delay)
    is_chosen = loss.lease == root.one("totem").value("lease") / 1000  # one that is too short is raised
    terms = "lease" if is_chosen else "a lease of token + consensus + 1 s"
    return terms + ", watchdog_timeout" * bool(loss.reset_time)


def _time(loss: Loss) -> str:
    return f"{failover_times(loss).at_most:.1f} s{'' if loss.fence_delay is None else ' + fencing'}"


def takeover_lines(
    loss: Loss,
    cluster: Cluster,
    describe: Describe,
    without_processes: Set[str] = frozenset(),
    manual: Iterable[int] = (),
) -> list[str]:
    """Return a line for each different failover time, with its services and what they wait for.

    `manual` lists the groups whose disks only an operator can take from a lost node.
    """
    awaits_stops = loss.awaits_lease and not loss.reset_time
    stop_times = _stop_times(cluster, describe, without_processes) if awaits_stops else {}
    own = {group.number: stop_times.get(group.number, 0.0) for group in cluster.groups}
    times = with_awaited(cluster, own | dict.fromkeys(manual, inf))
    listed = sorted(set(times.values()), reverse=True)[:TIMES_MAX]
    names: dict[float, list[str]] = {seconds: [] for seconds in reversed(listed)}
    for group in cluster.groups:
        names[max(listed[-1], times[group.number])].append(group.label)
    return [_line(loss._replace(stop_time=seconds), some) for seconds, some in names.items()]


def _line(loss: Loss, names: list[str]) -> str:
    more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
    services = f"{', '.join(names[:NAMES_MAX])}{more}"
    if loss.stop_time == inf:
        return f"{services}: only after confirm-off, because no fence or watchdog protects the disk"
    *others, last = _waits(loss)
    waits = f"{', '.join(others)} and {last}" if others else last
    return f"{services}: at most {_time(loss)} after a node fails, waiting for {waits}"


def _waits(loss: Loss) -> Iterator[str]:
    yield "the new membership"
    if loss.device_timeout:
        yield "the quorum device's vote"
    if loss.fence_delay:
        yield f"{loss.fence_delay:g} s of fence_delay"
    if loss.awaits_lease or (loss.fence_awaits_lease and loss.fence_delay is not None):
        yield "the node's lease"
    if loss.reset_time:
        yield f"{loss.reset_time:g} s for its watchdog"
    elif loss.stop_time:
        yield f"{loss.stop_time:g} s of stop timeouts"


def _stop_times(cluster: Cluster, describe: Describe, without_processes: Set[str]) -> dict[int, float]:
    """Return the stop timeouts for which each group waits, after the loss of the node that is worst for it.
    """
    needed = {number for group in cluster.groups for number in group.needs}

    @cache
    def metadata(path: str) -> str:
        try:
            return describe(path)
        except ValueError:
            return ""

    def timeout(agent: Component) -> float:
        return agent.times.terminate or advised_stop_timeout(metadata(agent.instantiate[0]))

    others = {name for name in systemd_units(cluster.units) if not is_service(name)}
    timeouts = Timeouts(timeout, others | without_processes)

    @cache
    def of_node(nodeid: int) -> float:
        units = [unit for unit in cluster.units if unit.nodeid == nodeid]
        return ordered_stop_time(cluster, units, timeouts)

    own = dict.fromkeys((group.number for group in cluster.groups), 0.0)
    for unit in cluster.units:
        seconds = unit_stop_time(unit, needed, timeouts)
        own[unit.group] = max(own[unit.group], of_node(unit.nodeid) if seconds is None else seconds)
    return with_awaited(cluster, own)
