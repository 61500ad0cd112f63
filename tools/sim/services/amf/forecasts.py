"""Asks `what-if` just before a step takes one node out of a complete ring. predicted.py checks the answer."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf
from typing import Final, cast

from aisexec.config.types.failover_time import QNETD_WAIT
from aisexec.services.failover.amf.admin import what_if
from aisexec.services.failover.amf.engine import Amf
from aisexec.totem.ticks import drop_time
from aisexec_ipc.status.health import Release
from aisexec_tools.sim.cluster.fence_devices import SUPPLIES
from aisexec_tools.sim.cluster.history import Forecast
from aisexec_tools.sim.cluster.network import Network
from aisexec_tools.sim.cluster.settling import is_synchronised
from aisexec_tools.sim.plans.plan import Plan, Step, parameters

HARMLESS: Final = ("use", "amf.watch")
"""The verbs that change nothing for AMF."""

ROTATIONS: Final = 45
"""The token rotations of a membership change, as the manual gives them for slow networks."""


def note_step(network: Network, plan: Plan, step: Step) -> None:
    """Record for how long a step disturbs the cluster, and the forecast if it makes the cluster lose a node.
    """
    if step.verb in HARMLESS:
        return
    history, now, members = network.history, network.now, tuple(sorted(plan.nodes))
    pairs = zip(parameters(step.verb), step.arguments, strict=True)
    times = [inf if word == "end" else float(word) for name, word in pairs if name in ("SECONDS", "TIME")]
    history.disturbances.append((now, now + max(times, default=0.0)))
    nodes = network.nodes.values()
    if not all(is_synchronised(node, members) and Amf.id in node.executive.services for node in nodes):
        return
    for lost in _lost_by(step, members):
        observer = network.nodes[min(set(members) - {lost})]
        amf = cast("Amf", observer.executive.services[Amf.id])
        rows = what_if.what_if(amf.table, {lost}, amf.health, amf._takeover)
        history.forecasts += (
            Forecast(
                now,
                observer.incarnation,
                lost,
                row.label,
                row.after / 1000,
                slowness(network, plan, is_fenced=row.presence == Release.FENCE),
                min(now + times[0], plan.heal) if times else inf,
            )
            for row in rows
            if row.nodeid
        )


def _lost_by(step: Step, members: tuple[int, ...]) -> Iterator[int]:
    """Yield each node that the step separates from all others, while those stay together."""
    if len(members) < 2:
        return
    if step.verb in ("crash", "lose", "unplug", "pause"):
        yield int(step.arguments[0])
    elif step.verb == "partition":
        sides = [side.split(",") for side in step.arguments[0].split("/")]
        if len(sides) == 2 and sum(map(len, sides)) == len(members):
            yield from (int(side[0]) for side in sides if len(side) == 1)


def slowness(network: Network, plan: Plan, *, is_fenced: bool) -> float:
    """Return the seconds that the simulated network and devices take, and that `what-if` leaves out."""
    profile, arbiter = plan.network, network.arbiter
    seconds = ROTATIONS * len(plan.nodes) * (profile.latency + profile.spread * (1 + 50 * profile.tail))
    if network.history.votes.device:
        keys = network.history.keys
        ring_ms = sum(keys[f"runtime.config.totem.{name}"].number for name in ("token", "consensus"))
        early_ms = keys["runtime.config.totem.early_token"].number
        expected = max(drop_time(early_ms / 1000) if early_ms else ring_ms / 1000, QNETD_WAIT * arbiter.TRUST)
        # The arbiter answers only heartbeats, whereas corosync-qnetd moves its vote at once.
        seconds += max(0.0, arbiter.SILENCE - expected) + 3 * arbiter.BEAT
    if is_fenced:
        commands = 3 * (1 + sum(key.endswith(".agent") for key in network.history.keys))
        seconds += commands * network.fence_devices.delay
        seconds += plan.fence.seconds * (SUPPLIES if "amf.fence_levels" in network.history.keys else 1)
    return seconds
