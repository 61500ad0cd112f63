"""Run the benchmark in rounds. The daemons alternate (A B A B), so that machine noise affects both alike."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from itertools import product
from pathlib import Path

import pytest

from aisexec_tools.bench.figures import BenchError, Spread
from aisexec_tools.bench.wire import Mode
from libais.errors import CsException
from tests.bench import (
    copies,
    deployment,
    floor,
    hot_standby,
    idle_patroni,
    lines,
    services,
    systems,
    units,
    virtual_ips,
    workloads,
)
from tests.bench.bystanders import watching
from tests.bench.bystanders.loads import LOADS
from tests.bench.counts import Figures
from tests.bench.plan import (
    BEFORE,
    BUSY_PROGRAMS,
    DEFAULT_TOKEN,
    ETCD,
    FAILOVER,
    FLOOR,
    HALF,
    IDLE,
    KEEPALIVED,
    LIBAIS,
    LOST_PERCENT,
    MEMORY,
    MOVES,
    NODES,
    ON_KNET,
    OURS,
    PACEMAKER,
    PREVIOUS,
    PYTHON_PARTS,
    SEALED,
    STOCK,
    STREAMS,
    Effort,
    Part,
    Point,
    flood,
)
from tests.bench.ring import Ring
from tests.bench.trips import calls as trips
from tests.bench.trips.testbed import Testbed
from tests.harness import released

ATTEMPTS = 2
"""Number of attempts to form a ring."""
THREE_NODES = (Part.ONE, Part.ALL, Part.LATENCY, Part.MEMORY, Part.FAILOVER)
"""Parts that share a ring."""
IDLE_SECONDS = 20.0
"""Duration of the idle measurement. It is long because an idle node rarely uses a clock tick."""
QUIET = ("share", "p90", "p999", "longest", "_wakeups")
"""Figures that are stored but not shown in the progress output."""


@dataclass(frozen=True)
class Record:
    """The figures of one run."""

    round: int
    ring: str
    nodes: int
    part: Part
    point: str
    size: int
    figures: Figures


@dataclass
class Measured:
    """All records of the benchmark, and all problems that occurred."""

    records: list[Record] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    def spread(self, ring: str, nodes: int, part: Part, point: str, figure: str) -> Spread | None:
        """Return a figure's values over all rounds, or None if it was not measured."""
        key = (ring, nodes, part, point)
        found = [
            record.figures[figure]
            for record in self.records
            if (record.ring, record.nodes, record.part, record.point) == key and figure in record.figures
        ]
        return Spread(tuple(found)) if found else None


def progress(text: str) -> None:
    """Print a progress line."""
    print(text, file=sys.stderr, flush=True)


