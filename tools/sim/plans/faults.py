"""Generates the faults and the workload of a plan from a seed (Jepsen's generator)."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from aisexec_tools.sim.plans import restarts, slow_data
from aisexec_tools.sim.plans.bad_lines import draw_bad_line, with_bad_line
from aisexec_tools.sim.plans.callback_faults import draw_callback_fault
from aisexec_tools.sim.plans.databases import draw_databases
from aisexec_tools.sim.plans.disks import with_disk
from aisexec_tools.sim.plans.edits import draw_edits
from aisexec_tools.sim.plans.leases import draw_short_outages
from aisexec_tools.sim.plans.operations import draw_operations
from aisexec_tools.sim.plans.plan import NetworkProfile, Plan, Votes
from aisexec_tools.sim.plans.service_work import (
    early_programs,
    scenarios_only,
    second_service_work,
    service_work,
    writers_at_outages,
)
from aisexec_tools.sim.plans.silences import (
    borrowed_profile,
    draw_single_failures,
    with_drawn_early_token,
    with_early_consensus,
)
from aisexec_tools.sim.plans.slow_fences import with_drawn_fence
from aisexec_tools.sim.plans.slow_syncs import profile_to_slow_down, with_slow_syncs
from aisexec_tools.sim.plans.snapshots import with_snapshot
from aisexec_tools.sim.plans.staged_heals import draw_staged_heal
from aisexec_tools.sim.plans.step import Step, Times
from aisexec_tools.sim.plans.store_work import faults_for_store, with_store_work
from aisexec_tools.sim.plans.survivals import draw_survivals
from aisexec_tools.sim.plans.unlisted import profile_to_unlist, without_nodelist
from aisexec_tools.sim.plans.world import draw_world
from aisexec_tools.sim.services.registry import SERVICES

PROFILES = {
    "mixed": "all faults and workloads; the network is usually clean between faults",
    "calm": "full load; only joins and clean shutdowns",
    "partitions": "the network splits and heals",
    "crashes": "nodes crash and restart, some without their state directory",
    "lossy": "loss, duplicates, reordering; one-way links",
    "pauses": "paused and slow nodes; drifting clocks",
    "hostile": "corrupted and replayed frames",
    "storm": "a long series of faults",
    "safe": "many safe messages during partitions, packet loss and crashes",
    "load": "partitions and crashes while all nodes are sending",
    "reload": "timeouts are reloaded while nodes crash, pause and restart",
    **{name: f"all faults, and programs that {service.uses}" for name, service in SERVICES.items()},
    "merges": "repeated partitions and merges while clients on all nodes write the same checkpoints",
    "power": "power cuts, on all nodes or one by one, while clients write durable checkpoints",
    "queues": "power cuts while clients use durable queues",
    "jobs": "all faults and power cuts, while workers compete for the jobs of work queues",
    "reunions": "partitions of five nodes heal in stages while clients on all nodes use the same queues",
    "snapshots": "as amf, and all or some machines are paused for about a lease or longer",
    "syncs": "as world, amf or lck, and the data services synchronise slowly after some faults",
    "world": "mixed voters and unequal timeouts; long outages, maintenance and admin commands",
    "silences": "early consensus, under single failures or with the faults of other profiles",
    "leases": "single nodes are cut off or paused, and are back within a separate lease",
    "unlisted": "no nodelist: the nodes learn each other, under the faults of other profiles",
    "operator": "an operator changes a cluster from `aisctl init`, and then follows its status",
    "database": "a replicated MariaDB or Redis has a writer, backlogs, broken links and slow queries",
    "edits": "amf.conf is edited during maintenance, slow and failed stops, restarts and node losses",
    "lines": "one line loses single datagrams or all long frames; delivery is judged while that lasts",
    "survivals": "clusters from `aisctl init`, and only disturbances that must cost no service, lock or node",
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
"""The weight of each kind of fault in each profile."""
FAULT_KINDS["queues"] = FAULT_KINDS["power"]
FAULT_KINDS["jobs"] = {**_FOR_SERVICES, "unplug": 2, "outage": 2, "stall": 1, "parting": 2}

LENGTHS = {"storm": 3, "merges": 4, "lck": 2, "amf": 2, "reunions": 4, "power": 3, "queues": 3, "jobs": 3}
"""Factors by which some profiles run longer, for example so that leases can expire."""

NODE_COUNTS = (1, 2, 2, 2, 2, 2, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7, 8)
"""The distribution of cluster sizes. Two nodes is the most common size in practice."""


FAULT_COUNTS = {"storm": (21, 27), "merges": (1, 2), "reunions": (2, 4), "power": (2, 6), "queues": (2, 6)}
"""The minimum and maximum number of faults, for profiles that override the default."""

COUNTS = {"reunions": 5}
"""The number of nodes, for profiles that fix it."""

TOKENS = {"reunions": (0.5, 0.5, 1.0)}
"""Token timeouts for profiles that override the default. Longer ones would only add idle time."""

KEYS = {"power": {"ckpt.durable": "*"}, "queues": {"msg.durable": "*"}}
"""The service configuration keys of each profile."""

LARGE = 16
"""JOINs are spread over time in clusters with more nodes than this."""

GROUPS = ("g", "h", "a-longer-name")


@dataclass
class PlanContext:
    """The random source and plan parameters that the fault generators share."""

    random: random.Random
    nodes: tuple[int, ...]
    heal: float
    timeout: float
    """The token timeout in seconds. All durations scale with it."""
    consensus: float
    """The consensus timeout in seconds."""

    def node(self) -> str:
        return str(self.random.choice(self.nodes))

    def time(self) -> float:
        return round(self.random.uniform(0.0, self.heal * 0.9), 4)

    def side(self, node: str) -> str:
        """Return the sides of a partition that isolates the node."""
        return "/".join((node, ",".join(str(n) for n in self.nodes if str(n) != node))).strip("/")

    def span(self) -> str:
        """Draw a duration between a fraction of the token timeout and several times it."""
        return f"{self.timeout * self.random.choice((0.2, 0.5, 0.9, 1.1, 1.5, 2.5, 5.0)):.4f}"

    def chance(self, *choices: float) -> str:
        return str(self.random.choice(choices))


def make_plan(seed: int, *, nodes: int | None = None, profile: str = "mixed") -> Plan:
    """Generate the plan of a seed. Without `nodes`, the seed chooses 1 to 8 nodes."""
    if profile == "syncs":
        return with_slow_syncs(make_plan(seed, nodes=nodes, profile=profile_to_slow_down(seed)))
    return with_drawn_fence(_draw_with_variations(seed, nodes, profile), profile)


def _draw_with_variations(seed: int, nodes: int | None, profile: str) -> Plan:
    if profile == "edits":
        return draw_edits(seed, nodes)
    if profile == "database":
        return draw_databases(seed, nodes)
    if profile == "operator":
        return draw_operations(seed, nodes)
    if profile == "survivals":
        return draw_survivals(seed, nodes)
    if profile == "lines":
        return draw_bad_line(seed, nodes)
    plan = with_drawn_early_token(_draw_plan(seed, nodes, profile))
    plan = with_bad_line(plan) if profile == "lossy" else plan
    plan = with_disk(plan) if profile in ("amf", "world") else plan
    plan = slow_data.with_slow_data(plan) if profile in slow_data.PROFILES else plan
    return restarts.with_restarts(plan) if profile in restarts.PROFILES else plan


def _draw_plan(seed: int, nodes: int | None, profile: str) -> Plan:
    if profile == "world":
        return draw_world(seed, nodes)
    if profile == "silences":
        other = borrowed_profile(seed)
        plan = make_plan(seed, nodes=nodes, profile=other) if other else draw_single_failures(seed, nodes)
        return with_early_consensus(plan)
    if profile == "leases":
        return draw_short_outages(seed, nodes)
    if profile == "unlisted":
        return without_nodelist(make_plan(seed, nodes=nodes, profile=profile_to_unlist(seed)))
    if profile == "kv":
        return with_store_work(
            slow_data.with_slow_data(make_plan(seed, nodes=nodes, profile=faults_for_store(seed)))
        )
    if profile == "snapshots":
        return with_snapshot(make_plan(seed, nodes=nodes, profile="amf"))
    draw = random.Random(seed * 2 + 1)
    count = nodes or COUNTS.get(profile) or draw.choice(NODE_COUNTS)
    ids = tuple(sorted(draw.sample(range(1, max(2 * count, 10)), count)))
    timeouts = _timeouts(draw, count, seed, TOKENS.get(profile, (0.5, 1.0, 3.0)))
    heal = round(draw.uniform(2.0, 8.0) * timeouts["token"] * LENGTHS.get(profile, 1), 4)
    context = PlanContext(draw, ids, heal, timeouts["token"], timeouts["consensus"])
    kinds = FAULT_KINDS[profile]
    starts = _starts(context)
    steps = list(starts)
    fewest, most = FAULT_COUNTS.get(profile, (1, 7))
    for _ in range(draw.randint(fewest, most)):
        kind = draw.choices(tuple(kinds), tuple(kinds.values()))[0]
        steps.extend(_FAULTS[kind](context))
    steps.extend(_work(context, safe=profile == "safe"))
    times = Times(heal * 1.02, timeouts["token"])
    steps.extend(service_work(seed, ids, times, profile))
    steps.extend(second_service_work(seed, ids, times, profile))
    if scenes := scenarios_only(seed, ids, times, profile):
        steps = starts + scenes
    steps.extend(Step(heal, "start", (str(n),)) for n in ids if draw.random() < 0.9)
    steps.extend(early_programs(seed, steps))
    if profile == "power":
        steps.extend(writers_at_outages(seed, ids, times, steps))
    if profile == "load" and count == 1:
        steps.extend(_flood(context))
    return Plan(
        seed=seed,
        nodes=ids,
        network=_network(draw, profile),
        timeouts=timeouts,
        votes=_votes(draw, count).with_drawn_arbiter(seed),
        keys=dict(KEYS.get(profile, {})),
        heal=heal,
        steps=tuple(sorted(steps, key=lambda step: step.at)),
    )


def _timeouts(draw: random.Random, nodes: int, seed: int, tokens: Sequence[float]) -> dict[str, float]:
    """Draw Totem settings, in the proportions that corosync.conf(5) derives from the token timeout."""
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
        # Separate random sources keep these settings from affecting the other draws.
        "accelerated_window": float(random.Random(f"accelerated {seed}").choice((0, 0, 3, 60))),
        "widest_visit": float(random.Random(f"widest {seed}").choice((0, 100, 100))),
        "parks_token": float(random.Random(f"parks {seed}").choice((0, 1, 1))),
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
    """Draw the quorum configuration. Two nodes usually have `two_node: 1` or a quorum device."""
    if draw.random() < 0.1:
        return Votes(provider=0.0)
    two_node = count == 2 and draw.random() < 0.5
    return Votes(
        device=float(not two_node and count in (2, 4) and draw.random() < 0.7),
        two_node=float(two_node),
        wait_for_all=float(draw.random() < (0.8 if two_node else 0.5)),
        takeover=float(two_node and draw.random() < 0.2),
    )


def _starts(context: PlanContext) -> list[Step]:
    """Draw the start times. Most nodes start together, some late; occasionally one is alone for long."""
    draw = context.random
    if draw.random() < 0.1:
        first, late = context.node(), round(context.heal * draw.uniform(0.3, 0.8), 4)
        return [Step(0.0 if str(n) == first else late, "start", (str(n),)) for n in context.nodes]
    return [
        Step(round(draw.uniform(0, 0.1) if draw.random() < 0.8 else context.time(), 4), "start", (str(n),))
        for n in context.nodes
    ]


# Faults.


def _stop_and_restart(verb: str) -> Callable[[PlanContext], list[Step]]:
    def steps(context: PlanContext) -> list[Step]:
        draw, node, at = context.random, context.node(), context.time()
        result = [Step(at, verb, (node,))]
        if verb == "leave" and draw.random() < 0.5:
            result = [Step(at, "stop", (node, context.span()))]
        if draw.random() < 0.8:
            result.append(Step(round(at + float(context.span()), 4), "start", (node,)))
        return result

    return steps


def _outage(context: PlanContext) -> list[Step]:
    """Cut the power of all nodes, together or in turn, often with unsynced writes.

    The nodes restart in random order, and occasionally one stays off.
    """
    draw, at = context.random, context.time()
    between = context.timeout * draw.choice((0.0, 0.0, 0.01, 1.0))
    places = enumerate(draw.sample(context.nodes, len(context.nodes)))
    steps = [Step(round(at + between * place, 4), "unplug", (str(node),)) for place, node in places]
    back = at + between * len(steps)
    if draw.random() < 0.6:
        span = context.timeout * draw.choice((0.05, 0.5))
        busy, before = draw.sample(context.nodes, draw.randint(1, len(context.nodes))), max(0.0, at - span)
        steps += [Step(round(before, 4), "stall", (str(node), f"{2 * span:.4f}")) for node in busy]
    for node in context.nodes:
        if draw.random() < 0.9:
            later = context.timeout * draw.choice((0.1, 0.1, 3.0)) * draw.random()
            steps.append(Step(round(back + later, 4), "start", (str(node),)))
    return steps


def _disk(verb: str) -> Callable[[PlanContext], list[Step]]:
    def steps(context: PlanContext) -> list[Step]:
        return [Step(context.time(), verb, (context.node(), context.span()))]

    return steps


def _rot(context: PlanContext) -> list[Step]:
    """Corrupt a node's disk, and restart the node so that it notices."""
    node, at = context.node(), context.time()
    return [
        Step(at, "rot", (node,)),
        Step(round(at + 0.01, 4), context.random.choice(("unplug", "crash")), (node,)),
        Step(round(at + context.timeout, 4), "start", (node,)),
    ]


