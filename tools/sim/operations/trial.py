"""Puts the status and `what-if` to the test, by disconnecting an active node and then cutting its power."""

from __future__ import annotations

import json
from typing import Final

from aisexec.services.fencing.device_tests import TEST_DELAY, TEST_INTERVAL
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.operations.logbook import Move, Outage, Trial
from aisexec_tools.sim.operations.machines import ConfiguredNode, Site
from aisexec_tools.sim.operations.operator import WATCH_TIMEOUT, Operator, Reading
from aisexec_tools.sim.operations.probes import Probes
from aisexec_tools.sim.operations.terminal import Terminal
from aisexec_tools.sim.plans.plan import Plan
from aisexec_tools.sim.services.amf.forecasts import slowness

OUTAGE: Final = 1.5
"""The seconds of an outage that costs nothing with any timing that `aisctl init` writes."""

AFTER_OUTAGE: Final = 7.0
"""Seconds for which the outage is watched. That covers a fence, and the end of a lease."""

SLOW_SERVER_MAX: Final = 120.0
"""Seconds within which each plan's slow database has become fast again."""

OVERTIME: Final = 5.0
"""Seconds beyond a prediction for which a failover is awaited, to learn how late it is."""


def put_to_the_test(site: Site, plan: Plan, operator: Operator, terminal: Terminal, probes: Probes) -> bool:
    """Destroy the node of a service, unless a degraded cluster predicts no failover. Return True if so."""
    if site.fence_devices.unreachable:  # the cluster cannot know of a broken device before its next test
        site.wait(max(0.0, site.fence_broken_at + TEST_INTERVAL + TEST_DELAY - site.now))
    site.wait(plan.fence.seconds, lambda: not site.fence_devices.stopping)  # nor of a cancelled `off`
    # A predicted time includes no work of the service itself, such as applying a backlog.
    servers = [server for machine in site.machines.values() for server in machine.databases.values()]
    site.wait(SLOW_SERVER_MAX, lambda: not any(server.is_slow for server in servers))
    reading = _steady_status(site, operator)
    if reading is not None and reading.health.state is Health.HEALTHY:
        _disconnect(site, probes.host_of(probes.services[0]))
        reading = _steady_status(site, operator)
    node = probes.host_of(probes.services[0])
    if reading is None or node is None or len(reading.health.nodes) < 2:
        return False
    answer = terminal.run(reading.node, "aisctl", "node", "what-if", node.name, "--json")
    moves = tuple(
        Move(
            move["service"],
            target.nodeid if (target := site.named(move["to"] or "")) else 0,
            move["seconds"] or 0.0,
            move["waits_for"] == "operator",
        )
        for move in json.loads(answer.output)["moves"]
    )
    if reading.health.state is not Health.HEALTHY and not any(move.target for move in moves):
        return False
    began, services = (
        site.now,
        tuple(service for service in probes.services if probes.host_of(service) is node),
    )
    site.mark(None, "fault", f"trial: destroy {node.name}; {reading.health.summary}; {moves}")
    site.do(node.destroy)
    # An election needs every replica's position, and a replica's agent runs one action at a time.
    actions = [server.waiting_action for server in servers if server.runs and server.waiting_action]
    site.wait(SLOW_SERVER_MAX, lambda: not any(action.is_alive for action in actions))
    predicted = began + max((move.seconds for move in moves), default=0.0)
    slow = max(0.0, site.now - predicted) + slowness(site, plan, is_fenced=site.history.has_fence)
    until = predicted + slow + OVERTIME
    awaited = [move.service for move in moves if move.target]
    while site.now < until and not all(map(probes.host_of, awaited)):
        site.wait(0.5)
    site.history.logbook.append(Trial(began, site.now, node.nodeid, services, reading.health, moves, slow))
    return True


def _steady_status(site: Site, operator: Operator) -> Reading | None:
    """Wait until the status stops changing. Prefer a server that says "healthy", as a monitor may ask any."""
    steady = next((reading for reading, is_steady in operator.watch(WATCH_TIMEOUT) if is_steady), None)
    servers = (reading for reading in operator.readings() if reading.node.nodeid not in site.voters)
    return steady and next((server for server in servers if server.health.state is Health.HEALTHY), steady)


def _disconnect(site: Site, node: ConfiguredNode | None) -> None:
    if node is None:
        return
    began, node.is_isolated = site.now, True
    site.mark(None, "fault", f"trial: disconnect {node.name} for {OUTAGE} s")
    site.wait(OUTAGE)
    node.is_isolated = False
    site.wait(AFTER_OUTAGE)
    site.history.logbook.append(Outage(began, site.now, node.nodeid, OUTAGE))
