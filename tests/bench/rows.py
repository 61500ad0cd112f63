"""Build the report's rows, which compare aisexec with corosync, another checkout and the goal."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from aisexec_tools.bench.figures import Spread, ratio
from aisexec_tools.bench.wire import Mode
from tests.bench import call_costs, copies, deployment, hot_standby, lines, services, units
from tests.bench.plan import (
    BEFORE,
    BUSY_PROGRAMS,
    CHECKS,
    CPU_GOAL,
    CURVE_GOAL,
    DURABLE_LATENCY_GOAL,
    DURABLE_RATE_GOAL,
    ETCD,
    FAILOVER,
    FLOOR,
    GRPC_GOAL,
    GRPC_GOALS,
    IDLE,
    IDLE_GOAL,
    KEEPALIVED,
    LINK_BITS,
    LINK_GOAL,
    LOST_PERCENT,
    MEMORY,
    MEMORY_GOAL,
    MOVES,
    NODES,
    OTHERS,
    OURS,
    PACEMAKER,
    PREVIOUS,
    SEALED,
    SEALED_GOAL,
    SEALED_LATENCY_GOAL,
    STOCK,
    STREAMS,
    SUMMARY,
    Goal,
    Part,
    Point,
    Target,
    curve_goal,
    knet_goal,
    latency_goal,
    points,
    throughput_goal,
)
from tests.bench.rounds import Measured
from tests.bench.workloads import GRPC_WORKLOADS, WORKLOADS

PERCENTILES = {"p50": "median", "p99": "p99"}
PLACES = {"self": "sender", "remote": "slowest other", **{f"node{node}": f"node {node}" for node in OTHERS}}
"""The label of each place where latency is measured, keyed by the prefix of the figure's name."""

CIRCUMSTANCES = {
    Part.BUSY: f", beside {BUSY_PROGRAMS} busy programs",
    Part.LOSSY: f", {LOST_PERCENT} % of datagrams lost",
}

UNITS = {"rate": "msg/s", "megabytes": "MB/s"}


CHANGE_GOALS = {
    "remote_p50": ("us, slowest other", Goal(1.1, at_least=False)),
    "rate": ("per second", Goal(0.9)),
    "cpu": ("CPU µs", Goal(1.1, at_least=False)),
}
"""A run is judged by the first of these figures that it has, which may get a tenth worse."""


def figure_of(point: Point) -> str:
    """Return the throughput figure to report: the message rate, or megabytes for large messages."""
    return "rate" if point.size < 40_000 else "megabytes"


class Row(NamedTuple):
    """One figure of aisexec compared with `base`, which is corosync unless the table says otherwise."""

    name: str
    unit: str
    base: Spread
    ours: Spread
    goal: Goal | None = None
    before: Spread | None = None
    """The figure of the other checkout, if it was measured."""
    fixed_ratio: float | None = None
    """The value to compare with the goal, if that is not the ratio of the medians."""

    @property
    def ratio(self) -> float | None:
        """The ratio of aisexec to `base`."""
        return ratio(self.ours, self.base) if self.fixed_ratio is None else self.fixed_ratio

    @property
    def change(self) -> float | None:
        """The ratio of this checkout to the other one."""
        return None if self.before is None else ratio(self.ours, self.before)

    @property
    def verdict(self) -> str:
        """Whether the goal is met: "yes", "no", or "" if there is no goal."""
        if self.goal is None or self.ratio is None:
            return ""
        return "yes" if self.goal.reached(self.ratio) else "no"


def change_rows(measured: Measured) -> Iterator[Row]:
    """Yield a row for each run that both checkouts have done, whether or not a peer has."""
    runs = dict.fromkeys((one.nodes, one.part, one.point) for one in measured.records if one.ring == BEFORE)
    for nodes, part, name in runs:
        goals = CHANGE_GOALS
        if part is Part.CALLS:
            is_rate = next(call.goal.at_least for call in call_costs.CALLS if call.name == name)
            goals = {"value": CHANGE_GOALS["rate" if is_rate else "cpu"]}
        for figure, (unit, goal) in goals.items():
            before, ours = (measured.spread(kind, nodes, part, name, figure) for kind in (BEFORE, OURS))
            if before is not None and ours is not None:
                yield Row(f"{part}: {name}", unit, before, ours, goal)
                break


