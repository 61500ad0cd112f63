"""Draws the plans of the profile `edits`: a first amf.conf, and then edits of it among disturbances.

The edits use the real `aisctl config apply` and `rollback`, on two or three nodes with or without fencing.
They rename, split, merge, remove and restore services, move and swap steps, and change `nodes`, `with` and
`after`. A step may change its spelling as it moves, as from a path to a UUID. The package `edits` has the
checkers.

Every fifth seed edits two replicated services instead, whose steps are `data1` and `data2`. No checker
demands a primary there. The files have no AMF-aware services, and name no resource twice.
"""

from __future__ import annotations

from random import Random
from typing import Final

from aisexec_tools.sim.edits.editions import FILE_VERBS, NONE, Draft
from aisexec_tools.sim.edits.observations import CLUSTER
from aisexec_tools.sim.edits.resources import RESOURCES, STEPS, kind_of, resource_of
from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Setup, Step

NAMES: Final = "abcdef"

BEGIN: Final = 8.0
"""The time by which the first services are at rest."""

NETWORK: Final = NetworkProfile(latency=0.01)
"""A slow network has fewer idle token rotations, which are most of a run's work."""

EDITS: Final = {
    "move": 5, "swap": 3, "split": 2, "merge": 2, "rename": 2, "remove": 2, "restore": 2, "add": 2, "drop": 1,
    "replace": 2, "respell": 1, "nodes": 3, "with": 2, "after": 2,
}  # fmt: skip
"""The weight of each kind of edit."""

REPLICATED_EVERY: Final = 5
"""One in so many seeds edits replicated services."""

DATA_NAMES: Final = {"data1": "pqrs", "data2": "tuvw"}
"""The names of each data set's service. One that took over another's name could continue the wrong record."""


def draw_edits(seed: int, count: int | None = None) -> Plan:
    """Return the plan of a seed, by default for two or three nodes."""
    draw = Random(f"edits {seed}")
    nodes = tuple(range(1, (count or draw.choice((2, 3))) + 1))
    fence = draw.random() < 0.5
    setup = Setup(fence=float(fence), device=float(len(nodes) == 2 and not fence and draw.random() < 0.5))
    has_replicas = seed % REPLICATED_EVERY == REPLICATED_EVERY - 1
    planner = (_ReplicaPlanner if has_replicas else _Planner)(draw, nodes)
    planner.first_file()
    for _ in range(draw.randint(2, 5)):
        planner.episode()
    steps = tuple(sorted(planner.steps, key=lambda step: step.at))
    return Plan(seed, nodes, NETWORK, heal=steps[-1].at, steps=steps, setup=setup)