class Bench:
    """Runs the rounds that an Effort describes."""

    def __init__(self, effort: Effort, make_ring: Callable[..., Ring] = Ring) -> None:
        self._effort = effort
        self._make_ring = make_ring
        self._round = 0
        self._halves: dict[int, float] = {}
        """The send interval for half load in this round, by message size."""
        self._reused: dict[tuple[str, bool], systems.System] = {}
        """The clusters that outlast a part, by their kind and whether they are encrypted."""
        self._reused_until = ExitStack()
        self.measured = Measured()

    def run(self) -> Measured:
        """Run all rounds and return the results. Failures are recorded in `problems`."""
        with self._reused_until:
            self._run()
        return self.measured

    def _run(self) -> None:
        for number in range(1, self._effort.rounds + 1):
            self._round = number
            self._halves = {}
            for kind in self._effort.kinds:
                body = partial(self._points, part=Part.KNET)
                self._with_ring(body, {Part.KNET}, kind, transport="knet", encrypted=True)
            for kind in self._effort.kinds:
                self._with_ring(self._three_nodes, {*THREE_NODES}, kind)
            self._floors()
            self._lines()
            self._virtual_ips()
            self._services()
            self._copies()
            self._deployment()
            self._sessions()
            for kind in self._effort.kinds:
                self._with_ring(self._idle, {Part.IDLE}, kind, token=DEFAULT_TOKEN)
            for kind in self._effort.kinds:
                self._with_ring(self._beside_busy_programs, {Part.BUSY}, kind)
            for kind in self._effort.kinds:
                self._with_ring(self._lossy, {Part.LOSSY}, kind)
            for kind in self._effort.versions:
                for either in (kind, SEALED[kind]):
                    body = partial(self._points, part=Part.SECAUTH)
                    self._with_ring(body, {Part.SECAUTH}, either, encrypted=either != kind)
            for kind in self._effort.kinds:
                body = partial(self._points, part=Part.LINK)
                self._with_ring(body, {Part.LINK}, kind, transport="udp", limited=True)
            for kind in (*self._effort.kinds, LIBAIS):
                self._with_ring(partial(self._points, part=Part.LIBRARY), {Part.LIBRARY}, kind)
            for part in PYTHON_PARTS:
                self._workloads(part)
            for nodes in self._effort.curve if number <= self._effort.curve_rounds else ():
                for kind in self._effort.kinds:
                    self._with_ring(partial(self._points, part=Part.CURVE), {Part.CURVE}, kind, nodes)
        self._trips()
        if any(self._effort.selects(Part.UNITS, name) for name in units.NAMES):
            self._units()
        if self._effort.selects(Part.PATRONI, idle_patroni.NAME):
            self._idle_patroni()
        self._bystanders()
        if not self.measured.records and not self.measured.problems:
            self._problem("no run is selected; the report of a run with --quick has their names")

    def _with_ring(
        self,
        body: Callable[[Ring], None],
        parts: set[Part],
        kind: str,
        nodes: int = NODES,
        *,
        transport: str | None = None,
        encrypted: bool = False,
        limited: bool = False,
        token: int | None = None,
    ) -> None:
        """Run `body` on a new ring if any of the parts is selected. Record a failure and carry on."""
        if not any(map(self._effort.wants, parts)):
            return
        setup = {
            "transport": transport or self._effort.transport,
            "encrypted": encrypted,
            "limited": limited,
            "token": token,
            "checkout": self._effort.beside if kind in (BEFORE, SEALED[BEFORE]) else None,
        }
        for attempt in range(ATTEMPTS):
            with tempfile.TemporaryDirectory(prefix="aisexec-bench-") as directory:
                formed = False
                try:
                    with self._make_ring(kind, nodes, Path(directory), **setup) as ring:
                        formed = True
                        body(ring)
                    return
                except (AssertionError, BenchError) as error:
                    what = "" if formed else f", attempt {attempt + 1} to form a ring"
                    self._problem(f"{kind}, {nodes} nodes{what}: {error}")
                    if formed:
                        return

    def _three_nodes(self, ring: Ring) -> None:
        for part in (Part.ONE, Part.ALL):
            self._points(ring, part)
        if ring.kind == STOCK:
            self._find_half_load(ring)
        self._points(ring, Part.LATENCY)
        if self._effort.wants(Part.MEMORY):
            self._keep(ring, Part.MEMORY, MEMORY, 0, {"megabytes": ring.resident()})
        if self._effort.wants(Part.FAILOVER):
            self._keep(ring, Part.FAILOVER, FAILOVER, 0, {"seconds": ring.failover()})

    def _workloads(self, part: Part) -> None:
        """Do the selected runs of a part on a cluster of each system. Skip one that is not installed."""
        for kind, selected in workloads.selected(self._effort, part).items():
            if lacking := systems.missing(kind):
                progress(f"{kind} is left out: install {lacking}")
                continue
            try:
                with ExitStack() as stack:
                    system = self._system(kind, part, stack)
                    for workload in selected:
                        figures = workload.measure(system, self._effort.seconds)
                        self._note(kind, NODES, part, workload.name, 0, figures)
            except (AssertionError, BenchError, pytest.skip.Exception) as error:
                self._problem(f"{kind}, {part}: {error}")

    def _system(self, kind: str, part: Part, stack: ExitStack) -> systems.System:
        """Return a cluster that lasts at least as long as `stack`."""
        # Some runs change a peer's settings, and the pause kills a node.
        is_reused = self._effort.reuse and kind not in systems.PEERS and part is not Part.PAUSE
        key = kind, part is Part.EVERYDAY
        if is_reused and key in self._reused:
            return self._reused[key]
        stack = self._reused_until if is_reused else stack
        checkout = self._effort.beside if kind in (BEFORE, ON_KNET[BEFORE]) else None
        if kind == PREVIOUS:
            checkout = released.optimised()
        setup = {"defaults": part is Part.PAUSE, "single": part is Part.CALLS}
        setup["encrypted"] = part is Part.EVERYDAY
        # /tmp may be in memory.
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="aisexec-bench-", dir="/var/tmp"))
        system = stack.enter_context(systems.start(kind, Path(directory), checkout=checkout, **setup))
        if is_reused:
            self._reused[key] = system
        return system

    def _trips(self) -> None:
        """Do all rounds on the same clusters, because starting them takes longer than a round."""
        effort = self._effort
        calls = [call for call in trips.CALLS if effort.selects(Part.TRIPS, call.name)]
        with Testbed(effort) as testbed:
            for self._round, call in product(range(1, effort.rounds + 1), calls):
                peers = () if effort.alone else filter(None, (call.peer, PREVIOUS))
                for kind in (*peers, *effort.versions):
                    if kind != STOCK and (lacking := systems.missing(kind)):
                        progress(f"{kind} is left out: install {lacking}")
                        continue
                    try:
                        self._note(kind, NODES, Part.TRIPS, call.name, call.size, testbed.measure(call, kind))
                    except (AssertionError, BenchError, CsException, pytest.skip.Exception) as error:
                        self._problem(f"{kind}, {call.name}: {error}")

    def _lines(self) -> None:
        effort = self._effort
        names = [name for name in lines.LINES if effort.selects(Part.LINES, name)]
        peers = () if effort.alone else (STOCK, ETCD)
        for kind in (*peers, *effort.versions) if names else ():
            try:
                with tempfile.TemporaryDirectory(prefix="aisexec-bench-", dir="/var/tmp") as directory:
                    for name, figures in lines.measure(kind, names, effort, Path(directory)):
                        self._note(kind, NODES, Part.LINES, name, 0, figures)
            except (AssertionError, BenchError) as error:
                self._problem(f"{kind}, {Part.LINES}: {error}")

    def _services(self) -> None:
        for kind in services.KINDS:
            for count in services.COUNTS if self._effort.selects(Part.SERVICES, kind) else ():
                self._note(OURS, NODES, Part.SERVICES, f"{count} {kind}", 0, services.measure(kind, count))

    def _bystanders(self) -> None:
        """Run each load once, because the heaviest take minutes."""
        for (name, load), (size, share) in product(LOADS.items(), (("limit", 1.0), ("tenth", 0.1))):
            run = f"{name}, {size}"
            kinds = (OURS,) if self._effort.alone else (PREVIOUS, OURS)
            for kind in kinds if self._effort.selects(Part.BYSTANDERS, run) else ():
                try:
                    checkout = released.optimised() if kind == PREVIOUS else None
                    for phase, figures in watching.measure(checkout, load, share):
                        self._note(kind, NODES, Part.BYSTANDERS, f"{run}: {phase}", 0, figures)
                except (AssertionError, BenchError, CsException, pytest.skip.Exception) as error:
                    self._problem(f"{kind}, {run}: {error}")

    def _copies(self) -> None:
        runs = [run for run in copies.RUNS if self._effort.selects(Part.COPIES, copies.name_of(*run))]
        if not runs:
            return
        try:
            checkouts = {OURS: None} if self._effort.alone else {PREVIOUS: released.optimised(), OURS: None}
            for kind, name, figures in copies.measure(checkouts, runs):
                self._note(kind, NODES, Part.COPIES, name, 0, figures)
        except (AssertionError, BenchError, pytest.skip.Exception) as error:
            self._problem(f"{Part.COPIES}: {error}")

    def _floors(self) -> None:
        for point in STREAMS:
            if self._effort.alone or point not in self._effort.points(point.part):
                continue
            if lacking := systems.missing(FLOOR):
                progress(f"{FLOOR} is left out: install {lacking}")
                return
            try:
                figures = floor.measure(point, self._effort.seconds)
                self._note(FLOOR, NODES, point.part, point.name, point.size, figures)
            except BenchError as error:
                self._problem(f"{FLOOR}, {point.name}: {error}")

    def _virtual_ips(self) -> None:
        effort = self._effort
        kinds = effort.versions if effort.alone else (KEEPALIVED, *effort.versions)
        for count, name in MOVES.items():
            for kind in kinds if effort.selects(Part.ADDRESSES, name) else ():
                if not virtual_ips.is_installed(kind):
                    progress(f"{kind} is left out: install {kind}")
                    continue
                checkout = effort.beside if kind == BEFORE else None
                try:
                    with tempfile.TemporaryDirectory(prefix="aisexec-bench-") as directory:
                        figures = virtual_ips.measure(kind, count, Path(directory), checkout)
                    self._note(kind, 2, Part.ADDRESSES, name, 0, figures)
                except AssertionError as error:
                    self._problem(f"{kind}, {name}: {error}")

    def _deployment(self) -> None:
        if self._effort.selects(Part.DEPLOYMENT, deployment.NAME):
            try:
                self._note(OURS, NODES, Part.DEPLOYMENT, deployment.NAME, 0, deployment.measure())
            except AssertionError as error:
                self._problem(f"{deployment.NAME}: {error}")

    def _sessions(self) -> None:
        effort = self._effort
        events = [name for name in hot_standby.EVENTS if effort.selects(Part.SESSIONS, name)]
        rates = [name for name in hot_standby.GOALS if effort.selects(Part.SESSIONS, name)]
        try:
            if events:
                for name, figures in hot_standby.measure_waits(events):
                    self._note(OURS, NODES, Part.SESSIONS, name, 0, figures)
            if rates:
                checkouts = {OURS: None} if effort.alone else {PREVIOUS: released.optimised(), OURS: None}
                for kind, name, figures in hot_standby.measure_rates(checkouts, rates):
                    self._note(kind, NODES, Part.SESSIONS, name, 0, figures)
        except (AssertionError, CsException, pytest.skip.Exception) as error:
            self._problem(f"{Part.SESSIONS}: {error}")

    def _units(self) -> None:
        """Measure only once, because Pacemaker needs minutes."""
        if reason := systems.missing(PACEMAKER):
            progress(f"{units.NAME} is left out: {reason}")
            return
        for kind in (kind for kind in units.KINDS if kind != PACEMAKER or not self._effort.alone):
            try:
                for name, figures in units.measure(kind):
                    self._note(kind, NODES, Part.UNITS, name, 0, figures)
            except AssertionError as error:
                self._problem(f"{kind}, {units.NAME}: {error}")

    def _idle_patroni(self) -> None:
        """Measure only once, because each version needs its package and two machines."""
        if reason := systems.missing(PACEMAKER):  # both run in Debian machines
            progress(f"{idle_patroni.NAME} is left out: {reason}")
            return
        commits = {OURS: ""} if self._effort.alone else {PREVIOUS: released.PREVIOUS, OURS: ""}
        for kind, commit in commits.items():
            try:
                self._note(kind, 2, Part.PATRONI, idle_patroni.NAME, 0, idle_patroni.measure(commit))
            except (AssertionError, pytest.skip.Exception) as error:
                self._problem(f"{kind}, {idle_patroni.NAME}: {error}")

    def _idle(self, ring: Ring) -> None:
        self._keep(ring, Part.IDLE, IDLE, 0, {"percent": ring.idle(IDLE_SECONDS)})

    def _beside_busy_programs(self, ring: Ring) -> None:
        program = [sys.executable, "-c", "while True: pass"]
        programs = [subprocess.Popen(program) for _ in range(BUSY_PROGRAMS)]
        try:
            self._points(ring, Part.BUSY)
        finally:
            for each in programs:
                each.kill()
                each.wait()

    def _lossy(self, ring: Ring) -> None:
        ring.lose(LOST_PERCENT)
        self._points(ring, Part.LOSSY)
        ring.lose(0)

    def _problem(self, text: str) -> None:
        progress(f"PROBLEM: {text}")
        self.measured.problems.append(f"round {self._round}: {text}")

    def _find_half_load(self, ring: Ring) -> None:
        """Set the half-load intervals, for all daemons, from corosync's median throughput so far."""
        sizes = [point.size for point in self._effort.points(Part.LATENCY) if point.mode == Mode.RATE]
        for size in sizes:
            point = flood(Part.ONE, size)
            if point not in self._effort.points(Part.ONE):
                point = flood(Part.LATENCY, size)
                self._point(ring, point)
            rates = self.measured.spread(STOCK, NODES, point.part, point.name, "rate")
            if rates is not None and rates.median:
                self._halves[size] = 1 / (HALF * rates.median)

    def _points(self, ring: Ring, part: Part) -> None:
        for point in self._effort.points(part):
            self._point(ring, point)

    def _point(self, ring: Ring, point: Point) -> None:
        interval = self._halves.get(point.size) if point.interval is None else point.interval
        if interval is None:
            self._problem(f"{ring.kind}, {point.name}: stock's throughput is not known")
            return
        figures, problems = ring.measure(point, self._effort.seconds, self._effort.warmup, interval)
        for problem in problems:
            self._problem(f"{ring.kind}, {ring.nodes} nodes, {point.name}: {problem}")
        self._keep(ring, point.part, point.name, point.size, figures)

    def _keep(self, ring: Ring, part: Part, name: str, size: int, figures: Figures) -> None:
        self._note(ring.kind, ring.nodes, part, name, size, figures)

    def _note(self, kind: str, nodes: int, part: Part, name: str, size: int, figures: Figures) -> None:
        self.measured.records.append(Record(self._round, kind, nodes, part, name, size, figures))
        shown = ", ".join(f"{key} {value:.4g}" for key, value in figures.items() if not key.endswith(QUIET))
        progress(f"round {self._round}  {kind} x{nodes}  {name}: {shown}")
