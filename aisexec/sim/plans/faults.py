"""Plans from seeds: which faults and which work, when (the generator, in Jepsen's words)."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from aisexec.sim.plans.plan import NetworkProfile, Plan, Votes
from aisexec.sim.plans.reunions import draw_reunion
from aisexec.sim.plans.service_work import (
    company,
    early_programs,
    scenes_alone,
    service_work,
    writers_at_outages,
)
from aisexec.sim.plans.step import Step, Times
from aisexec.sim.plans.troubles import draw_trouble
from aisexec.sim.services.registry import SERVICES

PROFILES = {
    "mixed": "all faults and all work; most networks are good between the faults",
    "calm": "no faults but joins and planned stops; full load",
    "partitions": "the network splits and heals",
    "crashes": "nodes die and come back, some without their state directory",
    "lossy": "loss, duplicates, reordering; one-way links",
    "pauses": "nodes stop and go on; slow nodes; drifting clocks",
    "hostile": "changed and replayed frames",
    "storm": "one fault after the other, for long",
    "safe": "many safe messages while the network splits, loses and nodes die",
    "load": "the network splits and nodes die just while all are sending",
    "reload": "timeouts change at run time while nodes die, stop and come back",
    **{name: f"all faults, and programs that {service.uses}" for name, service in SERVICES.items()},
    "merges": "nodes part again and again and go on alone, while programs on all change the same checkpoints",
    "power": "nodes lose power, all at once or one by one, while programs write to durable checkpoints",
    "queues": "the same, while programs use durable queues",
    "reunions": "five nodes part, and meet again bit by bit, while programs on all use the same queues",
}

_FOR_SERVICES = {
    "crash": 4, "lose": 1, "leave": 2, "pause": 3, "slow": 1, "cut": 2, "partition": 6, "loss": 2, "lossy": 1,
    "jitter": 1, "aftershock": 2, "clock": 2, "stranded": 3, "alone": 2, "unvoted": 2,
}  # fmt: skip

FAULT_KINDS: dict[str, dict[str, int]] = {
    "mixed": {
        "crash": 4, "lose": 1, "leave": 2, "pause": 3, "slow": 2, "busy": 2, "cut": 2, "partition": 4,
        "loss": 3, "lossy": 2, "duplicate": 1, "jitter": 2, "corrupt": 1, "replay": 1,
        "aftershock": 2, "stranded": 1, "alone": 2,
    },
    "calm": {"leave": 1},
    "storm": {
        "crash": 4, "lose": 1, "leave": 2, "pause": 3, "slow": 2, "busy": 2, "cut": 2, "partition": 4,
        "loss": 3, "lossy": 2, "duplicate": 1, "jitter": 2, "replay": 2,
        "aftershock": 2, "stranded": 1, "alone": 1,
    },
    "partitions": {"partition": 5, "cut": 1, "lossy": 1, "leave": 1, "alone": 1},
    "crashes": {"crash": 5, "lose": 2, "leave": 2, "loss": 1, "aftershock": 5},
    "lossy": {"loss": 4, "lossy": 3, "duplicate": 2, "jitter": 3, "cut": 2, "leave": 1},
    "pauses": {"pause": 5, "slow": 3, "busy": 3, "loss": 1, "leave": 1, "stranded": 3},
    "safe": {"partition": 4, "crash": 3, "lossy": 3, "loss": 3, "cut": 2, "pause": 1, "leave": 1},
    "load": {"rift": 8, "aftershock": 2, "crash": 1, "pause": 1, "leave": 1, "alone": 1},
    "hostile": {"corrupt": 4, "replay": 4, "crash": 1, "loss": 1, "partition": 1, "leave": 1},
    "reload": {"reload": 8, "crash": 2, "leave": 1, "pause": 2, "partition": 2, "lossy": 1, "aftershock": 1},
    **dict.fromkeys(SERVICES, _FOR_SERVICES),
    "merges": {"parting": 20, "crash": 1, "cut": 1, "lossy": 1, "loss": 1, "aftershock": 1, "leave": 1},
    "power": {
        "outage": 10, "unplug": 3, "stall": 3, "full": 1, "rot": 1, "crash": 2, "lose": 1, "leave": 3,
        "partition": 4, "parting": 2, "pause": 1, "unvoted": 2, "alone": 1, "lossy": 1,
    },
    "reunions": {"reunion": 20, "parting": 2, "leave": 2, "lossy": 1, "pause": 1},
}  # fmt: skip
"""Weights."""
FAULT_KINDS["queues"] = FAULT_KINDS["power"]

LENGTHS = {"storm": 3, "merges": 4, "lck": 2, "amf": 2, "reunions": 4, "power": 3, "queues": 3}
"""How much longer than others runs of a profile are: leases have to end in some."""

NODE_COUNTS = (1, 2, 2, 2, 2, 2, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7, 8)
"""Most people have two servers."""


FAULT_COUNTS = {"storm": (21, 27), "merges": (1, 2), "reunions": (2, 4), "power": (2, 6), "queues": (2, 6)}
"""The least and the most."""

COUNTS = {"reunions": 5}
"""Nodes, where it is not left to the seed."""

TOKENS = {"reunions": (0.5, 0.5, 1.0)}
"""Token timeouts, where not the usual ones: with longer ones parts meet as fast, and idle for longer."""

KEYS = {"power": {"ckpt.durable": "*"}, "queues": {"msg.durable": "*"}}
"""Of the services' configuration."""