class _Planner:
    def __init__(self, draw: Random, nodes: tuple[int, ...]) -> None:
        self._draw, self._nodes, self._draft = draw, nodes, Draft(nodes)
        self._now = 0.0
        self._focus = ""
        """The service that the episode's edits and disturbances prefer, so that they meet."""
        self.steps: list[Step] = []

    def _add(self, verb: str, *arguments: object, delay: float = 0.0) -> None:
        self.steps.append(step := Step(round(self._now + delay, 3), verb, tuple(map(str, arguments))))
        if verb in FILE_VERBS:
            self._draft.edit(verb, step.arguments)

    def _pause(self) -> None:
        self._now += self._draw.uniform(0, self._draw.choice((0.2, 1.0, 4.0, 14.0)))

    def first_file(self) -> None:
        draw = self._draw
        for name in NAMES[: draw.randint(2, 4)]:
            for _ in range(draw.randint(1, 3)):
                self._add("conf.add", name, step := self._unused_step())
                if kind_of(step) not in ("disk", "ip") and draw.random() < 0.5:
                    self._add("slow-stop", resource_of(step), draw.choice((0.3, 1, 3)))
            self._add("conf.nodes", name, self._node_list())
            if name != NAMES[0] and draw.random() < 0.4:
                needed = draw.choice(NAMES[: NAMES.index(name)])
                for verb in draw.sample(("conf.with", "conf.after"), draw.randint(1, 2)):
                    self._add(verb, name, needed)
        self._now = BEGIN

    def episode(self) -> None:
        draw, before = self._draw, self._draft.services
        self._focus = self._service()
        for disturb, chance in ((self._fail_stop, 0.3), (self._maintain, 0.5), (self._disturb_node, 0.2)):
            if draw.random() < chance:
                disturb()
        for kind in draw.choices(list(EDITS), list(EDITS.values()), k=draw.choice((1, 1, 2, 3))):
            self._edit(kind)
        self._add("conf.apply")
        self._pause()
        for _ in range(draw.choice((0, 0, 1, 1, 2))):
            self._disturb_node()
        if draw.random() < 0.2:
            self._add("conf.rollback")
            self._draft.services = before
            self._pause()

    # Edits.

    def _service(self) -> str:
        names = list(self._draft.services)
        return self._focus if self._focus in names and self._draw.random() < 0.6 else self._draw.choice(names)

    def _spelling(self, step: str) -> str:
        spellings = [other for other in STEPS if resource_of(other) == resource_of(step)]
        return self._draw.choice((step, self._draw.choice(spellings)))

    def _unused_step(self) -> str:
        used = {resource_of(step) for service in self._draft.services.values() for step in service.steps}
        return self._spelling(self._draw.choice(sorted(set(RESOURCES) - used) or RESOURCES))

    def _node_list(self) -> str:
        count = self._draw.choice((len(self._nodes), self._draw.randint(0, len(self._nodes))))
        return ",".join(map(str, self._draw.sample(self._nodes, count))) or NONE

    def _edit(self, kind: str) -> None:
        draw, services, name = self._draw, self._draft.services, self._service()
        other = draw.choice(sorted(services.keys() - {name}) or [name])
        unused = draw.choice(sorted(set(NAMES) - services.keys()) or [name])
        steps = services[name].steps
        step = draw.choice(steps)
        edits = {
            "move": ("add", other, self._spelling(step)),
            "swap": ("swap", self._spelling(step), self._spelling(draw.choice(services[other].steps))),
            "split": ("add", unused, ",".join(map(self._spelling, steps[len(steps) // 2 :]))),
            "merge": ("merge", name, other),
            "rename": ("rename", name, unused),
            "remove": ("remove", name),
            "restore": ("restore", draw.choice(sorted(self._draft.removed) or [name])),
            "add": ("add", draw.choice((name, unused)), self._unused_step()),
            "drop": ("drop", step),
            "replace": ("swap", step, self._unused_step()),
            "respell": ("swap", step, resource_of(step) + ":1" * (":" not in step)),
            "nodes": ("nodes", draw.choice((name, other)), self._node_list()),
            "with": ("with", name, NONE if services[name].beside else other),
            "after": ("after", name, NONE if services[name].after else other),
        }
        verb, *arguments = edits[kind]
        self._add(f"conf.{verb}", *arguments)
        if unused in self._draft.services and draw.random() < 0.6:
            self._add("conf.nodes", unused, self._node_list())

    # Disturbances.

    def _fail_stop(self) -> None:
        draw, service = self._draw, self._draft.services[self._service()]
        if steps := [step for step in service.steps if kind_of(step) in ("disk", "unit", "vm")]:
            self._add("failed-stop", resource_of(draw.choice(steps)), draw.choice((6, 40, 1000)))

    def _maintain(self) -> None:
        draw, name = self._draw, self._service()
        target = draw.choice((name, name, name, CLUSTER, f"node{draw.choice(self._nodes)}"))
        self._add("maintain", target, "on")
        if draw.random() < 0.3:
            self._add("stop-by-hand", name)
        if draw.random() < 0.4:
            self._add("maintain", target, "off", delay=draw.uniform(1, 20))
        self._now += 0.5

    def _disturb_node(self) -> None:
        draw, nodeid = self._draw, self._draw.choice(self._nodes)
        match draw.choice(("restart", "restart", "crash", "unplug", "destroy", "cable")):
            case "restart":
                self._add("restart", nodeid, draw.choice((0.3, 2.0)))
            case "destroy":
                self._add("destroy", nodeid)
            case "cable":
                self._add("cable", nodeid, "out")
                self._add("cable", nodeid, "in", delay=draw.uniform(2, 30))
            case verb:
                self._add(verb, nodeid)
                self._add("start", nodeid, delay=draw.choice((0.5, 2.0, draw.uniform(2, 30))))
        self._pause()


class _ReplicaPlanner(_Planner):
    """Renames, respells, moves and removes replicated services, so that some replicas miss a primary."""

    def first_file(self) -> None:
        for data, names in DATA_NAMES.items():
            self._add("conf.add", names[0], data)
        self._now = BEGIN

    def episode(self) -> None:
        super().episode()
        if self._draw.random() < 0.6:
            self._now += BEGIN
            self._add("conf.remove", self._service())
            self._add("conf.apply")
            self._now += BEGIN

    def _edit(self, kind: str) -> None:
        draw = self._draw
        for data, names in DATA_NAMES.items():
            name, new = next((name for name in names if name in self._draft.services), ""), draw.choice(names)
            if not name:
                self._add("conf.add", new, data)
            elif kind == "respell":
                self._add("conf.swap", data, data + ":1")
            else:
                self._add("conf.rename", name, new)
            if draw.random() < 0.7:
                self._add("conf.nodes", new, self._node_list())