def address_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare virtual IPs with keepalived's."""

    def spreads(run: str, figure: str) -> list[Spread | None]:
        return [measured.spread(kind, 2, Part.ADDRESSES, run, figure) for kind in (KEEPALIVED, OURS, BEFORE)]

    single, many = MOVES.values()
    for name, unit, (base, ours, before) in (
        *((run, "s", spreads(run, "seconds")) for run in (single, many)),
        ("delete the first of their lines", "addresses removed", spreads(many, "removed")),
    ):
        if base and ours:
            yield Row(name, unit, base, ours, Goal(1.0, at_least=False), before)
    (base, ours, _), (_, alone, _) = spreads(many, "seconds"), spreads(single, "seconds")
    if base and ours and alone:
        name = f"{many}, as a ratio of aisexec's time for 1"
        yield Row(name, "s", base, ours, Goal(2.0, at_least=False), fixed_ratio=ratio(ours, alone))


def knet_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows for encrypted knet."""
    for point in points(Part.KNET):
        places = (
            {figure_of(point): ("", "")}
            if point.mode == Mode.FLOOD
            else {f"{where}_p50": (where, f", {PLACES[where]}, median") for where in ("self", "remote")}
        )
        for figure, (where, place) in places.items():
            name, goal = point.name + place, knet_goal(point, where)
            yield from _row(measured, Part.KNET, point.name, figure, name, UNITS.get(figure, "us"), goal)


def service_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare many services with few."""
    for kind in services.KINDS:
        for step in services.STEPS:
            runs = (f"{count} {kind}" for count in services.COUNTS)
            few, many = (measured.spread(OURS, NODES, Part.SERVICES, run, step) for run in runs)
            if few is not None and many is not None:
                yield Row(f"{kind}, {step}", "s", few, many, services.GOAL)


def rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows for all unencrypted comparisons with corosync."""
    for part in (Part.ONE, Part.ALL, Part.BUSY, Part.LOSSY):
        yield from _throughput(measured, part)
    yield from _latency(measured)
    yield from _cpu(measured)
    yield from _row(measured, Part.FAILOVER, FAILOVER, "seconds", FAILOVER, "s")
    for part, name, figure, unit, goal in (
        (Part.MEMORY, MEMORY, "megabytes", "MB", MEMORY_GOAL),
        (Part.IDLE, IDLE, "percent", "%", IDLE_GOAL),
    ):
        for row in _row(measured, part, name, figure, f"{name} (goal: {unit})", unit, goal):
            yield row._replace(fixed_ratio=row.ours.median)
    yield from _link(measured)
    yield from _curve(measured)


def _row(
    measured: Measured,
    part: Part,
    point: str,
    figure: str,
    name: str,
    unit: str,
    goal: Goal | None = None,
    nodes: int = NODES,
) -> Iterator[Row]:
    stock = measured.spread(STOCK, nodes, part, point, figure)
    ours = measured.spread(OURS, nodes, part, point, figure)
    if stock is not None and ours is not None:
        yield Row(name, unit, stock, ours, goal, measured.spread(BEFORE, nodes, part, point, figure))


def _throughput(measured: Measured, part: Part) -> Iterator[Row]:
    for point in points(part):
        figure, goal = figure_of(point), throughput_goal(point)
        name = point.name + CIRCUMSTANCES.get(part, "")
        yield from _row(measured, part, point.name, figure, name, UNITS[figure], goal)


def _latency(measured: Measured) -> Iterator[Row]:
    for point in points(Part.LATENCY):
        for where, place in PLACES.items():
            for figure, text in PERCENTILES.items():
                name, goal = f"{point.name}, {place}, {text}", latency_goal(point, where, figure)
                yield from _row(measured, Part.LATENCY, point.name, f"{where}_{figure}", name, "us", goal)


def sealed_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare `secauth: on` with off, for this checkout and then the other."""
    for kind in (OURS, BEFORE):
        prefix = "" if kind == OURS else f"{kind}: "
        for point in points(Part.SECAUTH):
            places = {f"{where}_p50": f", {PLACES[where]}, median" for where in ("self", "remote")}
            names, unit, goal = (
                ({"rate": ""}, "msg/s", SEALED_GOAL)
                if point.mode == Mode.FLOOD
                else (places, "us", SEALED_LATENCY_GOAL)
            )
            for figure, place in names.items():
                off, on, before = (
                    measured.spread(ring, NODES, Part.SECAUTH, point.name, figure)
                    for ring in (kind, SEALED[kind], SEALED[BEFORE])
                )
                if off is not None and on is not None:
                    name = f"{prefix}{point.name}{place}"
                    yield Row(name, unit, off, on, goal, before if kind == OURS else None)