LARGE = 16
"""Nodes above which a ring's JOINs are spread."""

GROUPS = ("g", "h", "a-longer-name")


@dataclass
class Ground:
    """What a generator needs."""

    random: random.Random
    nodes: tuple[int, ...]
    heal: float
    timeout: float
    """Token timeout, seconds: the scale of everything."""
    consensus: float
    """Consensus timeout, seconds."""

    def node(self) -> str:
        return str(self.random.choice(self.nodes))

    def time(self) -> float:
        return round(self.random.uniform(0.0, self.heal * 0.9), 4)

    def side(self, node: str) -> str:
        """A partition that leaves it alone."""
        return "/".join((node, ",".join(str(n) for n in self.nodes if str(n) != node))).strip("/")

    def span(self) -> str:
        """From a fraction of the token timeout to several."""
        return f"{self.timeout * self.random.choice((0.2, 0.5, 0.9, 1.1, 1.5, 2.5, 5.0)):.4f}"

    def chance(self, *choices: float) -> str:
        return str(self.random.choice(choices))


def make_plan(seed: int, *, nodes: int | None = None, profile: str = "mixed") -> Plan:
    """The plan of a seed. nodes: how many, by default 1 to 8 as the seed wants."""
    draw = random.Random(seed * 2 + 1)
    count = nodes or COUNTS.get(profile) or draw.choice(NODE_COUNTS)
    ids = tuple(sorted(draw.sample(range(1, max(2 * count, 10)), count)))
    timeouts = _timeouts(draw, count, seed, TOKENS.get(profile, (0.5, 1.0, 3.0)))
    heal = round(draw.uniform(2.0, 8.0) * timeouts["token"] * LENGTHS.get(profile, 1), 4)
    ground = Ground(draw, ids, heal, timeouts["token"], timeouts["consensus"])
    kinds = FAULT_KINDS[profile]
    births = _births(ground)
    steps = list(births)
    fewest, most = FAULT_COUNTS.get(profile, (1, 7))
    for _ in range(draw.randint(fewest, most)):
        kind = draw.choices(tuple(kinds), tuple(kinds.values()))[0]
        steps.extend(_FAULTS[kind](ground))
    steps.extend(_work(ground, safe=profile == "safe"))
    times = Times(heal * 1.02, timeouts["token"])
    steps.extend(service_work(seed, ids, times, profile))
    steps.extend(company(seed, ids, times, profile))
    if scenes := scenes_alone(seed, ids, times, profile):
        steps = births + scenes
    steps.extend(Step(heal, "start", (str(n),)) for n in ids if draw.random() < 0.9)
    steps.extend(early_programs(seed, steps))
    if profile == "power":
        steps.extend(writers_at_outages(seed, ids, times, steps))
    if profile == "load" and count == 1:
        steps.extend(_flood(ground))
    return Plan(
        seed=seed,
        nodes=ids,
        network=_network(draw, profile),
        timeouts=timeouts,
        votes=_votes(draw, count),
        keys=dict(KEYS.get(profile, {})),
        heal=heal,
        steps=tuple(sorted(steps, key=lambda step: step.at)),
    )


