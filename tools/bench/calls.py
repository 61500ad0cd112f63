"""Measure the rate and latency of calls to the AIS services."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Sequence
from types import MappingProxyType
from typing import NamedTuple

from aisexec_tools.bench.build import ais_client
from aisexec_tools.bench.executives import running
from aisexec_tools.bench.figures import BenchError
from aisexec_tools.bench.screen import Screen
from libais import evs, msg

COLUMNS = ("call", "bytes", "calls/s", "MB/s", "CPU us/call", "p50 us", "p99 us", "p99.9 us", "longest us")


class Sizes(NamedTuple):
    """The default payload sizes and the maximum payload size of a service's calls, in bytes."""

    usual: tuple[int, ...]
    largest: int


SERVICES = MappingProxyType(
    {
        "ckpt": Sizes((1, 1000, 5000, 20_000, 100_000, 200_000), 8 * 1024 * 1024),
        "evt": Sizes((1, 1000, 10_000, 50_000), 64 * 1024),
        "evs": Sizes((1, 1000, 5000, 20_000, 100_000, 200_000), evs.MESSAGE_MAX),
        "lck": Sizes((0,), 0),
        "msg": Sizes((100, 100_000), msg.DATA_MAX),
    }
)


def measure_calls(service: str, sizes: Sequence[int], seconds: float, warmup: float, screen: Screen) -> None:
    """Run the benchmark and print a row per call and size. Raise BenchError on failure."""
    here = running()
    # With several daemons, as in network namespaces, it is unknown which one serves this client.
    executive = here[0] if len(here) == 1 else None
    command = [str(ais_client()), service, str(seconds), str(warmup), *map(str, sizes)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        before = sum(executive.cpu()) if executive else 0.0
        for line in process.stdout:
            result = json.loads(line)
            if "error" in result:
                raise BenchError(result["error"])
            after = sum(executive.cpu()) if executive else 0.0
            show(result, after - before if executive else None, screen)
            before = after
    if process.returncode:
        raise BenchError(f"the client exited with status {process.returncode}")


def listen_for_peer(service: str, screen: Screen) -> None:
    """Act as the peer of another node's benchmark until interrupted. Raise BenchError if the client exits."""
    with subprocess.Popen([ais_client(), service], stdout=subprocess.PIPE, text=True) as process:
        screen.print_text("listening on this node; press Ctrl-C to stop")
        assert process.stdout is not None
        output = process.stdout.read()
    raise BenchError(json.loads(output)["error"] if output else "the daemon has exited")


def show(result: dict[str, float], cpu: float | None, screen: Screen) -> None:
    """Print one result row. `cpu` is the daemon's CPU time during the run, in seconds."""
    rate = result["calls"] / result["seconds"] if result["seconds"] else 0.0
    per_call = "-" if cpu is None or not result["calls"] else f"{cpu * 1e6 / result['calls']:.1f}"
    latencies = (f"{result[name]:.0f}" for name in ("p50", "p99", "p999", "longest"))
    megabytes = rate * result["size"] / 1e6
    cells = (f"{result['call']}", f"{result['size']}", f"{rate:.0f}", f"{megabytes:.2f}", per_call)
    screen.row(COLUMNS, (*cells, *latencies))
    screen.record(**result, rate=rate, megabytes=megabytes, executive_cpu=cpu)
