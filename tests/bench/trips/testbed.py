"""Keeps the clusters and the clients of the part running, and measures one call at a time on them."""

from __future__ import annotations

import contextlib
import os
import resource
import select
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from aisexec_tools.bench.build import PACKAGES, compiled
from aisexec_tools.bench.figures import BenchError
from aisexec_tools.lab import Host
from libais import cmap, kv
from tests.bench import durable_jobs, grpc_calls, ring, systems
from tests.bench.counts import CLIENTS, DAEMONS, GATEWAYS, GROUPS, Figures, Meter, per_operation
from tests.bench.plan import BEFORE, NODES, OURS, PREVIOUS, REDIS, STOCK, Effort
from tests.bench.systems import NICE, TIMEOUT, System
from tests.bench.trips.calls import LISTED_KEYS, SIZES, Call, Driver
from tests.harness import full_store, released
from tests.harness.cluster import Cluster
from tests.harness.config_file import TOTEM, Settings, encryption
from tests.harness.inside import inside, inside_namespace
from tests.harness.node import ROOT, Node, python_of

HERE = Path(__file__).parent
AISCTL = "from aisexec_tools.aisctl.start import main; raise SystemExit(main())"
COUNTING_DAEMON = """
import runpy
from aisexec.services.corosync.cmap.runtime_keys import SHORT_NAMES
SHORT_NAMES.update({number: f"service{number}" for number in range(256) if number not in SHORT_NAMES})
runpy.run_module("aisexec.main", run_name="__main__", alter_sys=True)
"""
"""A daemon counts the messages of all services, but publishes the counts only for those in SHORT_NAMES."""
COUNTING_NODE = 2


class Program:
    """A client that obeys the lines that client.py describes."""

    def __init__(self, host: Host, words: Sequence[str]) -> None:
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(host.enter([*NICE, *words]), stdin=pipe, stdout=pipe, bufsize=0)
        self.pid = self._process.pid

    def ask(self, line: str = "") -> bytes:
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.write(f"{line}\n".encode())
        return self.answer()

    def answer(self) -> bytes:
        output = self._process.stdout
        if select.select([output], [], [], TIMEOUT)[0] and (line := output.readline()):
            return line
        raise BenchError("the client has failed or does not answer")

    def close(self) -> None:
        with self._process:
            self._process.kill()