def _timeouts(draw: random.Random, nodes: int, seed: int, tokens: Sequence[float]) -> dict[str, float]:
    """In the proportions corosync.conf(5) derives from the token timeout."""
    token = draw.choice(tokens) + 0.05 * max(0, nodes - 2)
    retransmit = token / 4.2
    return {
        "token": round(token, 4),
        "token_retransmit": round(retransmit, 4),
        "hold": round(retransmit * 0.8 - 0.01, 4),
        "consensus": round(1.2 * token, 4),
        "seqno_unchanged_const": float(draw.choice((3, 3, 5, 10, 30))),
        "window_size": float(draw.choice((50, 50, 20, 300))),
        "max_messages": float(draw.choice((17, 17, 5, 60))),
        # From a source of its own, so that all else in a plan is as it was before there was this setting.
        "accelerated_window": float(random.Random(f"accelerated {seed}").choice((0, 0, 3, 60))),
        "widest_visit": float(random.Random(f"widest {seed}").choice((0, 100, 100))),
        "net_mtu": float(draw.choice((1410, 1410, 500, 8910))),
        "fail_recv_const": float(draw.choice((2500, 2500, 2500, 50))),
        # As corosync.conf(5) advises for large rings, so that JOINs do not come in bursts.
        "send_join": 0.08 if nodes > LARGE else 0.0,
    }


def _network(draw: random.Random, profile: str) -> NetworkProfile:
    return NetworkProfile(
        latency=draw.choice((0.0005, 0.001, 0.002)),
        spread=draw.choice((0.0, 0.0005, 0.002)),
        tail=draw.choice((0.0, 0.0, 0.01)),
        loss=draw.choice((0.0, 0.0, 0.0, 0.01)) if profile != "calm" else 0.0,
        checksum=draw.choice((0.0, 1.0)) if profile == "hostile" else 1.0,
        drift=draw.choice((0.0, 0.001, 0.05)),
        knet=float(profile == "reunions" and draw.random() < 0.25),
    )


def _votes(draw: random.Random, count: int) -> Votes:
    """Two nodes have `two_node: 1` as a rule, or else a third vote."""
    if draw.random() < 0.1:
        return Votes(provider=0.0)
    two_node = count == 2 and draw.random() < 0.5
    return Votes(
        device=float(not two_node and count in (2, 4) and draw.random() < 0.7),
        two_node=float(two_node),
        wait_for_all=float(draw.random() < (0.8 if two_node else 0.5)),
        takeover=float(two_node and draw.random() < 0.2),
    )


def _births(ground: Ground) -> list[Step]:
    """Most nodes are started together, some when the ring is up; now and then one is alone for long."""
    draw = ground.random
    if draw.random() < 0.1:
        first, late = ground.node(), round(ground.heal * draw.uniform(0.3, 0.8), 4)
        return [Step(0.0 if str(n) == first else late, "start", (str(n),)) for n in ground.nodes]
    return [
        Step(round(draw.uniform(0, 0.1) if draw.random() < 0.8 else ground.time(), 4), "start", (str(n),))
        for n in ground.nodes
    ]


# Faults.


def _death(verb: str) -> Callable[[Ground], list[Step]]:
    def steps(ground: Ground) -> list[Step]:
        draw, node, at = ground.random, ground.node(), ground.time()
        result = [Step(at, verb, (node,))]
        if verb == "leave" and draw.random() < 0.5:
            result = [Step(at, "stop", (node, ground.span()))]
        if draw.random() < 0.8:
            result.append(Step(round(at + float(ground.span()), 4), "start", (node,)))
        return result

    return steps


def _outage(ground: Ground) -> list[Step]:
    """All lose power, together or one by one, and come back in any order; now and then one does not.

    Often their disks are behind.
    """
    draw, at = ground.random, ground.time()
    between = ground.timeout * draw.choice((0.0, 0.0, 0.01, 1.0))
    places = enumerate(draw.sample(ground.nodes, len(ground.nodes)))
    steps = [Step(round(at + between * place, 4), "unplug", (str(node),)) for place, node in places]
    back = at + between * len(steps)
    if draw.random() < 0.6:
        span = ground.timeout * draw.choice((0.05, 0.5))
        busy, before = draw.sample(ground.nodes, draw.randint(1, len(ground.nodes))), max(0.0, at - span)
        steps += [Step(round(before, 4), "stall", (str(node), f"{2 * span:.4f}")) for node in busy]
    for node in ground.nodes:
        if draw.random() < 0.9:
            later = ground.timeout * draw.choice((0.1, 0.1, 3.0)) * draw.random()
            steps.append(Step(round(back + later, 4), "start", (str(node),)))
    return steps


