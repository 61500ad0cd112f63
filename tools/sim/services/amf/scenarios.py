"""AMF scenarios that need several well-timed steps, such as reloads, lost nodes and failing handovers."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from itertools import count, product

from aisexec_tools.sim.guard.bystanders import DISTURBANCES
from aisexec_tools.sim.guard.machine import MANNERS
from aisexec_tools.sim.plans.step import Step, Times, Worker
from aisexec_tools.sim.services.amf.cluster import (
    ALERTING,
    BACKEND,
    CHECKED,
    COUNTED,
    EDITED,
    EXTRAS,
    FAILURE_OPTIONS,
    FILES,
    LED,
    MEMBERS,
    ON_ONE,
    RESTART_WITH,
    SA_AWARE,
    USED,
    WITH_UNIT,
)
from aisexec_tools.sim.services.amf.copies import NOTICE_TIME
from aisexec_tools.sim.services.amf.placed_editions import FOLLOWER, HOSTS, PLACED, SEPARATED
from aisexec_tools.sim.services.amf.step_editions import REVISED, STEP_EDITIONS
from aisexec_tools.sim.services.amf.work import settling

FORMED = 2.2
"""The number of token timeouts after which a new ring has formed."""

MISLEADING = 3.0
"""Seconds for which a service is slow to stop. That is longer than a status may lag."""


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
    edition = draw.choice(tuple(EXTRAS))
    if edition in ("first", "changed"):  # in half of the runs, so that the mismatch rules are covered too
        scenario.cluster_step(0.0, "own-files")
    scenario.edit_config(scenario.moment(0.05, 0.15), edition, nodes)
    for at in sorted(scenario.moment(0.3, 0.95) for _ in range(draw.randint(1, 3))):
        seconds = f"{draw.choice((0.0, 0.5, 3.0)) * scenario.times.timeout:.4f}"
        for node, service in product(nodes, EDITED):
            scenario.client_step(at - 0.01, node, "amf.stuck", service, seconds)
        edition = draw.choice([other for other in EXTRAS if other != edition])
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


def _places_by_rules(scenario: _Scenario) -> None:
    """Add services with rules of placement, and disturb them. Rename the nodes in some runs."""
    draw, nodes, edition = scenario.draw, scenario.nodes, PLACED
    scenario.edit_config(scenario.moment(0.02, 0.1), edition, nodes)
    at = scenario.moment(0.15, 0.6)
    for node in draw.sample(nodes, draw.randint(1, len(nodes))):
        scenario.client_step(at, node, "amf.fail", FOLLOWER, f"{scenario.times.end - at:.4f}")
        scenario.client_step(at + 0.01, node, "amf.kill", FOLLOWER)
    for _ in range(draw.choice((0, 0, 1, 3))):
        at, (service, other) = scenario.moment(0.3, 0.95), draw.sample(SEPARATED, 2)
        for node in nodes:
            scenario.client_step(at - 0.01, node, "amf.stuck", other, f"{scenario.times.timeout / 2:.4f}")
        entity = f"safSi={service},safApp={service}"
        scenario.client_step(at, draw.choice(nodes), "amf.order", "si_swap", entity)
    if draw.random() < 0.5:
        edition = HOSTS
        scenario.edit_config(scenario.moment(0.3, 0.95), edition, nodes)
    scenario.edit_config(scenario.times.end, edition, nodes)


def _changes_steps(scenario: _Scenario) -> None:
    """Add a service, and change its timeouts, parameters and steps. Sometimes it is slow to stop."""
    draw, nodes, editions = scenario.draw, scenario.nodes, tuple(STEP_EDITIONS)
    edition = draw.choice(editions[:3])
    scenario.edit_config(scenario.moment(0.02, 0.1), edition, nodes)
    for number, at in enumerate(sorted(scenario.moment(0.3, 0.95) for _ in range(draw.randint(2, 4)))):
        edition = draw.choice([other for other in editions[: 4 + 2 * number] if other != edition])
        scenario.edit_config(at, edition, nodes)
        if draw.random() < 0.3:
            seconds = f"{scenario.times.end - at:.4f}"
            scenario.client_step(at, draw.choice(nodes), "amf.slow", REVISED, seconds)
    scenario.edit_config(scenario.times.end, edition, nodes)


def _makes_nodes_unfit(scenario: _Scenario) -> None:
    """Pull links or fail node checks on some or all nodes, at nearly the same time, and repair some."""
    draw, nodes, service = scenario.draw, scenario.nodes, USED
    if not any(step.verb == "edit" for step in scenario.steps) and (chance := draw.random()) < 0.5:
        service, edition = EDITED[0], LED if chance < 0.25 else CHECKED
        for node in nodes:
            scenario.cluster_step(0.0, "edit", node, edition)
        scenario.edit_config(scenario.moment(0.05, 0.15), edition, nodes)
    at = scenario.moment(0.3, 0.8)
    for node in draw.sample(nodes, draw.randint(1, len(nodes))):
        began = min(at + draw.uniform(0.0, 0.5), scenario.times.end)
        scenario.client_step(began, node, "amf.unfit", service)
        if draw.random() < 0.4:
            scenario.client_step(draw.uniform(began, scenario.times.end), node, "amf.fit", service)


def _loses_power_twice(scenario: _Scenario) -> None:
    """Power two nodes off in turn, and boot the first one, whose replica may be stale, before the second."""
    first, second = scenario.draw.sample(scenario.nodes, 2)
    at = scenario.moment(0.3, 0.5)
    scenario.cluster_step(at, "unplug", first)
    scenario.client_step(at + scenario.times.timeout * FORMED, second, "amf.gone", first)
    at = max(at, scenario.moment(0.6, 0.7))
    scenario.cluster_step(at, "unplug", second)
    scenario.cluster_step(at + 0.1, "start", first)
    scenario.client_step(at + scenario.times.timeout, first, "amf.gone", second)


def _sends_alerts(scenario: _Scenario) -> None:
    """Start all nodes with an alert and a hook, so that the plan's other faults are reported."""
    for node in scenario.nodes:
        scenario.cluster_step(0.0, "edit", node, ALERTING)
    scenario.edit_config(scenario.moment(0.02, 0.1), ALERTING, scenario.nodes)
    scenario.edit_config(scenario.times.end, ALERTING, scenario.nodes)