def durable_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare durable state with etcd. SUMMARY has the goals of the Python clients."""
    for part, name, *_ in GRPC_WORKLOADS:
        base, ours, before = (
            measured.spread(kind, NODES, part, name, "rate") for kind in (ETCD, OURS, BEFORE)
        )
        if base is not None and ours is not None:
            yield Row(name, "calls/s", base, ours, GRPC_GOALS.get(name, GRPC_GOAL), before)
    for part, name, *_ in (workload for workload in WORKLOADS if workload not in GRPC_WORKLOADS):
        for figure, detail, unit, goal in (
            ("rate", "", "writes/s", DURABLE_RATE_GOAL),
            ("median", ", median latency", "ms", DURABLE_LATENCY_GOAL),
        ):
            base, ours = (measured.spread(kind, NODES, part, name, figure) for kind in (ETCD, OURS))
            if part in (Part.DURABLE, Part.STORE) and base is not None and ours is not None:
                before = measured.spread(BEFORE, NODES, part, name, figure)
                yield Row(name + detail, unit, base, ours, goal if part is Part.DURABLE else None, before)


def line_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare multicasts with corosync and calls with etcd, on each line."""
    usual = [(STOCK, lines.STREAM, "rate", "msg/s"), (STOCK, lines.MULTICAST, "remote_p50", "us, median")]
    usual += [(ETCD, call, "rate", "calls/s") for call in lines.CALLS]
    longest = [(STOCK, lines.MULTICAST, "remote_longest", "us, longest")]
    longest.append((ETCD, "put", "longest", "ms, longest"))
    for line in lines.LINES:
        for peer, run, figure, unit in (*usual, *longest) if line == lines.LOSSY else usual:
            key = NODES, Part.LINES, f"{line}, {run}", figure
            base, ours, before = (measured.spread(kind, *key) for kind in (peer, OURS, BEFORE))
            if base is not None and ours is not None:
                yield Row(f"{line}, {run}, against {peer}", unit, base, ours, before=before)


def check_rows(measured: Measured) -> Iterator[Row]:
    """Yield the write rates of `etcdctl check perf`, compared with etcd."""
    for name in CHECKS.values():
        base, ours, before = (
            measured.spread(kind, NODES, Part.CHECK, name, "rate") for kind in (ETCD, OURS, BEFORE)
        )
        if base is not None and ours is not None:
            yield Row(name, "writes/s", base, ours, before=before)


def floor_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare the rate of CPG streams, and the daemons' CPU time, with the floor."""
    for point in STREAMS:
        name = point.name + (", encrypted knet" if point.part is Part.KNET else "")
        for figure, unit in (("rate", "msg/s"), ("daemons_cpu", "CPU µs/msg")):
            run = NODES, point.part, point.name, figure
            base, ours = measured.spread(FLOOR, *run), measured.spread(OURS, *run)
            if base is not None and ours is not None:
                yield Row(name, unit, base, ours)


def unit_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare a standby with Pacemaker's."""
    for figure, unit, goal in (("seconds", "s", units.GOAL), ("clean", "clean stops", Goal(1.0))):
        base = measured.spread(PACEMAKER, NODES, Part.UNITS, units.NAME, figure)
        for name in (units.NAME, units.name_of(units.COUNT, units.ROLLING)):
            ours = measured.spread(OURS, NODES, Part.UNITS, name, figure)
            if base is not None and ours is not None:
                yield Row(name, unit, base, ours, goal)


def session_wait_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare a client's waits with many sessions and with few."""
    counts = hot_standby.FEW, hot_standby.MANY
    for name in hot_standby.EVENTS:
        few, many = (measured.spread(OURS, NODES, Part.SESSIONS, name, str(count)) for count in counts)
        if few is not None and many is not None:
            yield Row(name, "s", few, many, hot_standby.WAIT_GOAL)