def _pause(context: PlanContext) -> list[Step]:
    return [Step(context.time(), "pause", (context.node(), context.span()))]


def _pause_and_isolate(context: PlanContext) -> list[Step]:
    """Pause a node and isolate it meanwhile, so that it resumes with stale frames in its sockets."""
    node, at, span = context.node(), context.time(), float(context.span())
    away = round(at + span * context.random.uniform(0.01, 0.9), 4)
    lasts = span + context.timeout * context.random.choice((1.0, 5.0))
    return [
        Step(at, "pause", (node, f"{span:.4f}")),
        Step(away, "partition", (context.side(node), f"{lasts:.4f}")),
    ]


def _unvoted(context: PlanContext) -> list[Step]:
    """Disconnect a node's quorum device from the arbiter, if there is one."""
    return [Step(context.time(), "unvoted", (context.node(), context.span()))]


def _isolate(context: PlanContext) -> list[Step]:
    """Isolate a node for long enough to form its own ring and serve clients."""
    draw, node, at = context.random, context.node(), round(context.time() / 2, 4)
    formed = context.timeout + context.consensus
    steps = [Step(at, "partition", (context.side(node), f"{formed * draw.choice((1.5, 3.0)):.4f}"))]
    for pid in range(7001, 7001 + draw.choice((1, 2))):
        begin = round(at + formed * draw.uniform(0.0, 1.2), 4)
        steps += [
            Step(begin, "connect", (node, str(pid))),
            Step(begin, "join", (node, str(pid), GROUPS[0])),
            *(_mix(draw, node, str(pid), begin + formed * draw.random()) for _ in range(3)),
        ]
    return steps


