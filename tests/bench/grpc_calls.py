"""Load etcd, or aisexec's gateway, with gRPC calls from a C client that costs little CPU time.

The values have 256 bytes, and the gets are linearizable. The client checks the status of every call, and that
every transaction has succeeded.
"""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import NamedTuple

from aisexec_tools.bench.build import compiled
from aisexec_tools.bench.figures import BenchError
from tests.bench import systems
from tests.bench.counts import DAEMONS, GATEWAYS, Figures, Meter, per_operation
from tests.bench.plan import NODES, OURS
from tests.bench.ring import CLIENTS
from tests.bench.systems import ETCD_PORT, NICE, TIMEOUT, System

SOURCES = Path(__file__).parent / "grpc_client"
PACKAGES = "apt-get install gcc libc6-dev libnghttp2-dev"
PUT, GET, TXN = "put", "get", "txn"
WARMUP_SECONDS = 0.1


class Load(NamedTuple):
    """The calls of a run. `in_flight` counts for each connection. Each stream of TXN has its own key."""

    call: str
    in_flight: int = 1
    connections: int = 1
    keys: int = 1
    value_bytes: int = 256

    @property
    def name(self) -> str:
        call = "compare and put" if self.call == TXN else self.call
        keys = f" of {self.keys:,} keys" if self.keys > 1 else ""
        if self.connections > 1:
            return f"gRPC {call}{keys}, {self.connections} connections"
        return f"gRPC {call}{keys}, {self.in_flight} call{'s' * (self.in_flight > 1)} in flight"


LOADS = (
    # The part `trips` has the single put.
    *(Load(PUT, in_flight) for in_flight in (16, 256)),
    *(Load(call, in_flight) for call in (GET, TXN) for in_flight in (1, 16, 256)),
    Load(PUT, connections=200),
    # This load comes last, because its keys stay in the store.
    Load(PUT, 256, keys=20_000),
)


def measure(load: Load, system: System, seconds: float) -> Figures:
    """Return the rate of calls, and the counts for each call."""
    with systems.with_gateways(system) as served:
        warm_up(served, load)
        groups = {DAEMONS: served.daemons, GATEWAYS: served.gateways}
        meter = Meter(groups, system.network.hosts[1] if system.kind == OURS else None)
        calls, elapsed = run_on_each_node(served, load, seconds)
        counts = per_operation(meter.stop(), calls)
        cpu = sum(counts.get(f"{group}_cpu", 0.0) for group in groups)
        return {"rate": calls / elapsed, "all_cpu": cpu} | counts


def warm_up(system: System, load: Load) -> None:
    """Let each node serve some puts, which also write the key that a get reads."""
    run_on_each_node(system, load._replace(call=PUT), WARMUP_SECONDS)


def run_on_each_node(system: System, load: Load, seconds: float) -> tuple[float, float]:
    """Return the number of answered calls, and the seconds that they took.

    Each node serves for an equal time, because etcd's leader is faster than its followers.
    """
    program = compiled("grpc", SOURCES, ["-lnghttp2"], PACKAGES, CLIENTS)
    numbers = load.keys, load.value_bytes, load.connections, load.in_flight, seconds / NODES
    calls = elapsed = 0.0
    for node, host in system.network.hosts.items():
        words = [*NICE, *map(str, (program, system.address(node), ETCD_PORT, load.call, *numbers))]
        try:
            done = subprocess.run(
                host.enter(words), capture_output=True, text=True, timeout=seconds + TIMEOUT, check=False
            )
        except subprocess.TimeoutExpired:
            raise BenchError("the gRPC client does not end") from None
        if done.returncode:
            raise BenchError(f"the gRPC calls have failed: {done.stderr[-1000:]}")
        answered, taken = map(float, done.stdout.split())
        calls += answered
        elapsed += taken
    return calls, elapsed
