"""The profile `survivals`: clusters from `aisctl init`, and only disturbances that their services survive.

The clusters have two or three nodes, with or without fencing, and run knet with the timers of their files.
They have virtual IPs, units, programs, agents, disks and replicas, and each node holds a lock.
checkers/survivable.py lists the disturbances, and the checker "needless stops" judges them.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final

from aisexec_tools.sim.checkers import survivable
from aisexec_tools.sim.checkers.short_outages import RETURN_TIME
from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Setup
from aisexec_tools.sim.plans.step import Step

SERVICES: Final = ("ip1,unit1", "ip1,unit1", "disk1,unit1,ip1", "ip1,program1", "vm1,ip1")
"""The steps of the first service."""

SLOW_SYNC_TIMES: Final = (8.0, 12.0, 30.0, 60.0)

LONG_ABSENCES: Final = (9.0, 16.0, 25.0)

LATENCIES: Final = (0.0005, 0.002, 0.004)
"""The token never rests during a slow synchronisation, so such a plan gets the highest latency."""

MARGIN: Final = 0.01
"""The seconds by which the steps stay inside the limits of the checker, although their times are rounded."""


class _Story:
    """The steps so far. Each node holds a lock. Without replicas, the node `idle` runs no service."""

    def __init__(self, draw: random.Random, nodes: tuple[int, ...], setup: Setup) -> None:
        self.draw, self.nodes, self.setup = draw, nodes, setup
        order = draw.sample(nodes, len(nodes))
        self.active, self.idle = order[0], order[-1]
        self.outage_max = survivable.PAIR_OUTAGE_MAX if len(nodes) == 2 else survivable.OUTAGE_MAX
        self.steps: list[Step] = []
        self.at = self.link_calm_at = self.synchronised_at = 0.0
        self.has_replicas = draw.random() < 0.2
        self._add_service("a", "data1" if self.has_replicas else draw.choice(SERVICES), order)
        if self.has_replicas:
            self.step("conf.add", "b", "ip2")
            self.step("conf.with", "b", "a")
        elif draw.random() < 0.6:
            first = draw.choice(order[:-1])
            self._add_service("b", "program2,ip2", [first, *(node for node in order if node != first)])
        self.at = survivable.START_TIME - 2.0
        for node in nodes:
            self._take_lock(node)
        self.at = survivable.START_TIME + draw.random()

    def _add_service(self, name: str, steps: str, nodes: list[int]) -> None:
        self.step("conf.add", name, steps)
        self.step("conf.nodes", name, ",".join(map(str, nodes)))

    def _take_lock(self, node: int) -> None:
        pid = 100 + len(self.steps)
        self.step("use", node, pid, "lck")
        self.step("lck.open", node, pid, f"lock{pid}")
        self.step("lck.lock", node, pid, "exclusive", 3)

    def step(self, verb: str, *arguments: object, then: float = 0.0) -> None:
        """Append a step, and let `then` seconds pass."""
        self.steps.append(Step(round(self.at, 3), verb, tuple(map(str, arguments))))
        self.at += then

    def _node(self) -> int:
        return self.draw.choice((self.active, *self.nodes))

    def _seconds(self, longest: float) -> float:
        """Draw a duration, which is often the longest that is survivable."""
        limit = longest - MARGIN
        return round(limit if self.draw.random() < 0.3 else self.draw.uniform(0.3, limit), 3)

    def _maybe_slow_sync(self) -> None:
        """Often let the synchronisation that follows the next step be slow."""
        if self.draw.random() < 0.25 and not self.synchronised_at:
            service, seconds = self.draw.choice(survivable.DATA_SERVICES), self.draw.choice(SLOW_SYNC_TIMES)
            self.step("slow-sync", self.draw.choice(self.nodes), service, seconds)
            self.synchronised_at = self.at + seconds

    def _exit_time(self) -> float:
        """Return for how long a clean exit may have to wait for a synchronisation."""
        return max(0.0, self.synchronised_at - self.at)

    def _pull_cables(self, seconds: dict[int, float], *, is_race: bool = False) -> None:
        """Pull the cables of some nodes at once, each for its own time."""
        self.at = began = max(self.at, self.link_calm_at)
        if not is_race:
            self._maybe_slow_sync()
        for node in seconds:
            self.step("cable", node, "out")
        for node in sorted(seconds, key=seconds.__getitem__):
            self.at = began + seconds[node]
            self.step("cable", node, "in")
        self.link_calm_at = self.at + survivable.FLAPPING_TIME + MARGIN

    def _start(self, node: int) -> None:
        self.step("start", node, then=RETURN_TIME)
        self._take_lock(node)

    # The episodes.

    def cable(self) -> None:
        self._pull_cables({self._node(): self._seconds(self.outage_max)})

    def switch(self) -> None:
        """Let the switch fail. Its ports return together, or up to two seconds apart."""
        may_be_long = len(self.nodes) == 2 and (self.setup.shared or not self.setup.fence)
        is_long = may_be_long and self.draw.random() < 0.7
        seconds = self.draw.uniform(self.outage_max, 30.0) if is_long else self._seconds(self.outage_max)
        spread = min(self.draw.choice((0.0, 0.3, 2.0)), seconds / 2)
        self._pull_cables({node: seconds - spread * self.draw.random() for node in self.nodes})

    def pause(self) -> None:
        self._maybe_slow_sync()
        seconds = self._seconds(self.outage_max)
        self.step("pause", self._node(), seconds, then=seconds)

    def restart(self) -> None:
        exit_time = self._exit_time()
        self._maybe_slow_sync()
        node, seconds = self._node(), self._seconds(survivable.RESTART_MAX)
        self.step("restart", node, seconds, then=exit_time + seconds + RETURN_TIME)
        self._take_lock(node)

    def crash(self) -> None:
        self._maybe_slow_sync()
        node = self._node()
        self.step("crash", node, then=self._seconds(survivable.RESTART_MAX))
        self._start(node)

    def reboot(self) -> None:
        """Let the idle node shut down or fail, and return."""
        exit_time = self._exit_time()
        self._maybe_slow_sync()
        verb = self.draw.choice(("leave", "leave", "unplug", "crash"))
        self.step(verb, self.idle, then=max(exit_time, self.draw.choice(LONG_ABSENCES)))
        self._maybe_slow_sync()
        self._start(self.idle)

    def isolation(self) -> None:
        """Cut the idle node off for so long that it is fenced."""
        is_race = len(self.nodes) == 2 and bool(self.setup.fence) and not self.setup.shared
        if is_race:
            self.at = max(self.at, self.synchronised_at + survivable.SYNC_END_TIME + MARGIN)
        self._pull_cables({self.idle: self.draw.choice(LONG_ABSENCES[1:])}, is_race=is_race)
        self._start(self.idle)

    def reload(self) -> None:
        self.step("reload", self._node())

    def clock(self) -> None:
        self.step("clock", self._node(), self.draw.choice((-3600, 3600)))


EPISODES: Final[dict[Callable[[_Story], None], int]] = {
    _Story.cable: 5, _Story.switch: 4, _Story.pause: 2, _Story.restart: 3, _Story.crash: 1,
    _Story.reload: 1, _Story.clock: 1,
}  # fmt: skip
"""The weight of each episode."""

IDLE_NODE_EPISODES: Final[dict[Callable[[_Story], None], int]] = {_Story.reboot: 4, _Story.isolation: 1}


def draw_survivals(seed: int, count: int | None = None) -> Plan:
    """Generate a plan with two or three episodes. A cluster has at least two nodes."""
    draw = random.Random(f"survivals {seed}")
    nodes = tuple(range(1, 1 + max(2, count or draw.choice((2, 3)))))
    has_fence = draw.random() < 0.6
    setup = Setup(fence=float(has_fence), shared=float(has_fence and draw.random() < 0.6))
    story = _Story(draw, nodes, setup)
    episodes = EPISODES if story.has_replicas else EPISODES | IDLE_NODE_EPISODES
    for episode in draw.choices(tuple(episodes), tuple(episodes.values()), k=draw.randint(2, 3)):
        episode(story)
        story.at += RETURN_TIME + MARGIN + draw.choice((0.0, 5.0)) * draw.random()
    latency = LATENCIES[-1] if story.synchronised_at else draw.choice(LATENCIES)
    network = NetworkProfile(latency=latency, drift=draw.choice((0.0, 0.001)), knet=1.0)
    heal = round(max(story.at, story.synchronised_at), 3)
    return Plan(seed, nodes, network, heal=heal, steps=tuple(story.steps), setup=setup)