def _mix(draw: random.Random, node: str, pid: str, at: float) -> Step:
    """Draw a burst of messages of mixed sizes. Longer bursts have smaller messages."""
    size, most = draw.choice(((1000, 100), (40_000, 40), (1_000_000, 6)))
    return Step(round(at, 4), "mix", (node, pid, str(draw.randint(2, most)), str(size)))


def _flood(context: PlanContext) -> list[Step]:
    """Make a slow client send itself more than its event queue holds. This is too slow for larger rings."""
    program, at = (context.node(), "7101"), context.time()
    return [
        Step(at, "connect", program),
        Step(at, "join", (*program, "flooded")),
        Step(round(at + 0.1, 4), "lag", (*program, "0.02", f"{context.heal:.4f}")),
        Step(round(at + 0.1, 4), "flood", (*program, "80", "1000000")),
    ]


def _slow(context: PlanContext) -> list[Step]:
    delay = f"{context.timeout * context.random.choice((0.02, 0.1, 0.3)):.4f}"
    return [Step(context.time(), "slow", (context.node(), delay, context.span()))]


def _busy(context: PlanContext) -> list[Step]:
    turn = f"{context.timeout * context.random.choice((0.002, 0.02, 0.2)):.4f}"
    return [Step(context.time(), "busy", (context.node(), turn, context.span()))]


