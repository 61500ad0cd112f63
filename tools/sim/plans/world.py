"""Generates the plans of the profile `world`: the clusters that people run, and what happens to them.

A seed draws a cluster and switches each kind of event on or off (swarm testing). The plan is then a series of
episodes, most of which last long enough for rings to form and leases to expire. The generator tracks which
nodes it has stopped, so that each event makes sense when it happens.

The clusters mix quorum options, weighted votes, unequal timeouts, fence levels and voters that run corosync.
The events include power cuts that take ring ids back, a lost state directory, long maintenance, commands on
both sides of a partition, and `confirm-off` for a node that is off. Clients compete for locks, run cron jobs,
and use durable checkpoints and queues. `two_node_takeover` without a fence and clusters without a quorum
provider promise nothing, and are not drawn.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from aisexec.config.types.failover_time import BOOT_TIME_MS
from aisexec.config.types.lease_length import STOPPING, lease_length
from aisexec_tools.sim.plans.late_boots import draw_late_boots
from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Votes
from aisexec_tools.sim.plans.step import Step

NODE_COUNTS: Final = (2, 2, 2, 3, 3, 3, 3, 4, 4, 5)

TIMEOUTS: Final = {
    "token": 1.0,
    "token_retransmit": 0.238,
    "hold": 0.18,
    "consensus": 1.2,
    "seqno_unchanged_const": 3.0,  # an idle ring soon holds its token, which keeps a run cheap
}

NEW_RING: Final = TIMEOUTS["token"] + TIMEOUTS["consensus"]
"""Seconds after a failure by which the other nodes have formed a ring."""

TAKEOVER: Final = lease_length(TIMEOUTS["token"], TIMEOUTS["consensus"]) + STOPPING
"""Seconds after a failure by which a node with the usual timeouts has lost its locks and services."""

SHORT, LONG = NEW_RING + 1, TAKEOVER + 1
"""The lengths of an episode in which a ring forms, and of one in which it also takes over."""

WARM_UP: Final = 3.0
"""Seconds before the first episode. By then every node has a state directory."""

EPISODES: Final = (2, 5)
"""The smallest and the largest number of episodes."""

WORKLOADS: Final = (("lck",), ("amf",), ("lck", "amf"), ("lck", "amf"), ("lck", "ckpt"), ("ckpt", "msg"))

OWNER, OPERATOR, WRITER, SENDER, FIRST_VISITOR = 11, 12, 13, 14, 100
"""The pids of each node's permanent clients, and the first pid of the clients that come and go."""

FOR_EVER: Final = 1000
"""A number of seconds that outlasts every run."""

SELF_FENCE: Final = {"amf.self_fence": "yes", "resources.watchdog_device": "/dev/watchdog"}


def draw_world(seed: int, count: int | None = None) -> Plan:
    """Generate the plan of a seed. Without `count`, the seed chooses 2 to 5 nodes."""
    draw = random.Random(f"world {seed}")
    nodes = tuple(range(1, (count or draw.choice(NODE_COUNTS)) + 1))
    votes, setup = _draw_cluster(draw, nodes)
    votes = votes.with_drawn_arbiter(seed)
    plan = Plan(seed, nodes, NetworkProfile(latency=0.002), dict(TIMEOUTS), votes, steps=tuple(setup))
    story = _Story(draw, plan)
    story.tell()
    keys = {f"{service}.durable": "*" for service in ("ckpt", "msg") if service in story.workload}
    if draw.random() < 0.2 and not votes.two_node:
        keys["amf.fence_required"] = "no"
    if story.reboot:
        keys["amf.boot_time"] = str(BOOT_TIME_MS)
    if "amf" in story.workload:
        keys |= _draw_stops(random.Random(f"stops {seed}"), votes, story)
    steps = sorted((*setup, *story.steps), key=lambda step: step.at)
    return replace(plan, keys=keys, heal=story.heal, steps=tuple(steps))


def _draw_stops(draw: random.Random, votes: Votes, story: _Story) -> dict[str, str]:
    """Make agents stop slowly, or not at all where a watchdog resets their node. Return the keys for that.

    A failing stop ends with the other faults: a node that quorum depends on is never reset, and would hold up
    its services for ever.
    """
    self_fences, begin = draw.random() < 0.25 and not votes.two_node, WARM_UP - 1
    if self_fences or draw.random() < 0.4:
        verb = "amf.wedged" if self_fences else "amf.slow"
        seconds = round(story.heal - begin, 4) if self_fences else FOR_EVER
        for node in story.servers:
            story.steps.append(Step(begin, verb, tuple(map(str, (node, OPERATOR, "db", seconds)))))
    return SELF_FENCE if self_fences else {}


