"""What several programs do together, at the worst moments for one of their nodes."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from itertools import count

from aisexec.services.lease_length import STOPPING
from aisexec.sim.plans.step import Step, Times

MOMENTS = (0.0, 0.0005, 0.001, 0.002, 0.005, 0.05)
"""Seconds between something and what disturbs it: a message is on its way, or has just come."""

HOP = 0.02
"""Seconds that the token takes to reach a node, so that a fault can hit just then."""

CRON_CHANCE = 0.15
"""Of a plan to have a job, besides its other scenes."""

USES = 12
"""Of a lock, while its node is in trouble."""


class _Scene:
    """Programs that want the same lock."""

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
            for verb, word in (("use", "lck"), ("lck.open", self.name)):
                self.do(node, verb, word, at=self.at - 0.1)

    def do(self, node: int, verb: str, *arguments: object, at: float) -> None:
        """A program does something."""
        words = map(str, (node, self.pids[node], *arguments))
        self.steps.append(Step(round(max(at, 0.0), 4), verb, tuple(words)))

    def happens(self, verb: str, *arguments: object, at: float) -> None:
        """To the cluster."""
        self.steps.append(Step(round(at, 4), verb, tuple(map(str, arguments))))

    def meddles(self, node: int, at: float) -> None:
        """Another program asks for another lock."""
        pid = next(self._further)
        self.happens("use", node, pid, "lck", at=self.at)
        self.happens("lck.open", node, pid, "two", at=self.at)
        self.happens("lck.try", node, pid, "shared", at=at)

    def uses(self, node: int, begin: float, seconds: float) -> None:
        """Again and again, as far as it has the lock."""
        for part in range(USES):
            self.do(node, "lck.use", at=begin + seconds * part / USES)

    @property
    def patience(self) -> float:
        """To wait until all is healed."""
        return round(self.times.end - self.at, 4)

    @property
    def moment(self) -> float:
        """In which something is under way."""
        return self.draw.choice(MOMENTS)


def _stands_still(scene: _Scene) -> None:
    """A node that waits gets the lock just when it stops, and comes back without a network."""
    first, waiting, *others = scene.nodes
    timeout = scene.times.timeout
    still = scene.draw.choice((0.5 * timeout, STOPPING + timeout, STOPPING + 2 * timeout))
    scene.do(first, "lck.lock", "exclusive", scene.patience, at=scene.at)
    scene.do(waiting, "lck.lock", "exclusive", scene.patience, at=scene.at + 0.05)
    given_back = scene.at + 0.1
    scene.do(first, "lck.unlock", at=given_back)
    scene.happens("slow", waiting, HOP, 0.2, at=given_back)
    scene.happens("pause", waiting, still, at=given_back + scene.draw.uniform(0.0, 2 * HOP))
    for other in others or (first,):
        scene.do(other, "lck.lock", "exclusive", scene.patience, at=given_back + 0.1)
    # Before the others look for it: else it would know by what is in its sockets that time has passed.
    alone = given_back + scene.draw.uniform(0.1, 0.9) * min(still, timeout)
    sides = f"{','.join(map(str, (first, *others)))}/{waiting}"
    scene.happens("partition", sides, round(still + 4 * timeout, 4), at=alone)
    for node in (waiting, *others):
        scene.uses(node, given_back + still, 4 * timeout)


def _is_cut_off(scene: _Scene) -> None:
    """A node is cut off just when the lock is about to be its own, for less or more than its lease."""
    first, lost, *others = scene.nodes
    timeout, given_back = scene.times.timeout, scene.at + 0.1
    scene.do(first, "lck.lock", "exclusive", scene.patience, at=scene.at)
    scene.do(lost, "lck.lock", scene.draw.choice(("exclusive", "shared")), scene.patience, at=scene.at + 0.05)
    # Nodes learn one after the other that all have this request, and what comes behind it waits for that.
    scene.meddles(first, at=given_back)
    scene.do(first, "lck.unlock", at=given_back)
    sides = f"{','.join(map(str, (first, *others)))}/{lost}"
    seconds = round(scene.draw.choice((2.5, 5.0)) * timeout, 4)
    scene.happens("partition", sides, seconds, at=given_back + scene.draw.uniform(HOP, 3 * HOP))
    scene.happens("slow", lost, HOP, 0.2, at=given_back)
    for other in (first, *others):
        if scene.draw.random() < 0.3:
            scene.do(other, "lck.try", "exclusive", at=given_back + scene.draw.uniform(1, 3) * timeout)
        else:
            scene.do(other, "lck.lock", "exclusive", scene.patience, at=given_back + 0.2)
    for node in scene.nodes:
        scene.uses(node, given_back + timeout, 3 * timeout)


def _is_stopped(scene: _Scene) -> None:
    """The holder's node is stopped in good order."""
    holder, *others = scene.nodes
    for delay, node in enumerate(scene.nodes):
        scene.do(node, "lck.lock", "exclusive", scene.patience, at=scene.at + 0.02 * delay)
    stops = scene.at + 0.1 + scene.moment
    scene.happens("stop", holder, scene.draw.choice((0.0, 0.5, 4.0)), at=stops)
    scene.do(holder, "lck.ask", "exclusive", scene.times.timeout, at=stops + scene.moment)
    for node in scene.nodes:
        scene.uses(node, stops, 0.3)
    for node in others:
        scene.do(node, "lck.unlock", at=stops + 0.3)


