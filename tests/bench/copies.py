"""Count the copies of a megabyte in a Python client and its daemon, and time long and short messages.

Both processes run with copy_counter/counter.c. The nodes use encrypted knet, as those of `aisctl init` do.

That library adds up the bytes of all calls of memcpy and memmove with at least 512 bytes. It does not see
what the kernel, the cipher and realloc move. The figures are those of the median operation. For 100 bytes,
the times include a few microseconds for reading the clocks.
"""

from __future__ import annotations

import contextlib
import json
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from aisexec_tools.bench.build import PACKAGES, compiled
from tests.bench.counts import Figures
from tests.bench.plan import NODES, Goal
from tests.bench.ring import CLIENTS
from tests.harness.cluster import Cluster
from tests.harness.config_file import KNET_TOKEN, Settings, encryption
from tests.harness.node import python_of

SOURCES = Path(__file__).parent / "copy_counter"
LONG, SHORT = 1_000_000, 100
OPERATIONS = {LONG: 5, SHORT: 100}
"""The operations of one turn, by size."""
TURNS = 20
"""The versions alternate this often, so that other load affects them alike."""


class Route(NamedTuple):
    """A path of a payload: the client's function for it, and the most copies that it should take."""

    function: str
    goal: int


ROUTES = {
    "checkpoint read": Route("checkpoint_read", 2),
    "multicast and its local delivery": Route("multicast", 6),
    "queued message, sent and received": Route("queued_message", 8),
}
RUNS = [(route, size) for size in (LONG, SHORT) for route in ROUTES]
TIME_GOALS = dict.fromkeys((LONG, SHORT), Goal(1.05, at_least=False))
"""The goals for the times, as ratios to the previous release."""
UNITS = {"copies": "copies", "daemon_copies": "copies in the daemon", "time": "µs", "cpu": "CPU µs"}

Samples = list[Figures]
Sampler = Callable[[str, int, int], Samples]
"""Takes the name of a route, a size and a number of operations, and returns the figures of each."""


def name_of(route: str, size: int) -> str:
    return f"{route}, {size:,} bytes"


@contextlib.contextmanager
def counted_cluster(directory: Path, checkout: Path | None = None, nodes: int = NODES) -> Iterator[Sampler]:
    """Run a cluster, and a client on node 1. `checkout` provides both, if this one does not."""
    library = compiled("copy-counter", SOURCES, ["-shared", "-fPIC", "-ldl"], PACKAGES, CLIENTS)
    totem = {"token": KNET_TOKEN, **encryption(directory)}
    counters = [directory / "client-bytes", directory / "daemon-bytes"]
    for counter in counters:
        counter.write_bytes(bytes(8))
    # LD_PRELOAD cannot hold a space, which the checkout's path may contain.
    preloaded = directory / "counter.so"
    preloaded.symlink_to(library)
    for_client, for_daemon = (["env", f"LD_PRELOAD={preloaded}", f"COPY_COUNTER={one}"] for one in counters)
    with Cluster("a" * nodes, directory, Settings("knet", totem, checkout=checkout)) as cluster:
        node = cluster[1]
        command = node.command()
        node.command = lambda: [*for_daemon, *command]
        for each in cluster.nodes.values():
            each.launch()
        cluster.wait_formed()
        python = python_of(checkout) if checkout else sys.executable
        words = [*for_client, python, SOURCES / "client.py", str(node.pid), *counters]
        client = node.popen(words, stdin=subprocess.PIPE)

        def sample(route: str, size: int, count: int) -> Samples:
            print(ROUTES[route].function, size, count, file=client.stdin, flush=True)
            answer = client.stdout.readline()
            assert answer, f"the client has failed in: {name_of(route, size)}"
            return json.loads(answer)

        yield sample


def medians(samples: Samples, size: int) -> Figures:
    """Return the microseconds of the median operation, and for a long payload its copies."""

    def median(*names: str) -> float:
        return statistics.median(sum(sample[name] for name in names) for sample in samples)

    figures = {"time": 1e6 * median("seconds"), "cpu": 1e6 * median("client_cpu", "daemon_cpu")}
    if size == LONG:
        figures["copies"] = median("client_bytes", "daemon_bytes") / size
        figures["daemon_copies"] = median("daemon_bytes") / size
    return figures


def measure(
    checkouts: Mapping[str, Path | None], runs: Sequence[tuple[str, int]]
) -> Iterator[tuple[str, str, Figures]]:
    """Yield the version, the name and the figures of each run, which is a route and a size."""
    with contextlib.ExitStack() as stack:
        samplers = {}
        for version, checkout in checkouts.items():
            directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="aisexec-bench-"))
            samplers[version] = stack.enter_context(counted_cluster(Path(directory), checkout))
        for route, size in runs:
            samples: dict[str, Samples] = {version: [] for version in samplers}
            for _ in range(TURNS):
                for version, sample in samplers.items():
                    samples[version] += sample(route, size, OPERATIONS[size])
            for version, found in samples.items():
                yield version, name_of(route, size), medians(found, size)