def _draw_cluster(draw: random.Random, nodes: Sequence[int]) -> tuple[Votes, list[Step]]:
    """Draw the quorum settings, and the steps that give single nodes other software, votes or timeouts."""
    setup: list[Step] = []

    def set_up(verb: str, *arguments: object) -> None:
        setup.append(Step(0.0, verb, (str(draw.choice(nodes)), *map(str, arguments))))

    if len(nodes) > 2 and draw.random() < 0.3:
        set_up("corosync")
    if draw.random() < 0.25:
        set_up("token", draw.choice((2, 4, 10)))
    kinds = ["majority", "majority", "weights"]
    if len(nodes) % 2 == 0:
        kinds = ["device", "device", "tie breaker", "weights", *["two_node"] * 2 * (len(nodes) == 2)]
    votes = Votes(wait_for_all=float(draw.random() < 0.15))
    match draw.choice(kinds):
        case "device":
            votes = replace(votes, device=1.0)
        case "tie breaker":
            votes = replace(votes, tie_breaker=draw.choice((1.0, 2.0)))
        case "weights":
            set_up("votes", draw.choice((2, 2, 3)))
        case "two_node":
            votes = Votes(two_node=1.0, wait_for_all=float(draw.random() < 0.8))
    return votes, setup


class _Story:
    """The episodes of one plan, and the state in which they have left the cluster so far."""

    def __init__(self, draw: random.Random, plan: Plan) -> None:
        self.draw = draw
        self.nodes, self.servers = plan.nodes, plan.aisexec_nodes
        self.workload = draw.choice(WORKLOADS)
        self.kinds = {kind for kind in _KINDS if draw.random() < 0.6}
        self.steps: list[Step] = []
        self.now = self.heal = 0.0
        self.span = WARM_UP
        """The length of the current episode, in seconds."""
        self.down: set[int] = set()
        self.recent = [draw.choice(self.nodes)]
        """The nodes that events have involved, latest last. Trouble tends to return to them."""
        self.fragile = draw.choice(self.nodes)
        """The only node that may lose its disk, so that no two are ever without their state."""
        self.ordered: set[tuple[str, str]] = set()
        """The administrative commands that have not been reversed, as operation and entity."""
        self._visitor = FIRST_VISITOR
        self.reboot, self._rebooted_at = draw_late_boots(plan.seed, plan.nodes, WARM_UP)

    def tell(self) -> None:
        """Draw all episodes."""
        draw = self.draw
        for node in self.nodes:
            self.add("start", node, after=draw.uniform(0.0, 0.1))
        if "amf" in self.workload:
            self.add("amf.watch", self.servers[0], OPERATOR, 3, after=1.0)
        if self.reboot:
            self._work()
            self.steps += self.reboot
            self.now = self._rebooted_at
            self.kinds.discard("stay down")  # the run would end while the others still wait for a boot
        events = [event for kind, event in _EVENTS if kind in self.kinds] or [_Story.isolate]
        for _ in range(draw.randint(*EPISODES)):
            self._next_episode(0.5, SHORT, LONG, LONG, LONG + NEW_RING)
            if self.down and draw.random() < 0.5:
                self.start()
            if draw.random() < 0.9:
                draw.choice(events)(self)
        self._work()
        self.heal = self.now = round(self.now + self.span, 4)
        for node in self.nodes:  # a fence may have stopped any of them
            if node not in self.down or "stay down" not in self.kinds:
                self.add("start", node)

    def _next_episode(self, *spans: float) -> None:
        """Finish the current episode, and begin one whose length is one of `spans`."""
        self._work()
        self.now += self.span
        self.span = self.draw.choice(spans)

    def add(self, verb: str, *arguments: object, after: float = 0.0) -> None:
        """Add a step, `after` seconds into the episode."""
        self.steps.append(Step(round(self.now + after, 4), verb, tuple(map(str, arguments))))

    def _pick(self, among: Sequence[int]) -> int:
        """Choose one of the nodes, preferably one that a recent event has involved."""
        recent = [node for node in self.recent[-2:] if node in among]
        node = self.draw.choice(recent if recent and self.draw.random() < 0.6 else among)
        self.recent.append(node)
        return node

    def _up(self, among: Sequence[int]) -> list[int]:
        """Return the running nodes among these, or all of them if none runs."""
        return [node for node in among if node not in self.down] or list(among)

    # Events.

    def start(self) -> None:
        self._start(self._pick(sorted(self.down)))

    def _start(self, node: int) -> None:
        self.down.discard(node)
        self.add("start", node, after=self.draw.choice((0.0, 0.4)))

    def _stop(self, node: int, verb: str, *arguments: object, after: float = 0.0) -> None:
        self.down.add(node)
        self.add(verb, node, *arguments, after=after)

    def leave(self) -> None:
        self._stop(self._pick(self._up(self.nodes)), "leave")

    def crash(self) -> None:
        self._stop(self._pick(self._up(self.nodes)), "crash")

    def lose(self) -> None:
        self.recent.append(self.fragile)
        self._stop(self.fragile, "lose")

    def unplug(self) -> None:
        self._unplug(self._pick(self._up(self.nodes)))

    def _unplug(self, node: int) -> None:
        """Cut a node's power. An operator may then declare it gone, on any node."""
        if "rewind" in self.kinds:
            self._stop(node, "rewind", self.draw.choice((1, 2, 5)))
        else:
            self._stop(node, "unplug")
        if "gone" in self.kinds and "amf" in self.workload and self.span > NEW_RING:
            self.add("amf.gone", self._pick(self._up(self.servers)), OPERATOR, node, after=NEW_RING + 0.5)

    def outage(self) -> None:
        """Cut the power of all nodes, and boot most of them again."""
        for node in self.nodes:
            self._stop(node, *(("rewind", "2") if "rewind" in self.kinds else ("unplug",)))
            if self.draw.random() < 0.7:
                self.down.remove(node)
                self.add("start", node, after=self.draw.uniform(0.1, 0.45))

    def isolate(self) -> None:
        self._partition([self._pick(self._up(self.nodes))])

    def split(self) -> None:
        self._partition(self.draw.sample(self.nodes, len(self.nodes) // 2))

    def _partition(self, side: Sequence[int]) -> None:
        others = [node for node in self.nodes if node not in side]
        if side and others:
            sides = "/".join(",".join(map(str, sorted(part))) for part in (side, others))
            self.add("partition", sides, f"{self.span:.4f}")
            if "unvoted" in self.kinds and self.draw.random() < 0.5:
                self.add("unvoted", self.draw.choice(self.nodes), f"{self.span:.4f}")
            if "commands" in self.kinds:
                for part in (side, others):
                    self._command(part, after=self.draw.uniform(0.5, 0.95) * self.span)

    def pause(self) -> None:
        self.add("pause", self._pick(self._up(self.nodes)), f"{0.9 * self.span:.4f}")

    def command(self) -> None:
        self._command(self.nodes, after=self.draw.uniform(0.0, self.span))

    def _command(self, side: Sequence[int], after: float) -> None:
        """Lock or unlock a service or a node, from a node of the given side."""
        if servers := [node for node in side if node in self.servers]:
            node, other = self.draw.choice(self._up(servers)), self.draw.choice(self.servers)
            entity = self.draw.choice(("safSi=one,safApp=one", "safSi=two,safApp=two", f"node{other}"))
            self._toggle(node, "lock", "unlock", entity, after)

    def maintain(self) -> None:
        """Turn maintenance on or off. The operator often stops a daemon next, and may boot another node."""
        node = self._pick(self._up(self.servers))
        entity = self.draw.choice(("cluster", f"node{node}"))
        self._toggle(node, "maintenance_on", "maintenance_off", entity, 0.1)
        if self.draw.random() < 0.6:
            self._stop(node, self.draw.choice(("leave", "leave", "crash")), after=0.45)

    def relay(self) -> None:
        """Stop a node, work on without it, and then boot it just as one of the others drops out."""
        away = self._pick(self._up(self.nodes))
        self.span = self.draw.choice((SHORT, LONG))
        if self.draw.random() < 0.7:
            self._unplug(away)
        else:
            self._stop(away, "leave")
        others = [node for node in self._up(self.servers) if node != away] or [away]
        stays = self.recent[-1] if self.recent[-1] in others else self.draw.choice(others)
        if "maintenance" in self.kinds and self.draw.random() < 0.7:
            self._toggle(stays, "maintenance_on", "maintenance_off", "cluster", self.span - 0.3)
        elif "commands" in self.kinds:
            self._command([stays], self.span - 0.6)
        self._next_episode(LONG, LONG + NEW_RING, 2 * LONG)
        if self.draw.random() < (0.6 if len(self.nodes) == 2 else 0.2):
            self._stop(stays, self.draw.choice(("leave", "crash")))
        else:
            self._partition([stays])
        self._start(away)
        if self.draw.random() < 0.6:
            self._next_episode(LONG, LONG + NEW_RING)
            self.recent.append(away)
            self._partition([away])

    def _toggle(self, node: int, do: str, undo: str, entity: str, after: float) -> None:
        if "amf" in self.workload:
            self.ordered ^= {(do, entity)}
            operation = do if (do, entity) in self.ordered else undo
            self.add("amf.order", node, OPERATOR, operation, entity, after=after)

    # Workload.

    def _work(self) -> None:
        """Draw the clients' steps for one episode. Clients that a restart has ended connect again."""
        for node in self.servers:
            if "amf" in self.workload:
                self.add("use", node, OPERATOR, "amf", after=0.46)
            if node not in self.down and "lck" in self.workload:
                self._lock(node, OWNER, node, FOR_EVER, after=0.46)
        for service, draw_steps in (("lck", self._visit), ("ckpt", self._write), ("msg", self._send)):
            for latest in (0.5, self.span) if service in self.workload else ():
                draw_steps(self.draw.choice(self._up(self.servers)), self.draw.uniform(0.47, latest))

    def _lock(self, node: int, pid: int, owner: int, seconds: float, after: float) -> None:
        self.add("use", node, pid, "lck", after=after)
        self.add("lck.open", node, pid, f"of-node{owner}", after=after)
        self.add("lck.hold", node, pid, seconds, after=after)

    def _visit(self, node: int, after: float) -> None:
        """Compete for the lock that another node usually holds, or start a cron job."""
        self._visitor += 1
        pid = self._visitor
        if self.draw.random() < 0.2 and "ckpt" not in self.workload:
            self.add("use", node, pid, "lck", after=after)
            self.add("lck.open", node, pid, "report", after=after)
            self.add("lck.job", node, pid, 2 * (pid - FIRST_VISITOR), after=after + 0.1)
        else:
            owners = [other for other in (*self.servers, *self.recent[-1:] * 4) if other != node]
            self._lock(node, pid, self.draw.choice(owners or [node]), self.draw.choice((1, 5)), after)

    def _write(self, node: int, after: float) -> None:
        section = self.draw.choice("ab")
        self.add("use", node, WRITER, "ckpt", after=after)
        self.add("ckpt.open", node, WRITER, "one", "end", after=after)
        self.add("ckpt.create", node, WRITER, section, 20, "end", after=after)
        self.add("ckpt.overwrite", node, WRITER, section, 1, 20, after=after)
        if self.draw.random() < 0.2:
            self.add("ckpt.delete", node, WRITER, self.draw.choice("ab"), after=after)

    def _send(self, node: int, after: float) -> None:
        self.add("use", node, SENDER, "msg", after=after)
        self.add("msg.open", node, SENDER, f"of-node{node}", 10000, "end", after=after)
        self.add("msg.send", node, SENDER, f"of-node{self.draw.choice(self.servers)}", 2, 20, 0, after=after)
        self.add("msg.get", node, SENDER, 1, 0.1, after=after)


_EVENTS: Final[tuple[tuple[str, Callable[[_Story], None]], ...]] = (
    ("leave", _Story.leave),
    ("crash", _Story.crash),
    ("lose", _Story.lose),
    ("unplug", _Story.unplug),
    ("gone", _Story.unplug),
    ("outage", _Story.outage),
    *[("isolate", _Story.isolate)] * 3,
    *[("relay", _Story.relay)] * 3,
    ("split", _Story.split),
    ("pause", _Story.pause),
    ("commands", _Story.command),
    *[("maintenance", _Story.maintain)] * 2,
)
"""The events, each with the kind that switches it on. An event that is listed more often is more likely."""

_KINDS: Final = (*dict(_EVENTS), "rewind", "unvoted", "stay down")
"""Everything that a seed switches on or off."""