def _disk(verb: str) -> Callable[[Ground], list[Step]]:
    def steps(ground: Ground) -> list[Step]:
        return [Step(ground.time(), verb, (ground.node(), ground.span()))]

    return steps


def _rot(ground: Ground) -> list[Step]:
    """It is seen when the node starts again."""
    node, at = ground.node(), ground.time()
    return [
        Step(at, "rot", (node,)),
        Step(round(at + 0.01, 4), ground.random.choice(("unplug", "crash")), (node,)),
        Step(round(at + ground.timeout, 4), "start", (node,)),
    ]


def _pause(ground: Ground) -> list[Step]:
    return [Step(ground.time(), "pause", (ground.node(), ground.span()))]


def _stranded(ground: Ground) -> list[Step]:
    """A node stands still, and has no network when it goes on; what came before is in its sockets."""
    node, at, span = ground.node(), ground.time(), float(ground.span())
    away = round(at + span * ground.random.uniform(0.01, 0.9), 4)
    lasts = span + ground.timeout * ground.random.choice((1.0, 5.0))
    return [
        Step(at, "pause", (node, f"{span:.4f}")),
        Step(away, "partition", (ground.side(node), f"{lasts:.4f}")),
    ]


def _unvoted(ground: Ground) -> list[Step]:
    """Without a quorum device it does nothing."""
    return [Step(ground.time(), "unvoted", (ground.node(), ground.span()))]


def _alone(ground: Ground) -> list[Step]:
    """A node is a ring of its own for long, and works on; then the others are back."""
    draw, node, at = ground.random, ground.node(), round(ground.time() / 2, 4)
    formed = ground.timeout + ground.consensus
    steps = [Step(at, "partition", (ground.side(node), f"{formed * draw.choice((1.5, 3.0)):.4f}"))]
    for pid in range(7001, 7001 + draw.choice((1, 2))):
        begin = round(at + formed * draw.uniform(0.0, 1.2), 4)
        steps += [
            Step(begin, "connect", (node, str(pid))),
            Step(begin, "join", (node, str(pid), GROUPS[0])),
            *(_mix(draw, node, str(pid), begin + formed * draw.random()) for _ in range(3)),
        ]
    return steps


def _mix(draw: random.Random, node: str, pid: str, at: float) -> Step:
    """Messages of all lengths in a plain loop: the more, the shorter."""
    size, most = draw.choice(((1000, 100), (40_000, 40), (1_000_000, 6)))
    return Step(round(at, 4), "mix", (node, pid, str(draw.randint(2, most)), str(size)))


def _flood(ground: Ground) -> list[Step]:
    """A program sends more to itself than may wait for it, and takes its time to read.  In a larger ring that
    would be a run of minutes."""
    program, at = (ground.node(), "7101"), ground.time()
    return [
        Step(at, "connect", program),
        Step(at, "join", (*program, "flooded")),
        Step(round(at + 0.1, 4), "lag", (*program, "0.02", f"{ground.heal:.4f}")),
        Step(round(at + 0.1, 4), "flood", (*program, "80", "1000000")),
    ]


def _slow(ground: Ground) -> list[Step]:
    delay = f"{ground.timeout * ground.random.choice((0.02, 0.1, 0.3)):.4f}"
    return [Step(ground.time(), "slow", (ground.node(), delay, ground.span()))]


def _busy(ground: Ground) -> list[Step]:
    turn = f"{ground.timeout * ground.random.choice((0.002, 0.02, 0.2)):.4f}"
    return [Step(ground.time(), "busy", (ground.node(), turn, ground.span()))]


