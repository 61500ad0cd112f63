"""AMF scenarios that need several well-timed steps, such as reloads, lost nodes and failing handovers."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from itertools import count, product

from aisexec.sim.plans.step import Step, Times, Worker
from aisexec.sim.services.amf.cluster import EDITED, EDITIONS, MEMBERS, SA_AWARE
from aisexec.sim.services.amf.work import settling

FORMED = 2.2
"""The number of token timeouts after which a new ring has formed."""


class _Scenario:
    """Collects the steps of the scenarios in one plan."""

    def __init__(self, draw: random.Random, nodes: Sequence[int], times: Times) -> None:
        self.draw = draw
        self.nodes = nodes
        self.times = times
        self.steps: list[Step] = []
        self._pids = count(5901)

    def cluster_step(self, at: float, verb: str, *arguments: object) -> None:
        """Add a step that acts on the cluster."""
        self.steps.append(Step(round(at, 4), verb, tuple(map(str, arguments))))

    def client_step(self, at: float, node: int, verb: str, *arguments: object) -> None:
        """Add a step for a new client, because the node may have restarted since the previous step."""
        at = round(at, 4)
        worker = Worker(self.draw, str(node), str(next(self._pids)), self.times, at, True)
        self.steps += [worker.step("use", "amf", at=at), worker.step(verb, *arguments, at=at)]

    def edit_config(self, at: float, edition: str, nodes: Sequence[int]) -> None:
        """Change amf.conf on these nodes, with a reload either after each edit or after the last."""
        between = self.draw.choice((0.0, 0.1, 0.3))
        for place, node in enumerate(self.draw.sample(nodes, len(nodes)), 1 - len(nodes)):
            moment = max(0.0, at + between * place)
            self.cluster_step(moment, "edit", node, edition)
            if between or not place:
                self.cluster_step(moment + 0.001, "reload", node)

    def moment(self, earliest: float, latest: float) -> float:
        """Return a random time between two fractions of the fault period."""
        return self.draw.uniform(earliest, latest) * self.times.end


def _changes_files(scenario: _Scenario) -> None:
    """Add, change, rename and remove a service that is slow to stop, sometimes on only one node."""
    draw, nodes = scenario.draw, scenario.nodes
    edition = draw.choice(tuple(EDITIONS))
    if edition in ("first", "changed"):  # in half of the runs, so that the mismatch rules are covered too
        scenario.cluster_step(0.0, "without", nodes[-1], "14")
    scenario.edit_config(scenario.moment(0.05, 0.15), edition, nodes)
    for at in sorted(scenario.moment(0.3, 0.95) for _ in range(draw.randint(1, 3))):
        seconds = f"{draw.choice((0.0, 0.5, 3.0)) * scenario.times.timeout:.4f}"
        for node, service in product(nodes, EDITED):
            scenario.client_step(at - 0.01, node, "amf.stuck", service, seconds)
        edition = draw.choice([other for other in EDITIONS if other != edition])
        scenario.edit_config(at, edition, nodes if draw.random() < 0.7 else draw.sample(nodes, 1))
    scenario.edit_config(scenario.times.end, edition, nodes)


def _declares_gone(scenario: _Scenario) -> None:
    """Power a node off, declare it gone sooner or later, and possibly start it again."""
    draw, timeout, at = scenario.draw, scenario.times.timeout, scenario.moment(0.2, 0.7)
    off, witness = draw.sample(scenario.nodes, 2)
    scenario.cluster_step(at, "unplug", off)
    at += timeout * (FORMED + draw.choice((0.0, 0.1, 2.0)))
    scenario.client_step(at, witness, "amf.gone", off)
    if draw.random() < 0.7:
        scenario.cluster_step(at + timeout * draw.choice((0.001, 0.2, 2.0)), "start", off)


def _reports_error(scenario: _Scenario) -> None:
    """Report an error that requires a failover, for an active or a standby component."""
    service = scenario.draw.choice(SA_AWARE)
    scenario.client_step(
        scenario.moment(0.6, 1.0), scenario.draw.choice(scenario.nodes), "amf.blame", service
    )


def _kills_guard(scenario: _Scenario) -> None:
    """Kill a guard while external components are registered and are slow to quiesce."""
    at = scenario.moment(0.6, 1.0)
    for node in scenario.nodes:
        scenario.client_step(at / 2, node, "amf.register")
        scenario.client_step(at - 0.01, node, "amf.spoil", MEMBERS, "quiesced", "slow", 1)
    scenario.client_step(at, scenario.draw.choice(scenario.nodes), "amf.guard")


def _fails_at_a_move(scenario: _Scenario) -> None:
    """Move a service whose components crash or are slow when they are quiesced."""
    at, service = scenario.moment(0.6, 1.0), scenario.draw.choice(SA_AWARE)
    how = scenario.draw.choice(("crash", "crash", "slow"))
    for node in scenario.nodes:
        scenario.client_step(at - 0.01, node, "amf.spoil", service, "quiesced", how, 1)
    scenario.client_step(at, scenario.nodes[0], "amf.order", "si_swap", f"safSi={service},safApp={service}")


SCENARIOS: Sequence[Callable[[_Scenario], None]] = (
    _changes_files,
    _declares_gone,
    _reports_error,
    _kills_guard,
    _fails_at_a_move,
)

SCENARIO_CHANCE = 0.2


def draw_scenarios(draw: random.Random, nodes: Sequence[int], times: Times) -> list[Step]:
    """Return the steps of a random selection of scenarios."""
    scenario = _Scenario(draw, nodes, times)
    for build in SCENARIOS if len(nodes) > 1 else ():
        if draw.random() < SCENARIO_CHANCE:
            build(scenario)
    if scenario.steps:
        for node in nodes:
            scenario.client_step(times.end, node, "amf.watch", f"{settling(times):.4f}")
    return scenario.steps