def session_rate_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare loading, creating and writing sessions with the previous release."""
    for name, goal in hot_standby.GOALS.items():
        run = NODES, Part.SESSIONS, name
        base, ours = (measured.spread(version, *run, "rate") for version in (PREVIOUS, OURS))
        if base is not None and ours is not None:
            yield Row(name, "per second", base, ours, goal)
            if followed := measured.spread(OURS, *run, hot_standby.FOLLOWED):
                yield Row(f"{name}, two followers", "per second", base, followed, hot_standby.FOLLOWED_GOAL)


def rolling_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare the outages of the rolling commands with that of a single move."""
    run = OURS, NODES, Part.DEPLOYMENT, deployment.NAME
    move, rolling = measured.spread(*run, "move"), measured.spread(*run, "rolling")
    if move is not None and rolling is not None:
        yield Row(f"{deployment.NAME}, longest wait", "s", move, rolling, deployment.GOAL)
    alone = measured.spread(OURS, NODES, Part.UNITS, units.ALONE, "outage")
    for name in (units.name_of(count, units.ROLLING) for count in units.COUNTS):
        outage = measured.spread(OURS, NODES, Part.UNITS, name, "outage")
        if alone is not None and outage is not None:
            yield Row(f"{name}, median outage", "s", alone, outage, units.OUTAGE_GOAL)


def copy_rows(measured: Measured) -> Iterator[Row]:
    """Yield the rows that compare the copies and the times of a payload with the previous release."""
    for route, size in copies.RUNS:
        name = copies.name_of(route, size)
        for figure, unit in copies.UNITS.items():
            base, ours = (measured.spread(one, NODES, Part.COPIES, name, figure) for one in (PREVIOUS, OURS))
            if base is None or ours is None:
                continue
            if figure == "daemon_copies":
                yield Row(name, unit, base, ours)
            elif figure == "copies":
                goal = Goal(copies.ROUTES[route].goal, at_least=False)
                yield Row(f"{name} (goal: whole copies)", unit, base, ours, goal, None, round(ours.median))
            else:
                yield Row(name, unit, base, ours, copies.TIME_GOALS[size])


def summary_rows(measured: Measured) -> Iterator[tuple[Target, Row]]:
    """Yield the targets that were measured on both sides, each with its row."""
    for target in SUMMARY:
        run = NODES, target.part, target.run
        base = measured.spread(target.peer, *run, target.peer_figure or target.figure)
        ours = measured.spread(OURS, *run, target.figure)
        if base is not None and ours is not None:
            before = measured.spread(BEFORE, *run, target.figure)
            yield target, Row(target.run + target.detail, target.unit, base, ours, target.goal, before)


def _cpu(measured: Measured) -> Iterator[Row]:
    for part in (Part.ONE, Part.ALL):
        for point in points(part):
            name = point.name.replace("throughput", "CPU of executives")
            yield from _row(measured, part, point.name, "cpu", name, "s/million", CPU_GOAL)


def _link(measured: Measured) -> Iterator[Row]:
    for point in points(Part.LINK):
        for row in _row(measured, Part.LINK, point.name, "megabytes", point.name, "MB/s"):
            share = row.ours.median * 8e6 / LINK_BITS
            name = f"link of {LINK_BITS // 1_000_000} Mbit/s, udp, {point.size} bytes (goal: share of link)"
            yield row._replace(name=name, goal=LINK_GOAL, fixed_ratio=share)


def _curve(measured: Measured) -> Iterator[Row]:
    sizes = sorted({record.nodes for record in measured.records if record.part == Part.CURVE})
    for point in points(Part.CURVE):
        found: dict[int, Row] = {}
        for nodes in sizes:
            name = f"{nodes} nodes: {point.name}"
            goal = curve_goal(point, nodes)
            for row in _row(measured, Part.CURVE, point.name, "rate", name, "msg/s", goal, nodes):
                found[nodes] = row
                yield row
        if len(found) > 1:
            least, most = found[min(found)], found[max(found)]
            stock, ours = ratio(most.base, least.base), ratio(most.ours, least.ours)
            if stock and ours:
                name = f"kept from {min(found)} to {max(found)} nodes: {point.name}"
                yield Row(name, "", Spread((stock,)), Spread((ours,)), CURVE_GOAL)
