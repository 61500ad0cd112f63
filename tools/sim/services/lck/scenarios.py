"""Lock scenarios in which several clients compete and a fault hits one node at a critical moment."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from itertools import count

from aisexec.config.types.lease_length import STOPPING
from aisexec_tools.sim.plans.step import Step, Times
from aisexec_tools.sim.services.lck.program import opening_verb

MOMENTS = (0.0, 0.0005, 0.001, 0.002, 0.005, 0.05)
"""Delays in seconds between an action and a fault, chosen to catch a message in flight."""

HOP = 0.02
"""Seconds by which the token is delayed on its way to a node, so that a fault can hit meanwhile."""

CRON_CHANCE = 0.15
"""Probability that a plan includes a cron job in addition to its other scenarios."""

USES = 12
"""Number of times that a client uses its lock during a fault."""


class _Scenario:
    """Builds the plan steps for clients on up to three nodes that compete for one lock."""

    def __init__(self, draw: random.Random, nodes: Sequence[int], times: Times, pids: count[int]) -> None:
        self.draw = draw
        self.times = times
        self.name = draw.choice(("one", "three", "four"))
        self.at = round(draw.uniform(0.1, 0.5) * times.end, 4)
        self.nodes = draw.sample(nodes, min(3, len(nodes)))
        self.pids = {node: next(pids) for node in self.nodes}
        self._further = pids
        self.steps: list[Step] = []
        for node in self.nodes:
            for verb, word in (("use", "lck"), (opening_verb(self.pids[node]), self.name)):
                self.do(node, verb, word, at=self.at - 0.1)

    def do(self, node: int, verb: str, *arguments: object, at: float) -> None:
        """Add a step for the client on `node`."""
        words = map(str, (node, self.pids[node], *arguments))
        self.steps.append(Step(round(max(at, 0.0), 4), verb, tuple(words)))

    def inject(self, verb: str, *arguments: object, at: float) -> None:
        """Add a step with any verb, such as a fault."""
        self.steps.append(Step(round(at, 4), verb, tuple(map(str, arguments))))

    def interferes(self, node: int, at: float) -> None:
        """Add a second client on `node` that requests an unrelated lock."""
        pid = next(self._further)
        self.inject("use", node, pid, "lck", at=self.at)
        self.inject(opening_verb(pid), node, pid, "two", at=self.at)
        self.inject("lck.try", node, pid, "shared", at=at)

    def uses(self, node: int, begin: float, seconds: float) -> None:
        """Make the client use its lock repeatedly for `seconds`, whenever it holds it."""
        for part in range(USES):
            self.do(node, "lck.use", at=begin + seconds * part / USES)

    @property
    def long_wait(self) -> float:
        """A lock timeout that lasts until all faults have healed."""
        return round(self.times.end - self.at, 4)

    @property
    def moment(self) -> float:
        """A random short delay from MOMENTS."""
        return self.draw.choice(MOMENTS)


def _is_paused(scenario: _Scenario) -> None:
    """Pause a waiting node just as it is granted the lock, and cut it off before it resumes."""
    first, waiting, *others = scenario.nodes
    timeout = scenario.times.timeout
    pause = scenario.draw.choice((0.5 * timeout, STOPPING + timeout, STOPPING + 2 * timeout))
    scenario.do(first, "lck.lock", "exclusive", scenario.long_wait, at=scenario.at)
    scenario.do(waiting, "lck.lock", "exclusive", scenario.long_wait, at=scenario.at + 0.05)
    given_back = scenario.at + 0.1
    scenario.do(first, "lck.unlock", at=given_back)
    scenario.inject("slow", waiting, HOP, 0.2, at=given_back)
    scenario.inject("pause", waiting, pause, at=given_back + scenario.draw.uniform(0.0, 2 * HOP))
    for other in others or (first,):
        scenario.do(other, "lck.lock", "exclusive", scenario.long_wait, at=given_back + 0.1)
    # Cut it off before the others probe it, or their packets would show it that time has passed.
    alone = given_back + scenario.draw.uniform(0.1, 0.9) * min(pause, timeout)
    sides = f"{','.join(map(str, (first, *others)))}/{waiting}"
    scenario.inject("partition", sides, round(pause + 4 * timeout, 4), at=alone)
    for node in (waiting, *others):
        scenario.uses(node, given_back + pause, 4 * timeout)


def _is_cut_off(scenario: _Scenario) -> None:
    """Cut off a node just before it gets the lock, for less or more than its lease."""
    first, lost, *others = scenario.nodes
    timeout, given_back = scenario.times.timeout, scenario.at + 0.1
    scenario.do(first, "lck.lock", "exclusive", scenario.long_wait, at=scenario.at)
    mode = scenario.draw.choice(("exclusive", "shared"))
    scenario.do(lost, "lck.lock", mode, scenario.long_wait, at=scenario.at + 0.05)
    # Nodes deliver this safe request one after another, and the unlock has to wait behind it.
    scenario.interferes(first, at=given_back)
    scenario.do(first, "lck.unlock", at=given_back)
    sides = f"{','.join(map(str, (first, *others)))}/{lost}"
    seconds = round(scenario.draw.choice((2.5, 5.0)) * timeout, 4)
    scenario.inject("partition", sides, seconds, at=given_back + scenario.draw.uniform(HOP, 3 * HOP))
    scenario.inject("slow", lost, HOP, 0.2, at=given_back)
    for other in (first, *others):
        if scenario.draw.random() < 0.3:
            scenario.do(other, "lck.try", "exclusive", at=given_back + scenario.draw.uniform(1, 3) * timeout)
        else:
            scenario.do(other, "lck.lock", "exclusive", scenario.long_wait, at=given_back + 0.2)
    for node in scenario.nodes:
        scenario.uses(node, given_back + timeout, 3 * timeout)


def _is_stopped(scenario: _Scenario) -> None:
    """Shut down the holder's node cleanly."""
    holder, *others = scenario.nodes
    for delay, node in enumerate(scenario.nodes):
        scenario.do(node, "lck.lock", "exclusive", scenario.long_wait, at=scenario.at + 0.02 * delay)
    stops = scenario.at + 0.1 + scenario.moment
    scenario.inject("stop", holder, scenario.draw.choice((0.0, 0.5, 4.0)), at=stops)
    scenario.do(holder, "lck.ask", "exclusive", scenario.times.timeout, at=stops + scenario.moment)
    for node in scenario.nodes:
        scenario.uses(node, stops, 0.3)
    for node in others:
        scenario.do(node, "lck.unlock", at=stops + 0.3)


