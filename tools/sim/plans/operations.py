"""The profile `operator`: clusters from `aisctl init`, and what their operators do to them.

The profile tests whether the status is true, and whether its advice repairs the cluster. Most clusters have
two nodes with a fence, two with a third vote, or three nodes. A plan has up to four episodes: nodes fail, are
added, removed or reinstalled, a majority is lost, a disk fills up or hangs, a backup is restored, a fence
device breaks, or maintenance begins. operations/run.py has the phases that follow.

Every fourth seed adds a replicated service with the simulated `mariadb` agent. The operator then waits a
minute longer for a step, and the checker "lost rows" judges each promotion.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from aisexec_tools.sim.plans.late_boots import draw_late_boots
from aisexec_tools.sim.plans.plan import VOTER_FILES, NetworkProfile, Plan, Setup
from aisexec_tools.sim.plans.step import Step

LAYOUTS: Final = {"fenced pair": 5, "device": 3, "voter": 5, "three": 5, "pair": 1, "five": 1}
"""The weight of each kind of cluster."""

DATABASE_EVERY: Final = 4
"""One in so many seeds has a replicated service whose agent elects its primary."""

BEGIN: Final = 4.0
"""The time of the first episode. The cluster serves by then."""

PAUSES: Final = (0.3, 2.0, 6.0, 14.0)
"""The seconds between two events: within one ring, within a lease, and beyond a takeover."""


class _Story:
    """The steps so far, and the nodes that the operator believes to be in the cluster."""

    def __init__(self, draw: random.Random, members: list[int], setup: Setup) -> None:
        self.draw, self.members, self.setup = draw, members, setup
        self.nodes = list(members)
        self.steps: list[Step] = []
        self.at = BEGIN

    def step(self, verb: str, *arguments: object, then: float | None = None) -> None:
        """Append a step, and let `then` seconds pass, or a drawn time."""
        self.steps.append(Step(round(self.at, 3), verb, tuple(map(str, arguments))))
        self.at += self.draw.choice(PAUSES) if then is None else then

    def node(self, *others: int) -> int:
        """Draw a member, if possible none of `others`."""
        return self.draw.choice([one for one in self.members if one not in others] or self.members)

    def chance(self, probability: float = 0.5) -> bool:
        return self.draw.random() < probability

    def work(self) -> None:
        """Write a key, and compete for a lock."""
        node, pid = self.node(), 100 + len(self.steps)
        self.step("use", node, pid, "kv", then=0.0)
        self.step("kv.put", node, pid, f"key-{pid}.", 8, then=0.0)
        self.step("use", node, pid + 1, "lck", then=0.0)
        self.step("lck.open", node, pid + 1, "one", then=0.0)
        self.step("lck.hold", node, pid + 1, 10, then=0.5)

    def lose(self, node: int) -> None:
        self.step("destroy", node, then=0.0)
        self.members.remove(node)

    # The episodes.

    def failure(self) -> None:
        node = self.node()
        verb = self.draw.choice(("unplug", "unplug", "leave", "crash", "cable", "pause", "partition"))
        others = ",".join(str(one) for one in self.nodes if one != node)
        seconds = self.draw.choice((2, 15))
        sides = f"{node}/{others}"
        arguments = {"cable": (node, "out"), "pause": (node, seconds), "partition": (sides, seconds)}
        self.step(verb, *arguments.get(verb, (node,)))
        self.work()
        if self.chance():
            self.step(*(("cable", node, "in") if verb == "cable" else ("start", node)))

    def reboot(self) -> None:
        node = self.node()
        self.step(self.draw.choice(("leave", "unplug")), node, then=2.0)
        self.step("start", node)

    def restart(self) -> None:
        self.step("restart", self.node(), self.draw.choice((0.3, 3)))

    def hung_disk(self) -> None:
        self.step("stall", self.node(), self.draw.choice((3, 30)), then=0.3)
        self.work()

    def power_cut(self) -> None:
        for node in self.members:
            self.step("unplug", node, then=0.0)
        self.at += 1.0
        for node in self.members:
            if self.chance(0.75):
                self.step("reinstall" if self.chance(0.15) else "start", node, then=0.1)
        self.at += self.draw.choice(PAUSES)

    def reinstall(self) -> None:
        self.step("reinstall", self.node())

    def add(self) -> None:
        if not self.setup.device:
            new = len(self.nodes) + 1
            self.steps.insert(0, Step(0.0, "spare", (str(new),)))
            self.step("add", self.node(), new, then=3.0)
            self.nodes.append(new)
            self.members.append(new)

    def remove(self) -> None:
        if len(self.members) > 1 and not self.setup.device:
            old = self.node()
            if self.chance():
                self.step("destroy", old, then=self.draw.choice(PAUSES[2:]))
            self.members.remove(old)
            self.step("remove", self.node(), old, then=3.0)

    def loss(self) -> None:
        if len(self.members) > 1:
            self.lose(self.node())
            self.at += self.draw.choice(PAUSES)

    def majority(self) -> None:
        lost = self.draw.sample(self.members, min(len(self.members) - 1, len(self.members) // 2 + 1))
        for node in lost:
            self.lose(node)
        self.at += PAUSES[-1]
        if self.chance() and not self.setup.device:
            self.step("expect", self.node(), then=1.0)
            for node in lost:
                self.step("remove", self.node(), node, then=1.0)
            if self.chance():
                self.reboot()

    def full_disk(self) -> None:
        node = self.node()
        self.step("space", node, "full", then=0.3)
        self.work()
        if self.chance(0.3):
            self.step("space", node, "free")

    def restore(self) -> None:
        self.step("backup", self.node(), then=0.3)
        self.work()
        self.step("restore", self.draw.choice(("new", "same")), then=6.0)

    def maintenance(self) -> None:
        self.step("maintenance", self.node(), "on", then=1.0)
        self.draw.choice((self.failure, self.failure, self.full_disk, self.reboot, self.work))()
        if self.chance(0.7):
            self.step("maintenance", self.node(), "off", then=1.0)

    def broken_fence(self) -> None:
        if self.setup.fence:
            node = self.node()
            self.step("board", node, "broken", then=0.3)
            if self.chance():
                self.step(self.draw.choice(("leave", "unplug")), node)


EPISODES: Final[dict[Callable[[_Story], None], int]] = {
    _Story.failure: 5, _Story.reboot: 2, _Story.power_cut: 3, _Story.reinstall: 2, _Story.add: 2,
    _Story.remove: 2, _Story.loss: 2, _Story.majority: 2, _Story.full_disk: 2, _Story.restore: 1,
    _Story.maintenance: 3, _Story.broken_fence: 3, _Story.restart: 1, _Story.hung_disk: 1,
}  # fmt: skip
"""The weight of each episode."""


def _with_database(seed: int, setup: Setup) -> Setup:
    if seed % DATABASE_EVERY != DATABASE_EVERY - 1:
        return setup
    draw = random.Random(f"database {seed}")
    return replace(setup, database=1.0, writer=float(draw.random() < 0.5), empty=float(draw.random() < 0.15))


def draw_operations(seed: int, count: int | None = None) -> Plan:
    """Generate a plan with one to four episodes. With `count`, the cluster begins with that many servers."""
    draw = random.Random(f"operator {seed}")
    layout = "three" if count else draw.choices(tuple(LAYOUTS), tuple(LAYOUTS.values()))[0]
    members = list(range(1, 1 + (count or {"voter": 3, "three": 3, "five": 5}.get(layout, 2))))
    fence = layout == "fenced pair" or (layout != "pair" and draw.random() < 0.4)
    flags = fence, layout == "device", draw.random() < 0.25, draw.random() < 0.5, draw.random() < 0.3
    story = _Story(draw, members, _with_database(seed, Setup(*map(float, flags))))
    if layout == "voter":
        story.steps.append(Step(0.0, "voter", (draw.choice("133"), draw.choice(VOTER_FILES))))
    reboot, story.at = draw_late_boots(seed, members, story.at)
    story.steps += reboot
    for episode in draw.choices(tuple(EPISODES), tuple(EPISODES.values()), k=draw.randint(1, 4)):
        story.work()
        episode(story)
    network, heal = NetworkProfile(latency=0.001), round(story.at, 3)
    return Plan(seed, tuple(story.nodes), network, heal=heal, steps=tuple(story.steps), setup=story.setup)