def _starts_copies(scenario: _Scenario) -> None:
    """Add a service whose unit already runs on some nodes. Rarely, start it by hand again at the end."""
    draw, nodes, times, at = scenario.draw, scenario.nodes, scenario.times, scenario.moment(0.2, 0.8)
    for node in draw.sample(nodes, draw.randint(1, len(nodes))):
        scenario.client_step(draw.uniform(0.5, 0.9) * max(0.0, at - 1.0), node, "amf.by_hand", 0)
    scenario.edit_config(at, WITH_UNIT, nodes)
    scenario.edit_config(times.end, WITH_UNIT, nodes)
    if draw.random() < LATE_COPY_CHANCE:
        node, delay = draw.choice(nodes), settling(times)
        scenario.client_step(times.end, node, "amf.by_hand", f"{delay:.4f}")
        scenario.client_step(times.end, node, "amf.watch", f"{delay + NOTICE_TIME + 1:.4f}")


def _restarts_together(scenario: _Scenario) -> None:
    """Start all nodes with services that use `restart_with`, and let the service that they need crash."""
    for node in scenario.nodes:
        scenario.cluster_step(0.0, "edit", node, RESTART_WITH)
    scenario.edit_config(scenario.moment(0.02, 0.1), RESTART_WITH, scenario.nodes)
    for _ in range(scenario.draw.randint(1, 3)):
        at = scenario.moment(0.3, 1.0)
        for node in scenario.nodes:
            scenario.client_step(at, node, "amf.kill", BACKEND)
    scenario.edit_config(scenario.times.end, RESTART_WITH, scenario.nodes)