def _cancels(scenario: _Scenario) -> None:
    """Cancel requests while they are in flight."""
    at = scenario.draw.choice((scenario.at, scenario.times.end))  # a new ring would hide leaks
    for _ in range(scenario.draw.randint(2, 5)):
        for node in scenario.nodes:
            scenario.do(node, "lck.ask", "exclusive", scenario.draw.choice((0.0003, 0.001, 0.01, 1)), at=at)
            verb = scenario.draw.choice(("lck.take_back",) * 3 + ("lck.close", "exit"))
            scenario.do(node, verb, at=at + scenario.moment)
            if verb == "lck.close":
                scenario.do(node, opening_verb(scenario.pids[node]), scenario.name, at=at + 0.06)
        at += scenario.draw.choice((0.001, 0.1))


def _orphans_a_lock(scenario: _Scenario) -> None:
    """Orphan a lock: its client exits with its node, or while the node is cut off."""
    holder, *others = scenario.nodes
    draw, timeout, fault_at = scenario.draw, scenario.times.timeout, scenario.at + 0.5
    scenario.do(holder, "lck.lock", "orphan", 0.2, at=scenario.at)
    away = round(draw.choice((0.2, 0.2, 1.5, 2.5, 3.0, 6.0)) * timeout, 4)
    if draw.random() < 0.4:
        scenario.inject(draw.choice(("crash", "leave")), holder, at=fault_at)
        scenario.inject("start", holder, at=fault_at + away)
    else:
        sides = f"{holder}/{draw.choice(',/').join(map(str, others))}"
        scenario.inject("partition", sides, away, at=fault_at)
        scenario.do(holder, draw.choice(("exit", "lck.close")), at=fault_at + away * draw.random())
    for other in others:
        back = fault_at + away + timeout * draw.uniform(0.5, 3.0)
        if draw.random() < 0.2:
            scenario.do(other, "lck.purge", at=draw.uniform(fault_at, back))
        scenario.do(other, "lck.try", draw.choice(("exclusive", "shared")), at=back)


def _runs_a_command(scenario: _Scenario) -> None:
    """Run a command under a contended lock, then kill its wrapper or crash, stop or isolate its node."""
    holder, *others = scenario.nodes
    draw, timeout, fault_at = scenario.draw, scenario.times.timeout, scenario.at + 0.5
    scenario.do(holder, "lck.lock", "exclusive", 0.2, at=scenario.at)
    scenario.do(holder, "lck.run", round(5 * timeout + 2, 4), at=scenario.at + 0.25)
    for other in others:
        scenario.do(other, "lck.lock", "exclusive", scenario.long_wait, at=scenario.at + 0.3)
    match draw.choice(("kill", "crash", "stop", "partition")):
        case "crash":
            scenario.inject("crash", holder, at=fault_at)
            scenario.inject("start", holder, at=fault_at + draw.choice((0.1, 0.3, timeout)))
        case "stop":
            scenario.inject("stop", holder, draw.choice((0.0, 4.0)), at=fault_at)
        case "partition":
            sides = f"{holder}/{','.join(map(str, others))}"
            scenario.inject("partition", sides, round(4 * timeout + 2, 4), at=fault_at)
        case _:
            scenario.do(holder, "lck.kill", at=fault_at)


def _runs_a_cron_job(scenario: _Scenario) -> None:
    """Start the same short cron job on all nodes, with or without clock skew."""
    apart = scenario.draw.choice((0.0, 0.01, 1.0, 3.0))
    for node in scenario.nodes:
        scenario.do(node, "lck.job", 1, at=scenario.at + apart * scenario.draw.random())


SCENARIOS: Sequence[Callable[[_Scenario], None]] = (
    _is_paused,
    _is_cut_off,
    _is_stopped,
    _cancels,
    _orphans_a_lock,
    _runs_a_command,
)


def draw_scenarios(draw: random.Random, nodes: Sequence[int], times: Times) -> list[Step]:
    """Return the steps of up to two random lock scenarios, and sometimes a cron job."""
    if len(nodes) < 2:
        return []
    pids = count(5901)
    steps: list[Step] = []
    for _ in range(draw.choice((0, 1, 1, 2))):
        scenario = _Scenario(draw, nodes, times, pids)
        draw.choice(SCENARIOS)(scenario)
        steps += scenario.steps
    if draw.random() < CRON_CHANCE:
        scenario = _Scenario(draw, nodes, times, pids)
        _runs_a_cron_job(scenario)
        steps += scenario.steps
    return steps