def _fault_during_recovery(context: PlanContext) -> list[Step]:
    """Crash a node under load and packet loss, and inject a second fault while the survivors recover."""
    draw = context.random
    at = round(context.time() + 0.1, 4)
    recovery = at + context.timeout + context.consensus
    second = draw.choice(("pause", "crash", "loss"))
    last = {
        "pause": (context.node(), f"{2 * context.timeout:.4f}"),
        "crash": (context.node(),),
        "loss": ("1.0", f"{1.5 * context.timeout:.4f}"),
    }[second]
    return [
        Step(round(at - 0.06, 4), "loss", ("0.3", "0.07")),
        *(
            Step(round(at - 0.05, 4), "raw", (str(n), "20", "300", draw.choice(("agreed", "safe"))))
            for n in context.nodes
        ),
        Step(at, "crash", (context.node(),)),
        Step(round(recovery + draw.uniform(0.0, 0.08), 4), second, last),
    ]


def _fault_under_load(context: PlanContext) -> list[Step]:
    """Make all nodes send, and meanwhile partition the network, crash a node or cut a link."""
    draw = context.random
    at = round(context.time() + 0.1, 4)
    load = [
        Step(
            round(at - draw.uniform(0.0, 0.03), 4),
            "raw",
            (str(n), str(draw.choice((5, 20, 40))), str(draw.choice((60, 300, 1300, 5000))), guarantee),
        )
        for n in context.nodes
        for guarantee in ("agreed", "safe")
    ]
    kind = draw.choice(("partition", "partition", "crash", "cut"))
    if kind == "partition":
        return [*load, *_partition_at(context, at)]
    last = (context.node(),) if kind == "crash" else (*_link(context), context.span())
    return [*load, Step(at, kind, last)]