def _aftershock(ground: Ground) -> list[Step]:
    """A node dies under load and loss, and another fails while the survivors recover."""
    draw = ground.random
    at = round(ground.time() + 0.1, 4)
    recovery = at + ground.timeout + ground.consensus
    second = draw.choice(("pause", "crash", "loss"))
    last = {
        "pause": (ground.node(), f"{2 * ground.timeout:.4f}"),
        "crash": (ground.node(),),
        "loss": ("1.0", f"{1.5 * ground.timeout:.4f}"),
    }[second]
    return [
        Step(round(at - 0.06, 4), "loss", ("0.3", "0.07")),
        *(
            Step(round(at - 0.05, 4), "raw", (str(n), "20", "300", draw.choice(("agreed", "safe"))))
            for n in ground.nodes
        ),
        Step(at, "crash", (ground.node(),)),
        Step(round(recovery + draw.uniform(0.0, 0.08), 4), second, last),
    ]


def _rift(ground: Ground) -> list[Step]:
    """All send at once, and in the midst of it the network splits, or a node dies or goes deaf."""
    draw = ground.random
    at = round(ground.time() + 0.1, 4)
    load = [
        Step(
            round(at - draw.uniform(0.0, 0.03), 4),
            "raw",
            (str(n), str(draw.choice((5, 20, 40))), str(draw.choice((60, 300, 1300, 5000))), guarantee),
        )
        for n in ground.nodes
        for guarantee in ("agreed", "safe")
    ]
    kind = draw.choice(("partition", "partition", "crash", "cut"))
    if kind == "partition":
        return [*load, *_partition_at(ground, at)]
    last = (ground.node(),) if kind == "crash" else (*_link(ground), ground.span())
    return [*load, Step(at, kind, last)]


def _link(ground: Ground) -> tuple[str, str]:
    a, b = ground.random.sample(ground.nodes, 2) if len(ground.nodes) > 1 else ground.nodes * 2
    return str(a), str(b)


def _cut(ground: Ground) -> list[Step]:
    return [Step(ground.time(), "cut", (*_link(ground), ground.span()))]


def _lossy(ground: Ground) -> list[Step]:
    return [Step(ground.time(), "lossy", (*_link(ground), ground.chance(0.1, 0.5, 0.9), ground.span()))]


def _partition(ground: Ground) -> list[Step]:
    return _partition_at(ground, None)


def _partition_at(ground: Ground, at: float | None) -> list[Step]:
    draw = ground.random
    side = {n: draw.randrange(3 if draw.random() < 0.2 else 2) for n in ground.nodes}
    sides = "/".join(
        ",".join(str(n) for n in ground.nodes if side[n] == s) for s in sorted(set(side.values()))
    )
    if at is None:
        at = ground.time()
    steps = [Step(at, "partition", (sides, ground.span()))]
    if draw.random() < 0.3:  # comes and goes
        steps.append(Step(round(at + 1.5 * ground.timeout, 4), "partition", (sides, ground.span())))
    return steps


def _parting(ground: Ground) -> list[Step]:
    """One partition after the other, most of them as long as it takes to form the rings and work in them."""
    draw, at = ground.random, round(ground.random.uniform(0.1, 0.5) * ground.heal, 4)
    formed = ground.timeout + ground.consensus
    steps = []
    for _ in range(draw.randint(2, 6)):
        sides = draw.choice((2, 2, len(ground.nodes)))
        side = {n: draw.randrange(sides) for n in ground.nodes}
        parts = "/".join(
            ",".join(str(n) for n in ground.nodes if side[n] == s) for s in sorted(set(side.values()))
        )
        span = round(formed * draw.choice((0.7, 1.5, 1.5, 2.5)), 4)
        steps.append(Step(at, "partition", (parts, f"{span:.4f}")))
        at = round(at + span, 4)
    return steps


def _reunion(ground: Ground) -> list[Step]:
    return draw_reunion(ground.random, ground.nodes, ground.time(), ground.timeout, ground.consensus)


def _everywhere(verb: str, *choices: float) -> Callable[[Ground], list[Step]]:
    def steps(ground: Ground) -> list[Step]:
        return [Step(ground.time(), verb, (ground.chance(*choices), ground.span()))]

    return steps


def _replay(ground: Ground) -> list[Step]:
    count = ground.random.choice((1, 5, 50))
    return [Step(ground.time(), "replay", (str(count), ground.node()))]