def _shuts_down_slowly(scenario: _Scenario) -> None:
    """Shut a node down while one of its services is slow to stop, and start it again."""
    node, at, seconds = scenario.draw.choice(scenario.nodes), scenario.moment(0.4, 0.8), MISLEADING
    scenario.client_step(at - 0.01, node, "amf.stuck", "all", seconds)
    scenario.cluster_step(at, "stop", node, seconds)
    scenario.cluster_step(min(at + seconds, scenario.times.end), "start", node)


def _restarts_alone(scenario: _Scenario) -> None:
    """Restart the daemon of the only node that is left, and then let its services crash."""
    node, *others = scenario.draw.sample(scenario.nodes, len(scenario.nodes))
    at = scenario.moment(0.3, 0.5)
    for other in others:
        scenario.cluster_step(at, "unplug", other)
        scenario.client_step(at + scenario.times.timeout * FORMED, node, "amf.gone", other)
        scenario.cluster_step(scenario.times.end, "start", other)
    at = scenario.moment(0.6, 0.7)
    scenario.client_step(at, node, "amf.restart", scenario.draw.choice(("kill", "upgrade")))
    for service in ON_ONE:
        scenario.client_step(scenario.moment(0.75, 0.85), node, "amf.kill", service)


def _crashes_repeatedly(scenario: _Scenario) -> None:
    """Let a service crash again and again on one node, although it starts each time."""
    node, at = scenario.draw.choice(scenario.nodes), scenario.moment(0.4, 0.6)
    for count_so_far in range(4):
        scenario.client_step(min(at + 0.7 * count_so_far, scenario.times.end), node, "amf.kill", "all")


def _keeps_failing(scenario: _Scenario) -> None:
    """Let a service crash again and again wherever it runs, under drawn limits. Clear it in some runs."""
    draw, nodes, end = scenario.draw, scenario.nodes, scenario.times.end
    if all(step.verb != "edit" for step in scenario.steps):
        edition = draw.choice(tuple(FAILURE_OPTIONS))
        scenario.edit_config(scenario.moment(0.02, 0.2), edition, nodes)
        scenario.edit_config(end, edition, nodes)
    at, pause = scenario.moment(0.25, 0.5), draw.choice((0.6, 1.3, 2.5))
    for count_so_far, node in product(range(draw.randint(2, 6)), nodes):
        if at + pause * count_so_far < end:
            scenario.client_step(at + pause * count_so_far, node, "amf.kill", COUNTED)
    if draw.random() < 0.3:
        entity = draw.choice((f"safSi={COUNTED},safApp={COUNTED}", f"node{nodes[-1]}"))
        scenario.client_step(draw.uniform(at, end), draw.choice(nodes), "amf.order", "repaired", entity)


def _troubles_the_guard(scenario: _Scenario) -> None:
    """Let a guard's effects go wrong and bystanders interfere, around a move, a crash or an upgrade."""
    draw, end = scenario.draw, scenario.times.end
    for _ in range(draw.randint(1, 4)):
        at, (verb, service, *how) = scenario.moment(0.3, 0.9), draw.choice(draw.choice(GUARD_TROUBLES))
        seconds = f"{min(draw.choice((0.5, 3.0, end)), end - at):.4f}"
        for node in draw.sample(scenario.nodes, draw.randint(1, len(scenario.nodes))):
            scenario.client_step(at, node, verb, service, *how, seconds)
        move = "amf.order", "si_swap", f"safSi={service},safApp={service}"
        then = draw.choice((move, move, ("amf.kill", service), ("amf.guard",), ("amf.new_guard",)))
        scenario.client_step(min(at + draw.choice((0.01, 0.4)), end), draw.choice(scenario.nodes), *then)
    for node in scenario.nodes:
        scenario.client_step(scenario.moment(0.2, 1.0), node, "amf.new_guard")


GUARD_TROUBLES: Sequence[Sequence[tuple[str, ...]]] = (
    [("amf.effect", "two", how, "exec") for how in MANNERS],
    [("amf.effect", USED, how, what) for how in MANNERS for what in ("probe", "assign", "resolve")],
    [("amf.effect", USED, "late", "withdraw"), ("amf.effect", USED, "fail", "mount")],
    [("amf.effect", FILES, how, what) for how in MANNERS for what in ("resolve", "mount", "unmount")],
    [("amf.bystander", USED, how) for how in ("shell", "copy", "container", "pin", "remount", "address")],
    [("amf.bystander", FILES, how) for how in DISTURBANCES],
)
"""Only the exclusive disk gets the faults that outlast a lease, because only its takeover waits for proof."""