def _link(context: PlanContext) -> tuple[str, str]:
    a, b = context.random.sample(context.nodes, 2) if len(context.nodes) > 1 else context.nodes * 2
    return str(a), str(b)


def _cut(context: PlanContext) -> list[Step]:
    return [Step(context.time(), "cut", (*_link(context), context.span()))]


def _lossy(context: PlanContext) -> list[Step]:
    return [Step(context.time(), "lossy", (*_link(context), context.chance(0.1, 0.5, 0.9), context.span()))]


def _partition(context: PlanContext) -> list[Step]:
    return _partition_at(context, None)


def _partition_at(context: PlanContext, at: float | None) -> list[Step]:
    draw = context.random
    side = {n: draw.randrange(3 if draw.random() < 0.2 else 2) for n in context.nodes}
    sides = "/".join(
        ",".join(str(n) for n in context.nodes if side[n] == s) for s in sorted(set(side.values()))
    )
    if at is None:
        at = context.time()
    steps = [Step(at, "partition", (sides, context.span()))]
    if draw.random() < 0.3:  # a flapping partition
        steps.append(Step(round(at + 1.5 * context.timeout, 4), "partition", (sides, context.span())))
    return steps


def _repeated_partitions(context: PlanContext) -> list[Step]:
    """Draw consecutive partitions, most of them long enough for rings to form and serve clients."""
    draw, at = context.random, round(context.random.uniform(0.1, 0.5) * context.heal, 4)
    formed = context.timeout + context.consensus
    steps = []
    for _ in range(draw.randint(2, 6)):
        sides = draw.choice((2, 2, len(context.nodes)))
        side = {n: draw.randrange(sides) for n in context.nodes}
        parts = "/".join(
            ",".join(str(n) for n in context.nodes if side[n] == s) for s in sorted(set(side.values()))
        )
        span = round(formed * draw.choice((0.7, 1.5, 1.5, 2.5)), 4)
        steps.append(Step(at, "partition", (parts, f"{span:.4f}")))
        at = round(at + span, 4)
    return steps