def _takes_back(scene: _Scene) -> None:
    """Requests that are not wanted any more while they are under way."""
    at = scene.draw.choice((scene.at, scene.times.end))  # a new ring would clear up what is left of them
    for _ in range(scene.draw.randint(2, 5)):
        for node in scene.nodes:
            scene.do(node, "lck.ask", "exclusive", scene.draw.choice((0.0003, 0.001, 0.01, 1)), at=at)
            verb = scene.draw.choice(("lck.take_back", "lck.take_back", "lck.take_back", "lck.close", "exit"))
            scene.do(node, verb, at=at + scene.moment)
            if verb == "lck.close":
                scene.do(node, "lck.open", scene.name, at=at + 0.06)
        at += scene.draw.choice((0.001, 0.1))


def _leaves_it_behind(scene: _Scene) -> None:
    """A program ends that has a lock which is to stay: with its node, or while that is cut off."""
    holder, *others = scene.nodes
    draw, timeout, trouble = scene.draw, scene.times.timeout, scene.at + 0.5
    scene.do(holder, "lck.lock", "orphan", 0.2, at=scene.at)
    away = round(draw.choice((0.2, 0.2, 1.5, 2.5, 3.0, 6.0)) * timeout, 4)
    if draw.random() < 0.4:
        scene.happens(draw.choice(("crash", "leave")), holder, at=trouble)
        scene.happens("start", holder, at=trouble + away)
    else:
        sides = f"{holder}/{draw.choice(',/').join(map(str, others))}"
        scene.happens("partition", sides, away, at=trouble)
        scene.do(holder, draw.choice(("exit", "lck.close")), at=trouble + away * draw.random())
    for other in others:
        back = trouble + away + timeout * draw.uniform(0.5, 3.0)
        if draw.random() < 0.2:
            scene.do(other, "lck.purge", at=draw.uniform(trouble, back))
        scene.do(other, "lck.try", draw.choice(("exclusive", "shared")), at=back)


def _runs_a_command(scene: _Scene) -> None:
    """Others wait, and its wrapper is killed, or its executive, or its node is stopped or cut off."""
    holder, *others = scene.nodes
    draw, timeout, trouble = scene.draw, scene.times.timeout, scene.at + 0.5
    scene.do(holder, "lck.lock", "exclusive", 0.2, at=scene.at)
    scene.do(holder, "lck.run", round(5 * timeout + 2, 4), at=scene.at + 0.25)
    for other in others:
        scene.do(other, "lck.lock", "exclusive", scene.patience, at=scene.at + 0.3)
    match draw.choice(("kill", "crash", "stop", "partition")):
        case "crash":
            scene.happens("crash", holder, at=trouble)
            scene.happens("start", holder, at=trouble + draw.choice((0.1, 0.3, timeout)))
        case "stop":
            scene.happens("stop", holder, draw.choice((0.0, 4.0)), at=trouble)
        case "partition":
            sides = f"{holder}/{','.join(map(str, others))}"
            scene.happens("partition", sides, round(4 * timeout + 2, 4), at=trouble)
        case _:
            scene.do(holder, "lck.kill", at=trouble)


def _comes_by_cron(scene: _Scene) -> None:
    """All nodes have the same short job, and their clocks agree or do not."""
    apart = scene.draw.choice((0.0, 0.01, 1.0, 3.0))
    for node in scene.nodes:
        scene.do(node, "lck.job", 1, at=scene.at + apart * scene.draw.random())


SCENES: Sequence[Callable[[_Scene], None]] = (
    _stands_still,
    _is_cut_off,
    _is_stopped,
    _takes_back,
    _leaves_it_behind,
    _runs_a_command,
)


def draw_scenes(draw: random.Random, nodes: Sequence[int], times: Times) -> list[Step]:
    """See SimulatedService."""
    if len(nodes) < 2:
        return []
    pids = count(5901)
    steps: list[Step] = []
    for _ in range(draw.choice((0, 1, 1, 2))):
        scene = _Scene(draw, nodes, times, pids)
        draw.choice(SCENES)(scene)
        steps += scene.steps
    if draw.random() < CRON_CHANCE:
        scene = _Scene(draw, nodes, times, pids)
        _comes_by_cron(scene)
        steps += scene.steps
    return steps
