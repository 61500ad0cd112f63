"""What takes several steps at the right moments: other files, word that a node is off, units that fail."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from itertools import count, product

from aisexec.sim.plans.step import Step, Times, Worker
from aisexec.sim.services.amf.cluster import EDITED, EDITIONS, MEMBERS, TAKING_PART
from aisexec.sim.services.amf.work import settling

FORMED = 2.2
"""Token timeouts until there is a new ring."""


class _Scene:
    """Operators on any node."""

    def __init__(self, draw: random.Random, nodes: Sequence[int], times: Times) -> None:
        self.draw = draw
        self.nodes = nodes
        self.times = times
        self.steps: list[Step] = []
        self._pids = count(5901)

    def happens(self, at: float, verb: str, *arguments: object) -> None:
        """To the cluster."""
        self.steps.append(Step(round(at, 4), verb, tuple(map(str, arguments))))

    def says(self, at: float, node: int, verb: str, *arguments: object) -> None:
        """With a command of its own: the node may have been restarted since the last one."""
        at = round(at, 4)
        worker = Worker(self.draw, str(node), str(next(self._pids)), self.times, at, True)
        self.steps += [worker.step("use", "amf", at=at), worker.step(verb, *arguments, at=at)]

    def edits(self, at: float, edition: str, nodes: Sequence[int]) -> None:
        """The file of these nodes, and a reload behind each, as tools do it, or behind the last."""
        between = self.draw.choice((0.0, 0.1, 0.3))
        for place, node in enumerate(self.draw.sample(nodes, len(nodes)), 1 - len(nodes)):
            moment = max(0.0, at + between * place)
            self.happens(moment, "edit", node, edition)
            if between or not place:
                self.happens(moment + 0.001, "reload", node)

    def moment(self, earliest: float, latest: float) -> float:
        """Between these parts of the time of faults."""
        return self.draw.uniform(earliest, latest) * self.times.end


def _changes_files(scene: _Scene) -> None:
    """A service is added, changed, renamed and removed; some forget a node, and it is slow to end."""
    draw, nodes = scene.draw, scene.nodes
    edition = draw.choice(tuple(EDITIONS))
    scene.edits(scene.moment(0.05, 0.15), edition, nodes)
    for at in sorted(scene.moment(0.3, 0.95) for _ in range(draw.randint(1, 3))):
        seconds = f"{draw.choice((0.0, 0.5, 3.0)) * scene.times.timeout:.4f}"
        for node, service in product(nodes, EDITED):
            scene.says(at - 0.01, node, "amf.stuck", service, seconds)
        edition = draw.choice([other for other in EDITIONS if other != edition])
        scene.edits(at, edition, nodes if draw.random() < 0.7 else draw.sample(nodes, 1))
    scene.edits(scene.times.end, edition, nodes)


def _says_gone(scene: _Scene) -> None:
    """A node loses power; somebody says so sooner or later, and it may come back."""
    draw, timeout, at = scene.draw, scene.times.timeout, scene.moment(0.2, 0.7)
    off, witness = draw.sample(scene.nodes, 2)
    scene.happens(at, "unplug", off)
    at += timeout * (FORMED + draw.choice((0.0, 0.1, 2.0)))
    scene.says(at, witness, "amf.gone", off)
    if draw.random() < 0.7:
        scene.happens(at + timeout * draw.choice((0.001, 0.2, 2.0)), "start", off)


def _blames(scene: _Scene) -> None:
    """A component is said to have an error that a restart does not mend, be it active or standby."""
    service = scene.draw.choice(TAKING_PART)
    scene.says(scene.moment(0.6, 1.0), scene.draw.choice(scene.nodes), "amf.blame", service)


def _kills_guard(scene: _Scene) -> None:
    """While components that it has not started are there, and take their time to stop."""
    at = scene.moment(0.6, 1.0)
    for node in scene.nodes:
        scene.says(at / 2, node, "amf.register")
        scene.says(at - 0.01, node, "amf.spoil", MEMBERS, "quiesced", "slow", 1)
    scene.says(at, scene.draw.choice(scene.nodes), "amf.guard")


def _fails_at_a_move(scene: _Scene) -> None:
    """Programs crash, or take their time, when they are told to hand over."""
    at, service = scene.moment(0.6, 1.0), scene.draw.choice(TAKING_PART)
    how = scene.draw.choice(("crash", "crash", "slow"))
    for node in scene.nodes:
        scene.says(at - 0.01, node, "amf.spoil", service, "quiesced", how, 1)
    scene.says(at, scene.nodes[0], "amf.order", "si_swap", f"safSi={service},safApp={service}")


SCENES: Sequence[Callable[[_Scene], None]] = (
    _changes_files,
    _says_gone,
    _blames,
    _kills_guard,
    _fails_at_a_move,
)

SCENE_CHANCE = 0.2


def draw_scenes(draw: random.Random, nodes: Sequence[int], times: Times) -> list[Step]:
    """See SimulatedService."""
    scene = _Scene(draw, nodes, times)
    for play in SCENES if len(nodes) > 1 else ():
        if draw.random() < SCENE_CHANCE:
            play(scene)
    if scene.steps:
        for node in nodes:
            scene.says(times.end, node, "amf.watch", f"{settling(times):.4f}")
    return scene.steps