def _staged_heal(context: PlanContext) -> list[Step]:
    return draw_staged_heal(context.random, context.nodes, context.time(), context.timeout, context.consensus)


def _everywhere(verb: str, *choices: float) -> Callable[[PlanContext], list[Step]]:
    def steps(context: PlanContext) -> list[Step]:
        return [Step(context.time(), verb, (context.chance(*choices), context.span()))]

    return steps


def _replay(context: PlanContext) -> list[Step]:
    count = context.random.choice((1, 5, 50))
    return [Step(context.time(), "replay", (str(count), context.node()))]


def _reload(context: PlanContext) -> list[Step]:
    """Rewrite all configuration files, occasionally with an invalid one, and reload once or twice."""
    draw, at = context.random, context.time()
    factor = context.chance(1.0, 0.8, 0.5)
    steps = [Step(at, "configure", (str(node), factor)) for node in context.nodes]
    if draw.random() < 0.2:
        steps.append(Step(at, "configure", (context.node(), "0")))
    for _ in range(draw.choice((1, 1, 2))):
        steps.append(Step(round(at + draw.uniform(0.001, 0.05), 4), "reload", (context.node(),)))
    return steps


def _clock(context: PlanContext) -> list[Step]:
    """Step a node's wall clock, slightly or by an hour."""
    step = f"{context.timeout * context.random.choice((-1.0, -0.1, 0.1, 1.0)):.4f}"
    return [Step(context.time(), "clock", (context.node(), context.random.choice((step, step, "3600"))))]


_FAULTS: dict[str, Callable[[PlanContext], list[Step]]] = {
    "crash": _stop_and_restart("crash"),
    "lose": _stop_and_restart("lose"),
    "unplug": _stop_and_restart("unplug"),
    "outage": _outage,
    "stall": _disk("stall"),
    "full": _disk("full"),
    "rot": _rot,
    "leave": _stop_and_restart("leave"),
    "pause": _pause,
    "stranded": _pause_and_isolate,
    "alone": _isolate,
    "unvoted": _unvoted,
    "slow": _slow,
    "busy": _busy,
    "cut": _cut,
    "lossy": _lossy,
    "partition": _partition,
    "parting": _repeated_partitions,
    "reunion": _staged_heal,
    "aftershock": _fault_during_recovery,
    "rift": _fault_under_load,
    "loss": _everywhere("loss", 0.01, 0.05, 0.3),
    "duplicate": _everywhere("duplicate", 0.05, 0.5),
    "corrupt": _everywhere("corrupt", 0.01, 0.1),
    "jitter": _everywhere("jitter", 0.002, 0.02, 0.2),
    "replay": _replay,
    "reload": _reload,
    "clock": _clock,
}


# Workload.


def _work(context: PlanContext, *, safe: bool = False) -> list[Step]:
    """Draw the CPG clients, and the messages that are submitted directly to Totem."""
    draw = context.random
    steps: list[Step] = []
    end = context.heal * 1.02
    pid = 1000
    for node in context.nodes:
        for _ in range(draw.choice((0, 1, 1, 2))):
            pid += 1
            steps.extend(_program(context, str(node), str(pid), end))
    for _ in range(draw.randrange(4) + (25 if safe else 0)):
        size, count = _amount(draw)
        guarantee = "safe" if safe else draw.choice(("agreed", "safe"))
        arguments = (context.node(), str(count), str(size), guarantee)
        steps.append(Step(round(draw.uniform(0, end), 4), "raw", arguments))
    return steps


def _program(context: PlanContext, node: str, pid: str, end: float) -> list[Step]:
    draw = context.random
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
    steps.extend(draw_callback_fault(draw, node, pid, begin, context.timeout))
    if draw.random() < 0.3:
        verb = draw.choice(("quit", "exit"))
        steps.append(Step(round(draw.uniform(begin, end), 4), verb, (node, pid)))
    return steps


def _amount(draw: random.Random) -> tuple[int, int]:
    """Draw (size, count) of a burst: many small messages or a few large ones."""
    size = draw.choice((10, 10, 60, 300, 1300, 1500, 5000, 40000))
    most = max(1, 30000 // (size + 300))
    return size, draw.randrange(1, min(most, 40) + 1)