def _reload(ground: Ground) -> list[Step]:
    """New files on all nodes, now and then a broken one, and an order or two to reload them."""
    draw, at = ground.random, ground.time()
    factor = ground.chance(1.0, 0.8, 0.5)
    steps = [Step(at, "configure", (str(node), factor)) for node in ground.nodes]
    if draw.random() < 0.2:
        steps.append(Step(at, "configure", (ground.node(), "0")))
    for _ in range(draw.choice((1, 1, 2))):
        steps.append(Step(round(at + draw.uniform(0.001, 0.05), 4), "reload", (ground.node(),)))
    return steps


def _clock(ground: Ground) -> list[Step]:
    """Somebody sets it: by a little, or as far as a wrong time zone."""
    step = f"{ground.timeout * ground.random.choice((-1.0, -0.1, 0.1, 1.0)):.4f}"
    return [Step(ground.time(), "clock", (ground.node(), ground.random.choice((step, step, "3600"))))]


_FAULTS: dict[str, Callable[[Ground], list[Step]]] = {
    "crash": _death("crash"),
    "lose": _death("lose"),
    "unplug": _death("unplug"),
    "outage": _outage,
    "stall": _disk("stall"),
    "full": _disk("full"),
    "rot": _rot,
    "leave": _death("leave"),
    "pause": _pause,
    "stranded": _stranded,
    "alone": _alone,
    "unvoted": _unvoted,
    "slow": _slow,
    "busy": _busy,
    "cut": _cut,
    "lossy": _lossy,
    "partition": _partition,
    "parting": _parting,
    "reunion": _reunion,
    "aftershock": _aftershock,
    "rift": _rift,
    "loss": _everywhere("loss", 0.01, 0.05, 0.3),
    "duplicate": _everywhere("duplicate", 0.05, 0.5),
    "corrupt": _everywhere("corrupt", 0.01, 0.1),
    "jitter": _everywhere("jitter", 0.002, 0.02, 0.2),
    "replay": _replay,
    "reload": _reload,
    "clock": _clock,
}


# Work.


def _work(ground: Ground, *, safe: bool = False) -> list[Step]:
    """Programs that connect, join, send and go; and messages for Totem itself."""
    draw = ground.random
    steps: list[Step] = []
    end = ground.heal * 1.02
    pid = 1000
    for node in ground.nodes:
        for _ in range(draw.choice((0, 1, 1, 2))):
            pid += 1
            steps.extend(_program(ground, str(node), str(pid), end))
    for _ in range(draw.randrange(4) + (25 if safe else 0)):
        size, count = _amount(draw)
        guarantee = "safe" if safe else draw.choice(("agreed", "safe"))
        arguments = (ground.node(), str(count), str(size), guarantee)
        steps.append(Step(round(draw.uniform(0, end), 4), "raw", arguments))
    return steps


def _program(ground: Ground, node: str, pid: str, end: float) -> list[Step]:
    draw = ground.random
    begin = round(draw.uniform(0, end) * draw.random(), 4)
    steps = [
        Step(begin, "connect", (node, pid)),
        Step(begin, "join", (node, pid, draw.choice(GROUPS[: draw.choice((1, 1, 3))]))),
    ]
    for _ in range(draw.randrange(1, 6)):
        size, count = _amount(draw)
        verb = "pieces" if draw.random() < 0.15 else "send"
        if verb == "pieces":
            count, size = draw.randrange(2, 6), draw.choice((100, 3000))
        steps.append(Step(round(draw.uniform(begin, end), 4), verb, (node, pid, str(count), str(size))))
    if draw.random() < 0.3:
        steps.append(_mix(draw, node, pid, draw.uniform(begin, end)))
    steps.extend(draw_trouble(draw, node, pid, begin, ground.timeout))
    if draw.random() < 0.3:
        verb = draw.choice(("quit", "exit"))
        steps.append(Step(round(draw.uniform(begin, end), 4), verb, (node, pid)))
    return steps


def _amount(draw: random.Random) -> tuple[int, int]:
    """(size, count): small ones by the dozen, long ones one by one."""
    size = draw.choice((10, 10, 60, 300, 1300, 1500, 5000, 40000))
    most = max(1, 30000 // (size + 300))
    return size, draw.randrange(1, min(most, 40) + 1)
