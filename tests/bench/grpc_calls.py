"""Put and get one key over gRPC with nghttp2's h2load, which has no rate limit and costs little CPU time.

The value has 256 bytes, and the gets are linearizable. Each node serves for a third of the run, because
etcd's followers forward calls to the leader.
"""

from __future__ import annotations

import re
import shutil
import struct
import subprocess
import tempfile
from pathlib import Path

from aisexec_tools.bench.figures import BenchError
from aisexec_tools.gateway.messages import CLASSES
from tests.bench import systems
from tests.bench.counts import DAEMONS, GATEWAYS, Figures, Meter, per_operation
from tests.bench.plan import NODES, OURS
from tests.bench.systems import ETCD_PORT, NICE, TIMEOUT, System

KEY, VALUE = b"h2load", bytes(256)
CALLS = {"put": ("Put", {"key": KEY, "value": VALUE}), "get": ("Range", {"key": KEY})}
"""The gRPC method and the request of each call. The get is linearizable."""
IN_FLIGHT = (1, 16, 256)
CONNECTIONS = 200
"""The connections of the run with one put in flight on each."""
PREFIX = struct.Struct("!xI")
WARMUP_CALLS = 20


def measure(call: str, in_flight: int, connections: int, system: System, seconds: float) -> Figures:
    """Return the rate of calls with `in_flight` on each connection, and the counts for each call.

    Each node serves for an equal time, because etcd's leader is faster than its followers.
    """
    hosts = system.network.hosts
    with systems.with_gateways(system) as served:
        for node in hosts:
            h2load(served, node, "put", f"--requests={WARMUP_CALLS}")
        groups = {DAEMONS: served.daemons, GATEWAYS: served.gateways}
        options = [f"--duration={1000 * seconds / NODES:.0f}ms", f"--max-concurrent-streams={in_flight}"]
        options.append(f"--clients={connections}")
        meter = Meter(groups, hosts[1] if system.kind == OURS else None)
        calls = sum(h2load(served, node, call, *options) for node in hosts)
        counts = per_operation(meter.stop(), calls)
        cpu = sum(counts.get(f"{group}_cpu", 0.0) for group in groups)
        return {"rate": calls / seconds, "all_cpu": cpu} | counts


def h2load(system: System, node: int, call: str, *options: str, **changed: bytes) -> int:
    """Run h2load on a node, and return the number of answered calls. `changed` replaces request fields."""
    if not shutil.which("h2load"):
        raise BenchError("install nghttp2-client to run h2load")
    method, fields = CALLS[call]
    request = CLASSES[f"{method}Request"](**fields | changed).SerializeToString()
    with tempfile.NamedTemporaryFile() as body:
        Path(body.name).write_bytes(PREFIX.pack(len(request)) + request)
        words = [
            *NICE, "h2load", *options, f"--data={body.name}", "--header=content-type: application/grpc",
            "--header=te: trailers", f"http://{system.address(node)}:{ETCD_PORT}/etcdserverpb.KV/{method}",
        ]  # fmt: skip
        command = system.network.hosts[node].enter(words)
        try:
            done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        except subprocess.TimeoutExpired:
            raise BenchError("h2load does not end") from None
    return answered_calls(call, done.stdout + done.stderr)


def answered_calls(call: str, output: str) -> int:
    """Parse h2load's output. It counts a gRPC error as a success, but such an answer has no data."""
    found = re.search(r"(?s) ([1-9]\d*) succeeded, 0 failed.* \((\d+)\) data", output)
    answer_bytes_min = PREFIX.size + (len(VALUE) if call == "get" else 0)
    if not found or int(found[2]) < int(found[1]) * answer_bytes_min:
        raise BenchError(f"h2load's calls have failed: {output[-1000:]}")
    return int(found[1])