class Testbed(contextlib.ExitStack):
    """A context manager that starts each cluster and client at its first use."""

    def __init__(self, effort: Effort) -> None:
        super().__init__()
        self._effort = effort
        self._systems: dict[tuple[str, bool], System] = {}
        self._programs: dict[tuple[str, Driver], Program] = {}
        self._listed: Node | None = None

    def measure(self, call: Call, kind: str) -> Figures:
        """Return the rate and the counts for each call. Raise BenchError if a client fails."""
        if call.driver is Driver.AISCTL:
            return self._list_state(kind)
        system = self._system(kind, call)
        try:
            return (self._with_grpc if call.driver is Driver.GRPC else self._with_clients)(call, system)
        except BenchError:
            # The clients may be in the middle of a run.
            while self._programs:
                self._programs.popitem()[1].close()
            raise

    def _with_clients(self, call: Call, system: System) -> Figures:
        servers = [self._program(system, NODES, Driver.PYTHON)] if call.server else []
        client = self._program(system, 1, Driver.PYTHON if system.kind == REDIS else call.driver)
        for server in servers:
            server.ask(call.server)
        client.ask(f"{call.operation} {call.size} {self._effort.warmup} {self._effort.seconds}")
        pids = [program.pid for program in (client, *servers)]
        figures = _counted(system, CLIENTS, pids, lambda: [*map(float, client.ask().split())])
        client.ask()
        for server in servers:
            server.answer()
        return figures

    def _with_grpc(self, call: Call, system: System) -> Figures:
        load = grpc_calls.Load(grpc_calls.PUT, value_bytes=call.size)
        grpc_calls.warm_up(system, load)
        seconds = self._effort.seconds
        return _counted(
            system, GATEWAYS, system.gateways, lambda: grpc_calls.run_on_each_node(system, load, seconds)
        )

    def _list_state(self, kind: str) -> Figures:
        """All releases list the same state, which a single node of this checkout keeps."""
        node = self._listed = self._listed or self._node_with_keys()
        words = [*NICE, _python(self._checkout(kind)), "-P", "-c", AISCTL, "state", "list"]
        environment = {**os.environ, "COROSYNC_MAIN_CONFIG_FILE": str(node.configuration)}
        began, cpu = time.monotonic(), _cpu_of_children()
        done = subprocess.run(node.host.enter(words), env=environment, capture_output=True, check=False)
        if done.returncode or b"%d" % LISTED_KEYS not in done.stdout.replace(b",", b""):
            raise BenchError(f"aisctl has not listed the keys: {(done.stdout + done.stderr)[-1000:]!r}")
        return {"seconds": time.monotonic() - began, "cpu": 1e6 * (_cpu_of_children() - cpu)}

    def _node_with_keys(self) -> Node:
        cluster = self.enter_context(Cluster("a", self._directory()))
        cluster.start()
        with inside(cluster[1]), kv.Handle(retry_for=TIMEOUT) as store:
            full_store.fill(store, LISTED_KEYS, bytes(SIZES[0]))
        return cluster[1]

    def _checkout(self, kind: str) -> Path | None:
        return released.optimised() if kind == PREVIOUS else self._effort.beside if kind == BEFORE else None

    def _directory(self) -> Path:
        # /tmp may be in memory.
        return Path(self.enter_context(tempfile.TemporaryDirectory(prefix="aisexec-bench-", dir="/var/tmp")))

    def _system(self, kind: str, call: Call) -> System:
        """Redis has a second cluster for the durable calls."""
        syncs = kind == REDIS and call.is_durable
        key = kind, syncs
        if key not in self._systems:
            is_ring = kind not in systems.PEERS
            started = (
                self._ring(kind) if is_ring else self.enter_context(systems.start(kind, self._directory()))
            )
            if syncs:
                durable_jobs.sync_each_write(started)
            self._systems[key] = started
        if call.driver is Driver.GRPC and not self._systems[key].gateways:
            self._systems[key] = self.enter_context(systems.with_gateways(self._systems[key]))
        return self._systems[key]

    def _ring(self, kind: str) -> System:
        directory, checkout = self._directory(), self._checkout(kind)
        settings = Settings("knet", TOTEM | encryption(directory), checkout=checkout)
        cluster = self.enter_context(Cluster(("s" if kind == STOCK else "a") * NODES, directory, settings))
        for node in cluster.of_kind("aisexec"):
            node.wrap = lambda words: [words[0], "-c", COUNTING_DAEMON, *words[3:]]
        for node in cluster.nodes.values():
            node.launch()
        cluster.wait_formed()
        pids = [node.pid for node in cluster.nodes.values()]
        return System(STOCK if kind == STOCK else OURS, cluster.network, pids, checkout=checkout)

    def _program(self, system: System, node: int, driver: Driver) -> Program:
        host = system.network.hosts[node]
        if (host.name, driver) not in self._programs:
            program = self._programs[host.name, driver] = Program(host, _command(system, driver))
            self.callback(program.close)
        return self._programs[host.name, driver]


def _python(checkout: Path | None) -> str:
    return str(python_of(checkout)) if checkout else sys.executable


def _command(system: System, driver: Driver) -> list[str]:
    if driver is Driver.PYTHON:
        library = system.address(1) if system.kind == REDIS else "libais"
        return [_python(system.checkout), "-P", str(HERE / "client.py"), library]
    if driver is Driver.COROSYNC_C:
        name, flags = "corosync_client", ["-lcmap", "-lquorum", "-lcpg"]
    else:
        libais = (system.checkout or ROOT) / "libais"
        name, flags = "queue_client", [f"-I{libais}/include", f"-L{libais}/lib", f"-Wl,-rpath,{libais}/lib"]
        flags.append("-lais")
    packages = f"{PACKAGES} libcmap-dev libquorum-dev libcpg-dev"
    return [str(compiled(name, HERE / name, flags, packages, ring.CLIENTS))]


def _counted(system: System, group: str, pids: Sequence[int], run: Callable[[], Sequence[float]]) -> Figures:
    """Return the figures of a run, which returns its count of calls and their seconds."""
    member = system.network.hosts[COUNTING_NODE] if system.kind == OURS else None
    messages = _messages(member) if member else 0
    meter = Meter({DAEMONS: system.daemons, group: pids}, member)
    calls, seconds = run()
    totals = meter.stop()
    if member:
        totals["messages"] = _messages(member) - messages
    totals["cpu"] = sum(totals.get(f"{one}_cpu", 0.0) for one in GROUPS)
    return {"rate": calls / seconds} | per_operation(totals, calls)


def _messages(host: Host) -> int:
    """Return how many messages of services a node has delivered."""
    with inside_namespace(host.name), cmap.Handle(retry_for=TIMEOUT) as keys:
        counts = keys.mapping("runtime.services.")
        return sum(counts[name] for name in counts if name.endswith(".rx"))


def _cpu_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