SCENARIOS: Sequence[Callable[[_Scenario], None]] = (
    _changes_files,
    _declares_gone,
    _reports_error,
    _kills_guard,
    _fails_at_a_move,
)

STATUS_SCENARIOS = (_shuts_down_slowly, _restarts_alone, _crashes_repeatedly)
"""The situations in which a status is easily false."""

SCENARIO_CHANCE = 0.2
STATUS_CHANCE = 0.15
FITNESS_CHANCE = 0.15
ALERTS_CHANCE = 0.4
GUARD_CHANCE = 0.4
FAILURES_CHANCE = 0.2
COPIES_CHANCE = 0.3
RESTARTS_CHANCE = 0.3
LATE_COPY_CHANCE = 0.15
"""This is low because the run then takes another minute."""


def draw_scenarios(draw: random.Random, nodes: Sequence[int], times: Times) -> list[Step]:
    """Return the steps of a random selection of scenarios."""
    scenario = _Scenario(draw, nodes, times)
    for build in SCENARIOS if len(nodes) > 1 else ():
        if draw.random() < SCENARIO_CHANCE:
            build(scenario)
    # This stream of its own leaves the plans without the scenario as they are.
    scenario.draw = random.Random(f"placement {draw.getstate()}")
    is_unedited = all(step.verb != "edit" for step in scenario.steps)
    if len(nodes) > 1 and is_unedited and scenario.draw.random() < SCENARIO_CHANCE:
        _places_by_rules(scenario)
    scenario.draw = random.Random(f"fitness {draw.getstate()}")
    if len(nodes) > 1 and scenario.draw.random() < FITNESS_CHANCE:
        _makes_nodes_unfit(scenario)
    # A stream of its own leaves the other steps of each seed as they are.
    scenario.draw = random.Random(repr(draw.getstate()))
    if len(nodes) > 1 and scenario.steps and scenario.draw.random() < SCENARIO_CHANCE:
        _loses_power_twice(scenario)
    scenario.draw = random.Random(f"alerts {draw.getstate()}")
    is_unedited = all(step.verb != "edit" for step in scenario.steps)
    if scenario.steps and is_unedited and scenario.draw.random() < ALERTS_CHANCE:
        _sends_alerts(scenario)
    scenario.draw = random.Random(f"status {draw.getstate()}")
    if len(nodes) > 1 and scenario.draw.random() < STATUS_CHANCE:
        scenario.draw.choice(STATUS_SCENARIOS)(scenario)
    scenario.draw = random.Random(f"guard {draw.getstate()}")
    if scenario.draw.random() < GUARD_CHANCE:
        _troubles_the_guard(scenario)
    scenario.draw = random.Random(f"failures {draw.getstate()}")
    if scenario.draw.random() < FAILURES_CHANCE:
        _keeps_failing(scenario)
    scenario.draw = random.Random(f"steps {draw.getstate()}")
    is_unedited = all(step.verb != "edit" for step in scenario.steps)
    if len(nodes) > 1 and is_unedited and scenario.draw.random() < SCENARIO_CHANCE:
        _changes_steps(scenario)
    scenario.draw = random.Random(f"copies {draw.getstate()}")
    is_unedited = all(step.verb != "edit" for step in scenario.steps)
    if scenario.steps and is_unedited and scenario.draw.random() < COPIES_CHANCE:
        _starts_copies(scenario)
    scenario.draw = random.Random(f"restarts {draw.getstate()}")
    is_unedited = all(step.verb != "edit" for step in scenario.steps)
    if scenario.steps and is_unedited and scenario.draw.random() < RESTARTS_CHANCE:
        _restarts_together(scenario)
    if scenario.steps:
        for node in nodes:
            scenario.client_step(times.end, node, "amf.watch", f"{settling(times):.4f}")
    return scenario.steps
