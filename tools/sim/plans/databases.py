"""The profile `database`: a replicated MariaDB or Redis under a writer, with faults of its replication.

Each episode troubles some servers, and then takes a node, a server or the primary's role away.

Replicas get a backlog, a refused or silent link, a stopped SQL thread, a write of their own or a restart by
`mysqld_safe`, and queries hang or fail. In every fifth plan, a node begins with the previous release. The
phases and checkers are those of the profile `operator`, of which "held rows", "least loss" and "needless
stops" judge the promotions.
tests/harness/shared/sim/databases.py offers the same servers to directed tests.
"""

from __future__ import annotations

from random import Random
from typing import Final

from aisexec_tools.sim.checkers.survivable import FLAPPING_TIME
from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Setup
from aisexec_tools.sim.plans.step import Step

BEGIN: Final = 8.0
"""The time of the first episode. The service has a primary by then."""

PAUSES: Final = (0.0, 0.3, 1.5, 4.0, 9.0, 16.0)
"""The seconds between two events: within one query, within the limit for staleness, and beyond it."""

DURATIONS: Final = (6, 25, 60, 60)

TROUBLES: Final = {
    "refused": 3, "silent": 3, "thin": 2, "slow-query": 1, "hung-query": 1, "failed-query": 1,
}  # fmt: skip
MARIADB_TROUBLES: Final = {
    **TROUBLES, "backlog": 4, "locked": 4, "stopped": 2, "respawn": 2, "domain": 1, "diverge": 3,
}  # fmt: skip
"""The weight of each fault."""

EVENTS: Final = {
    "move": 3, "standby": 3, "unplug": 4, "leave": 3, "kill": 2, "torn": 1, "restart": 1, "cable": 1,
    "blackout": 1, "shutdown": 1, "none": 1,
}  # fmt: skip
"""The weight of each event."""


class _Story:
    def __init__(self, draw: Random, nodes: tuple[int, ...], *, is_redis: bool) -> None:
        self._draw, self._nodes, self._is_redis = draw, nodes, is_redis
        self.steps: list[Step] = []
        self.at = BEGIN

    def step(self, verb: str, *arguments: object, then: float | None = None) -> None:
        self.steps.append(Step(round(self.at, 3), verb, tuple(map(str, arguments))))
        self.at += self._draw.choice(PAUSES) if then is None else then

    def _pick(self, weights: dict[str, int]) -> str:
        return self._draw.choices(tuple(weights), tuple(weights.values()))[0]

    def episode(self, likely_primary: int) -> None:
        draw = self._draw
        replicas = [node for node in self._nodes if node != likely_primary]
        for _ in range(draw.choice((0, 1, 1, 1, 2, 2))):
            node = draw.choice(replicas if draw.random() < 0.8 else self._nodes)
            trouble = self._pick(TROUBLES if self._is_redis else MARIADB_TROUBLES)
            self.step("database", node, trouble, draw.choice(DURATIONS), then=draw.choice(PAUSES[1:]))
            self.at += 12.0 * self._is_redis
        node = likely_primary if draw.random() < 0.7 else draw.choice(self._nodes)
        match event := self._pick(EVENTS):
            case "move":
                self.step("move", draw.choice(self._nodes), draw.choice(replicas))
            case "standby":
                self.step("standby", node, "on")
                self.step("standby", node, "off")
            case "unplug" | "leave":
                self.step(event, node, then=draw.choice((2.0, 10.0, 40.0)))
                if draw.random() < 0.8:
                    self.step("start", node)
            case "kill" | "torn":
                self.step("database", node, event, 0)
            case "restart":
                self.step("restart", node, draw.choice((0.3, 3)))
            case "cable":
                self.step("cable", node, "out", then=draw.choice((2.0, 15.0)))
                self.step("cable", node, "in", then=FLAPPING_TIME)
            case "blackout" | "shutdown":
                for node in draw.sample(self._nodes, len(self._nodes)):
                    self.step("unplug" if event == "blackout" else "leave", node)
                self.at += 5.0
                for node in draw.sample(self._nodes, len(self._nodes)):
                    self.step("start", node)

    def upgrade(self, node: int) -> None:
        self.step("release", node, "current", then=0.0)
        self.step("restart", node, 0.3)


def draw_databases(seed: int, count: int | None = None) -> Plan:
    """Generate a plan with one to three episodes. In one of five, a node begins with the previous release."""
    draw = Random(f"database {seed}")
    nodes = tuple(range(1, 1 + (count or draw.choice((2, 2, 3)))))
    is_redis = draw.random() < 0.25
    setup = Setup(
        fence=float(len(nodes) == 2 or draw.random() < 0.4),
        hasty=float(draw.random() < 0.3),
        database=1.0,
        redis=float(is_redis),
        rate=draw.choice((0.0, 0.2, 5.0, 5.0, 5.0)),
        patient=float(draw.random() < 0.8),
        parallel=float(not is_redis and draw.random() < 0.4),
    )
    story = _Story(draw, nodes, is_redis=is_redis)
    previous = [draw.choice(nodes)] if draw.random() < 0.2 else []
    story.steps += [Step(0.0, "release", (str(node), "previous")) for node in previous]
    for place in range(draw.randint(1, 3)):
        story.episode(draw.choice(nodes) if place else nodes[0])
        if previous and draw.random() < 0.5:
            story.upgrade(previous.pop())
    network, heal = NetworkProfile(latency=0.001), round(story.at, 3)
    return Plan(seed, nodes, network, heal=heal, steps=tuple(story.steps), setup=setup)
